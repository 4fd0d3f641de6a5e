//! A classic-protocol group: all members join, the leader assigns, and all sync.
//!
//! ```text
//! Empty ─join─▶ Preparing ─all joined, or timeout─▶ Completing ─the leader syncs─▶ Stable
//!                   ▲────────── a member joins, leaves, changes or expires ──────────┘
//! ```
//!
//! The group is persisted when a generation starts and when it gets its assignment, so no
//! coordinator reuses a generation id.

mod stored;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use broker_base::invariants::{Invariant, uphold};
use broker_base::records::fields::millis;
use broker_base::seeded_bug::SeededBug;
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::{
    JoinGroupRequest, JoinGroupResponse, SyncGroupRequest, SyncGroupResponse,
};

use crate::group::embedded::CONSUMER;
use crate::group::member::{Client, Identity, Instance, Joiner, OVERHEAD, Protocols};
use crate::group::turn::{DelayedResponse, Ticket, Turn, text};
use crate::group::{embedded, member};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Phase {
    #[default]
    Empty,
    Preparing {
        /// The rebalance deadline. Members that have not joined by then are left out.
        until: Duration,
        /// The initial rebalance delay: an empty group waits, since members often start together.
        not_before: Duration,
    },
    Completing,
    Stable,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Member {
    pub instance: Option<String>,
    pub client: Client,
    pub session_timeout: Duration,
    pub rebalance_timeout: Duration,
    pub protocols: Protocols,
    pub assignment: Bytes,
    /// The time of its last heartbeat or other request.
    pub last_heartbeat: Duration,
    /// Its pending JoinGroup (while preparing) or SyncGroup (while completing). A waiting member
    /// cannot send heartbeats, so it does not expire.
    pub waiting: Option<Ticket>,
    /// The deadline for its SyncGroup: a member that only sends heartbeats consumes nothing.
    pub sync_deadline: Option<Duration>,
}

impl Instance for Member {
    fn instance(&self) -> Option<&str> {
        self.instance.as_deref()
    }
}

impl Member {
    pub fn size(&self) -> usize {
        OVERHEAD
            + self.instance().map_or(0, str::len)
            + self.client.id.len()
            + self.protocols.size()
    }

    fn is_overdue(&self, now: Duration) -> bool {
        let late = now >= self.last_heartbeat + self.session_timeout
            || self.sync_deadline.is_some_and(|by| now >= by);
        late && self.waiting.is_none()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ClassicGroup {
    pub id: String,
    pub phase: Phase,
    pub generation: i32,
    /// Empty for a group that only stores offsets.
    pub protocol_type: String,
    pub protocol: Option<String>,
    pub leader: Option<String>,
    pub members: BTreeMap<String, Member>,
    /// Member ids that were issued but not used yet, with their expiry. Rebalances ignore them.
    pub pending_members: VecDeque<(String, Duration)>,
    /// When it was last stored, in milliseconds since 1970.
    pub changed: i64,
}

impl ClassicGroup {
    pub fn new(id: &str, turn: &Turn) -> Self {
        Self {
            id: id.to_owned(),
            changed: turn.unix_millis,
            ..Self::default()
        }
    }

    /// Handles JoinGroup. Unless this returns an error, the ticket gets a response now or later.
    pub fn join(
        &mut self,
        request: &JoinGroupRequest,
        joiner: &Joiner,
        ticket: Ticket,
        turn: &mut Turn,
    ) -> Result<(), ResponseError> {
        let id = joiner.classic_id(request);
        let former = self.former_id(request)?;
        let protocols = Protocols::of(request);
        let others = self
            .members
            .iter()
            .filter(|(other, _)| Some(*other) != former.as_ref());
        let shared = protocols.shared_with(others.map(|(_, other)| &other.protocols));
        if shared.is_empty()
            || !self.members.is_empty() && *request.protocol_type != self.protocol_type
        {
            return Err(ResponseError::InconsistentGroupProtocol);
        }
        let session_timeout = millis(request.session_timeout_ms);
        if let Some(response) = joiner.id_required(request) {
            if self.pending_members.len() >= turn.config.max_size {
                self.pending_members.pop_front();
            }
            self.pending_members
                .push_back((id, turn.now + session_timeout));
            turn.respond(ticket, response);
            return Ok(());
        }
        self.pending_members.retain(|(pending, _)| *pending != id);
        self.protocol_type = request.protocol_type.to_string();
        let before = former
            .as_ref()
            .and_then(|former| self.members.remove(former));
        let before = before.unwrap_or_default();
        let restarted = former.as_ref().is_some_and(|former| *former != id);
        turn.refuse(
            before.waiting,
            match restarted {
                true => ResponseError::FencedInstanceId,
                false => ResponseError::RebalanceInProgress,
            },
        );
        let same_offer = before.protocols == protocols;
        let same_topics =
            self.topics_of(&before.protocols, turn) == self.topics_of(&protocols, turn);
        let instance = request.group_instance_id.as_deref().map(str::to_owned);
        let member = Member {
            instance: before.instance.or(instance),
            client: joiner.client.clone(),
            session_timeout,
            rebalance_timeout: millis(request.rebalance_timeout_ms),
            protocols,
            last_heartbeat: turn.now,
            waiting: None,
            ..before
        };
        self.members.insert(id.clone(), member);
        let leads = self.leader.is_none() || self.leader == former;
        if leads {
            self.leader = Some(id.clone());
        }
        let skips_rebalance = match self.phase {
            Phase::Stable if restarted => same_topics && self.choose_protocol() == self.protocol,
            // A leader rejoins to trigger a rebalance, for example after partitions were added.
            Phase::Stable => same_offer && !leads,
            Phase::Completing => same_offer && !restarted,
            Phase::Empty | Phase::Preparing { .. } => false,
        };
        if !skips_rebalance {
            self.prepare(turn);
            self.member(&id).waiting = Some(ticket);
            self.complete_if_due(turn);
            return Ok(());
        }
        let mut response = self.joined(&id);
        if restarted {
            self.store(turn);
            // A restarted static leader must not assign: no member would receive it (KIP-814).
            response.skip_assignment = leads && joiner.version >= 9;
            if leads && !response.skip_assignment {
                response.leader = text(&former.unwrap_or_default());
                response.members.clear();
            }
        }
        turn.respond(ticket, DelayedResponse::Joined(response));
        Ok(())
    }

    /// Returns the joiner's existing member id, if any.
    fn former_id(&self, request: &JoinGroupRequest) -> Result<Option<String>, ResponseError> {
        let (id, instance) = (&*request.member_id, request.group_instance_id.as_deref());
        if id.is_empty() {
            return Ok(member::holder(&self.members, instance));
        }
        if instance.is_none()
            && self
                .pending_members
                .iter()
                .any(|(pending, _)| pending == id)
        {
            return Ok(None);
        }
        member::identify(&self.members, id, instance).map(|_| Some(id.to_owned()))
    }

    /// Handles SyncGroup. Unless this returns an error, the ticket gets a response now or later.
    pub fn sync(
        &mut self,
        who: Identity,
        request: &SyncGroupRequest,
        ticket: Ticket,
        turn: &mut Turn,
    ) -> Result<(), ResponseError> {
        self.heartbeat(who, turn)?;
        let (kind, name) = (
            request.protocol_type.as_deref(),
            request.protocol_name.as_deref(),
        );
        if kind.is_some_and(|kind| kind != self.protocol_type)
            || name.is_some() && name != self.protocol.as_deref()
        {
            return Err(ResponseError::InconsistentGroupProtocol);
        }
        let member = self.member(who.member);
        member.sync_deadline = None;
        turn.refuse(
            member.waiting.replace(ticket),
            ResponseError::RebalanceInProgress,
        );
        let early = turn.bugs.has(SeededBug::DualOwner) && !member.assignment.is_empty();
        if early || self.phase == Phase::Stable {
            self.send_assignment(who.member, turn);
        }
        if self.phase == Phase::Completing && self.leader.as_deref() == Some(who.member) {
            let given = request.assignments.iter();
            let given: BTreeMap<_, _> = given
                .map(|one| (&*one.member_id, &one.assignment[..]))
                .collect();
            for (id, member) in &mut self.members {
                member.assignment =
                    Bytes::copy_from_slice(given.get(id.as_str()).copied().unwrap_or_default());
            }
            self.phase = Phase::Stable;
            self.store(turn);
            for id in self.ids(|member| member.waiting.is_some()) {
                self.send_assignment(&id, turn);
            }
        }
        Ok(())
    }

    fn send_assignment(&mut self, id: &str, turn: &mut Turn) {
        uphold(Invariant::OneOwner, turn.bugs, self.phase == Phase::Stable);
        let response = SyncGroupResponse::default()
            .with_protocol_type(Some(text(&self.protocol_type)))
            .with_protocol_name(self.protocol.as_deref().map(text))
            .with_assignment(self.members[id].assignment.clone());
        self.end_wait(id, DelayedResponse::Synced(response), turn);
    }

    pub fn heartbeat(&mut self, who: Identity, turn: &Turn) -> Result<(), ResponseError> {
        self.renew_session(who, turn)?;
        match self.phase {
            Phase::Preparing { .. } => Err(ResponseError::RebalanceInProgress),
            Phase::Empty | Phase::Completing | Phase::Stable => Ok(()),
        }
    }

    /// Checks that a member may commit offsets. It may while the group prepares, when members
    /// revoke their partitions, but not while it completes, when ownership is undefined.
    pub fn admit_commit(&mut self, who: Identity, turn: &Turn) -> Result<(), ResponseError> {
        self.renew_session(who, turn)?;
        match self.phase {
            Phase::Completing => Err(ResponseError::RebalanceInProgress),
            Phase::Empty | Phase::Preparing { .. } | Phase::Stable => Ok(()),
        }
    }

    fn renew_session(&mut self, who: Identity, turn: &Turn) -> Result<(), ResponseError> {
        member::identify(&self.members, who.member, who.instance)?;
        if who.generation != self.generation {
            return Err(ResponseError::IllegalGeneration);
        }
        self.member(who.member).last_heartbeat = turn.now;
        Ok(())
    }

    pub fn leave(
        &mut self,
        id: &str,
        instance: Option<&str>,
        turn: &mut Turn,
    ) -> Result<(), ResponseError> {
        if let Some(at) = self
            .pending_members
            .iter()
            .position(|(pending, _)| pending == id)
        {
            self.pending_members.remove(at);
            return Ok(());
        }
        let id = member::leaver(&self.members, id, instance)?;
        self.remove(&id, turn);
        self.complete_if_due(turn);
        Ok(())
    }

    /// Expires members and unused ids, and completes a rebalance that is due.
    pub fn tick(&mut self, turn: &mut Turn) {
        self.pending_members.retain(|(_, until)| turn.now < *until);
        for id in self.ids(|member| member.is_overdue(turn.now)) {
            self.remove(&id, turn);
        }
        self.complete_if_due(turn);
    }

    fn remove(&mut self, id: &str, turn: &mut Turn) {
        let waiting = self.members.remove(id).and_then(|member| member.waiting);
        turn.refuse(waiting, ResponseError::UnknownMemberId);
        self.prepare(turn);
    }

    /// Begins a rebalance, unless one is being prepared.
    pub fn prepare(&mut self, turn: &mut Turn) {
        let delayed = turn.now + turn.config.initial_rebalance_delay;
        let not_before = match &mut self.phase {
            Phase::Preparing { not_before, .. } => {
                if turn.now < *not_before {
                    *not_before = delayed;
                }
                return;
            }
            Phase::Empty => delayed,
            Phase::Completing | Phase::Stable => turn.now,
        };
        for id in self.ids(|_| true) {
            self.member(&id).sync_deadline = None;
            self.end_wait(
                &id,
                DelayedResponse::Refused(ResponseError::RebalanceInProgress),
                turn,
            );
        }
        let until = turn.now + self.rebalance_timeout();
        self.phase = Phase::Preparing { until, not_before };
    }

    /// Starts the next generation once all members have joined or the rebalance times out.
    fn complete_if_due(&mut self, turn: &mut Turn) {
        let Phase::Preparing { until, not_before } = self.phase else {
            return;
        };
        let all = self.members.values().all(|member| member.waiting.is_some());
        if !(self.members.is_empty() || all && turn.now >= not_before || turn.now >= until) {
            return;
        }
        // Static members remain until their session expires.
        self.members
            .retain(|_, member| member.waiting.is_some() || member.instance.is_some());
        let joined = self.ids(|member| member.waiting.is_some());
        if joined.is_empty() && !self.members.is_empty() {
            let until = turn.now + self.rebalance_timeout();
            self.phase = Phase::Preparing { until, not_before };
            return;
        }
        let leader = self.leader.take().filter(|leader| joined.contains(leader));
        self.leader = leader.or_else(|| joined.first().cloned());
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.protocol = self.choose_protocol();
        self.phase = if joined.is_empty() {
            Phase::Empty
        } else {
            Phase::Completing
        };
        self.store(turn);
        let rebalance_timeout = self.rebalance_timeout();
        for id in joined {
            let member = self.member(&id);
            member.sync_deadline = Some(turn.now + rebalance_timeout.max(member.session_timeout));
            self.end_wait(&id, DelayedResponse::Joined(self.joined(&id)), turn);
        }
    }

    fn end_wait(&mut self, id: &str, response: DelayedResponse, turn: &mut Turn) {
        let member = self.member(id);
        if let Some(ticket) = member.waiting.take() {
            member.last_heartbeat = turn.now;
            turn.respond(ticket, response);
        }
    }

    /// Chooses a protocol: each member votes for its favorite among those that all support.
    pub fn choose_protocol(&self) -> Option<String> {
        let offers = || self.members.values().map(|member| &member.protocols);
        let shared = offers().next()?.shared_with(offers());
        let votes = offers().filter_map(|offer| offer.names().find(|name| shared.contains(name)));
        member::elect(votes).map(str::to_owned)
    }

    fn joined(&self, id: &str) -> JoinGroupResponse {
        let leader = self.leader.as_deref().unwrap_or_default();
        let members = self
            .members
            .iter()
            .take_while(|_| id == leader)
            .map(|(id, member)| {
                JoinGroupResponseMember::default()
                    .with_member_id(text(id))
                    .with_group_instance_id(member.instance().map(text))
                    .with_metadata(self.metadata(&member.protocols))
            });
        JoinGroupResponse::default()
            .with_generation_id(self.generation)
            .with_protocol_type(Some(text(&self.protocol_type)))
            .with_protocol_name(self.protocol.as_deref().map(text))
            .with_leader(text(leader))
            .with_member_id(text(id))
            .with_members(members.collect())
    }

    /// Returns a member's metadata for the group's protocol, or else for its preferred one.
    pub fn metadata(&self, offer: &Protocols) -> Bytes {
        let names = self.protocol.as_deref().into_iter();
        let found = names
            .chain(offer.names())
            .find_map(|name| offer.metadata(name));
        found.cloned().unwrap_or_default()
    }

    /// Returns the subscribed topics; `None` if the metadata is not a consumer subscription.
    fn topics_of(&self, offer: &Protocols, turn: &Turn) -> Option<BTreeSet<String>> {
        let metadata = (self.protocol_type == CONSUMER).then(|| self.metadata(offer))?;
        Some(embedded::subscription(&metadata, turn.image)?.topics)
    }

    /// Returns the topics that any member subscribes to; `None` if that is unknown.
    pub fn subscribed(&self, turn: &Turn) -> Option<BTreeSet<String>> {
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            topics.extend(self.topics_of(&member.protocols, turn)?);
        }
        Some(topics)
    }

    pub fn state(&self) -> &'static str {
        match self.phase {
            Phase::Empty => "Empty",
            Phase::Preparing { .. } => "PreparingRebalance",
            Phase::Completing => "CompletingRebalance",
            Phase::Stable => "Stable",
        }
    }

    pub fn describe(&self) -> DescribedGroup {
        let protocol = self
            .protocol
            .as_deref()
            .filter(|_| self.phase == Phase::Stable);
        let members = self.members.iter().map(|(id, member)| {
            let described = DescribedGroupMember::default()
                .with_member_id(text(id))
                .with_group_instance_id(member.instance().map(text))
                .with_client_id(text(&member.client.id))
                .with_client_host(text(&member.client.host));
            match protocol {
                Some(_) => described
                    .with_member_metadata(self.metadata(&member.protocols))
                    .with_member_assignment(member.assignment.clone()),
                None => described,
            }
        });
        DescribedGroup::default()
            .with_group_state(text(self.state()))
            .with_protocol_type(text(&self.protocol_type))
            .with_protocol_data(text(protocol.unwrap_or_default()))
            .with_members(members.collect())
    }

    fn rebalance_timeout(&self) -> Duration {
        self.members
            .values()
            .map(|member| member.rebalance_timeout)
            .max()
            .unwrap_or_default()
    }

    fn ids(&self, which: impl Fn(&Member) -> bool) -> Vec<String> {
        self.members
            .iter()
            .filter(|(_, member)| which(member))
            .map(|(id, _)| id.clone())
            .collect()
    }

    fn member(&mut self, id: &str) -> &mut Member {
        self.members.get_mut(id).expect("the caller has found it")
    }
}
