//! A schedule is a pure function of its seed, always well-formed, and never vacuous by design.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::timeline::GAP_MS;
use super::*;
use crate::fault::{Action, Platform, Requirement, Shape};
use crate::faults::Nesting;
use crate::node::{Listener, NodeId};

fn spec(kinds: &[FaultKind]) -> ScheduleSpec {
    ScheduleSpec::new(kinds.to_vec(), 3, 6, 35_000)
}

fn specs() -> impl Strategy<Value = ScheduleSpec> {
    let kinds = prop::collection::vec(prop::sample::select(FaultKind::BASIC.to_vec()), 0..5);
    (kinds, 2..8u32, 1..20u32, 6_000..200_000u64, any::<bool>()).prop_map(
        |(kinds, nodes, partitions, main_ms, clients)| ScheduleSpec {
            clients,
            ..ScheduleSpec::new(kinds, nodes, partitions, main_ms)
        },
    )
}

proptest! {
    #[test]
    fn is_a_pure_function_and_reads_back(seed: u64, spec in specs()) {
        let first = Schedule::generate(seed, &spec).unwrap();
        let second = Schedule::generate(seed, &spec).unwrap();
        prop_assert_eq!(first.to_json(), second.to_json());
        prop_assert_eq!(first.to_text(), second.to_text());
        let read: Schedule = serde_json::from_str(&first.to_json()).unwrap();
        prop_assert_eq!(read, first);
    }

    #[test]
    fn faults_are_nested_in_outer_faults(seed: u64, main_ms in 30_000..100_000u64) {
        let kinds = [FaultKind::Partition, FaultKind::DelayWatermark, FaultKind::Kill];
        let spec = ScheduleSpec { main_ms, overlap: true, ..spec(&kinds) };
        let schedule = Schedule::generate(seed, &spec).unwrap();
        prop_assert_eq!(&schedule, &Schedule::generate(seed, &spec).unwrap());
        let (inside, around): (Vec<&Fault>, Vec<&Fault>) =
            schedule.faults.iter().partition(|fault| fault.action.kind() == FaultKind::Kill);
        prop_assert!(around.len() >= 2, "{}", schedule.to_text());
        prop_assert!(inside.len() >= around.len(), "{}", schedule.to_text());
        for pair in around.windows(2) {
            let end = pair[0].at_ms + pair[0].for_ms;
            prop_assert!(end + GAP_MS.start() <= pair[1].at_ms);
        }
        for (place, fault) in inside.iter().enumerate() {
            let holding = around.iter().filter(|other| other.holds_around(fault));
            prop_assert_eq!(holding.count(), 1, "{}", schedule.to_text());
            let later = inside[place + 1..].iter();
            let mut later = later.map(|other| other.at_ms);
            prop_assert!(later.all(|at| at > fault.at_ms + fault.for_ms));
        }
        for (index, fault) in schedule.faults.iter().enumerate() {
            prop_assert_eq!(fault.id as usize, index + 1);
            prop_assert!(fault.at_ms + fault.for_ms + TAIL_MS <= main_ms);
        }
    }

    #[test]
    fn is_well_formed(seed: u64, spec in specs()) {
        let schedule = Schedule::generate(seed, &spec).unwrap();
        prop_assert_eq!(schedule.faults.is_empty(), spec.kinds.is_empty());
        let mut free_from = 0;
        for (index, fault) in schedule.faults.iter().enumerate() {
            prop_assert_eq!(fault.id as usize, index + 1);
            prop_assert!(fault.at_ms >= free_from, "faults overlap");
            prop_assert!(fault.for_ms >= MIN_HOLD_MS);
            prop_assert!(fault.at_ms + fault.for_ms + TAIL_MS <= spec.main_ms);
            prop_assert!(spec.kinds.contains(&fault.action.kind()));
            free_from = fault.at_ms + fault.for_ms + GAP_MS.start();
        }
    }

    #[test]
    fn every_cut_cuts_something_and_only_between_brokers(seed: u64, nodes in 2..8u32) {
        let mut spec = spec(&[FaultKind::Partition]);
        spec.nodes = nodes;
        spec.main_ms = 120_000;
        let all: Vec<NodeId> = (1..=nodes).map(NodeId).collect();
        for fault in Schedule::generate(seed, &spec).unwrap().faults {
            let Action::Partition { shape, .. } = &fault.action else { unreachable!() };
            let links = shape.cut_links(&all, Some(NodeId(1)));
            prop_assert!(!links.is_empty(), "{shape} cuts nothing");
            prop_assert!(links.iter().all(|(from, to)| from != to));
            if !matches!(shape, Shape::Ring { .. }) {
                let mirrored = |(from, to): &(NodeId, NodeId)| links.contains(&(*to, *from));
                prop_assert!(links.iter().all(mirrored), "{shape} is one-way");
            }
        }
    }
}

/// Leaves out the kinds that need a service, or time for a step on every broker.
fn plain_kinds(platform: Platform) -> impl Iterator<Item = FaultKind> {
    FaultKind::offered(platform).filter(|kind| !kind.is_of_http() && *kind != FaultKind::Upgrade)
}

