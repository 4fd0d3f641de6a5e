//! `G-nonadjacent-item`: a cycle with several rw edges, never two in a row.
//!
//! The `-process` variant also uses process order, and `-realtime` real-time order. One search over
//! one graph finds all cycle classes: see [`crate::cycles`].

use crate::definition::{Anomaly, Counted, InLogs, Search, Tag};
use crate::lookup::cycles::of_logs;
use crate::need::Need;
use crate::promise::{Allowed, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "G-nonadjacent-item",
    title: "Long fork",
    meaning: "Transactions saw each other's writes in orders that no single sequence of states \
              explains.",
    cause: "Snapshots are not taken at one point in time.",
    sketch: "T1 misses T2  ·  T3 misses T4",
    rank: 400,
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
    ..ANOMALY.variant("G-nonadjacent-item-process")
};
pub(super) const REALTIME: Anomaly = Anomaly {
    logs: None,
    ..ANOMALY.variant("G-nonadjacent-item-realtime")
};
