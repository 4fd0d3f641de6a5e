//! The groups of one offsets topic partition, with their memory limits and expiry. This is the
//! entry point for every coordinator request.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_base::invariants::{Invariant, uphold};
use broker_base::records::fields::millis;
use broker_base::seeded_bug::SeededBug;
use broker_base::types::{ProducerId, TopicId, TopicPartition};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, JoinGroupRequest,
    SyncGroupRequest, consumer_group_describe_response, describe_groups_response,
};

use crate::group::classic::ClassicGroup;
use crate::group::consumer::ConsumerGroup;
use crate::group::member::{
    GROUP_MAX, Identity, Joiner, NAME_MAX, OVERHEAD, PROTOCOLS_MAX, SUBSCRIPTION_MAX,
};
use crate::group::membership::{Membership, Room};
use crate::group::offsets::{Named, Offsets, Position};
use crate::group::pending::PendingOffsets;
use crate::group::record::{Key, Subject};
use crate::group::turn::{Refusal, Ticket, Turn};
use crate::group::{consumer, offsets};

mod transactions;

/// The interval between scans for expired offsets and groups.
const SWEEP_EVERY: Duration = Duration::from_secs(5);
/// How long a group without members or offsets can still be described, as in Kafka.
const LINGER_MS: i64 = 600_000;

/// The result of a request, or of one of its parts.
pub type Outcome<T = ()> = Result<T, ResponseError>;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Group {
    membership: Membership,
    offsets: Offsets,
    /// The cached size of `membership`, so that heartbeats and commits need not recompute it.
    membership_size: usize,
}

impl Group {
    fn new(id: &str, turn: &Turn) -> Self {
        let membership = Membership::Classic(ClassicGroup::new(id, turn));
        Self {
            membership_size: membership.size(),
            membership,
            offsets: Offsets::default(),
        }
    }

    fn size(&self) -> usize {
        4 * OVERHEAD + self.membership_size + self.offsets.size()
    }

    fn is_vacant(&self) -> bool {
        self.membership.entries() == (0, 0) && self.offsets.is_empty()
    }

    fn members_changed(&mut self, turn: &mut Turn) {
        self.membership.downgrade_if_due(turn);
        self.membership_size = self.membership.size();
    }

    /// Runs `act`, and recomputes the size only if it did more than renew a session.
    fn routine<T>(
        &mut self,
        turn: &mut Turn,
        act: impl FnOnce(&mut Membership, &mut Turn) -> T,
    ) -> T {
        let before = (self.membership.entries(), turn.effects.records.len());
        let result = act(&mut self.membership, turn);
        if before != (self.membership.entries(), turn.effects.records.len()) {
            self.members_changed(turn);
        }
        result
    }
}

/// The state of one coordinator.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Groups {
    groups: BTreeMap<String, Group>,
    /// They are not part of their groups, so they outlive a group that expires.
    pending: PendingOffsets,
    size: usize,
    max_size: usize,
    swept: Duration,
}

impl Groups {
    /// Rebuilds the state from the latest record of each key. Groups may use about `max_size`
    /// bytes.
    ///
    /// # Errors
    /// The key of a record that cannot be parsed.
    pub fn restore(
        records: &BTreeMap<Key, Bytes>,
        max_size: usize,
        turn: &mut Turn,
    ) -> Result<Self, Key> {
        let (mut groups, mut pending) = (BTreeMap::new(), PendingOffsets::default());
        for (key, value) in records {
            let id = &key.group;
            let of_transaction = match &key.subject {
                Subject::PendingOffset(producer, topic, partition) => {
                    let at = (id.clone(), (topic.clone(), *partition));
                    Some(pending.restore(at, ProducerId(*producer), value))
                }
                Subject::LastMarker(producer) => {
                    Some(pending.restore_marker(ProducerId(*producer), value))
                }
                _ => None,
            };
            if let Some(understood) = of_transaction {
                understood.ok_or_else(|| key.clone())?;
                continue;
            }
            let group = groups.entry(id.clone()).or_insert_with(|| Group {
                // If it never had members, its offsets expire by their commit times.
                membership: Membership::Classic(ClassicGroup {
                    changed: 0,
                    ..ClassicGroup::new(id, turn)
                }),
                ..Group::new(id, turn)
            });
            if key.subject == Subject::Epoch {
                group.membership = Membership::Consumer(ConsumerGroup::new(id, 0, turn));
            }
            let understood = match (&key.subject, &mut group.membership) {
                (Subject::Offset(topic, partition), _) => {
                    group
                        .offsets
                        .restore(id, (topic.clone(), *partition), value)
                }
                (Subject::Classic, Membership::Classic(classic)) => {
                    ClassicGroup::restore(id, value, turn).map(|found| *classic = found)
                }
                (subject, Membership::Consumer(consumer)) => consumer.restore(subject, value, turn),
                (_, Membership::Classic(_)) => None,
            };
            understood.ok_or_else(|| key.clone())?;
        }
        for group in groups.values_mut() {
            group.membership_size = group.membership.size();
        }
        let size = groups.values().map(Group::size).sum();
        Ok(Self {
            groups,
            pending,
            size,
            max_size,
            swept: turn.now,
        })
    }

