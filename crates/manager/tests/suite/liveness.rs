//! The rules of liveness, with one test per rule.

use super::world::{World, ms};
use manager::{BrokenLink, Event, Input, Output};
use model::Readiness::{Lost, Ready, Suspect};
use model::Role::{Manager, Worker};
use model::{Command, NodeId, UpdateNodeInfo};

const THREE: [model::Role; 4] = [Manager, Manager, Manager, Worker];

/// A node that dies at `10_000` is ready, suspect and lost at the times given by the timers, within one
/// heartbeat interval of a witness.
#[test]
fn fault_13_a_dead_node_is_suspect_then_lost() {
    let mut world = World::leading(&THREE);
    world.dies(4);
    world.run(11_900);
    assert_eq!(world.readiness(4), Ready);
    world.run(12_600);
    assert_eq!(world.readiness(4), Suspect);
    world.run(13_400);
    assert_eq!(world.readiness(4), Suspect);
    world.run(14_100);
    assert_eq!(world.readiness(4), Lost);
    assert_eq!(world.events(), Vec::<String>::new());
}

#[test]
fn a_short_silence_changes_nothing() {
    let mut world = World::leading(&THREE);
    let before = world.state.index;
    world.dies(4);
    world.run(11_600);
    world.returns(4);
    world.run(20_000);
    assert_eq!(world.state.index, before, "nothing was proposed");
}

#[test]
fn fault_11_a_returning_node_is_ready_at_once_and_the_flap_is_counted() {
    let mut world = World::leading(&THREE);
    world.dies(4);
    world.run(15_000);
    assert_eq!(world.readiness(4), Lost);
    world.returns(4);
    world.run(15_500);
    assert_eq!(world.readiness(4), Ready);
    world.dies(4);
    world.run(20_500);
    world.returns(4);
    world.run(21_000);
    assert_eq!(world.readiness(4), Ready);
    assert_eq!(world.state.nodes[&NodeId(4)].flaps, 2);
}

/// Manager 2 hears node 4, but the leader and manager 3 do not. The broken links are reported once, and the
/// node stays in service.
#[test]
fn fault_08_a_broken_link_is_told_and_costs_nothing() {
    let mut world = World::leading(&THREE);
    world.cut.insert(4, world.now);
    world.deaf.insert((3, 4), world.now);
    world.run(30_000);
    assert_eq!(world.readiness(4), Ready);
    assert_eq!(world.outputs.iter().filter(|o| matches!(o, Output::Event(_))).count(), 1);
    assert!(world.outputs.contains(&Output::Event(Event::LinkBroken { node: NodeId(4) })));
    let link = |by| BrokenLink { manager: NodeId(by), node: NodeId(4) };
    assert_eq!(world.manager.broken_links(model::Time(world.now)), [link(1), link(3)]);
    world.returns(4);
    world.run(31_000);
    assert!(world.outputs.contains(&Output::Event(Event::LinkRestored { node: NodeId(4) })));
    assert_eq!(world.manager.broken_links(model::Time(world.now)), []);
}

/// One manager hears a returning node a moment before another. No link is broken, and leadership stays.
#[test]
fn a_returning_node_heard_late_by_one_manager_has_no_broken_link() {
    let mut world = World::leading(&THREE);
    world.vote(&[1, 2, 3]);
    world.dies(3);
    world.run(20_000);
    world.deaf.clear();
    world.run(20_600);
    world.returns(3);
    world.run(30_000);
    assert_eq!(world.events(), Vec::<String>::new());
    assert!(!world.outputs.iter().any(|o| matches!(o, Output::TransferLeadership { .. })));
}

/// The leader misses a voter that another voter hears. Leadership moves to the latter.
#[test]
fn leadership_moves_to_a_voter_that_hears_all_nodes() {
    let mut world = World::leading(&THREE);
    world.vote(&[1, 2, 3]);
    world.deaf.insert((2, 4), world.now);
    world.cut.insert(3, world.now);
    world.run(14_000);
    let moved = |world: &World| {
        world.outputs.iter().any(|o| matches!(o, Output::TransferLeadership { .. }))
    };
    assert!(!moved(&world), "manager 2 misses node 4, so it would not lead better");
    world.returns(4);
    world.run(15_000);
    assert!(world.outputs.contains(&Output::TransferLeadership { to: NodeId(2) }));
    world.run(60_000);
    assert_eq!(
        world.outputs.iter().filter(|o| matches!(o, Output::TransferLeadership { .. })).count(),
        1
    );
}

#[test]
fn fault_06_an_isolated_leader_judges_nobody() {
    let mut world = World::leading(&THREE);
    for n in 2..=4 {
        world.cut.insert(n, world.now);
    }
    world.run(60_000);
    assert_eq!([2, 3, 4].map(|n| world.readiness(n)), [Ready; 3]);
}

