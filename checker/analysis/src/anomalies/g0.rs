//! `G0`, write cycle (Adya, 1999): a cycle of ww edges.
//!
//! The `-process` variant also uses process order, and `-realtime` real-time order. One search over
//! one graph finds all cycle classes: see [`crate::cycles`].

use crate::definition::{Anomaly, Counted, InLogs, Search, Tag};
use crate::lookup::cycles::of_logs;
use crate::need::Need;
use crate::promise::{Allowed, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "G0",
    title: "Write cycles",
    meaning: "The writes of transactions interleave, so that each comes before the other \
              somewhere.",
    cause: "Transactional writes are not isolated; Kafka does not promise that they are.",
    sketch: "T1 < T2 on x  ·  T2 < T1 on y",
    rank: 360,
    lists: Some(super::CYCLES_OF_LISTS),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(Allowed::Always, "writes are not isolated", source::REDPANDA),
    tags: &[Tag::Jepsen],
    counted: Counted::Cycles,
    needs: &[Need::Transactions],
    ..InLogs::found_by(Search::Cycles, of_logs)
};

pub(super) const PROCESS: Anomaly = ANOMALY.variant("G0-process");
pub(super) const REALTIME: Anomaly = ANOMALY.variant("G0-realtime");
