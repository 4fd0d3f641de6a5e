//! Example-based tests: behavior that applications rely on beyond safety, and invalid input.

use broker_base::seeded_bug::BugSet;
use broker_base::types::{ProducerId, TransactionNumber};
use broker_rules::config::group::GroupConfig;
use broker_rules::group::Identity;
use broker_rules::group::offsets::Position;
use broker_rules::group::turn::{DelayedResponse, Ticket, text};
use kafka_protocol::ResponseError::*;

use super::consumer::Consumer;
use super::consumer::Protocol::{self, Cooperative, Eager, Kip848};
use super::coordinator::{Coordinator, GROUP, MAX_SIZE, OUTSIDER};
use super::world::{Event, World};

const DAY: u64 = 24 * 3600;

fn settled(consumers: &[(Protocol, bool)]) -> World {
    let mut world = World::new(consumers, BugSet::NONE);
    assert!(world.settles());
    world
}

#[test]
fn members_that_start_together_are_in_the_first_generation() {
    let config: &'static GroupConfig = Box::leak(Box::default());
    let mut coordinator = Coordinator::new(2, BugSet::NONE);
    for number in 0..3 {
        let consumer = Consumer {
            instance: Some(number.to_string()),
            ..Consumer::default()
        };
        let ((), answers) = coordinator.decide(|groups, turn| {
            turn.config = config;
            groups.join(
                &consumer.join_request(),
                &consumer.joiner(),
                Ticket(number),
                turn,
            );
        });
        assert!(answers.is_empty() && coordinator.pass(2).is_empty());
    }
    let first = |(_, answer): &(_, _)| match answer {
        DelayedResponse::Joined(joined) => joined.generation_id == 1,
        _ => false,
    };
    assert_eq!(coordinator.pass(1).into_iter().filter(first).count(), 3);
}

#[test]
fn neither_a_new_coordinator_nor_a_static_members_restart_rebalances() {
    for protocol in [Eager, Kip848] {
        let mut world = settled(&[(protocol, true); 2]);
        let before = world.consumers.clone();
        for event in [
            Event::FailOver,
            Event::Restart(0, protocol),
            Event::Restart(1, protocol),
            Event::FailOver,
        ] {
            world.happen(event);
            assert!(world.settles());
        }
        for (now, then) in world.consumers.iter().zip(&before) {
            assert_eq!((now.generation, &now.owned), (then.generation, &then.owned));
            assert_eq!(
                world.coordinator.commit(GROUP, then.identity(), 0, 1),
                Err(FencedInstanceId)
            );
        }
    }
}

#[test]
fn a_group_changes_its_protocol_and_back_while_a_member_stays() {
    let mut world = settled(&[(Cooperative, false); 2]);
    let stays = world.consumers[0].id.clone();
    for (protocol, kind) in [(Kip848, "consumer"), (Cooperative, "classic")] {
        world.happen(Event::Commit(0));
        world.happen(Event::Restart(1, protocol));
        assert!(world.settles() && world.violation().is_none());
        assert_eq!(
            &*world.coordinator.groups.list().next().unwrap().group_type,
            kind
        );
        assert_eq!(world.consumers[0].id, stays);
    }
}