/// Reports count only while they are recent. With manager 3 lost and manager 2 silent, nobody confirms the
/// loss of node 4, until manager 2 is judged and the leader is the only manager left.
#[test]
fn stale_silence_reports_do_not_count() {
    let mut world = World::leading(&THREE);
    world.dies(3);
    world.run(15_000);
    assert_eq!(world.readiness(3), Lost);
    world.dies(4);
    world.run(15_500);
    world.cut.insert(2, world.now);
    world.run(17_400);
    assert_eq!([world.readiness(2), world.readiness(4)], [Ready, Ready]);
    world.run(17_800);
    assert_eq!([world.readiness(2), world.readiness(4)], [Suspect, Suspect]);
}

#[test]
fn with_two_managers_the_leader_judges_the_other_alone() {
    let mut world = World::leading(&[Manager, Manager, Worker]);
    world.dies(2);
    world.dies(3);
    world.run(14_500);
    assert_eq!([world.readiness(2), world.readiness(3)], [Lost, Lost]);
}

#[test]
fn a_single_manager_judges_alone() {
    let mut world = World::leading(&[Manager, Worker]);
    world.dies(2);
    world.run(13_700);
    assert_eq!(world.readiness(2), Lost);
}

/// Silence during an own stall does not count. Afterwards, a dead node needs the full time again, and living
/// ones are not affected.
#[test]
fn fault_10_an_own_stall_proves_nothing() {
    let mut world = World::leading(&[Manager, Worker, Worker]);
    let before = world.state.index;
    world.dies(3);
    world.stand_still(20_000);
    world.run(21_900);
    assert_eq!(world.state.index, before, "nothing was proposed");
    assert_eq!(world.events(), [format!("{:?}", Event::Stalled { duration: ms(10_000) })]);
    world.run(24_000);
    assert_eq!([world.readiness(2), world.readiness(3)], [Ready, Lost]);
}

/// A leader that started after a node died counts the silence from its own start, and does not consider a
/// lost node ready that it has never heard.
#[test]
fn a_lost_node_is_ready_only_after_a_heartbeat() {
    let mut world = World::leading(&THREE);
    world.dies(4);
    world.run(15_000);
    assert_eq!(world.readiness(4), Lost);
    world.stand_still(17_000);
    world.run(30_000);
    assert_eq!(world.readiness(4), Lost);
}

#[test]
fn a_new_leader_judges_at_once() {
    let mut world = World::following(&THREE);
    world.dies(2);
    world.dies(4);
    world.run(14_000);
    assert_eq!([world.readiness(2), world.readiness(4)], [Ready, Ready]);
    world.lead();
    assert_eq!([world.readiness(2), world.readiness(4)], [Lost, Lost]);
}

#[test]
fn a_leader_never_judges_itself_lost() {
    let mut world = World::following(&THREE);
    let lost = model::ReadinessUpdate { node: NodeId(1), readiness: Lost };
    world.apply(Command::SetReadiness(vec![lost]));
    assert_eq!(world.readiness(1), Lost);
    world.dies(1);
    world.lead();
    world.run(20_000);
    assert_eq!(world.readiness(1), Ready);
}

#[test]
fn the_silence_of_a_new_node_counts_from_its_join() {
    let mut world = World::leading(&[Manager, Worker]);
    world.run(100_000);
    world.cut.insert(3, 0);
    world.apply(Command::Join(super::world::join(3, Worker)));
    let id = world.state.index;
    world.cut.insert(id, 0);
    world.run(103_000);
    assert_eq!(world.readiness(id), Suspect);
    world.run(104_000);
    assert_eq!(world.readiness(id), Lost);
}

/// A node in a planned stop becomes suspect like any other. It is lost only when its host does not answer or
/// the announced time is over.
#[test]
fn an_absent_node_is_not_lost_while_its_host_answers() {
    let away = |world: &mut World| {
        let facts = world.state.nodes[&NodeId(4)].info.clone();
        let away = Some(ms(60_000));
        world.apply(Command::UpdateNodeInfo(UpdateNodeInfo {
            node: NodeId(4),
            info: facts,
            address: None,
            planned_absence: away,
        }));
        world.dies(4);
    };
    let mut world = World::leading(&THREE);
    away(&mut world);
    world.answers = true;
    world.run(69_000);
    assert_eq!(world.readiness(4), Suspect);
    assert!(world.outputs.contains(&Output::Probe { node: NodeId(4) }));
    world.answers = false;
    world.run(69_900);
    assert_eq!(world.readiness(4), Suspect);
    world.run(70_500);
    assert_eq!(world.readiness(4), Lost, "the time is over");

    let mut world = World::leading(&THREE);
    away(&mut world);
    world.run(16_000);
    assert_eq!(world.readiness(4), Lost, "the host does not answer");
}

