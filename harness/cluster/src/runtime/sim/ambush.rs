//! The values of `--ambush`.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// A scripted sequence of faults. The hidden ones test the reference broker, so only
/// `cargo xtask scenarios` lists them; a stored run needs them to replay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Ambush {
    /// Replication is cut, and leaders restart in turn before their sessions expire, so three logs
    /// diverge over three leader epochs (KIP-101, KIP-279).
    #[value(hide = true)]
    Blips,
    /// A replica is about to join the ISR. Its leader does not learn the outcome, the replica stops
    /// receiving records, and the leader is killed.
    #[value(hide = true)]
    Joiner,
    /// A fenced replica rejoins the ISR under a new leader that does not yet know the high
    /// watermark, and that is killed right afterwards.
    #[value(hide = true)]
    FencedJoiner,
    /// A replica is about to join the ISR, loses power and the tail of its log, and is back before
    /// the controller learns of the join (KIP-903).
    #[value(hide = true)]
    RebornJoiner,
    /// The last replica in the ISR loses power, and its unsynced writes (KIP-966).
    #[value(hide = true)]
    LastStanding,
    /// Brokers are killed between the steps of a metadata commit.
    #[value(hide = true)]
    Commits,
    /// A leader with a slow disk loses power, and its unsynced writes survive only in part.
    #[value(hide = true)]
    Torn,
    /// A leader is paused repeatedly, each time for less than its session timeout, so requests
    /// reach it in bursts.
    #[value(hide = true)]
    Stutter,
    /// A topic fills a broker's disk, and is then deleted, emptied or moved away. The broker must
    /// accept writes again on the same disk. It happens once, beside the schedule's faults.
    FullDisk,
}

impl Ambush {
    /// Whether it needs a view into a broker or its disk. The others are chains in the schedule.
    pub fn watches_brokers(self) -> bool {
        !matches!(
            self,
            Self::Blips | Self::LastStanding | Self::Torn | Self::Stutter
        )
    }
}
