//! `read-skew`: polls saw only part of an operation's writes.
//!
//! A cycle of wr edges and exactly one rw edge (Adya's G-single). One search finds all rw cycles on
//! polls: see [`crate::cycles::read_skew`].

use crate::definition::{Anomaly, Counted, InLogs, Search};
use crate::lookup::cycles::of_logs;
use crate::need::Need;
use crate::promise::{Allowed, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "read-skew",
    title: "Read skew across partitions",
    meaning: "Polls saw different partitions at different points in time. Kafka allows this.",
    cause: "Kafka's polls are not snapshots.",
    sketch: "poll sees y, not x",
    rank: 480,
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::UnlessStrictReads,
        "polls are not snapshots, so they may see one part of a transaction before the rest",
        source::REDPANDA,
    ),
    counted: Counted::Cycles,
    needs: &[Need::Deliveries],
    ..InLogs::found_by(Search::Cycles, of_logs)
};
