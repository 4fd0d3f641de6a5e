//! A final read that ended before a message, where nothing shows whether the log ended there too.

use checker_analysis::facts::{Facts, KeyFacts};
use checker_analysis::{Evidence, ReportedWatermarks, final_end};

/// Describes the first such read.
pub(super) fn doubt(facts: &Facts, evidence: &Evidence) -> Option<String> {
    let reported = ReportedWatermarks::new(facts, &facts.timeline.watermarks);
    let of_partition = |key: &KeyFacts| {
        let last_read = evidence.passes.of(key.key).last()?;
        let read_end = last_read.drain.to;
        if key.log.offsets.iter().last()? < read_end {
            return None;
        }

        let is_unaccounted = |number: u32| {
            let existed_before = evidence.passes.proven_at(key.key, number) < last_read.invoked;
            let is_reported_lost = evidence.claims.holds(key.key, number);
            existed_before
                && !is_reported_lost
                && !reported.delivered_since(last_read.invoked, key.key, number)
        };
        let offset_beyond = (0..).zip(&key.messages).find_map(|(number, message)| {
            let offset = key.first_offset(message)?;
            (offset >= read_end && is_unaccounted(number)).then_some(offset)
        })?;

        let has_end = final_end(key.key, &evidence.passes, &facts.timeline.watermarks).is_some();
        let is_end_reliable = last_read.asked_on || !reported.lag(key.key);
        if has_end && is_end_reliable {
            return None;
        }
        Some(format!(
            "the last final read of {} ended at offset {read_end}, before a message that had been \
             at offset {offset_beyond}, and the history does not show whether the log ended \
             there: no leader responded to a later ListOffsets request, or the high watermarks \
             that they returned lag",
            facts.history.keys().name(key.key)
        ))
    };
    facts.keys.iter().find_map(of_partition)
}
