//! The positions in followers' Fetch requests, which a node's proxy reports to the harness.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::AgentReply;

/// See [`crate::AgentRequest::Fetches`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, clap::Args)]
#[non_exhaustive]
pub struct Fetches {
    /// The names and the ids of the topics
    #[arg(long = "topic", value_delimiter = ',', required = true)]
    pub topics: Vec<String>,
}

impl Fetches {
    /// Describes the request.
    #[must_use]
    pub fn new(topics: Vec<String>) -> Self {
        Self { topics }
    }
}

/// The Fetch requests of one follower of one partition, as far as a proxy has kept them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FollowerFetches {
    /// The partition's number.
    pub partition: i32,
    /// The follower's broker id.
    pub follower: i32,
    /// The oldest first.
    pub positions: Vec<FetchPosition>,
}

impl FollowerFetches {
    /// Describes them.
    #[must_use]
    pub fn new(partition: i32, follower: i32, positions: Vec<FetchPosition>) -> Self {
        Self {
            partition,
            follower,
            positions,
        }
    }

    /// An agent's reply to [`Fetches`].
    #[must_use]
    pub fn into_reply(all: &[Self]) -> AgentReply {
        AgentReply::carrying(serde_json::json!(all).to_string())
    }

    /// Reads such a reply.
    #[must_use]
    pub fn of_reply(reply: &AgentReply) -> Option<Vec<Self>> {
        serde_json::from_str(&reply.rules.first()?.what).ok()
    }
}

/// Where a follower's log ended, according to one of its Fetch requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FetchPosition {
    /// How long ago the request arrived, in milliseconds. Nodes share no clock.
    pub age: u64,
    /// The fetch offset.
    pub offset: i64,
    /// The leader epoch of the follower's last batch, or -1.
    pub epoch: i32,
}

impl FetchPosition {
    /// Describes it.
    #[must_use]
    pub fn new(age: Duration, offset: i64, epoch: i32) -> Self {
        let age = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        Self { age, offset, epoch }
    }
}