/// The expected values are those of `ConsumerGroup.validateOffsetCommit` in Kafka 4.3 (KIP-1251).
#[test]
fn an_older_epoch_commits_only_partitions_that_the_member_has_owned_since() {
    let mut world = settled(&[(Kip848, false); 2]);
    let before = world.consumers[0].clone();
    let kept = *before.owned.first().unwrap();
    // The other member leaves and does not return, so this one gains a partition.
    world.consumers.remove(1).close(&mut world.coordinator);
    assert!(world.settles());
    let (old, now, gained) = (before.generation, world.consumers[0].generation, 1 - kept);
    assert!(old < now);
    for _ in 0..2 {
        for (generation, partitions, accepted) in [
            (old, &[kept][..], true),
            (old, &[gained], false),
            (old, &[kept, gained], false),
            (now, &[kept, gained], true),
            (now + 1, &[kept], false),
            (0, &[kept], false),
        ] {
            let who = Identity {
                generation,
                ..before.identity()
            };
            let position = Position {
                offset: 1,
                leader_epoch: -1,
                metadata: String::new(),
            };
            let each = partitions
                .iter()
                .map(|at| (("t".to_owned(), *at), position.clone()));
            let positions: Vec<_> = each.collect();
            let expected = |error| vec![accepted.then_some(()).ok_or(error); positions.len()];
            world.coordinator.decide(|groups, turn| {
                let plain = groups.commit(GROUP, who, positions.clone(), turn);
                assert_eq!(
                    plain,
                    expected(StaleMemberEpoch),
                    "{generation} {partitions:?}"
                );
                let transaction = (ProducerId(1), TransactionNumber(1));
                let pending =
                    groups.commit_in_transaction(GROUP, who, transaction, positions.clone(), turn);
                assert_eq!(
                    pending,
                    expected(IllegalGeneration),
                    "{generation} {partitions:?}"
                );
            });
        }
        world.happen(Event::FailOver);
    }
}

#[test]
fn the_coordinator_assigns_new_partitions_and_topics_that_match() {
    let mut world = settled(&[(Kip848, false), (Eager, false)]);
    world.happen(Event::AddPartition);
    assert!(world.settles());
    let consumer = Consumer {
        id: "m".to_owned(),
        ..Consumer::default()
    };
    for (regex, topics) in [
        ("^[s-u]", Ok(1)),
        ("x*", Ok(0)),
        ("t)(", Err(InvalidRegularExpression)),
    ] {
        let request = consumer
            .heartbeat_request()
            .with_subscribed_topic_names(None)
            .with_subscribed_topic_regex(Some(text(regex)));
        let (response, _) = Coordinator::new(2, BugSet::NONE)
            .decide(|groups, turn| groups.consumer_heartbeat(&request, &consumer.joiner(), turn));
        assert_eq!(
            response
                .map(|response| response.assignment.unwrap().topic_partitions.len())
                .map_err(|(error, _)| error),
            topics
        );
    }
}

#[test]
fn offsets_expire_a_week_after_the_last_member_or_with_their_topic() {
    let mut world = settled(&[(Eager, false)]);
    world.happen(Event::Commit(0));
    let mut coordinator = world.coordinator.clone();
    for (days, left) in [(30, 2), (6, 2), (2, 0)] {
        coordinator.pass(days * DAY);
        coordinator.fail_over();
        assert_eq!(coordinator.offsets().len(), left);
    }
    assert!(coordinator.log.is_empty());
    world.coordinator.partitions = 0;
    assert!(world.coordinator.offsets().is_empty());
}

#[test]
fn operators_change_only_what_no_member_uses() {
    let mut world = settled(&[(Eager, false)]);
    world.happen(Event::Commit(0));
    let coordinator = &mut world.coordinator;
    let operate = |coordinator: &mut Coordinator| {
        let reset = coordinator.commit(GROUP, OUTSIDER, 0, 0);
        let (deleted, _) = coordinator
            .decide(|groups, turn| groups.delete_offsets(GROUP, &[("t".to_owned(), 0)], turn));
        [
            reset,
            deleted.unwrap()[0],
            coordinator
                .decide(|groups, turn| groups.delete(GROUP, turn))
                .0,
        ]
    };
    assert_eq!(
        operate(coordinator),
        [UnknownMemberId, GroupSubscribedToTopic, NonEmptyGroup].map(Err)
    );
    world.consumers[0].close(coordinator);
    assert_eq!(operate(coordinator), [Ok(()); 3]);
    assert_eq!((coordinator.log.len(), coordinator.groups.size()), (0, 0));
}

