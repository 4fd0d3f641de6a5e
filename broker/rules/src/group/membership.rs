//! A group's members under either protocol. Dispatches each request to that protocol's logic.

use std::collections::BTreeSet;

use broker_base::types::TopicPartition;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, JoinGroupRequest,
    SyncGroupRequest,
};

use crate::group::classic::ClassicGroup;
use crate::group::consumer::{ConsumerGroup, JOINING};
use crate::group::embedded::CONSUMER;
use crate::group::member::{GROUP_MAX, Identity, Instance, Joiner, OVERHEAD};
use crate::group::record::Subject;
use crate::group::turn::{Refusal, Ticket, Turn, text};
use crate::group::{classic, consumer, member, migration};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Membership {
    Classic(ClassicGroup),
    Consumer(ConsumerGroup),
}

impl Membership {
    pub fn join(
        &mut self,
        request: &JoinGroupRequest,
        joiner: &Joiner,
        ticket: Ticket,
        turn: &mut Turn,
    ) -> Result<(), ResponseError> {
        if let Self::Consumer(group) = self
            && group.members.is_empty()
        {
            *self = Self::Classic(migration::downgrade(group, turn));
        }
        match self {
            Self::Classic(group) => group.join(request, joiner, ticket, turn),
            Self::Consumer(group) => group
                .classic_join(request, joiner, turn)
                .map(|response| turn.respond(ticket, response)),
        }
    }

    pub fn sync(
        &mut self,
        request: &SyncGroupRequest,
        ticket: Ticket,
        turn: &mut Turn,
    ) -> Result<(), ResponseError> {
        let who = Identity {
            member: &request.member_id,
            instance: request.group_instance_id.as_deref(),
            generation: request.generation_id,
        };
        match self {
            Self::Classic(group) => group.sync(who, request, ticket, turn),
            Self::Consumer(group) => group
                .classic_sync(who, turn)
                .map(|response| turn.respond(ticket, response)),
        }
    }

    pub fn heartbeat(&mut self, who: Identity, turn: &mut Turn) -> Result<(), ResponseError> {
        match self {
            Self::Classic(group) => group.heartbeat(who, turn),
            Self::Consumer(group) => group.classic_heartbeat(who, turn),
        }
    }

    pub fn leave(
        &mut self,
        id: &str,
        instance: Option<&str>,
        turn: &mut Turn,
    ) -> Result<(), ResponseError> {
        match self {
            Self::Classic(group) => group.leave(id, instance, turn),
            Self::Consumer(group) => group.leave(id, instance, turn),
        }
    }

    pub fn consumer_heartbeat(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
        joiner: &Joiner,
        turn: &mut Turn,
    ) -> Result<ConsumerGroupHeartbeatResponse, Refusal> {
        match self {
            Self::Consumer(group) => group.heartbeat(request, joiner, turn),
            // Clients rejoin after this error, whereas GROUP_ID_NOT_FOUND is fatal to them.
            Self::Classic(group) if request.member_epoch != JOINING => {
                let why = format!(
                    "{} is not a member of group {}",
                    request.member_id, group.id
                );
                Err((ResponseError::UnknownMemberId, why))
            }
            Self::Classic(group) => {
                let upgraded = migration::upgrade(group, turn).ok_or_else(|| {
                    let why = format!(
                        "group {} has classic members with a protocol or assignor of their own: \
                         stop them first, or use group.protocol=classic",
                        group.id
                    );
                    (ResponseError::GroupIdNotFound, why)
                })?;
                *self = Self::Consumer(upgraded);
                self.consumer_heartbeat(request, joiner, turn)
            }
        }
    }

    /// Checks that `who` may commit: a current member, or any client while the group is empty.
    pub(crate) fn admit_commit(
        &mut self,
        who: Identity,
        partitions: impl Iterator<Item = TopicPartition>,
        turn: &Turn,
    ) -> Result<(), ResponseError> {
        if who.generation < 0 && self.is_empty() {
            return Ok(());
        }
        match self {
            Self::Classic(group) => group.admit_commit(who, turn),
            Self::Consumer(group) => group.admit_commit(who, partitions),
        }
    }

    pub fn tick(&mut self, turn: &mut Turn) {
        match self {
            Self::Classic(group) => group.tick(turn),
            Self::Consumer(group) => group.tick(turn),
        }
    }

