//! All that the rules of groups know of the world, and all that they do to it.

use std::time::Duration;

use broker_base::seeded_bug::BugSet;
use broker_config::group::GroupConfig;
use broker_controller::image::MetadataImage;
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{JoinGroupResponse, SyncGroupResponse};
use kafka_protocol::protocol::StrBytes;

use crate::record::{Key, Record, Subject};

/// Stands for a JoinGroup or SyncGroup that waits for other members. Each gets one [`Answer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// The end of a wait.
#[derive(Clone, Debug)]
pub enum Answer {
    /// Of a JoinGroup.
    Joined(JoinGroupResponse),
    /// Of a SyncGroup.
    Synced(SyncGroupResponse),
    /// Of either.
    Refused(ResponseError),
}

/// An error with a sentence, for the APIs that have a place for one.
pub type Refusal = (ResponseError, String);

/// Requests that are decided at one moment, and whose records are committed together.
pub struct Turn<'a> {
    /// On a clock that never goes back: for sessions and rebalances.
    pub now: Duration,
    /// Milliseconds since 1970: for what is stored, and its retention.
    pub unix_millis: i64,
    /// Which topics there are.
    pub image: &'a MetadataImage,
    /// Limits and timeouts.
    pub config: &'a GroupConfig,
    /// Rules that are switched off.
    pub bugs: BugSet,
    /// What is to be done.
    pub effects: Effects,
}

/// What a turn leaves. No answer of the turn may leave before its records are committed.
#[derive(Debug, Default)]
pub struct Effects {
    /// For the log.
    pub records: Vec<Record>,
    /// For those who wait.
    pub answers: Vec<(Ticket, Answer)>,
    /// Offsets were told: they are the newest only if nobody else has become coordinator.
    pub told_offsets: bool,
}

impl Turn<'_> {
    pub(super) fn write(&mut self, group: &str, subject: Subject, value: Option<Bytes>) {
        let group = group.to_owned();
        self.effects.records.push((Key { group, subject }, value));
    }

    pub(super) fn answer(&mut self, ticket: Ticket, answer: Answer) {
        self.effects.answers.push((ticket, answer));
    }

    /// Ends a wait, if there is one.
    pub(super) fn refuse(&mut self, ticket: Option<Ticket>, error: ResponseError) {
        let refused = ticket.map(|ticket| (ticket, Answer::Refused(error)));
        self.effects.answers.extend(refused);
    }

    /// Of members of the consumer protocol.
    pub(super) fn session_timeout(&self, group: &str) -> Duration {
        let own = self.group_setting(group, "consumer.session.timeout.ms");
        own.unwrap_or(self.config.consumer_session_timeout)
    }

    /// Of members of the consumer protocol.
    pub(super) fn heartbeat_interval(&self, group: &str) -> Duration {
        let own = self.group_setting(group, "consumer.heartbeat.interval.ms");
        own.unwrap_or(self.config.consumer_heartbeat_interval)
    }

    fn group_setting(&self, group: &str, name: &str) -> Option<Duration> {
        let millis = self.image.group_configs.get(group)?.get(name)?;
        millis.parse().ok().map(Duration::from_millis)
    }
}

/// A string for an answer.
#[must_use]
pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
