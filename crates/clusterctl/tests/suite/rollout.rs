//! `rollout`: requests, output and exit codes.

use crate::fake::{FakeDaemon, Sandbox, replica, service};
use api::v1::*;
use serde_json::Value;

const REASON: &str = "1 of 2 new replicas failed (exited 1)";

/// An active roll-out to release 4.
fn active() -> RolloutSummary {
    RolloutSummary {
        state: "rolling out".into(),
        release: 4,
        moved: 10,
        failed: 1,
        last_failure: "exited 1".into(),
        ..RolloutSummary::default()
    }
}

fn paused() -> RolloutSummary {
    RolloutSummary { state: "paused".into(), paused: true, reason: REASON.into(), ..active() }
}

fn rolled_back() -> RolloutSummary {
    RolloutSummary {
        state: "rolled back".into(),
        ended: true,
        back: true,
        reason: REASON.into(),
        release: 3,
        left: 4,
        ..active()
    }
}

/// Starts a daemon that reports these roll-outs of `web`, one after the other, and none of `api`.
fn sandbox(fake: &FakeDaemon, steps: &[RolloutSummary]) -> Sandbox {
    let with = |rollout: &RolloutSummary| {
        let web =
            ServiceSummary { rollout: Some(rollout.clone()), updated: 1, ..service("web", 2) };
        vec![web, service("api", 1)]
    };
    fake.script(|s| {
        s.services = steps.iter().map(with).collect();
        let all = ["web.1", "web.2", "api.1"].map(|name| replica(name, "running", ""));
        s.replicas = vec![all.to_vec()];
        s.rollout_reply =
            SetRolloutReply { index: 10, generation: 8, services: vec!["web".into()] };
    });
    Sandbox::with(fake)
}

fn asked(fake: &FakeDaemon) -> SetRolloutRequest {
    fake.script(|s| s.rollouts.remove(0))
}

#[test]
fn status_shows_progress_and_reasons() {
    let fake = FakeDaemon::new();
    let sandbox = sandbox(&fake, &[active(), paused(), rolled_back(), rolled_back()]);
    let rows = |ran: &crate::fake::ProgramResult| -> Vec<String> {
        ran.stdout.lines().map(|l| l.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
    };
    let ran = sandbox.run("rollout status -p shop");
    assert_eq!(ran.code, 0, "{ran:?}");
    let title = "SERVICE ROLL-OUT RELEASE UPDATED FAILED REASON";
    let web = "shop/web rolling out 4 1/2 1 last failure: exited 1";
    assert_eq!(rows(&ran), [title, web], "a service without one is left out");
    let ran = sandbox.run("rollout status -p shop web");
    assert_eq!(rows(&ran)[1], format!("shop/web paused 4 1/2 1 {REASON}"));
    let ran = sandbox.run("rollout status -p shop");
    assert_eq!(rows(&ran)[1], format!("shop/web rolled back 4 → 3 1/2 1 {REASON}"));
    assert_eq!(rows(&sandbox.run("rollout status -p shop api")).len(), 1);
    assert!(fake.script(|s| s.rollouts.is_empty()), "status changes nothing");
}

#[test]
fn status_is_available_as_json() {
    let fake = FakeDaemon::new();
    let sandbox = sandbox(&fake, &[paused()]);
    let ran = sandbox.run("--json rollout status -p shop");
    let found: Value = serde_json::from_str(&ran.stdout).expect("a document");
    let web = &found[0];
    assert_eq!((&web["name"], &web["rollout"]["paused"]), (&"web".into(), &true.into()));
    assert_eq!(web["rollout"]["reason"], REASON);
    assert_eq!(found.as_array().map(Vec::len), Some(1));
}

#[test]
fn a_pause_returns_at_once() {
    let fake = FakeDaemon::new();
    let sandbox = sandbox(&fake, &[active()]);
    let ran = sandbox.run("rollout pause -p shop web");
    assert_eq!((ran.code, ran.stderr.contains("shop/web  paused\n")), (0, true), "{ran:?}");
    let sent = asked(&fake);
    assert_eq!((sent.project.as_str(), sent.wish.as_str()), ("shop", "pause"));
    assert_eq!(sent.services, ["web"]);
    assert!(sent.request.is_some(), "retries have the same id");
    let ran = sandbox.run("--json rollout pause -p shop");
    let printed: Value = serde_json::from_str(&ran.stdout).expect("a document");
    assert_eq!((&printed["index"], &printed["services"][0]), (&10.into(), &"web".into()));
    assert!(asked(&fake).services.is_empty(), "all of the project");
}

#[test]
fn resume_waits_for_the_result() {
    let fake = FakeDaemon::new();
    let ended = RolloutSummary { state: "completed".into(), ended: true, failed: 0, ..active() };
    let one = sandbox(&fake, &[active(), ended]);
    let ran = one.run("rollout resume -p shop");
    assert_eq!((ran.code, ran.stderr.contains("shop/web  resumed\n")), (0, true), "{ran:?}");
    assert_eq!(asked(&fake).wish, "resume");
    drop(one);
    let again = sandbox(&fake, &[active(), paused()]);
    let ran = again.run("rollout resume -p shop --timeout 20s");
    assert_eq!(ran.code, 1, "{ran:?}");
    assert!(ran.stderr.contains(&format!("Roll-out paused: {REASON}")), "{ran:?}");
    assert_eq!(again.run("rollout resume -p shop --detach").code, 0, "without waiting");
}

#[test]
fn undo_waits_for_the_previous_release() {
    let fake = FakeDaemon::new();
    let back = RolloutSummary { state: "rolling back".into(), ended: false, ..rolled_back() };
    let sandbox = sandbox(&fake, &[back, rolled_back()]);
    let ran = sandbox.run("rollout undo -p shop web");
    assert_eq!((ran.code, ran.stderr.contains("shop/web  rolling back\n")), (0, true), "{ran:?}");
    assert_eq!((asked(&fake).wish.as_str(), ran.stdout.as_str()), ("undo", ""));
    fake.script(|s| {
        let why = "shop/web cannot go back: no other release of it is kept";
        s.writes = vec![tonic::Status::failed_precondition(why)];
    });
    let ran = sandbox.run("rollout undo -p shop web");
    assert!(ran.code == 1 && ran.stderr.contains("no other release of it is kept"), "{ran:?}");
}

#[test]
fn unknown_actions_are_rejected() {
    let fake = FakeDaemon::new();
    let sandbox = sandbox(&fake, &[active()]);
    for words in ["rollout", "rollout restart", "rollout pause --detach"] {
        assert_eq!(sandbox.run(words).code, 2, "{words}");
    }
    assert!(fake.script(|s| s.rollouts.is_empty()));
}
