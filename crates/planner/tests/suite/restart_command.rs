//! `clusterctl restart`: a rollout without a change of the spec.

use crate::test_cluster::{TestCluster, image, job, secs, spec};
use model::{Command, Outcome, Refusal, RestartCondition, RestartServices, RolloutAction};

fn restart(w: &mut TestCluster, services: &[&str]) -> Result<Vec<String>, Refusal> {
    let services = services.iter().map(|name| name.parse().unwrap()).collect();
    let project = "shop".parse().unwrap();
    match w.apply(Command::Restart(RestartServices { project, services })) {
        Outcome::Accepted { changed, .. } => Ok(changed.iter().map(ToString::to_string).collect()),
        Outcome::Refused(refusal) => Err(refusal),
        other => panic!("{other:?}"),
    }
}

#[test]
fn replicas_are_replaced_one_by_one_and_a_later_deploy_changes_nothing() {
    let mut w = TestCluster::new(3);
    w.deploy("web", spec(3));
    w.run(secs(10));
    let before = w.live("web");
    restart(&mut w, &["web"]).unwrap();
    for _ in 0..30 {
        w.step();
        let live = w.live("web");
        assert!(live.len() <= 4 && live.iter().filter(|t| t.is_serving()).count() >= 3, "{live:?}");
        w.obey();
        w.now = w.now + secs(1);
    }
    let after = w.live("web");
    assert!(after.len() == 3 && after.iter().all(|new| before.iter().all(|old| old.id != new.id)));
    w.deploy("web", spec(3));
    w.run(secs(10));
    assert_eq!(w.live("web"), after);
}

#[test]
fn completed_work_is_repeated_only_by_name() {
    let mut w = TestCluster::new(3);
    let mut migrate = spec(1);
    migrate.restart.condition = RestartCondition::OnFailure;
    w.declare("migrate", migrate);
    w.declare("seed", job(1, None));
    w.deploy("web", spec(1));
    w.settle();
    for name in ["migrate", "seed"] {
        w.exits(w.live(name)[0].id, 0);
    }
    w.run(secs(10));
    assert_eq!(restart(&mut w, &[]).unwrap(), ["web"]);
    assert_eq!(restart(&mut w, &["migrate", "seed"]).unwrap(), ["migrate", "seed"]);
    w.settle();
    assert_eq!((w.live("migrate").len(), w.live("seed").len()), (1, 1));
}

#[test]
fn a_refused_restart_changes_no_service() {
    let mut w = TestCluster::new(3);
    w.declare("api", spec(1));
    w.deploy("web", spec(2));
    w.run(secs(10));
    w.deploy("web", image("web:2", spec(2)));
    w.wish(RolloutAction::Pause, &[]);
    let before = w.state.services.clone();
    assert_eq!(restart(&mut w, &[]), Err(Refusal::RolloutInProgress("web".parse().unwrap())));
    assert!(matches!(restart(&mut w, &["api", "wbe"]), Err(Refusal::ServiceNotFound { .. })));
    assert_eq!(w.state.services, before);
}
