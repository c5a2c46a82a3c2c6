//! The autoscaler's decisions, and how they meet the commands of users.

use crate::test_cluster::{GIB, TestCluster, image, secs, spec};
use model::{AutoscalePolicy, Command, Outcome, Resize, ResumeAutoscaling, ServiceSpec, Time};
use planner::autoscale::{Load, Total, autoscale};

fn web(min: u32, max: u32) -> ServiceSpec {
    let policy = AutoscalePolicy {
        min,
        max,
        cpu_percent: Some(60),
        memory_percent: Some(80),
        ..<_>::default()
    };
    let mut web = ServiceSpec { autoscale: Some(policy), ..spec(3) };
    web.resources.memory = Some(GIB);
    web
}

fn cluster() -> TestCluster {
    let mut w = TestCluster::new(3);
    w.deploy("web", web(1, 10));
    w.run(secs(10));
    w
}

fn load(milli_cpus: u64, memory: Option<u64>) -> Load {
    let memory = Total { sum: memory.unwrap_or(0), is_complete: memory.is_some() };
    Load {
        replicas: 3,
        milli_cpus: Total { sum: milli_cpus, is_complete: true },
        memory,
        ..Load::default()
    }
}

/// Returns the change after the load has lasted for some seconds.
fn after(w: &TestCluster, load: Load, seconds: u64) -> Option<Resize> {
    let (trend, _) = autoscale(w.service("web"), &load, None, Time::ZERO);
    autoscale(w.service("web"), &load, trend, Time::ZERO + secs(seconds)).1
}

#[test]
fn the_largest_demand_decides_after_its_delay() {
    let w = cluster();
    for (load, seconds, expected) in [
        (load(2_730, Some(0)), 14, None),
        (load(2_730, Some(0)), 15, Some((5, "cpu 91 % of 60 %"))),
        (load(1_980, Some(0)), 900, None),
        (load(100, Some(3 * GIB)), 15, Some((4, "memory 100 % of 80 %"))),
        (load(90_000, Some(0)), 15, Some((10, "cpu 3000 % of 60 %"))),
        (load(30, Some(0)), 299, None),
        (load(30, Some(0)), 300, Some((2, "cpu 1 % of 60 %"))),
        (load(30, None), 900, None),
        (Load::default(), 900, None),
    ] {
        let resize = after(&w, load, seconds);
        assert_eq!(resize.as_ref().map(|r| (r.to, r.reason.as_str())), expected, "{load:?}");
    }
}

#[test]
fn the_tail_of_a_load_is_no_need_but_a_later_peak_is() {
    let mut w = cluster();
    w.scale("web", 4);
    let (project, services) = ("shop".parse().unwrap(), ["web".parse().unwrap()].into());
    w.apply(Command::ResumeAutoscaling(ResumeAutoscaling { project, services }));
    let size_after = |samples: &[(u64, u64)]| {
        let step = |(trend, _), &(second, milli_cpus)| {
            autoscale(
                w.service("web"),
                &load(milli_cpus, Some(0)),
                trend,
                Time::ZERO + secs(second),
            )
        };
        samples.iter().fold((None, None), step).1.map(|resize: Resize| resize.to)
    };
    assert_eq!(size_after(&[(0, 1_700), (2, 30), (301, 30)]), None);
    assert_eq!(size_after(&[(0, 1_700), (2, 30), (302, 30)]), Some(2));
    assert_eq!(size_after(&[(0, 30), (100, 1_700), (102, 30), (300, 30)]), Some(3));
}

#[test]
fn the_size_is_held_during_a_rollout() {
    let mut w = cluster();
    w.deploy("web", image("web:2", web(1, 10)));
    assert_eq!(after(&w, load(2_730, Some(0)), 60), None);
}

#[test]
fn users_keep_the_last_word() {
    let mut w = cluster();
    let generation = |w: &TestCluster| w.state.projects.values().next().unwrap().generation;
    let (resize, before) = (after(&w, load(2_730, Some(0)), 15).unwrap(), generation(&w));
    w.apply(Command::Autoscale(vec![resize]));
    assert_eq!(
        (w.service("web").scale, generation(&w)),
        (5, before),
        "a concurrent deploy is not refused"
    );
    w.deploy("web", web(1, 10));
    assert_eq!(w.service("web").scale, 5, "a deploy keeps the size");
    w.deploy("web", web(1, 4));
    assert_eq!(w.service("web").scale, 4, "within the new bounds");

    let late = after(&w, load(30, Some(0)), 300).unwrap();
    w.scale("web", 4);
    assert_eq!(
        w.apply(Command::Autoscale(vec![late])),
        Outcome::Planned { applied: 0, dropped: 1 }
    );
    w.scale("web", 7);
    w.deploy("web", web(1, 4));
    assert_eq!((w.service("web").scale, after(&w, load(30, Some(0)), 900)), (7, None));
    let (project, services) = ("shop".parse().unwrap(), ["web".parse().unwrap()].into());
    w.apply(Command::ResumeAutoscaling(ResumeAutoscaling { project, services }));
    assert_eq!(after(&w, load(30, Some(0)), 300).map(|r| (r.from, r.to)), Some((4, 2)));
}
