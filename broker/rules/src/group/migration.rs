//! Online migration between group protocols: upgrade when the first consumer-protocol member joins,
//! downgrade when the last leaves. Members keep their partitions; generations continue as epochs.

use kafka_protocol::ResponseError;

use crate::group::classic::{ClassicGroup, Phase};
use crate::group::consumer::{ConsumerGroup, Current, Profile, Subscription};
use crate::group::embedded::CONSUMER;
use crate::group::member::Partitions;
use crate::group::record::Subject;
use crate::group::turn::Turn;
use crate::group::{classic, consumer, embedded};

/// Upgrades a classic group. Returns `None`, changing nothing, if its members are not plain
/// consumers (Connect, Streams, an assignor with user data): the coordinator cannot assign for
/// them.
pub fn upgrade(old: &ClassicGroup, turn: &mut Turn) -> Option<ConsumerGroup> {
    let mut group = ConsumerGroup::new(&old.id, old.generation, turn);
    let mut taken = Partitions::new();
    let mut claims = Vec::new();
    for (id, member) in &old.members {
        let subscription = embedded::subscription(&old.metadata(&member.protocols), turn.image)?;
        let (mut assigned, own_data) = embedded::assignment(&member.assignment, turn.image)?;
        if old.protocol_type != CONSUMER || !own_data.is_empty() {
            return None;
        }
        assigned.retain(|tp| taken.insert(*tp));
        claims.push(subscription.owned);
        let member = consumer::Member {
            profile: Profile {
                instance: member.instance.clone(),
                rack: None,
                client: member.client.clone(),
                subscription: Subscription {
                    topics: subscription.topics,
                    ..Subscription::default()
                },
                rebalance_timeout: member.rebalance_timeout,
                classic: Some((member.session_timeout, member.protocols.clone())),
            },
            target: assigned.clone(),
            current: Current {
                epoch: old.generation,
                previous_epoch: old.generation,
                assigned,
                ..Current::default()
            },
            last_heartbeat: turn.now,
            action_deadline: None,
        };
        group.members.insert(id.clone(), member);
    }
    // Between the two rounds of a cooperative rebalance a member owns more than it is assigned.
    for (member, mut owned) in group.members.values_mut().zip(claims) {
        owned.retain(|tp| taken.insert(*tp));
        let all = member.current.assigned.union(&owned);
        member.current.assignment_epochs = all.map(|tp| (*tp, old.generation)).collect();
        member.current.revoking = owned;
    }
    turn.write(&old.id, Subject::Classic, None);
    for (id, member) in &old.members {
        turn.refuse(member.waiting, ResponseError::RebalanceInProgress);
        group.store_member(id, turn);
    }
    match group.members.is_empty() {
        true => group.store_epoch(turn),
        false => group.begin_epoch(turn),
    }
    Some(group)
}

/// Downgrades a group that has only classic members, or none. They then rebalance.
pub fn downgrade(old: &ConsumerGroup, turn: &mut Turn) -> ClassicGroup {
    let members = old.members.iter().filter_map(|(id, member)| {
        let (session_timeout, protocols) = member.profile.classic.clone()?;
        let held = &member.current.assigned | &member.current.revoking;
        let member = classic::Member {
            instance: member.profile.instance.clone(),
            client: member.profile.client.clone(),
            session_timeout,
            rebalance_timeout: member.profile.rebalance_timeout,
            protocols,
            assignment: embedded::write_assignment(&held, turn.image),
            last_heartbeat: member.last_heartbeat,
            waiting: None,
            sync_deadline: None,
        };
        Some((id.clone(), member))
    });
    let mut group = ClassicGroup {
        generation: old.epoch,
        protocol_type: CONSUMER.to_owned(),
        members: members.collect(),
        ..ClassicGroup::new(&old.id, turn)
    };
    group.protocol = group.choose_protocol();
    if !group.members.is_empty() {
        group.phase = Phase::Stable;
        group.prepare(turn);
    }
    old.erase(turn);
    group.store(turn);
    group
}
