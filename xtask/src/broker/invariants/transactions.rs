//! The entries of the table that concern transactions.

use super::{Entry, Invariant, Link, SeededBug, link};

const IN_THE_MODEL: &[Link] = &[
    link(
        "model/tests/model/transactions/mod.rs",
        "fn two_transactions_keep_every_promise_in_every_order",
    ),
    link(
        "model/tests/model/transactions/mod.rs",
        "fn random_walks_keep_every_promise_and_settle",
    ),
];

pub(super) const ATOMIC: Entry = Entry {
    id: "I21",
    invariant: Some(Invariant::TransactionsAtomic),
    statement: "A transaction is committed as a whole or aborted as a whole.",
    asserted: &[link(
        "rules/src/txn/partition.rs",
        "Invariant::TransactionsAtomic",
    )],
    checked: IN_THE_MODEL,
    tripped_by: &[SeededBug::MarkerUnfenced, SeededBug::FirstBatchUnverified],
};

pub(super) const COMPLETE: Entry = Entry {
    id: "L4",
    invariant: None,
    statement: "After healing the last stable offset reaches the high watermark.",
    asserted: &[link(
        "model/tests/model/transactions/world.rs",
        "fn after_settling",
    )],
    checked: IN_THE_MODEL,
    tripped_by: &[SeededBug::OngoingNotStored, SeededBug::PrepareNotResumed],
};
