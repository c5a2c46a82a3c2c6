//! Deploys with `tls: auto`: their feature level and their limit.

use crate::common::{Log, deploy, refused, service};
use model::*;

fn hosts(names: std::ops::Range<usize>, from_label: bool) -> ServiceSpec {
    let rule = |name| {
        let matches = HttpMatch { host: Some(format!("{name}.test")), path: "/".into() };
        let auto_tls = Some(AutoTls { redirect: true, from_label });
        HttpRule { auto_tls, ..HttpRule::plain(matches, 80) }
    };
    ServiceSpec { http: names.map(rule).collect(), ..service() }
}

#[test]
fn a_label_never_keeps_a_project_from_a_cluster_with_older_nodes() {
    for (from_label, cluster_level, needed) in [(true, 3, 3), (true, 4, 4), (false, 3, 4)] {
        let Command::Deploy(mut deploy) = deploy("shop", &[("web", hosts(0..1, from_label))])
        else {
            panic!()
        };
        assert_eq!(deploy.spec.drop_unsupported_certresolvers(cluster_level), needed == 3);
        assert_eq!(deploy.spec.services.values().map(|spec| spec.http.len()).sum::<usize>(), 1);
        assert_eq!(Command::Deploy(deploy).level(), needed);
    }
}

#[test]
fn the_number_of_hosts_is_limited_across_projects() {
    let (mut log, max) = (Log::founded(), limits::MAX_AUTO_TLS_HOSTS);
    for _ in 0..2 {
        let outcome = log.apply(deploy("many", &[("web", hosts(0..max, false))]));
        assert!(matches!(outcome, Outcome::Accepted { .. }), "{outcome:?}");
    }
    let why = refused(log.apply(deploy("more", &[("web", hosts(max..max + 1, false))])));
    assert!(matches!(why, Refusal::LimitExceeded { .. }), "{why}");
}
