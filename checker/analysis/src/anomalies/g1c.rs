//! `G1c`, circular information flow (Adya, 1999): a cycle of ww and wr edges with at least one wr
//! edge.
//!
//! The `-process` variant also uses process order, and `-realtime` real-time order. One search over
//! one graph finds all cycle classes: see [`crate::cycles`].

use crate::definition::{Anomaly, Counted, InLogs, Search, Tag};
use crate::lookup::cycles::of_logs;
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "G1c",
    title: "Cyclic information flow",
    meaning: "Transactions read each other's writes in a cycle.",
    cause: "Open transactions are visible.",
    sketch: "T1 reads T2  ·  T2 reads T1",
    rank: 380,
    lists: Some(super::CYCLES_OF_LISTS),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::NotIsolated,
        "a cycle may contain write-write dependencies, because writes are not isolated",
        source::G1C,
    ),
    exceptions: &[rule(
        Allowed::WriteDependencies,
        "expected when write-write dependencies are included",
        source::JEPSEN_KAFKA,
    )
    .under(ProfileId::Jepsen)],
    guarantee: Some(Guarantee::TransactionsAndGroups),
    tags: &[Tag::Jepsen],
    needs: &[Need::Transactions, Need::TransactionsThatPoll],
    counted: Counted::Cycles,
    ..InLogs::found_by(Search::Cycles, of_logs)
};

pub(super) const PROCESS: Anomaly = ANOMALY.variant("G1c-process");
pub(super) const REALTIME: Anomaly = Anomaly {
    logs: Some(InLogs {
        promise: rule(
            Allowed::NotIsolated,
            "a real-time cycle may contain write-write dependencies, because writes are not \
             isolated",
            source::G1C,
        ),
        ..IN_LOGS
    }),
    ..ANOMALY.variant("G1c-realtime")
};
