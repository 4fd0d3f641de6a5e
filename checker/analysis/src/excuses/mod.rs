//! Decides whether Kafka's rules allow what a check has seen.
//!
//! A check reports what it sees as a [`Claim`], whatever the settings are. [`Excuses`] builds the
//! claim, with the [`Reason`] that the history shows for it: the events that one [`Excuse`] needs,
//! on the right brokers, partitions and span of time. [`rule`] alone then gives the [`Ruling`]: a
//! reason that the profile accepts, or what the history [lacks](Lack) to decide, or that the
//! finding stands.
//!
//! Ordinary behaviour, such as retention, is excused under every profile, and is no anomaly at all.

mod claim;
mod confirm;
mod definitions;
mod describe;
pub(crate) mod errors;
mod expiry;
pub(crate) mod fencing;
mod judge;
mod lack;
pub(crate) mod late_commits;
pub(crate) mod late_end_txn;
mod leaders;
mod messages;
mod producers;
pub(crate) mod rebalances;
pub(crate) mod removal;
pub(crate) mod replication;
mod retries;
mod ruling;
pub(crate) mod skips;

use std::sync::OnceLock;

pub(crate) use crate::timeline::event::Event;
pub use claim::Claim;
pub(crate) use claim::{Grounds, Lost};
pub(crate) use confirm::confirm;
pub use definitions::{Definition, Excuse};
pub use describe::Description;
pub(crate) use judge::rule;
pub use judge::{Judge, Strict};
pub use lack::Lack;
pub use ruling::{Reason, Ruling};

use crate::evidence::consumer_starts::ConsumerStarts;
use crate::evidence::group_offsets::GroupOffsets;
use crate::facts::Facts;
use crate::timeline::watermarks::Watermarks;
use removal::Deletions;
use replication::Risks;

/// Looks for reasons in one history. It computes nothing until a check has seen something.
pub(crate) struct Excuses<'h> {
    facts: &'h Facts<'h>,
    watermarks: &'h Watermarks,
    /// In ns.
    recovery_limit: i64,
    has_late_invocations: bool,
    risks: OnceLock<Risks>,
    deletions: OnceLock<Deletions>,
    consumer_starts: OnceLock<ConsumerStarts>,
    group_offsets: OnceLock<GroupOffsets>,
}

impl<'h> Excuses<'h> {
    pub fn new(facts: &'h Facts<'h>, recovery_limit: i64) -> Self {
        Self {
            facts,
            watermarks: &facts.timeline.watermarks,
            recovery_limit,
            has_late_invocations: facts.history.has_late_invocations(),
            risks: OnceLock::new(),
            deletions: OnceLock::new(),
            consumer_starts: OnceLock::new(),
            group_offsets: OnceLock::new(),
        }
    }

    pub fn recovery_limit(&self) -> i64 {
        self.recovery_limit
    }

    pub fn group_offsets(&self) -> &GroupOffsets {
        (self.group_offsets).get_or_init(|| GroupOffsets::collect(self.facts))
    }

    pub fn risks(&self) -> &Risks {
        let derive = || {
            Risks::of(
                self.facts.history,
                &self.facts.timeline,
                self.recovery_limit,
            )
        };
        self.risks.get_or_init(derive)
    }
}