    /// The approximate size of all groups, in bytes.
    pub fn size(&self) -> usize {
        self.size
    }

    /// Runs `act` on a group. A missing group starts empty, and is kept only if `act` fills it.
    fn with<T>(
        &mut self,
        id: &str,
        turn: &mut Turn,
        act: impl FnOnce(&mut Group, Room, &mut Turn) -> T,
    ) -> T {
        let for_new = (self.max_size / 4 * 3).saturating_sub(self.size);
        if let Some(group) = self.groups.get_mut(id) {
            // Cap each group at a quarter, so that one client cannot starve the others.
            let own = (self.max_size / 4).saturating_sub(group.size());
            let room = Room {
                for_new: for_new.min(own),
                to_grow: self.max_size.saturating_sub(self.size).min(own),
            };
            self.size -= group.size();
            let result = act(group, room, turn);
            self.size += group.size();
            return result;
        }
        let mut group = Group::new(id, turn);
        let for_new = for_new.min(self.max_size / 4);
        let result = act(
            &mut group,
            Room {
                for_new,
                to_grow: for_new,
            },
            turn,
        );
        if !group.is_vacant() {
            self.size += group.size();
            self.groups.insert(id.to_owned(), group);
        }
        result
    }

    /// Handles JoinGroup. The ticket gets a response in this turn or a later one.
    pub fn join(
        &mut self,
        request: &JoinGroupRequest,
        joiner: &Joiner,
        ticket: Ticket,
        turn: &mut Turn,
    ) {
        let outcome = self.with(&request.group_id, turn, |group, room, turn| {
            let size = check_join(request, turn)?;
            let instance = request.group_instance_id.as_deref();
            if !group
                .membership
                .has_room(&request.member_id, instance, size, room, turn)
            {
                return Err(ResponseError::GroupMaxSizeReached);
            }
            let outcome = group.membership.join(request, joiner, ticket, turn);
            group.members_changed(turn);
            outcome
        });
        if let Err(error) = outcome {
            turn.refuse(Some(ticket), error);
        }
    }

    /// Handles SyncGroup. The ticket gets a response in this turn or a later one.
    pub fn sync(&mut self, request: &SyncGroupRequest, ticket: Ticket, turn: &mut Turn) {
        let outcome = self.with(&request.group_id, turn, |group, room, turn| {
            check_id(&request.group_id)?;
            let size: usize = request
                .assignments
                .iter()
                .map(|one| one.assignment.len())
                .sum();
            let had = match &group.membership {
                Membership::Classic(classic) => classic
                    .members
                    .values()
                    .map(|member| member.assignment.len())
                    .sum(),
                Membership::Consumer(_) => size,
            };
            if size > GROUP_MAX.min(had + room.to_grow) {
                return Err(ResponseError::MessageTooLarge);
            }
            group.routine(turn, |members, turn| members.sync(request, ticket, turn))
        });
        if let Err(error) = outcome {
            turn.refuse(Some(ticket), error);
        }
    }

    /// Heartbeat.
    pub fn heartbeat(&mut self, id: &str, who: Identity, turn: &mut Turn) -> Outcome {
        check_id(id)?;
        self.with(id, turn, |group, _, turn| {
            group.routine(turn, |members, turn| members.heartbeat(who, turn))
        })
    }

    /// LeaveGroup, for one member.
    pub fn leave(
        &mut self,
        id: &str,
        member: &str,
        instance: Option<&str>,
        turn: &mut Turn,
    ) -> Outcome {
        check_id(id)?;
        self.with(id, turn, |group, _, turn| {
            group.routine(turn, |members, turn| members.leave(member, instance, turn))
        })
    }

    /// ConsumerGroupHeartbeat.
    pub fn consumer_heartbeat(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
        joiner: &Joiner,
        turn: &mut Turn,
    ) -> Result<ConsumerGroupHeartbeatResponse, Refusal> {
        let size = consumer::check_heartbeat(request, joiner.version)?;
        let subscribes =
            request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
        self.with(&request.group_id, turn, |group, room, turn| {
            let instance = request.instance_id.as_deref();
            if subscribes
                && request.member_epoch >= 0
                && !group
                    .membership
                    .has_room(&request.member_id, instance, size, room, turn)
            {
                let why = format!(
                    "group {} is full: see the broker's group-max-size and group-max-bytes",
                    *request.group_id
                );
                return Err((ResponseError::GroupMaxSizeReached, why));
            }
            group.routine(turn, |members, turn| {
                members.consumer_heartbeat(request, joiner, turn)
            })
        })
    }