#[test]
fn a_group_can_be_deleted_the_moment_that_its_last_session_ends() {
    let mut world = settled(&[(Eager, true)]);
    world.happen(Event::Commit(0));
    for (millis, outcome) in [(44_999, Err(NonEmptyGroup)), (45_000, Ok(()))] {
        world.coordinator.decide(|groups, turn| {
            turn.now += std::time::Duration::from_millis(millis);
            assert_eq!(groups.delete(GROUP, turn), outcome);
        });
    }
}

#[test]
fn each_partition_of_a_commit_has_its_own_outcome() {
    let cases = [("gone", 0, 0), ("t", 2, 0), ("t", 0, 4097), ("t", 1, 4096)];
    let positions = cases.map(|(topic, at, bytes)| {
        (
            (topic.to_owned(), at),
            Position {
                offset: i64::MAX,
                leader_epoch: -1,
                metadata: "m".repeat(bytes),
            },
        )
    });
    let mut coordinator = Coordinator::new(2, BugSet::NONE);
    let (outcomes, _) =
        coordinator.decide(|groups, turn| groups.commit(GROUP, OUTSIDER, positions.into(), turn));
    assert_eq!(
        outcomes,
        [
            Err(UnknownTopicOrPartition),
            Err(UnknownTopicOrPartition),
            Err(OffsetMetadataTooLarge),
            Ok(())
        ]
    );
    assert_eq!(coordinator.offsets(), [(1, i64::MAX)].into());
    assert_eq!(
        coordinator.commit(&"g".repeat(40_000), OUTSIDER, 0, 0),
        Err(InvalidGroupId)
    );
}

#[test]
fn a_join_that_is_refused_changes_nothing() {
    let mut coordinator = settled(&[(Eager, false)]).coordinator;
    let before = coordinator.clone();
    let consumer = Consumer::default();
    let good = || consumer.join_request();
    let mut huge = good();
    huge.protocols[0].metadata = vec![0; 2 << 20].into();
    for (request, error) in [
        (huge, MessageTooLarge),
        (good().with_session_timeout_ms(1), InvalidSessionTimeout),
        (
            good().with_protocol_type(text("connect")),
            InconsistentGroupProtocol,
        ),
        (good().with_member_id(text("nobody")), UnknownMemberId),
        (good().with_group_id(text("").into()), InvalidGroupId),
        (
            good().with_group_instance_id(Some("i".repeat(40_000).into())),
            InvalidRequest,
        ),
    ] {
        let ((), answers) = coordinator
            .decide(|groups, turn| groups.join(&request, &consumer.joiner(), Ticket(0), turn));
        assert!(
            matches!(answers[..], [(_, DelayedResponse::Refused(response))] if response == error),
            "{error:?}: {answers:?}"
        );
        assert_eq!(coordinator, before);
    }
}

#[test]
fn endless_joins_use_bounded_memory_and_leave_members_alone() {
    let mut world = settled(&[(Eager, false); 2]);
    for leaves in [true, false] {
        let mut refused = 0;
        for number in 0..3000 {
            let consumer = Consumer {
                id: "m".to_owned(),
                ..Consumer::default()
            };
            let request = consumer
                .heartbeat_request()
                .with_group_id(text(&format!("{leaves}{number}")).into());
            world.coordinator.decide(|groups, turn| {
                if let Err((error, _)) =
                    groups.consumer_heartbeat(&request, &consumer.joiner(), turn)
                {
                    assert_eq!(error, GroupMaxSizeReached);
                    refused += 1;
                } else if leaves {
                    groups.leave(&request.group_id, "m", None, turn).unwrap();
                    groups.tick(turn);
                }
            });
        }
        assert_eq!(refused == 0, leaves);
        assert!(world.coordinator.groups.size() < MAX_SIZE && world.coordinator.log.len() < 4000);
        assert_eq!(
            world
                .coordinator
                .commit(GROUP, world.consumers[0].identity(), leaves.into(), 1),
            Ok(())
        );
    }
}
