//! ConsumerGroupHeartbeat: a member uses it to join, report changes, get its assignment and leave.
//! A null field means unchanged.

use broker_base::records::fields::millis;
use broker_base::types::TopicId;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest as Request, ConsumerGroupHeartbeatResponse as Response,
};

use super::{ConsumerGroup, JOINING, LEAVING, LEAVING_STATIC, Profile, compile};
use crate::group::assignor::Assignor;
use crate::group::member;
use crate::group::member::{Joiner, NAME_MAX, Partitions, SUBSCRIPTION_MAX};
use crate::group::turn::{Refusal, Turn, text};

/// Validates a request independently of its group. Returns the size of the data to retain.
pub(crate) fn check_heartbeat(request: &Request, version: i16) -> Result<usize, Refusal> {
    let joins = request.member_epoch == JOINING;
    let (instance, rack) = (request.instance_id.as_deref(), request.rack_id.as_deref());
    let (topics, regex) = (
        &request.subscribed_topic_names,
        request.subscribed_topic_regex.as_deref(),
    );
    let names = [instance, rack, regex].into_iter().flatten();
    let names = names.chain(topics.iter().flatten().map(|name| name.as_str()));
    let size: usize = names
        .clone()
        .map(|name| name.len() + size_of::<String>())
        .sum();
    let mut names = names.chain([request.group_id.as_str(), &request.member_id]);
    let owns_nothing = request.topic_partitions.as_ref().is_some_and(Vec::is_empty);
    let faults = [
        (request.group_id.trim().is_empty(), "GroupId is empty"),
        (
            request.member_id.is_empty() && (version >= 1 || !joins),
            "MemberId is empty",
        ),
        (
            instance == Some(""),
            "InstanceId is empty: send null for none",
        ),
        (
            request.member_epoch < LEAVING_STATIC,
            "MemberEpoch is below -2",
        ),
        (
            request.member_epoch == LEAVING_STATIC && instance.is_none(),
            "MemberEpoch -2 needs an InstanceId",
        ),
        (
            joins && request.rebalance_timeout_ms < 0,
            "joining needs RebalanceTimeoutMs",
        ),
        (
            joins && !owns_nothing,
            "joining needs an empty list of TopicPartitions",
        ),
        (
            joins && topics.is_none() && regex.is_none(),
            "joining needs SubscribedTopicNames or SubscribedTopicRegex",
        ),
        (
            names.any(|name| name.len() > NAME_MAX),
            "an id, name or expression is longer than 8 KiB",
        ),
        (
            size > SUBSCRIPTION_MAX,
            "the subscription is larger than 1 MiB: use a regular expression",
        ),
    ];
    if let Some((_, why)) = faults.iter().find(|(wrong, _)| *wrong) {
        return Err((ResponseError::InvalidRequest, (*why).to_owned()));
    }
    if let Some(name) = request.server_assignor.as_deref()
        && Assignor::by_name(name).is_none()
    {
        let why = format!(
            "there is no assignor {name:.100}: set group.remote.assignor to uniform or range"
        );
        return Err((ResponseError::UnsupportedAssignor, why));
    }
    if let Some(regex) = regex
        && let Err(error) = compile(regex)
    {
        return Err((
            ResponseError::InvalidRegularExpression,
            format!("{regex:?}: {error}"),
        ));
    }
    Ok(size)
}