    /// OffsetCommit: an outcome for each partition.
    pub fn commit(
        &mut self,
        id: &str,
        who: Identity,
        positions: Vec<(Named, Position)>,
        turn: &mut Turn,
    ) -> Vec<Outcome> {
        let known = self.groups.contains_key(id);
        let size: usize = positions
            .iter()
            .map(|(named, position)| offsets::size(id, named, position))
            .sum();
        let mut pending = std::mem::take(&mut self.pending);
        let outcomes = self.with(id, turn, |group, room, turn| {
            let current = match known || who.generation < 0 {
                true => group
                    .membership
                    .admit_commit(who, valid(id, &positions, turn), turn),
                false => Err(ResponseError::IllegalGeneration),
            };
            let most = group.offsets.size() + room.to_grow;
            let one = |(named, position): (Named, Position)| {
                let topic = check_position(id, &named, &position, turn)?;
                if !turn.bugs.has(SeededBug::GenerationUnfenced) {
                    current?;
                }
                let old = group.offsets.get(&named, turn.image);
                let freed = old.map_or(0, |old| offsets::size(id, &named, old));
                if size > GROUP_MAX
                    || group.offsets.size() + offsets::size(id, &named, &position) > most + freed
                {
                    return Err(ResponseError::InvalidCommitOffsetSize);
                }
                uphold(Invariant::OffsetsCommitted, turn.bugs, current.is_ok());
                group
                    .offsets
                    .commit(id, named.clone(), topic, position, turn);
                pending.supersede(id, &named, i64::MAX, turn);
                Ok(())
            };
            positions.into_iter().map(one).collect()
        });
        self.pending = pending;
        outcomes
    }

    /// OffsetFetch, for the `wanted` partitions or else all that have an offset.
    pub fn fetch(
        &self,
        id: &str,
        who: Identity,
        wanted: Option<Vec<Named>>,
        turn: &mut Turn,
    ) -> Outcome<Vec<(Named, Option<Position>)>> {
        let group = self.groups.get(id);
        if let Some(Membership::Consumer(consumer)) = group.map(|group| &group.membership)
            && who.generation >= 0
        {
            consumer.current_member(who)?;
        }
        turn.effects.told_offsets = true;
        let find = |named: Named| {
            let position = group.and_then(|group| group.offsets.get(&named, turn.image));
            (named, position.cloned())
        };
        Ok(match wanted {
            Some(wanted) => wanted.into_iter().map(find).collect(),
            None => {
                let all = group.iter().flat_map(|group| group.offsets.partitions());
                all.cloned()
                    .map(find)
                    .filter(|(_, position)| position.is_some())
                    .collect()
            }
        })
    }

    /// OffsetDelete: an outcome for each partition.
    pub fn delete_offsets(
        &mut self,
        id: &str,
        partitions: &[Named],
        turn: &mut Turn,
    ) -> Outcome<Vec<Outcome>> {
        check_id(id)?;
        let subscribed = self
            .membership(id)?
            .subscribed(turn)
            .ok_or(ResponseError::NonEmptyGroup)?;
        let outcomes: Vec<_> = self.with(id, turn, |group, _, turn| {
            let one = |named: &Named| {
                topic_of(named, turn)?;
                if subscribed.contains(&named.0) {
                    return Err(ResponseError::GroupSubscribedToTopic);
                }
                group.offsets.delete(id, named, turn);
                Ok(())
            };
            partitions.iter().map(one).collect()
        });
        for (named, _) in partitions
            .iter()
            .zip(&outcomes)
            .filter(|(_, done)| done.is_ok())
        {
            self.pending.supersede(id, named, i64::MAX, turn);
        }
        Ok(outcomes)
    }

    /// DeleteGroups, for one group.
    pub fn delete(&mut self, id: &str, turn: &mut Turn) -> Outcome {
        // Expire members first, so that a caller who waited out their sessions need not also wait
        // for the next tick.
        self.with(id, turn, |group, _, turn| {
            group.routine(turn, Membership::tick)
        });
        if !self.membership(id)?.is_empty() {
            return Err(ResponseError::NonEmptyGroup);
        }
        if let Some(mut group) = self.groups.remove(id) {
            self.size -= group.size();
            group.offsets.expire(id, i64::MAX, turn);
            group.membership.erase(turn);
        }
        self.pending.delete_group(id, turn);
        Ok(())
    }

    /// ListGroups.
    pub fn list(&self) -> impl Iterator<Item = ListedGroup> {
        self.groups.values().map(|group| group.membership.listed())
    }