proptest! {
    #[test]
    fn random_subsets_come_by_period(seed: u64, main_ms in 30_000..200_000u64) {
        let kinds = plain_kinds(Platform::Docker).collect();
        let spec = ScheduleSpec { kinds, main_ms, random: true, ..spec(&[]) };
        let schedule = Schedule::generate(seed, &spec).unwrap();
        prop_assert!(!schedule.faults.is_empty());
        let ends = |fault: &Fault| fault.at_ms + fault.for_ms;
        for (index, fault) in schedule.faults.iter().enumerate() {
            prop_assert_eq!(fault.id as usize, index + 1);
            prop_assert!(ends(fault) + TAIL_MS <= main_ms);
            for later in &schedule.faults[index + 1..] {
                let apart = later.at_ms >= ends(fault) || fault.holds_around(later);
                prop_assert!(apart, "{}", schedule.to_text());
                let kind = later.action.kind();
                let inside = !fault.holds_around(later)
                    || kind.definition().nesting == Nesting::Inner;
                prop_assert!(inside, "{}", schedule.to_text());
            }
        }
    }
}

#[test]
fn every_supported_kind_is_drawn_in_the_first_round() {
    for platform in [Platform::Docker, Platform::Sim] {
        let kinds: Vec<FaultKind> = plain_kinds(platform).collect();
        let spec = ScheduleSpec {
            main_ms: 600_000,
            ..spec(&kinds)
        };
        // A one-way cut of one port is drawn as `port-partition`, but reported as `one-way`.
        let drawn_as = |fault: &Fault| match &fault.action {
            Action::Partition { only, .. } if !only.is_empty() => FaultKind::PortPartition,
            action => action.kind(),
        };
        for seed in 0..50 {
            let schedule = Schedule::generate(seed, &spec).unwrap();
            let turn = &schedule.faults[..kinds.len()];
            let seen: BTreeSet<_> = turn.iter().map(drawn_as).collect();
            assert_eq!(seen, kinds.iter().copied().collect(), "seed {seed}");
        }
    }
}

#[test]
fn there_are_periods_without_any_fault_and_with_several() {
    let kinds = Vec::from_iter(plain_kinds(Platform::Docker).filter(|it| !it.is_of_application()));
    let spec = ScheduleSpec {
        main_ms: 100_000,
        random: true,
        ..spec(&kinds)
    };
    let schedules = (0..500).map(|seed| Schedule::generate(seed, &spec).unwrap().faults.len());
    let counts: BTreeSet<usize> = schedules.collect();
    assert!(
        counts.first() < Some(&6) && counts.last() > Some(&12),
        "{counts:?}"
    );
}

/// The same seed gives the same faults in every build, on every machine: this text is fixed.
#[test]
fn the_schedule_of_a_seed_never_changes() {
    let mut spec = spec(&FaultKind::BASIC);
    spec.main_ms = 150_000;
    let schedule = Schedule::generate(42, &spec).unwrap();
    assert_eq!(schedule.to_text(), include_str!("schedule_seed_42.txt"));
}

#[test]
fn a_default_run_has_a_fault_aimed_at_a_leader_of_each_kind_that_can_be() {
    for kind in [FaultKind::Partition, FaultKind::Kill, FaultKind::Pause] {
        for seed in 0..200 {
            let schedule = Schedule::generate(seed, &spec(&[kind])).unwrap();
            assert!(schedule.faults.len() >= 3, "{}", schedule.to_text());
            let required = schedule.faults.iter().filter_map(|f| f.action.requires());
            assert!(required.count() >= 1, "{}", schedule.to_text());
        }
    }
}

#[test]
fn a_list_of_kinds_brings_each_of_them() {
    let kinds = [FaultKind::Partition, FaultKind::Kill, FaultKind::Pause];
    for seed in 0..200 {
        let schedule = Schedule::generate(seed, &spec(&kinds)).unwrap();
        let seen: BTreeSet<_> = schedule.faults.iter().map(|f| f.action.kind()).collect();
        assert_eq!(seen.len(), kinds.len(), "{}", schedule.to_text());
    }
}

#[test]
fn every_variant_of_a_partition_comes_up() {
    let mut spec = spec(&[FaultKind::Partition]);
    spec.main_ms = 600_000;
    let text = Schedule::generate(7, &spec).unwrap().to_text();
    for part in [
        "isolate leader",
        "isolate controller",
        "isolate node",
        "from the others",
        "ring",
        "bridge",
        "except the controller port",
    ] {
        assert!(text.contains(part), "no `{part}` in\n{text}");
    }
}