impl ConsumerGroup {
    /// Handles a request that has passed [`check_heartbeat`].
    pub fn heartbeat(
        &mut self,
        request: &Request,
        joiner: &Joiner,
        turn: &mut Turn,
    ) -> Result<Response, Refusal> {
        let id = match &*request.member_id {
            "" => &joiner.unique,
            id => id,
        };
        let owned = request.topic_partitions.as_ref().map(|topics| {
            member::flatten(
                topics
                    .iter()
                    .map(|topic| (TopicId(topic.topic_id), topic.partitions.clone())),
            )
        });
        match request.member_epoch {
            JOINING => self.take_over(id, request.instance_id.as_deref(), turn)?,
            _ => self.check_epoch(request, owned.as_ref())?,
        }
        let response = Response::default()
            .with_member_id(Some(text(id)))
            .with_member_epoch(request.member_epoch);
        if request.member_epoch == LEAVING {
            self.remove(&[id.to_owned()], turn);
            return Ok(response);
        }
        if request.member_epoch == LEAVING_STATIC {
            let member = self.member(id);
            member.current.epoch = LEAVING_STATIC;
            for revoked in std::mem::take(&mut member.current.revoking) {
                member.current.assignment_epochs.remove(&revoked);
            }
            member.action_deadline = None;
            member.last_heartbeat = turn.now;
            self.store_current(id, turn);
            return Ok(response);
        }
        let before = self.members.get(id).cloned().unwrap_or_default();
        self.update(
            id,
            updated(before.profile, request, joiner),
            owned.as_ref(),
            turn,
        );
        let current = &self.members[id].current;
        // After a lost response, a client sends every field and gets its full assignment.
        let full = request.rebalance_timeout_ms >= 0 && owned.is_some();
        let changed = current.assigned != before.current.assigned
            || request.member_epoch != before.current.epoch;
        let assignment = (full || changed).then(|| {
            let topics = member::by_topic(&current.assigned)
                .into_iter()
                .map(|(id, numbers)| {
                    TopicPartitions::default()
                        .with_topic_id(id.0)
                        .with_partitions(numbers)
                });
            Assignment::default().with_topic_partitions(topics.collect())
        });
        let interval = turn.heartbeat_interval(&self.id).as_millis();
        Ok(response
            .with_member_epoch(current.epoch)
            .with_heartbeat_interval_ms(i32::try_from(interval).unwrap_or(i32::MAX))
            .with_assignment(assignment))
    }

    /// Lets a joining static member replace its previous instance, once that has left.
    fn take_over(
        &mut self,
        id: &str,
        instance: Option<&str>,
        turn: &mut Turn,
    ) -> Result<(), Refusal> {
        let Some(former) = member::holder(&self.members, instance).filter(|former| former != id)
        else {
            return Ok(());
        };
        let holder = &self.members[&former];
        // The classic protocol has no way to signal a temporary leave.
        let released = holder.current.epoch == LEAVING_STATIC || holder.profile.classic.is_some();
        if !released || self.members.contains_key(id) {
            let why =
                format!("member {former} has this group.instance.id: stop it, or choose another");
            return Err((ResponseError::UnreleasedInstanceId, why));
        }
        self.rename(&former, id, turn);
        Ok(())
    }

    fn check_epoch(&self, request: &Request, owned: Option<&Partitions>) -> Result<(), Refusal> {
        let (id, epoch) = (&request.member_id, request.member_epoch);
        let found = member::identify(&self.members, id, request.instance_id.as_deref());
        let member =
            found.map_err(|error| (error, format!("{id} is not a member of group {}", self.id)))?;
        let current = &member.current;
        let missed_one = epoch == current.previous_epoch
            && current.epoch != LEAVING_STATIC
            && owned.is_some_and(|owned| owned.is_subset(&current.assigned));
        if epoch < JOINING || epoch == current.epoch || missed_one {
            return Ok(());
        }
        let why = format!(
            "member {id} is in epoch {}, not {epoch}: give up all partitions and join again",
            current.epoch
        );
        Err((ResponseError::FencedMemberEpoch, why))
    }
}

fn updated(before: Profile, request: &Request, joiner: &Joiner) -> Profile {
    let mut profile = match request.member_epoch {
        JOINING => Profile {
            instance: request.instance_id.as_deref().map(str::to_owned),
            ..Profile::default()
        },
        _ => before,
    };
    profile.client = joiner.client.clone();
    if let Some(rack) = &request.rack_id {
        profile.rack = Some(rack.to_string());
    }
    if request.rebalance_timeout_ms >= 0 {
        profile.rebalance_timeout = millis(request.rebalance_timeout_ms);
    }
    if let Some(names) = &request.subscribed_topic_names {
        profile.subscription.topics = names.iter().map(|name| name.to_string()).collect();
    }
    if let Some(regex) = &request.subscribed_topic_regex {
        profile.subscription.regex = (!regex.is_empty()).then(|| regex.to_string());
    }
    if let Some(name) = &request.server_assignor {
        profile.subscription.assignor = Assignor::by_name(name);
    }
    profile
}
