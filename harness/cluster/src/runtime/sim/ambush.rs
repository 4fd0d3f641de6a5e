//! The values of `--ambush`.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// A scripted sequence of faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Ambush {
    /// Replication is cut, and leaders restart in turn before their sessions expire, so three logs
    /// diverge over three leader epochs (KIP-101, KIP-279).
    Blips,
    /// A replica is about to join the ISR. Its leader does not learn the outcome, the replica stops
    /// receiving records, and the leader is killed.
    Joiner,
    /// A fenced replica rejoins the ISR under a new leader that does not yet know the high
    /// watermark, and that is killed right afterwards.
    FencedJoiner,
    /// A replica is about to join the ISR, loses power and the tail of its log, and is back before
    /// the controller learns of the join (KIP-903).
    RebornJoiner,
    /// The last replica in the ISR loses power, and its unsynced writes (KIP-966).
    LastStanding,
    /// Brokers are killed between the steps of a metadata commit.
    Commits,
    /// A leader with a slow disk loses power, and its unsynced writes survive only in part.
    Torn,
    /// A leader is paused repeatedly, each time for less than its session timeout, so requests
    /// reach it in bursts.
    Stutter,
    /// A topic fills a broker's disk, and is then deleted, emptied or moved away. The broker must
    /// accept writes again on the same disk. It happens once, beside the schedule's faults.
    FullDisk,
}

impl Ambush {
    /// Whether it needs a view into a broker or its disk. The others are chains in the schedule.
    #[must_use]
    pub fn watches_brokers(self) -> bool {
        !matches!(
            self,
            Self::Blips | Self::LastStanding | Self::Torn | Self::Stutter
        )
    }
}
