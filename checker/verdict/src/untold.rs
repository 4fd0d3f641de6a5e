//! Histories in which polls that ended ok do not say what they returned: what nobody else read may
//! have been read by them, so nothing is known to be missing, and nothing to be whole.

use checker_base::text::plural;
use checker_history::History;

/// That it is so, as the reason why nothing is known.
pub(super) fn untold(history: &History) -> Option<String> {
    if history.untold == 0 {
        return None;
    }
    // One that sent messages of keys that are not looked at is not there.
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

/// How to mend it.
pub(super) fn mend(history: &History) -> Option<String> {
    (history.untold > 0).then(|| {
        "Jepsen writes operations with further fields to history.edn as they were asked for, and \
         what they returned to history.txt alone: put the run's history.txt beside its \
         history.edn, or give the run's folder. In a history of your own, a poll that returned \
         nothing is `[\"poll\", {}]`."
            .to_owned()
    })
}
