//! Counts the leader changes that a fault has caused, from the responses to ListOffsets.

use std::ops::Range;

use checker_analysis::Watermarks;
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
            0 => u64::from(is_new_leader_catching_up(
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

/// Whether the partition's next leader was elected within these events, but had no offsets to
/// report until after them. Only a new leader responds with OFFSET_NOT_AVAILABLE, and it does so
/// until its high watermark has caught up (KIP-207), which may have to wait for a follower.
fn is_new_leader_catching_up(
    history: &History,
    watermarks: &Watermarks,
    key: KeyId,
    events: Range<u32>,
) -> bool {
    let responses = &watermarks.of(key).answers;
    let with_term = || responses.iter().filter(|response| response.term.is_some());
    let earlier = with_term().filter(|response| response.completed < events.end);
    let last = earlier.max_by_key(|response| response.term);
    let next = with_term().find(|response| response.completed >= events.end);
    let Some((last, next)) = last.zip(next).filter(|(last, next)| next.term > last.term) else {
        return false;
    };
    let Some(new_leader) = next.sample.asked else {
        return false;
    };
    // A refusal before the old leader's last response may concern another partition, and one before
    // these events shows an earlier election.
    let first_refusal = history
        .ops()
        .iter()
        .filter(|op| broker_catching_up(history, op) == Some(new_leader))
        .map(|op| op.completed.seq)
        .filter(|refused| *refused > last.completed)
        .min();
    last.sample.asked != Some(new_leader) && first_refusal.is_some_and(|it| events.contains(&it))
}

/// The broker that responded to this operation with OFFSET_NOT_AVAILABLE. The history does not say
/// for which partition.
fn broker_catching_up(history: &History, op: &Op) -> Option<i64> {
    if op.function != Function::ListOffsets {
        return None;
    }
    let fields = &history.detail(op)?.other;
    fields.get("refused")?.get("OFFSET_NOT_AVAILABLE")?;
    fields.get("asked")?.as_i64()
}

#[cfg(test)]
mod tests {
    use checker_history::script::script;
    use serde_json::json;

    use super::*;

    const CATCHING_UP: &str = "OFFSET_NOT_AVAILABLE";
    const NEW_LEADER: &str = "sample x-0 hw=2 epoch=4 asked=2";
    const OLD_LEADER: &str = "sample x-0 hw=2 epoch=3 asked=1";

    fn refusal(broker: u32, code: &str) -> String {
        let event = json!({"process": "sampler", "type": "ok", "f": "list-offsets", "value": {},
            "asked": broker, "refused": {code: 1}});
        event.to_string()
    }

    fn fault(id: u32) -> String {
        let steps = ["asked", "effective", "verified"].map(|step| {
            let value = json!({"fault": "kill", "id": id, "step": step, "partition": "x-0"});
            json!({"process": "nemesis", "type": "info", "f": "kill", "value": value}).to_string()
        });
        steps.join("\n")
    }

    fn changes_of_first_fault(after_first: &str, after_second: &str) -> u64 {
        first_faults_changes_in(&[OLD_LEADER, &fault(1), after_first, &fault(2), after_second])
    }

    fn first_faults_changes_in(lines: &[&str]) -> u64 {
        let history = script(&lines.join("\n"));
        let faults = crate::faults::timeline(&history);
        leader_changes(&history, &Watermarks::collect(&history), &faults, 0)
    }

    #[test]
    fn a_leader_that_is_still_catching_up_counts() {
        assert_eq!(
            changes_of_first_fault(&refusal(2, CATCHING_UP), NEW_LEADER),
            1
        );
    }

    #[test]
    fn an_election_that_the_next_fault_may_have_caused_does_not_count() {
        for other in [
            refusal(2, "NOT_LEADER_OR_FOLLOWER"),
            refusal(3, CATCHING_UP),
        ] {
            assert_eq!(changes_of_first_fault(&other, NEW_LEADER), 0, "{other}");
        }
        let late = format!("{}\n{NEW_LEADER}", refusal(2, CATCHING_UP));
        assert_eq!(changes_of_first_fault("", &late), 0);
    }

    #[test]
    fn a_refusal_does_not_count_while_the_old_leader_stays() {
        let later = format!("{OLD_LEADER}\n{NEW_LEADER}");
        assert_eq!(changes_of_first_fault(&refusal(2, CATCHING_UP), &later), 0);
        let stays = format!("{}\n{OLD_LEADER}", refusal(2, CATCHING_UP));
        assert_eq!(changes_of_first_fault(&stays, NEW_LEADER), 0);
    }

    #[test]
    fn an_election_before_the_fault_does_not_count() {
        let refusal = refusal(2, CATCHING_UP);
        let lines = [
            OLD_LEADER,
            &refusal,
            &fault(1),
            &refusal,
            &fault(2),
            NEW_LEADER,
        ];
        assert_eq!(first_faults_changes_in(&lines), 0);
    }
}