    /// Call after anything that may have removed or replaced a member.
    pub(crate) fn downgrade_if_due(&mut self, turn: &mut Turn) {
        if let Self::Consumer(group) = self
            && group.is_all_classic()
        {
            *self = Self::Classic(migration::downgrade(group, turn));
        }
    }

    pub fn erase(&self, turn: &mut Turn) {
        match self {
            Self::Classic(group) => turn.write(&group.id, Subject::Classic, None),
            Self::Consumer(group) => group.erase(turn),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.entries().0 == 0
    }

    /// Returns the numbers of members and of pending member ids.
    pub fn entries(&self) -> (usize, usize) {
        match self {
            Self::Classic(group) => (group.members.len(), group.pending_members.len()),
            Self::Consumer(group) => (group.members.len(), 0),
        }
    }

    /// For an empty group, when it became empty, in milliseconds since 1970.
    pub fn changed(&self) -> i64 {
        match self {
            Self::Classic(group) => group.changed,
            Self::Consumer(group) => group.changed,
        }
    }

    /// Returns the topics that any member subscribes to; `None` if that is unknown.
    pub fn subscribed(&self, turn: &Turn) -> Option<BTreeSet<String>> {
        match self {
            Self::Classic(group) => group.subscribed(turn),
            Self::Consumer(group) => Some(group.subscribed(turn)),
        }
    }

    /// Whether there is room for this member, new or known, with a subscription of `size` bytes.
    pub fn has_room(
        &self,
        id: &str,
        instance: Option<&str>,
        size: usize,
        room: Room,
        turn: &Turn,
    ) -> bool {
        let (own, all) = match self {
            Self::Classic(group) => sizes(&group.members, id, instance, classic::Member::size),
            Self::Consumer(group) => sizes(&group.members, id, instance, consumer::Member::size),
        };
        let (more, free) = match own {
            Some(own) => (size.saturating_sub(own), room.to_grow),
            None if self.entries().0 >= turn.config.max_size => return false,
            None => (size + OVERHEAD, room.for_new),
        };
        more <= free.min(GROUP_MAX.saturating_sub(all))
    }

    /// The approximate size, in bytes.
    pub fn size(&self) -> usize {
        match self {
            Self::Classic(group) => {
                let members = group
                    .members
                    .iter()
                    .map(|(id, member)| id.len() + member.size() + member.assignment.len());
                let pending_members = group.pending_members.iter().map(|(id, _)| id.len() + 64);
                members.chain(pending_members).sum::<usize>()
                    + 2 * group.id.len()
                    + group.protocol_type.len()
            }
            Self::Consumer(group) => {
                let members = group.members.iter().map(|(id, member)| {
                    let keys = 2 * (group.id.len() + id.len());
                    keys + member.size() + 2 * member.target.len() * size_of::<TopicPartition>()
                });
                members.sum::<usize>() + 2 * group.id.len()
            }
        }
    }

    pub fn listed(&self) -> ListedGroup {
        let (id, protocol_type, state, kind) = match self {
            Self::Classic(group) => (&group.id, &*group.protocol_type, group.state(), "classic"),
            Self::Consumer(group) => (&group.id, CONSUMER, group.state(), CONSUMER),
        };
        ListedGroup::default()
            .with_group_id(text(id).into())
            .with_protocol_type(text(protocol_type))
            .with_group_state(text(state))
            .with_group_type(text(kind))
    }
}

/// A coordinator's remaining memory budget, in bytes.
#[derive(Clone, Copy)]
pub struct Room {
    /// The budget for a new group or member.
    pub for_new: usize,
    /// The budget for existing ones. It is larger, so that a flood of new ones cannot block them.
    pub to_grow: usize,
}

/// Returns the size of one member, if it exists, and the total size of all.
fn sizes<M: Instance>(
    members: &std::collections::BTreeMap<String, M>,
    id: &str,
    instance: Option<&str>,
    size: fn(&M) -> usize,
) -> (Option<usize>, usize) {
    let own = members
        .get(id)
        .or_else(|| members.get(&member::holder(members, instance)?));
    (
        own.map(size),
        members
            .iter()
            .map(|(id, member)| id.len() + size(member))
            .sum(),
    )
}