    /// DescribeGroups, for one group.
    pub fn describe_classic(&self, id: &str) -> Outcome<describe_groups_response::DescribedGroup> {
        match self.membership(id)? {
            Membership::Classic(group) => Ok(group.describe()),
            Membership::Consumer(_) => Err(ResponseError::GroupIdNotFound),
        }
    }

    /// ConsumerGroupDescribe, for one group.
    pub fn describe_consumer(
        &self,
        id: &str,
        turn: &Turn,
    ) -> Outcome<consumer_group_describe_response::DescribedGroup> {
        check_id(id)?;
        match self.membership(id)? {
            Membership::Classic(_) => Err(ResponseError::GroupIdNotFound),
            Membership::Consumer(group) => Ok(group.describe(turn.image)),
        }
    }

    fn membership(&self, id: &str) -> Outcome<&Membership> {
        self.groups
            .get(id)
            .map(|group| &group.membership)
            .ok_or(ResponseError::GroupIdNotFound)
    }

    /// Handles a timer tick: times out sessions and rebalances, and expires offsets and groups.
    pub fn tick(&mut self, turn: &mut Turn) {
        let sweep = turn.now >= self.swept + SWEEP_EVERY;
        if sweep {
            self.swept = turn.now;
        }
        let crowded = self.size > self.max_size / 4;
        let kept_from = turn.unix_millis - turn.config.retention_minutes * 60_000;
        self.groups.retain(|id, group| {
            self.size -= group.size();
            group.routine(turn, Membership::tick);
            let changed = group.membership.changed();
            if sweep {
                let abandoned = group.membership.is_empty() && changed < kept_from;
                group
                    .offsets
                    .expire(id, if abandoned { kept_from } else { i64::MIN }, turn);
            }
            let expired =
                group.is_vacant() && (crowded || sweep && turn.unix_millis - changed >= LINGER_MS);
            match expired {
                true => group.membership.erase(turn),
                false => self.size += group.size(),
            }
            !expired
        });
    }
}

fn check_id(id: &str) -> Outcome {
    match id.len() {
        1..=NAME_MAX => Ok(()),
        _ => Err(ResponseError::InvalidGroupId),
    }
}

/// Validates a request independently of its group. Returns the size of the data to retain.
fn check_join(request: &JoinGroupRequest, turn: &Turn) -> Outcome<usize> {
    check_id(&request.group_id)?;
    let allowed = turn.config.min_session_timeout..=turn.config.max_session_timeout;
    if !allowed.contains(&millis(request.session_timeout_ms)) {
        return Err(ResponseError::InvalidSessionTimeout);
    }
    if request.protocol_type.is_empty() || request.protocols.is_empty() {
        return Err(ResponseError::InconsistentGroupProtocol);
    }
    let names = request.protocols.iter().map(|one| &one.name);
    let mut names = names
        .chain(&request.group_instance_id)
        .chain([&request.member_id, &request.protocol_type]);
    if request.protocols.len() > PROTOCOLS_MAX || names.any(|name| name.len() > NAME_MAX) {
        return Err(ResponseError::InvalidRequest);
    }
    match request
        .protocols
        .iter()
        .map(|one| one.name.len() + one.metadata.len())
        .sum()
    {
        size @ 0..=SUBSCRIPTION_MAX => Ok(size),
        _ => Err(ResponseError::MessageTooLarge),
    }
}

/// Validates an offset independently of its group. Returns the id of its topic.
fn check_position(id: &str, named: &Named, position: &Position, turn: &Turn) -> Outcome<TopicId> {
    let topic = topic_of(named, turn)?;
    // The empty group id is valid for offsets: it is the default of old clients.
    if id.len() > NAME_MAX {
        return Err(ResponseError::InvalidGroupId);
    }
    if position.metadata.len() > turn.config.metadata_max_bytes {
        return Err(ResponseError::OffsetMetadataTooLarge);
    }
    Ok(topic)
}

/// Returns the partitions of a commit that pass [`check_position`].
fn valid(
    id: &str,
    positions: &[(Named, Position)],
    turn: &Turn,
) -> impl Iterator<Item = TopicPartition> {
    positions.iter().filter_map(move |(named, position)| {
        let topic = check_position(id, named, position, turn).ok()?;
        Some(TopicPartition {
            topic,
            partition: named.1,
        })
    })
}

fn topic_of(&(ref name, partition): &Named, turn: &Turn) -> Outcome<TopicId> {
    let topic = turn.image.topic_ids.get(name).copied();
    let topic = topic.filter(|&topic| {
        turn.image
            .partition(TopicPartition { topic, partition })
            .is_some()
    });
    topic.ok_or(ResponseError::UnknownTopicOrPartition)
}
