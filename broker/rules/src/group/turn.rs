//! The inputs and effects of the pure group logic.

use std::time::Duration;

use crate::config::group::GroupConfig;
use crate::controller::image::MetadataImage;
use broker_base::seeded_bug::BugSet;
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{JoinGroupResponse, SyncGroupResponse};
use kafka_protocol::protocol::StrBytes;

use crate::group::record::{Key, Record, Subject};

/// Identifies a waiting JoinGroup or SyncGroup. Each gets one [`DelayedResponse`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// The response to a delayed JoinGroup or SyncGroup.
#[derive(Clone, Debug)]
pub enum DelayedResponse {
    /// A JoinGroup response.
    Joined(JoinGroupResponse),
    /// A SyncGroup response.
    Synced(SyncGroupResponse),
    /// An error for either.
    Refused(ResponseError),
}

/// An error code with a message, for the APIs that have a message field.
pub type Refusal = (ResponseError, String);

/// The context of a batch of requests that are handled at one instant and committed together.
pub struct Turn<'a> {
    /// Monotonic time, for sessions and rebalances.
    pub now: Duration,
    /// Milliseconds since 1970, for stored timestamps and retention.
    pub unix_millis: i64,
    /// The cluster metadata.
    pub image: &'a MetadataImage,
    /// Limits and timeouts.
    pub config: &'a GroupConfig,
    /// Enabled seeded bugs.
    pub bugs: BugSet,
    /// The effects collected so far.
    pub effects: Effects,
}

/// The effects of a turn. Its responses must not be sent before its records are committed.
#[derive(Debug, Default)]
pub struct Effects {
    /// Records to append to the log.
    pub records: Vec<Record>,
    /// Responses to waiting requests.
    pub answers: Vec<(Ticket, DelayedResponse)>,
    /// Whether offsets were read. They are current only if this broker is still the coordinator.
    pub told_offsets: bool,
}

impl Turn<'_> {
    pub(super) fn write(&mut self, group: &str, subject: Subject, value: Option<Bytes>) {
        let group = group.to_owned();
        self.effects.records.push((Key { group, subject }, value));
    }

    pub(super) fn respond(&mut self, ticket: Ticket, response: DelayedResponse) {
        self.effects.answers.push((ticket, response));
    }

    /// Fails the waiting request, if there is one.
    pub(super) fn refuse(&mut self, ticket: Option<Ticket>, error: ResponseError) {
        let refused = ticket.map(|ticket| (ticket, DelayedResponse::Refused(error)));
        self.effects.answers.extend(refused);
    }

    /// The session timeout of consumer-protocol members.
    pub(super) fn session_timeout(&self, group: &str) -> Duration {
        let own = self.group_setting(group, "consumer.session.timeout.ms");
        own.unwrap_or(self.config.consumer_session_timeout)
    }

    /// The heartbeat interval of consumer-protocol members.
    pub(super) fn heartbeat_interval(&self, group: &str) -> Duration {
        let own = self.group_setting(group, "consumer.heartbeat.interval.ms");
        own.unwrap_or(self.config.consumer_heartbeat_interval)
    }

    fn group_setting(&self, group: &str, name: &str) -> Option<Duration> {
        let millis = self.image.group_configs.get(group)?.get(name)?;
        millis.parse().ok().map(Duration::from_millis)
    }
}

/// Converts a string for use in a response.
pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
