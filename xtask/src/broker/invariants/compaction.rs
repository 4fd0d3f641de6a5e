//! The entry of the table that concerns compaction.

use super::{Entry, SeededBug, link};

pub(super) const LATEST_STAYS: Entry = Entry {
    id: "I28",
    invariant: None,
    statement: "Compaction changes no key's latest committed value, and no producer's state, on \
                any replica.",
    asserted: &[
        link("server/src/replica/cleaner/pass.rs", "fn filter"),
        link(
            "server/src/replica/actor/compaction.rs",
            "fn cleaned_everywhere",
        ),
    ],
    checked: &[
        link(
            "server/src/replica/actor/compaction_test.rs",
            "fn each_key_keeps_its_latest_record_at_its_offset_in_every_codec",
        ),
        link(
            "log/src/tests/compaction.rs",
            "fn a_log_that_is_compacted_paged_and_copied_matches_its_model",
        ),
    ],
    tripped_by: &[SeededBug::CleanPastHw, SeededBug::RemovalIgnoresReplicas],
};
