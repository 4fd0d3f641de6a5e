//! `G2-item` (Adya, 1999): a cycle with several rw edges.
//!
//! The `-process` variant also uses process order, and `-realtime` real-time order. One search over
//! one graph finds all cycle classes: see [`crate::cycles`].

use crate::definition::{Anomaly, Counted, InLogs, Search, Tag};
use crate::lookup::cycles::of_logs;
use crate::need::Need;
use crate::promise::{Allowed, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "G2-item",
    title: "Write skew",
    meaning: "Transactions each missed the other's write.",
    cause: "Transactions are not serializable.",
    sketch: "T1 misses T2  ·  T2 misses T1",
    rank: 410,
    lists: Some(super::CYCLES_OF_LISTS),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::UnlessStrictReads,
        "polls are not snapshots",
        source::REDPANDA,
    ),
    tags: &[Tag::Jepsen],
    counted: Counted::Cycles,
    needs: &[Need::TransactionsThatPoll],
    ..InLogs::found_by(Search::Cycles, of_logs)
};

pub(super) const PROCESS: Anomaly = Anomaly {
    logs: None,
    ..ANOMALY.variant("G2-item-process")
};
pub(super) const REALTIME: Anomaly = Anomaly {
    logs: None,
    ..ANOMALY.variant("G2-item-realtime")
};
