//! The values of `--ambush`.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// A scripted sequence of faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Ambush {
    /// No broker hears another's records, and leaders restart one after the other before their
    /// sessions end: three logs part from each other in as many epochs (KIP-101, KIP-279).
    Blips,
    /// A replica is about to join the ISR; its leader hears nothing of that any more, the joiner
    /// gets nothing any more, and the leader dies.
    Joiner,
    /// Who was fenced joins again under a new leader that does not know how much is committed, and
    /// that dies as soon as it has let it in.
    FencedJoiner,
    /// A replica is about to join the ISR, loses power and its tail, and is back before the
    /// controller hears of the join (KIP-903).
    RebornJoiner,
    /// The last of the ISR loses power, and with it what it never synced (KIP-966).
    LastStanding,
    /// Brokers die between the steps of a commit of the metadata.
    Commits,
    /// A leader whose disk is slow loses power, and parts of its un-synced writes are there.
    Torn,
    /// A leader stands still for less than its session, again and again: what was sent to it
    /// meanwhile comes all at once.
    Stutter,
}

impl Ambush {
    /// Whether it waits for a step inside a broker. The others are chains in the schedule.
    #[must_use]
    pub fn watches_brokers(self) -> bool {
        !matches!(
            self,
            Self::Blips | Self::LastStanding | Self::Torn | Self::Stutter
        )
    }
}
