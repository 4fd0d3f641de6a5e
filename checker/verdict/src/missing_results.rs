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
        "operation completed ok without recording what its poll returned",
        "operations completed ok without recording what their polls returned",
    );
    Some(format!(
        "{polls}{first}, so the polled messages are not known"
    ))
}

/// A note on how to fix such a history.
pub(super) fn fix_hint(history: &History) -> Option<String> {
    (history.untold > 0).then(|| {
        "For operations with extra fields, Jepsen writes the invocation's value to history.edn and \
         the result only to history.txt. Put the run's history.txt beside its history.edn, or give \
         the run's folder. In your own histories, record an empty poll as `[\"poll\", {}]`."
            .to_owned()
    })
}