#[test]
fn only_what_forces_an_election_requires_one() {
    let target = Target::Leader { partition: 2 };
    let cut = |spares: &[Listener]| Action::Partition {
        shape: Shape::Isolate {
            target: target.clone(),
        },
        spares: spares.to_vec(),
        only: Vec::new(),
        clients: false,
    };
    let required = Some(Requirement::LeaderEpochChange { partition: 2 });
    assert_eq!(cut(&[]).requires(), required);
    assert_eq!(cut(&[Listener::Replication]).requires(), required);
    assert_eq!(cut(&[Listener::Controller]).requires(), None);
    let kill = |target| Action::Kill { target };
    assert_eq!(kill(target.clone()).requires(), required);
    assert_eq!(kill(Target::Controller).requires(), None);
    assert_eq!(kill(Target::Node { node: NodeId(1) }).requires(), None);
    let delay = Action::DelayWatermark {
        target,
        inbound_ms: 5,
        outbound_ms: 0,
    };
    assert_eq!(delay.requires(), None);
}

#[test]
fn in_a_ring_of_three_each_node_receives_from_one_other() {
    let order: Vec<NodeId> = [2, 3, 1].map(NodeId).to_vec();
    let ring = Shape::Ring {
        order: order.clone(),
    };
    let mut links = ring.cut_links(&order, None);
    links.sort_unstable();
    let pair = |a, b| (NodeId(a), NodeId(b));
    assert_eq!(links, vec![pair(1, 2), pair(2, 3), pair(3, 1)]);
}

#[test]
fn a_bridge_of_three_cuts_the_ends_from_each_other() {
    let order: Vec<NodeId> = [2, 3, 1].map(NodeId).to_vec();
    let bridge = Shape::Bridge {
        order: order.clone(),
    };
    let mut links = bridge.cut_links(&order, None);
    links.sort_unstable();
    assert_eq!(links, vec![(NodeId(1), NodeId(2)), (NodeId(2), NodeId(1))]);
}

#[test]
fn impossible_specs_are_refused() {
    let generate = |change: &dyn Fn(&mut ScheduleSpec)| {
        let mut spec = spec(&[FaultKind::Partition]);
        change(&mut spec);
        Schedule::generate(1, &spec).map(|s| s.faults.len())
    };
    assert_eq!(
        generate(&|s| s.nodes = 1),
        Err(SpecError::TooFewNodes {
            kind: FaultKind::Partition
        })
    );
    assert!(matches!(
        generate(&|s| s.partitions = 0),
        Err(SpecError::Nobody { .. })
    ));
    assert!(matches!(
        generate(&|s| s.main_ms = 5_999),
        Err(SpecError::TooShort { .. })
    ));
    assert_eq!(generate(&|s| s.kinds.clear()), Ok(0));
}

#[test]
fn overlapping_needs_an_outer_and_an_inner_kind() {
    for kinds in [
        &[][..],
        &[FaultKind::Kill, FaultKind::Pause],
        &[FaultKind::Partition],
    ] {
        let spec = ScheduleSpec {
            overlap: true,
            ..spec(kinds)
        };
        let error = Schedule::generate(1, &spec).unwrap_err();
        assert!(error.to_string().contains("--overlap needs"), "{error}");
    }
}

#[test]
fn coordinators_are_targets_only_if_the_workload_uses_them() {
    let mut with = spec(&FaultKind::BASIC);
    with.main_ms = 600_000;
    let without = Schedule::generate(5, &with).unwrap().to_text();
    assert!(!without.contains("coordinator"), "{without}");
    with.coordinators = vec![Target::GroupCoordinator, Target::TransactionCoordinator];
    let text = Schedule::generate(5, &with).unwrap().to_text();
    for part in [
        "isolate group coordinator",
        "isolate transaction coordinator",
        "kill             group coordinator",
        "pause            transaction coordinator",
    ] {
        assert!(text.contains(part), "no `{part}` in\n{text}");
    }
}

#[test]
fn an_upgrade_takes_each_broker_once_and_other_faults_meet_both_releases() {
    for (seed, overlap, downgrade) in (0..60).map(|it| (it, it % 2 == 0, it % 3 == 0)) {
        let kinds = vec![FaultKind::Partition, FaultKind::Kill, FaultKind::Upgrade];
        let mut spec = ScheduleSpec::new(kinds, 3, 2, 30_000);
        (spec.overlap, spec.downgrade) = (overlap, downgrade);
        let too_short = Schedule::generate(seed, &spec);
        assert!(matches!(
            too_short,
            Err(SpecError::UnfinishedUpgrade { .. })
        ));
        spec.main_ms = spec.time_for_upgrade_ms();
        let faults = Schedule::generate(seed, &spec).unwrap().faults;
        let steps = || {
            faults
                .iter()
                .filter(|it| it.action.kind() == FaultKind::Upgrade)
        };
        let described = Vec::from_iter(steps().map(|it| it.action.describe()));
        let expected = match downgrade {
            true => (6, "node 3, back to the first release"),
            false => (3, "node 3, and finish the upgrade"),
        };
        assert_eq!(
            (described.len(), &*described[described.len() - 1]),
            expected
        );
        let ids = Vec::from_iter(steps().map(|it| it.id));
        assert!(ids[2] - ids[0] > 2, "{faults:?}");
    }
}
