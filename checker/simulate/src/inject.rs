//! Anomalies injected into a generated history, each at a given rate, for a checker to find.
//!
//! At each operation an injection becomes due with its probability, and is applied at the next
//! operation that can show it. The rest of the history remains that of a correct cluster.

use std::collections::BTreeMap;

use checker_base::{Model, Options};

use crate::{Plan, World};

macro_rules! injections {
    ($($(#[$doc:meta])* $name:ident = $text:literal,)*) => {
        /// A kind of injection, named after the anomaly that it must be reported as.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Injection {
            $($(#[$doc])* $name,)*
        }

        impl Injection {
            /// Every kind.
            pub const ALL: &'static [Injection] = &[$(Injection::$name,)*];

            /// The anomaly's name.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Injection::$name => $text,)*
                }
            }
        }
    };
}

injections! {
    /// An acknowledged message is lost before it is read.
    LostWrite = "lost-write",
    /// A message is stored a second time.
    Duplicate = "duplicate",
    /// A poll returns a different message at an offset than all other polls.
    InconsistentOffsets = "inconsistent-offsets",
    /// A failed send is written anyway; for lists, an aborted append remains.
    AbortedRead = "G1a",
    /// A poll returns a message that was never sent.
    UnwrittenRead = "unwritten-read",
    /// A transaction's poll shows what the transaction itself sends.
    PrecommittedRead = "precommitted-read",
    /// A poll omits its first message.
    PollSkip = "poll-skip",
    /// A poll begins with what the consumer has read before.
    NonmonotonicPoll = "nonmonotonic-poll",
    /// A poll omits a message in its middle.
    IntPollSkip = "int-poll-skip",
    /// A poll returns two messages in reverse order.
    IntNonmonotonicPoll = "int-nonmonotonic-poll",
    /// Two messages of one batch are in the log in reverse order.
    IntNonmonotonicSend = "int-nonmonotonic-send",
    /// A leader's high watermark goes back.
    WatermarkRegression = "watermark-regression",
    /// A producer's second message precedes its first in the log.
    NonmonotonicSend = "nonmonotonic-send",
    /// An acknowledged message is gone from the end of its log.
    LostTail = "lost-tail",
    /// A message is lost after it was readable.
    Vanished = "vanished",
    /// An acknowledged message is never read.
    Unseen = "unseen",
    /// Two replicas hold different messages.
    ReplicaDivergence = "replica-divergence",
    /// An acknowledgement has an impossible offset.
    InvalidOffset = "invalid-offset",
    /// Two brokers claim one epoch.
    DualLeader = "dual-leader",
    /// A broker reports an older leader epoch.
    EpochRegression = "epoch-regression",
    /// A leader reports a log start offset above existing records.
    WrongLogStart = "wrong-log-start",
    /// A leader's high watermark does not cover an acknowledged message.
    StaleWatermark = "stale-watermark",
    /// A leader's high watermark does not cover a delivered message.
    VisibleAboveWatermark = "visible-above-watermark",
    /// Half of a committed transaction is gone.
    TornTransaction = "torn-transaction",
    /// A fenced producer keeps writing.
    ZombieWrite = "zombie-write",
    /// Two members of a group own one partition.
    DoubleOwnership = "double-ownership",
    /// Two transactions of a group consume one record.
    DoubleConsume = "double-consume",
    /// A group's committed offset goes back.
    CommittedOffsetRegression = "committed-offset-regression",
    /// A group's committed offset is ahead of what it received.
    CommittedOffsetOverrun = "committed-offset-overrun",
    /// The workload sends one value twice.
    NonUniqueWrite = "non-unique-write",
    /// After the last fault nothing is acknowledged any more.
    NotRecovered = "not-recovered",
    /// Two operations' writes each precede the other's.
    G0 = "G0",
    /// Lists: `G0` with process order.
    G0Process = "G0-process",
    /// `G0` with real-time order.
    G0Realtime = "G0-realtime",
    /// Two transactions read each other.
    G1c = "G1c",
    /// Lists: `G1c` with process order.
    G1cProcess = "G1c-process",
    /// A message is read before it is sent.
    G1cRealtime = "G1c-realtime",
    /// A poll saw one half of what was sent.
    ReadSkew = "read-skew",
    /// Lists: a transaction saw one half of another one.
    GSingleItem = "G-single-item",
    /// Lists: a process does not see its own writes.
    GSingleItemProcess = "G-single-item-process",
    /// Lists: a read misses the last element.
    StaleRead = "G-single-item-realtime",
    /// Two readers saw two writers in different orders.
    GNonadjacentItem = "G-nonadjacent-item",
    /// Lists: `G-nonadjacent-item` with process order.
    GNonadjacentItemProcess = "G-nonadjacent-item-process",
    /// Lists: `G-nonadjacent-item` with real-time order.
    GNonadjacentItemRealtime = "G-nonadjacent-item-realtime",
    /// Two transactions missed each other's writes.
    G2Item = "G2-item",
    /// Lists: `G2-item` with process order.
    G2ItemProcess = "G2-item-process",
    /// Lists: `G2-item` with real-time order.
    G2ItemRealtime = "G2-item-realtime",
    /// Lists: a read shows a transaction's intermediate state.
    G1b = "G1b",
    /// Lists: a transaction does not see its own writes.
    Internal = "internal",
    /// Lists: a transaction sees its own later writes.
    FutureRead = "future-read",
    /// Lists: a transaction builds on an aborted one.
    DirtyUpdate = "dirty-update",
    /// Lists: two transactions read one state and both append.
    LostUpdate = "lost-update",
    /// Lists: a read shows its last element twice.
    DuplicateElements = "duplicate-elements",
    /// Lists: a read shows its last two elements in reverse order.
    IncompatibleOrder = "incompatible-order",
}

impl Injection {
    /// Adjusts a plan so that this anomaly can be injected, and the options so that a check looks
    /// for it.
    pub fn demand(self, plan: &mut Plan, options: &mut Options) {
        let name = self.name();
        match plan.model {
            Model::Kafka => {
                options.ww_deps |= name.starts_with("G0");
                options.strict_reads |= matches!(
                    self,
                    Injection::ReadSkew | Injection::GNonadjacentItem | Injection::G2Item
                );
                // A full read would deliver the messages that must stay unread.
                plan.drains &= !matches!(
                    self,
                    Injection::Unseen | Injection::GNonadjacentItem | Injection::G2Item
                );
                if self == Injection::PrecommittedRead {
                    plan.transactions = 1.0;
                }
            }
            // Real-time order subsumes process order, so it must not be required.
            Model::ListAppend if name.ends_with("-process") => {
                options.consistency_models = vec!["strong-session-serializable".to_owned()];
            }
            Model::ListAppend => {}
        }
    }
}

/// Tracks which injections are due, and how many were applied.
#[derive(Debug, Default)]
pub struct Injector {
    rates: Vec<(Injection, f64)>,
    due: Vec<Injection>,
    /// The number of injections applied, by kind.
    pub done: BTreeMap<&'static str, u64>,
}

impl Injector {
    /// Uses the plan's rates, for the anomalies that its model can show.
    pub fn new(plan: &Plan) -> Injector {
        let rates = plan.inject.iter().copied();
        Injector {
            rates: rates
                .filter(|(injection, _)| injection.shown_by(plan.model))
                .collect(),
            ..Injector::default()
        }
    }

    /// Called at each invocation, where an injection may become due. Draws no random number if none
    /// is requested, so that clean histories are unaffected.
    pub(super) fn tick(&mut self, world: &mut World) {
        for &(injection, rate) in &self.rates {
            if world.chance(rate) {
                self.due.push(injection);
            }
        }
    }

    /// Whether to apply that injection here. If so, it is counted as done.
    pub(super) fn take(&mut self, injection: Injection) -> bool {
        let Some(at) = self.due.iter().position(|&due| due == injection) else {
            return false;
        };
        self.due.swap_remove(at);
        *self.done.entry(injection.name()).or_insert(0) += 1;
        true
    }

    /// Whether that injection is due.
    pub(super) fn is_due(&self, injection: Injection) -> bool {
        self.due.contains(&injection)
    }

    /// Whether no injection is due.
    pub(super) fn idle(&self) -> bool {
        self.due.is_empty()
    }
}
