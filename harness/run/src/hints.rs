//! Notes that name a broker's own setting as the likely cause of a failed run.

use std::collections::BTreeMap;

/// The topic setting with which Redpanda acknowledges a write before it has synced it.
pub(crate) const WRITE_CACHING: &str = "write.caching";
/// What Redpanda logs when it refuses to start after too many unclean shutdowns.
const CRASH_LOOP: &str = "Crash loop detected";

/// The note for a run with power losses, given the settings that its topic reports.
pub(crate) fn of_write_caching(reported: &BTreeMap<String, String>) -> Option<String> {
    let value = reported.get(WRITE_CACHING)?;
    (value == "true").then(|| {
        format!(
            "The topic has {WRITE_CACHING}=true, so a power loss may destroy acknowledged \
             messages. Redpanda's developer mode (--mode dev-container) sets this, and also \
             bypasses fsync; see targets/redpanda/README.md."
        )
    })
}

/// The note for a broker that has not come back, given the end of its log.
pub(crate) fn of_failed_start(broker: u32, log_tail: &str) -> Option<String> {
    log_tail.contains(CRASH_LOOP).then(|| {
        format!(
            "Broker {broker} refuses to start because it has detected a crash loop. It counts \
             every kill by the harness as a crash, so raise its crash_loop_limit; see \
             targets/redpanda/README.md."
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_write_caching_that_is_on_gets_a_note() {
        let note = |value: &str| {
            let reported = BTreeMap::from([(WRITE_CACHING.to_owned(), value.to_owned())]);
            of_write_caching(&reported)
        };
        assert!(note("true").is_some_and(|note| note.contains("dev-container")));
        assert_eq!((note("false"), note("disabled")), (None, None));
        assert_eq!(of_write_caching(&BTreeMap::new()), None);
    }

    #[test]
    fn a_broker_that_has_counted_kills_as_a_crash_loop_gets_a_note() {
        let refusal = "Failure during startup: Crash loop detected, aborting startup.";
        let note = of_failed_start(2, refusal).unwrap();
        assert!(note.starts_with("Broker 2 ") && note.contains("crash_loop_limit"));
        assert_eq!(of_failed_start(2, "Failure during startup: no space"), None);
    }
}
