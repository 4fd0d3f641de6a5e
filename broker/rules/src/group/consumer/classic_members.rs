//! Classic-protocol members of a consumer-protocol group, during an online migration. None of them
//! is the leader. JoinGroup reports the member's owned partitions, SyncGroup fetches its
//! assignment, and Heartbeat returns REBALANCE_IN_PROGRESS whenever it has a step to take.

use broker_base::records::fields::millis;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse, SyncGroupResponse};
use kafka_protocol::protocol::StrBytes;

use super::{ConsumerGroup, Profile, Subscription};
use crate::group::embedded::CONSUMER;
use crate::group::member::{Identity, Joiner, Protocols};
use crate::group::turn::{DelayedResponse, Turn, text};
use crate::group::{embedded, member};

impl ConsumerGroup {
    pub fn classic_join(
        &mut self,
        request: &JoinGroupRequest,
        joiner: &Joiner,
        turn: &mut Turn,
    ) -> Result<DelayedResponse, ResponseError> {
        let (id, instance) = (
            joiner.classic_id(request),
            request.group_instance_id.as_deref(),
        );
        if instance.is_some() && !request.member_id.is_empty() {
            member::identify(&self.members, &id, instance)?;
        }
        let former = member::holder(&self.members, instance).unwrap_or_else(|| id.clone());
        // Classic members need a common protocol, in case the group is downgraded.
        let protocols = Protocols::of(request);
        let others = self.members.iter().filter(|(other, _)| **other != former);
        let offers = others.filter_map(|(_, other)| Some(&other.profile.classic.as_ref()?.1));
        let fits = &*request.protocol_type == CONSUMER && !protocols.shared_with(offers).is_empty();
        let first = protocols.0.first().filter(|_| fits);
        let subscription =
            first.and_then(|(_, metadata)| embedded::subscription(metadata, turn.image));
        let subscription = subscription.ok_or(ResponseError::InconsistentGroupProtocol)?;
        if let Some(response) = joiner.id_required(request) {
            return Ok(response);
        }
        if former != id {
            self.rename(&former, &id, turn);
        } else if !self.members.contains_key(&id)
            && !request.member_id.is_empty()
            && !subscription.owned.is_empty()
        {
            // It was removed without noticing, and other members now own the partitions it claims.
            return Err(ResponseError::UnknownMemberId);
        }
        let (session_timeout, rebalance_timeout) = (
            millis(request.session_timeout_ms),
            millis(request.rebalance_timeout_ms),
        );
        let protocol = protocols.names().next().map(text);
        let profile = Profile {
            instance: instance.map(str::to_owned),
            rack: None,
            client: joiner.client.clone(),
            subscription: Subscription {
                topics: subscription.topics,
                ..Subscription::default()
            },
            rebalance_timeout,
            classic: Some((session_timeout, protocols)),
        };
        self.update(&id, profile, Some(&subscription.owned), turn);
        let member = self.member(&id);
        member.action_deadline = Some(turn.now + rebalance_timeout.max(session_timeout));
        let response = JoinGroupResponse::default()
            .with_generation_id(member.current.epoch)
            .with_protocol_type(Some(text(CONSUMER)))
            .with_protocol_name(protocol)
            .with_member_id(text(&id));
        Ok(DelayedResponse::Joined(response))
    }

    pub fn classic_sync(
        &mut self,
        who: Identity,
        turn: &Turn,
    ) -> Result<DelayedResponse, ResponseError> {
        let protocol = self.renew_classic_session(who, turn)?;
        let epoch = self.epoch;
        let member = self.member(who.member);
        if member.current.epoch != epoch && member.current.revoking.is_empty() {
            return Err(ResponseError::RebalanceInProgress);
        }
        member.action_deadline = None;
        let response = SyncGroupResponse::default()
            .with_protocol_type(Some(text(CONSUMER)))
            .with_protocol_name(protocol)
            .with_assignment(embedded::write_assignment(
                &member.current.assigned,
                turn.image,
            ));
        Ok(DelayedResponse::Synced(response))
    }

    pub fn classic_heartbeat(
        &mut self,
        who: Identity,
        turn: &mut Turn,
    ) -> Result<(), ResponseError> {
        self.renew_classic_session(who, turn)?;
        self.follow_topics(turn);
        let member = &self.members[who.member];
        let waits =
            || member.current.epoch == self.epoch && self.released_to(who.member) != member.target;
        if member.has_reached(self.epoch) || waits() {
            return Ok(());
        }
        let member = self.member(who.member);
        member
            .action_deadline
            .get_or_insert(turn.now + member.profile.rebalance_timeout);
        Err(ResponseError::RebalanceInProgress)
    }

    /// Validates a classic member and renews its session. Returns the protocol that it was sent.
    fn renew_classic_session(
        &mut self,
        who: Identity,
        turn: &Turn,
    ) -> Result<Option<StrBytes>, ResponseError> {
        let member = member::identify(&self.members, who.member, who.instance)?;
        let (_, offer) = member
            .profile
            .classic
            .as_ref()
            .ok_or(ResponseError::UnknownMemberId)?;
        let protocol = offer.names().next().map(text);
        self.current_member(who)?;
        self.member(who.member).last_heartbeat = turn.now;
        Ok(protocol)
    }
}
