//! Users' actions on roll-outs, and repeated deploys.

use crate::common::{Log, deploy, published, service};
use model::*;

fn ruled(image: &str, host: Option<&str>) -> ServiceSpec {
    let mut spec = service();
    spec.container.image.reference = image.into();
    let matches = |host: &str| HttpMatch { host: Some(host.into()), path: "/".into() };
    let rule = |host| HttpRule::plain(matches(host), 80);
    spec.http = host.map(rule).into_iter().collect();
    spec
}

#[test]
fn rollback_is_refused_if_another_service_took_the_http_host() {
    let mut log = Log::founded();
    log.apply(deploy("a", &[("web", ruled("web:1", Some("shop.example")))]));
    log.create("a", "web", 1, 1).unwrap();
    log.apply(deploy("a", &[("web", ruled("web:2", None))]));
    let way_back = |log: &Log| log.state.rollback_blocker(log.service("a", "web"));
    assert_eq!(way_back(&log), None);
    log.apply(deploy("b", &[("web", ruled("web:1", Some("shop.example")))]));
    let why = way_back(&log).expect("it is b's now").to_string();
    assert!(why.contains("shop.example") && why.contains("b/web"), "{why}");
    log.apply(deploy("c", &[("web", ServiceSpec { ports: vec![published(9000)], ..service() })]));
    assert!(log.state.projects.len() == 3, "others may be deployed");
}

#[test]
fn redeploying_retries_slots_that_were_given_up() {
    let mut log = Log::founded();
    let spec = [("job", service())];
    log.apply(deploy("shop", &spec));
    let task = log.create("shop", "job", 1, 1).unwrap();
    log.report(1, task, TaskState::Exited { code: 1 }, false);
    let account = Change::RecordTaskEnd {
        service: log.service("shop", "job").id,
        slot: Slot::Number(1),
        task,
        consecutive_failures: 1,
        counts_as_restart: false,
        not_before: Time(0),
        give_up: true,
        failures_on_node: 1,
        counts_against_rollout: false,
    };
    log.apply(Command::Plan(vec![account]));
    let record = |log: &Log| log.service("shop", "job").slots[&Slot::Number(1)].clone();
    assert!(record(&log).given_up);
    log.apply(deploy("shop", &spec));
    let after = record(&log);
    assert!(!after.given_up && after.consecutive_failures == 0);
    assert_eq!(after.last_ended_task, Some(task), "its end does not count twice");
}
