//! The positions in followers' Fetch requests, which a node's proxy reports to the harness.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// See [`crate::AgentCommand::Fetches`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, clap::Args)]
#[non_exhaustive]
pub struct Fetches {
    /// The names and the ids of the topics
    #[arg(long = "topic", value_delimiter = ',', required = true)]
    pub topics: Vec<String>,
}

impl Fetches {
    /// Describes the request.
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
    pub fn new(partition: i32, follower: i32, positions: Vec<FetchPosition>) -> Self {
        Self {
            partition,
            follower,
            positions,
        }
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
    pub fn new(age: Duration, offset: i64, epoch: i32) -> Self {
        let age = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        Self { age, offset, epoch }
    }
}