/// The daemon announces its return through the log before its first heartbeat arrives. The node is not lost
/// in between.
#[test]
fn a_node_that_withdraws_its_absence_has_time_for_a_heartbeat() {
    let mut world = World::leading(&THREE);
    let facts = world.state.nodes[&NodeId(4)].info.clone();
    let says = |away| UpdateNodeInfo {
        node: NodeId(4),
        info: facts.clone(),
        address: None,
        planned_absence: away,
    };
    world.apply(Command::UpdateNodeInfo(says(Some(ms(60_000)))));
    world.answers = true;
    world.dies(4);
    world.run(30_000);
    assert_eq!(world.readiness(4), Suspect);
    world.apply(Command::UpdateNodeInfo(says(None)));
    world.run(33_000);
    assert_eq!(world.readiness(4), Suspect);
    world.run(34_500);
    assert_eq!(world.readiness(4), Lost, "it did not beat after all");
}

#[test]
fn rejected_verdicts_are_proposed_again() {
    let mut world = World::leading(&THREE);
    world.dies(4);
    world.log_stuck = true;
    world.run(20_000);
    assert_eq!(world.readiness(4), Ready);
    world.log_stuck = false;
    world.run(20_200);
    assert_eq!(world.readiness(4), Lost);
}

#[test]
fn a_changed_membership_is_requested_at_once_and_periodically() {
    let mut world = World::leading(&THREE);
    let outputs = |world: &World| {
        let voters = |o: &Output| match o {
            Output::SetMembership { voters, learners } => Some((voters.len(), learners.len())),
            _ => None,
        };
        world.outputs.iter().filter_map(voters).collect::<Vec<_>>()
    };
    assert_eq!(outputs(&world), [(1, 2)]);
    let to = [1, 2, 3].map(NodeId).into();
    world.apply(Command::Plan(vec![model::Change::SetVoters { from: [NodeId(1)].into(), to }]));
    assert_eq!(outputs(&world), [(1, 2), (3, 0)]);
    world.run(11_500);
    assert_eq!(outputs(&world), [(1, 2), (3, 0), (3, 0)]);
}

/// All managers were isolated from each other for long. Once the network is back, silence from before does
/// not count, and nodes that are heard soon keep their readiness.
#[test]
fn silence_during_an_own_isolation_does_not_count() {
    let mut world = World::following(&THREE);
    world.vote(&[1, 2, 3]);
    world.run(12_000);
    let before = world.state.index;
    for n in 2..=4 {
        world.dies(n);
    }
    world.run(30_000);
    world.returns(2);
    world.deaf.insert((2, 3), 12_000);
    world.deaf.insert((2, 4), 12_000);
    world.lead();
    world.run(30_400);
    world.run(30_600);
    world.returns(3);
    world.returns(4);
    world.run(40_000);
    assert_eq!(world.state.index, before, "nothing was proposed");

    world.dies(4);
    world.run(44_500);
    assert_eq!(world.readiness(4), Lost, "what it misses from then on counts");
}

#[test]
fn an_isolated_manager_reports_no_silences() {
    let mut world = World::following(&THREE);
    world.vote(&[1, 2, 3]);
    world.run(12_000);
    let says = |world: &World| world.manager.silences(model::Time(world.now)).len();
    assert_eq!(says(&world), 3);
    world.dies(2);
    world.run(15_000);
    assert_eq!(says(&world), 3, "one voter less is still a majority");
    world.dies(3);
    world.run(18_000);
    assert_eq!(says(&world), 0);
}

#[test]
fn a_leader_with_a_quorum_judges_even_if_desired_voters_are_gone() {
    let mut world = World::following(&THREE);
    world.vote(&[2]);
    world.lead();
    world.dies(2);
    world.run(20_000);
    assert_eq!(world.readiness(2), Ready, "it may be cut off itself");
    world.contact = std::time::Duration::ZERO;
    world.run(30_000);
    assert_eq!(world.readiness(2), Lost);
}

#[test]
fn the_applied_index_ignores_lost_nodes() {
    let mut world = World::leading(&[Manager, Manager, Worker]);
    assert_eq!(world.manager.index_applied_by_all(9), 0, "the other nodes have reported no index");
    let says = |world: &mut World, n: u64, acts_on: u64| {
        world.input(Input::Heartbeat {
            from: NodeId(n),
            silences: Vec::new(),
            applied_index: acts_on,
        });
    };
    says(&mut world, 2, 8);
    says(&mut world, 3, 7);
    assert_eq!(
        [world.manager.index_applied_by_all(9), world.manager.index_applied_by_all(5)],
        [7, 5]
    );
    world.dies(3);
    world.run(20_000);
    says(&mut world, 2, 8);
    assert_eq!(world.readiness(3), Lost);
    assert_eq!(world.manager.index_applied_by_all(9), 8, "nobody waits for it");
}
