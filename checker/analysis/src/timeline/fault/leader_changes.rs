//! Counts the leader changes that a fault has caused, from the responses to ListOffsets.
//!
//! A rise of the leader epoch proves an election. But a new leader responds with
//! OFFSET_NOT_AVAILABLE, and without its epoch, until its high watermark has caught up (KIP-207).
//! That may outlast the fault. The first such refusal therefore dates an election which a later
//! epoch proves. A refusal alone proves nothing, because a broker may misuse the error code.

use std::ops::Range;

use checker_history::History;
use serde_json::Value as Json;

use super::Fault;
use super::refusals::Refusals;
use crate::timeline::watermarks::Watermarks;

/// Gives each fault the most leader changes of any partition that it concerns.
pub(crate) fn count(history: &History, watermarks: &Watermarks, faults: &mut [Fault]) {
    let periods = Vec::from_iter((0..faults.len()).map(|at| Period::of(history, faults, at)));
    let mut refusals = Refusals::by_key(history);
    for (key, responses) in watermarks.iter() {
        let name = history.keys().name(key);
        let reported = responses.answers.iter().filter_map(|response| {
            Some(DatedEpoch {
                epoch: response.term?,
                event: response.completed,
            })
        });
        let refusals = refusals.remove(name).unwrap_or_default();
        let mut epochs = Epochs::new(reported.collect(), &refusals);
        for (fault, period) in faults.iter_mut().zip(&periods) {
            if period.concerns(name) {
                let most = &mut fault.leader_changes;
                *most = epochs.count_begun_in(period).max(*most);
            }
        }
    }
}

/// Where and when an election counts for one fault.
struct Period {
    /// From the fault's request until the next fault's request or the planned restart, because an
    /// election may outlast the fault.
    events: Range<u32>,
    /// The event at which the planned restart begins. Later epochs say nothing about the fault.
    restart: u32,
    /// The partition at which the fault is aimed.
    partition: Option<Json>,
    demands_leader_change: bool,
}

impl Period {
    fn of(history: &History, faults: &[Fault], at: usize) -> Self {
        let fault = &faults[at];
        // An election that a fault must cause has all the time until its healing is verified.
        let over = fault.over().filter(|_| !fault.demands_leader_change);
        let end = over.map_or(fault.end(), |over| over.seq);
        let next_fault = faults[at + 1..]
            .iter()
            .map(|other| other.began.seq)
            .find(|&asked| asked > end)
            .unwrap_or(u32::MAX);
        // Within a chain, what follows such a fault is the work of the others.
        let is_bystander = end < fault.end() && !fault.aimed_at_leader && !fault.can_depose();
        let next_fault = if is_bystander { end } else { next_fault };
        let restart = history
            .phases
            .iter()
            .filter(|phase| phase.name.contains("restart"))
            .map(|phase| phase.at.seq)
            .find(|&seq| seq > fault.began.seq)
            .unwrap_or(u32::MAX);
        let mut named = fault.steps.iter().map(|step| &step.value["partition"]);
        Self {
            events: fault.began.seq..next_fault.min(restart),
            restart,
            partition: named.find(|partition| !partition.is_null()).cloned(),
            demands_leader_change: fault.demands_leader_change,
        }
    }

