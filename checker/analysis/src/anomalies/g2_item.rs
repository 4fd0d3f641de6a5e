//! `G2-item` (Adya, 1999): a cycle with several rw edges.
//!
//! The `-process` variant also uses process order, and `-realtime` real-time order. One search over
//! one graph finds all cycle classes: see [`crate::cycles`].

use crate::definition::{Anomaly, Counted, InLists, InLogs, ListSearch, Picture, Search, Tag};
use crate::lookup::cycles::{of_lists, of_logs};
use crate::promise::{Allowed, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "G2-item",
    title: "Write skew",
    meaning: "Transactions each missed the other's write.",
    cause: "Transactions are not serializable.",
    sketch: "T1 misses T2  ·  T2 misses T1",
    rank: 410,
    describe: None,
    hint: None,
    logs: Some(IN_LOGS),
    lists: Some(InLists {
        under_every_model: None,
        search: ListSearch::Cycles,
        recheck: of_lists,
    }),
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::UnlessStrictReads,
        "polls are not snapshots",
        source::REDPANDA,
    ),
    exceptions: &[],
    guarantee: None,
    tags: &[Tag::Jepsen],
    needs: &[],
    counted: Counted::Cycles,
    picture: Picture::Offsets,
    search: Search::Cycles,
    recheck: of_logs,
};

pub(super) const PROCESS: Anomaly = Anomaly {
    logs: None,
    ..ANOMALY.variant("G2-item-process")
};
pub(super) const REALTIME: Anomaly = Anomaly {
    logs: None,
    ..ANOMALY.variant("G2-item-realtime")
};
