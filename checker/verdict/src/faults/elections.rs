//! Counts the leader changes that a fault has caused, from the responses to ListOffsets.

use std::collections::BTreeSet;
use std::ops::Range;

use checker_analysis::Watermarks;
use checker_history::observation::CATCHING_UP;
use checker_history::{Function, History, KeyId, Op};
use serde_json::Value as Json;

use super::Fault;

/// Counts leader epoch changes from the fault's request until the next fault's request or the
/// planned restart, because an election may outlast the fault.
pub(super) fn leader_changes(
    history: &History,
    watermarks: &Watermarks,
    faults: &[Fault],
    at: usize,
) -> u64 {
    let fault = &faults[at];
    let from = fault.asked;
    let next = faults[at + 1..]
        .iter()
        .map(|other| other.asked)
        .find(|&asked| asked > fault.end());
    let restart = history
        .phases
        .iter()
        .filter(|phase| phase.name.contains("restart"))
        .map(|phase| phase.at.seq)
        .find(|&seq| seq > from);
    let until = next.unwrap_or(u32::MAX).min(restart.unwrap_or(u32::MAX));
    let mut named = fault.steps(history).map(|step| &step.value["partition"]);
    let partition = named.find(|partition| !partition.is_null());
    let scope = watermarks.iter().filter(|&(key, _)| {
        partition.is_none_or(|partition| is_partition(history.keys().name(key), partition))
    });
    let changes = scope.map(
        |(key, _)| match epochs_passed(watermarks, key, from, until) {
            // Only a fault that is aimed at one partition is worth a pass over the history.
            0 if partition.is_some() => u64::from(is_new_leader_catching_up(
                history,
                watermarks,
                key,
                from..until,
            )),
            epochs => epochs,
        },
    );
    changes.max().unwrap_or(0)
}

/// Whether the key names that partition, by its full name or by its trailing number.
fn is_partition(key: &str, partition: &Json) -> bool {
    match partition {
        Json::String(name) => key == name,
        number => key
            .rsplit('-')
            .next()
            .is_some_and(|end| end.parse() == Ok(number.as_i64().unwrap_or(-1))),
    }
}

fn epochs_passed(watermarks: &Watermarks, key: KeyId, from: u32, until: u32) -> u64 {
    let answers = &watermarks.of(key).answers;
    let before = answers.iter().filter(|response| response.completed < from);
    let within = || {
        let within = answers
            .iter()
            .filter(|a| (from..until).contains(&a.completed));
        within.filter_map(|response| response.term)
    };
    let before = before
        .filter_map(|response| response.term)
        .max()
        .or(within().min());
    match (before, within().max()) {
        (Some(before), Some(after)) => u64::try_from(after - before).unwrap_or(0),
        _ => 0,
    }
}

/// Whether a leader was elected within these events, but had no offsets to report yet. Only a new
/// leader responds with OFFSET_NOT_AVAILABLE, and it does so until its high watermark has caught up
/// (KIP-207), which may have to wait for a follower.
fn is_new_leader_catching_up(
    history: &History,
    watermarks: &Watermarks,
    key: KeyId,
    events: Range<u32>,
) -> bool {
    let responses = &watermarks.of(key).answers;
    let earlier = || {
        responses
            .iter()
            .filter(|response| response.completed < events.start)
    };
    let last_term = earlier().filter_map(|response| response.term).max();
    let first_of_term = earlier().find(|response| response.term == last_term);
    let term_began = first_of_term.map_or(0, |response| response.completed);

    let name = history.keys().name(key);
    let mut elected_earlier = brokers_catching_up(history, name, term_began..events.start);
    elected_earlier.extend(first_of_term.and_then(|response| response.sample.asked));
    !brokers_catching_up(history, name, events).is_subset(&elected_earlier)
}

fn brokers_catching_up(history: &History, key: &str, events: Range<u32>) -> BTreeSet<i64> {
    let broker = |op: &Op| {
        let fields = &history.detail(op)?.other;
        let keys = fields.get(CATCHING_UP)?.as_array()?;
        let asked = fields.get("asked")?.as_i64()?;
        keys.iter()
            .any(|listed| listed.as_str() == Some(key))
            .then_some(asked)
    };
    history
        .ops()
        .iter()
        .filter(|op| op.function == Function::ListOffsets && events.contains(&op.completed.seq))
        .filter_map(broker)
        .collect()
}

#[cfg(test)]
mod tests {
    use checker_history::script::script;
    use serde_json::json;

    use super::*;

    const OLD_LEADER: &str = "sample x-0 hw=2 epoch=3 asked=1";

    fn catching_up(broker: u32, key: &str) -> String {
        let event = json!({"process": "sampler", "type": "ok", "f": "list-offsets", "value": {},
            "asked": broker, CATCHING_UP: [key]});
        event.to_string()
    }

    fn fault(id: u32) -> String {
        let steps = ["asked", "effective", "verified"].map(|step| {
            let value = json!({"fault": "kill", "id": id, "step": step, "partition": "x-0"});
            json!({"process": "nemesis", "type": "info", "f": "kill", "value": value}).to_string()
        });
        steps.join("\n")
    }

    /// The leader changes of two faults, throughout which the old leader believes that it leads.
    fn changes(after_first: &str, after_second: &str) -> [u64; 2] {
        let lines = [
            OLD_LEADER,
            &fault(1),
            after_first,
            OLD_LEADER,
            &fault(2),
            after_second,
        ];
        let history = script(&lines.join("\n"));
        let faults = crate::faults::timeline(&history);
        let watermarks = Watermarks::collect(&history);
        [0, 1].map(|at| leader_changes(&history, &watermarks, &faults, at))
    }

    #[test]
    fn each_leader_that_is_still_catching_up_counts() {
        assert_eq!(
            changes(&catching_up(2, "x-0"), &catching_up(3, "x-0")),
            [1, 1]
        );
    }

    #[test]
    fn an_election_counts_only_for_the_fault_that_it_follows() {
        let elected = catching_up(2, "x-0");
        assert_eq!(changes(&elected, &elected), [1, 0]);
        assert_eq!(changes("", &elected), [0, 1]);
    }

    #[test]
    fn neither_the_old_leader_nor_another_partition_counts() {
        assert_eq!(changes(&catching_up(1, "x-0"), ""), [0, 0]);
        assert_eq!(changes(&catching_up(2, "x-1"), ""), [0, 0]);
    }
}
