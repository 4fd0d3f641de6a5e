//! Histories in which `ok` polls do not record their results. Such polls may have returned any
//! message, so neither loss nor completeness can be proven.

use checker_base::text::plural;
use checker_history::History;

/// The reason for an unknown verdict, if the history has such polls.
pub(super) fn missing_results(history: &History) -> Option<String> {
    if history.untold == 0 {
        return None;
    }
    // The operation is absent if it sent only to keys that are not being checked.
    let first = history.ops().iter().find(|op| op.untold);
    let first = first.map_or_else(String::new, |op| {
        format!(" (the first is operation {})", op.index)
    });
    let polls = plural(
        u64::from(history.untold),
        "operation ended ok without saying what its poll returned",
        "operations ended ok without saying what their polls returned",
    );
    Some(format!("{polls}{first}, so what was read is not known"))
}

/// A note on how to fix such a history.
pub(super) fn fix_hint(history: &History) -> Option<String> {
    (history.untold > 0).then(|| {
        "Jepsen writes operations with further fields to history.edn as they were asked for, and \
         what they returned to history.txt alone: put the run's history.txt beside its \
         history.edn, or give the run's folder. In a history of your own, a poll that returned \
         nothing is `[\"poll\", {}]`."
            .to_owned()
    })
}