    fn concerns(&self, key: &str) -> bool {
        let aim = self.partition.as_ref();
        aim.is_none_or(|partition| is_partition(key, partition))
    }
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

/// The leader epochs of one partition.
struct Epochs {
    /// The epochs that brokers have reported, in the order of their events.
    reported: Vec<DatedEpoch>,
    /// The first refusals of leaders that were deposed before they could report their epochs.
    unreported: Vec<u32>,
    /// The epochs of such leaders that have counted for a fault.
    inferred: Vec<DatedEpoch>,
}

/// The epoch had begun by this event.
#[derive(Clone, Copy)]
struct DatedEpoch {
    epoch: i64,
    event: u32,
}

impl Epochs {
    fn new(mut responses: Vec<DatedEpoch>, refusals: &[Refusals]) -> Self {
        responses.sort_by_key(|response| response.event);
        let mut reported = responses.clone();
        let mut unreported = Vec::new();
        for refusals in refusals {
            let old_epoch = epochs_in(&responses, 0..refusals.began).max();
            let next_response = refusals
                .ceased
                .and_then(|ceased| responses.iter().find(|response| response.event >= ceased));
            match next_response {
                // The old epoch goes on, so nobody was elected.
                Some(next) if Some(next.epoch) <= old_epoch => {}
                // The refusing broker has caught up.
                Some(next) if Some(next.event) == refusals.ceased => reported.push(DatedEpoch {
                    epoch: next.epoch,
                    event: refusals.began,
                }),
                _ => unreported.push(refusals.began),
            }
        }
        reported.sort_by_key(|response| response.event);
        Self {
            reported,
            unreported,
            inferred: Vec::new(),
        }
    }

    /// The periods must be passed in their order, so that an inferred epoch counts only once.
    fn count_begun_in(&mut self, period: &Period) -> u64 {
        let within = || epochs_in(&self.reported, period.events.clone());
        let before = self.highest_before(period.events.start);
        let Some(before) = before.or_else(|| within().min()) else {
            return 0;
        };
        if let Some(after) = within().max().filter(|&after| after > before) {
            return after.abs_diff(before);
        }
        // Otherwise a misused error code could take an election from the fault that needs it.
        if !period.demands_leader_change {
            return 0;
        }
        let Some(inferred) = self.infer_successor(before, period) else {
            return 0;
        };
        self.inferred.push(inferred);
        1
    }

    fn highest_before(&self, event: u32) -> Option<i64> {
        let reported = epochs_in(&self.reported, 0..event);
        reported.chain(epochs_in(&self.inferred, 0..event)).max()
    }

    /// The epoch after `current`, if a broker began to refuse in this period, and the next new
    /// epoch that a broker reports is high enough to include that election.
    fn infer_successor(&self, current: i64, period: &Period) -> Option<DatedEpoch> {
        let mut refusals = self.unreported.iter().copied();
        let event = refusals.find(|event| period.events.contains(event))?;
        let last_reported = epochs_in(&self.reported, 0..period.events.end).max()?;
        let mut later = epochs_in(&self.reported, period.events.end..period.restart);
        let next_reported = later.find(|&epoch| epoch > last_reported)?;
        (next_reported > current).then(|| DatedEpoch {
            epoch: current + 1,
            event,
        })
    }
}

fn epochs_in(epochs: &[DatedEpoch], events: Range<u32>) -> impl Iterator<Item = i64> {
    epochs
        .iter()
        .filter(move |dated| events.contains(&dated.event))
        .map(|dated| dated.epoch)
}

#[cfg(test)]
mod tests {
    use checker_history::observation::CATCHING_UP;
    use checker_history::script::script;
    use serde_json::json;

    const OLD_LEADER: &str = "sample x-0 hw=2 epoch=3 asked=1";

    fn catching_up(broker: u32, key: &str) -> String {
        let event = json!({"process": "sampler", "type": "ok", "f": "list-offsets", "value": {},
            "asked": broker, CATCHING_UP: [key]});
        event.to_string()
    }

    /// The broker's own response, which ends its refusals.
    fn caught_up(broker: u32, epoch: u32) -> String {
        let offsets = json!({"high-watermark": 2, "epoch": epoch, "asked": broker});
        let event = json!({"process": "sampler", "type": "ok", "f": "list-offsets",
            "value": {"x-0": offsets}, "asked": broker});
        event.to_string()
    }

    fn unreachable(broker: u32) -> String {
        let event = json!({"process": "sampler", "type": "fail", "f": "list-offsets",
            "value": null, "error": {"asked": broker}});
        event.to_string()
    }

    fn fault(id: u32) -> String {
        let steps = ["asked", "effective", "verified"].map(|step| {
            let value = json!({"fault": "kill", "id": id, "step": step, "partition": "x-0",
                "requires": "leader-epoch-change"});
            json!({"process": "nemesis", "type": "info", "f": "kill", "value": value}).to_string()
        });
        steps.join("\n")
    }

    fn reports(epoch: u32) -> String {
        format!("sample x-0 hw=2 epoch={epoch} asked=4")
    }

    /// The leader changes of several faults, each of which is followed by one of these scripts.
    /// Meanwhile, the leader of epoch 3 believes that it still leads.
    fn changes(after_each_fault: &[String]) -> Vec<u64> {
        let mut lines = Vec::new();
        for (id, events) in (1..).zip(after_each_fault) {
            lines.extend([OLD_LEADER.to_owned(), fault(id), events.clone()]);
        }
        let history = script(&lines.join("\n"));
        let faults = crate::timeline::Timeline::of(&history).faults;
        Vec::from_iter(faults.iter().map(|fault| fault.leader_changes))
    }

    #[test]
    fn each_leader_that_is_still_catching_up_counts() {
        for successor in [1, 3] {
            let events = [
                catching_up(2, "x-0"),
                catching_up(successor, "x-0"),
                reports(6),
            ];
            assert_eq!(changes(&events), [1, 1, 1]);
        }
    }

    #[test]
    fn an_election_does_not_count_again_when_its_epoch_is_reported() {
        assert_eq!(changes(&[catching_up(2, "x-0"), reports(4)]), [1, 0]);
        assert_eq!(changes(&[catching_up(2, "x-0"), reports(5)]), [1, 1]);
    }

    #[test]
    fn a_broker_counts_again_only_after_it_was_down() {
        let refuses = || catching_up(2, "x-0");
        assert_eq!(changes(&[refuses(), refuses(), reports(6)]), [1, 0, 2]);
        let refuses_again = [unreachable(2), refuses()].join("\n");
        assert_eq!(changes(&[refuses(), refuses_again, reports(6)]), [1, 1, 1]);
    }

    #[test]
    fn refusals_count_for_no_more_elections_than_the_epochs_prove() {
        assert_eq!(changes(&[catching_up(2, "x-0"), reports(3)]), [0, 0]);
        let events = [
            catching_up(2, "x-0"),
            catching_up(3, "x-0"),
            reports(4),
            reports(5),
        ];
        assert_eq!(changes(&events), [1, 0, 0, 1]);
    }

    #[test]
    fn an_epoch_after_the_planned_restart_proves_nothing() {
        let restart =
            json!({"process": "sampler", "type": "info", "f": "phase", "value": "restart"});
        let events = [catching_up(2, "x-0"), restart.to_string(), caught_up(2, 4)];
        assert_eq!(changes(&[events.join("\n")]), [0]);
    }

    #[test]
    fn a_refusal_for_another_partition_does_not_count() {
        assert_eq!(changes(&[catching_up(2, "x-1"), reports(4)]), [0, 1]);
    }

    #[test]
    fn a_refusal_does_not_count_if_the_old_epoch_goes_on() {
        let by_leader = [catching_up(1, "x-0"), caught_up(1, 3)];
        let by_follower = [catching_up(2, "x-0"), catching_up(2, "x-1")];
        for refusal in [by_leader, by_follower] {
            assert_eq!(changes(&[refusal.join("\n"), reports(4)]), [0, 1]);
        }
    }

    #[test]
    fn an_epoch_is_dated_by_the_first_refusal_of_its_leader() {
        let two_elections = [reports(4), catching_up(2, "x-0")].join("\n");
        assert_eq!(changes(&[two_elections, caught_up(2, 5)]), [2, 0]);
        let late_reports = [caught_up(2, 4), caught_up(3, 5)].join("\n");
        let events = [catching_up(2, "x-0"), catching_up(3, "x-0"), late_reports];
        assert_eq!(changes(&events), [1, 1, 0]);
    }
}
