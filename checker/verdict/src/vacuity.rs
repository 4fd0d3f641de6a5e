//! Checks that a run exercised what it was meant to. Otherwise, finding no anomaly proves nothing.
//!
//! The criteria apply if the history has nemesis operations. For `partition`, `kill` and `pause`:
//!
//! * each fault that removes a leader changed the leader epoch, unless there is only one replica;
//! * at least 10 % of the acknowledgements are of sends invoked inside fault windows, unless there
//!   is only one broker or every effective fault hit a supporting service;
//! * at least 95 % of the messages sent outside fault windows were acknowledged.
//!
//! For all kinds: every requested fault that had a target took effect, and at least one did; client
//! operations overlapped each; and if leaders had to change, acknowledged messages were at risk
//! ([`crate::exercise`]). A point of a disk at which a fault waits must occur at some time.
//!
//! If the `config` announces a `nemesis` or a number of `faults`, then faults that were never
//! requested count as missing, a run without faults must have been available, and no partition may
//! have been idle.

use checker_analysis::timeline::Timeline;
use checker_analysis::timeline::{Fault, fault_label};
use checker_base::text::{clip, duration};
use checker_history::application::APPLICATION_FINISHED;
use checker_history::{History, NemesisStep, Op, RunKind};
use serde_json::Value as Json;

use crate::Criterion;
use crate::exercise::{Partitions, operations_in_faults};
use crate::fault_window::acknowledged_in;
use checker_history::transactions::FENCED;
use std::collections::BTreeMap;

const ACKNOWLEDGED_INSIDE: f64 = 0.10;
const ACKNOWLEDGED_OUTSIDE: f64 = 0.95;

/// Evaluates the criteria for a run. Returns none if it had no nemesis.
pub fn criteria(history: &History, timeline: &Timeline) -> Vec<Criterion> {
    let faults = &timeline.faults;
    let announced = Announced::of(history);
    if !announced.by_config && faults.is_empty() {
        return announced.asked(faults).into_iter().collect();
    }
    let partitions = Partitions::of(history, timeline);
    let mut criteria: Vec<_> = announced.asked(faults).into_iter().collect();
    criteria.extend(crate::topic_changes::criteria(history));
    criteria.extend(clients_served(history));
    if announced.by_config {
        criteria.extend(partitions.in_use());
    }
    // Whoever orders a fault decides how long it has to last.
    let are_manual = history.nemesis.iter().any(|it| it.value["manual"] == true);
    if faults.is_empty() || are_manual {
        criteria.extend(available(&Tally::of(history, faults)));
        return criteria;
    }
    criteria.extend(points_occur(history, faults));
    criteria.push(effective(faults));
    criteria.extend(operations_in_faults(history, faults));
    if !faults.iter().any(|fault| fault.effects.is_plain_outage()) {
        return criteria;
    }
    // The only replica of a partition has no successor.
    let replicated = history.replication_factor() != Some(1);
    if let Some(changes) = leader_changes(faults).filter(|_| replicated) {
        criteria.push(changes);
        criteria.push(partitions.at_risk());
    }
    let tally = Tally::of(history, faults);
    let inside = criterion(
        "acks-in-faults",
        ratio(tally.acknowledged_inside, tally.acknowledged),
        ACKNOWLEDGED_INSIDE,
        "of the acknowledged messages were sent during faults",
    );
    // While the only broker is down, a producer blocks on one batch and sends no more.
    let alone = history
        .config
        .get("brokers")
        .is_some_and(|brokers| brokers == 1);
    // The same holds while a service is down that every broker depends on.
    let waived = alone || hit_only_services(faults);
    criteria.extend((!waived).then_some(inside));
    criteria.extend(available(&tally));
    criteria
}

/// Whether some fault took effect, and each that did hit a supporting service.
fn hit_only_services(faults: &[Fault]) -> bool {
    let hit_service = |fault: &Fault| {
        fault
            .steps
            .iter()
            .any(|step| step.value.get("service").is_some())
    };
    let mut effective = faults.iter().filter(|it| it.took_effect()).peekable();
    effective.peek().is_some() && effective.all(hit_service)
}

/// Whether failed sends could explain why this criterion is unmet.
pub(super) fn is_about_acknowledgements(criterion: &Criterion) -> bool {
    ["available-outside-faults", "partitions-in-use"].contains(&criterion.name.as_str())
}

/// The faults that the run's `config` announces.
struct Announced {
    /// The `config` names a nemesis.
    by_config: bool,
    /// The number of scheduled faults, if given.
    scheduled: Option<u64>,
    /// The minimum number of faults expected.
    faults: u64,
}

impl Announced {
    fn of(history: &History) -> Self {
        let nemesis = history.config.get("nemesis").and_then(Json::as_str);
        let scheduled = history.config.get("faults").and_then(Json::as_u64);
        let named = nemesis.is_some_and(|name| name != "none");
        Self {
            by_config: nemesis.is_some(),
            scheduled,
            faults: match history.observed(APPLICATION_FINISHED).next() {
                // The schedule ends with the user's command.
                Some(_) => u64::from(named),
                None => scheduled.unwrap_or(u64::from(named)),
            },
        }
    }

    fn asked(&self, faults: &[Fault]) -> Option<Criterion> {
        let (asked, scheduled) = (faults.len() as u64, self.faults);
        let of = self.scheduled.map(|all| format!(" of {all} scheduled"));
        let says = format!("{asked}{} faults were started", of.unwrap_or_default());
        (scheduled > 0).then(|| Criterion::at_least("faults-scheduled", asked, scheduled, says))
    }
}

/// Unmet if a crashed or frozen client, or its replacement, completed nothing after the fault.
fn clients_served(history: &History) -> Option<Criterion> {
    let mut steps = history.nemesis.iter();
    let client = steps.find_map(|step| step.value["measured"]["unserved"].as_str())?;
    let says = format!(
        "{} or its replacement completed no operation after its fault",
        clip(client, 80)
    );
    Some(Criterion::unmet("clients-served", says))
}

/// Availability outside faults. Not evaluated if faults covered the whole run.
fn available(tally: &Tally) -> Option<Criterion> {
    let judged = tally.sent_outside > 0 || tally.acknowledged == 0;
    judged.then(|| {
        criterion(
            "available-outside-faults",
            ratio(tally.acknowledged_outside, tally.sent_outside),
            ACKNOWLEDGED_OUTSIDE,
            "of the messages sent outside faults were acknowledged",
        )
    })
}

/// Unmet if a fault waited for a point of a disk that no broker ever reached. A hunt gives each
/// fault a list of rare points, so a list counts only if no fault has reached any.
fn points_occur(history: &History, faults: &[Fault]) -> Option<Criterion> {
    let has_reached_point =
        |fault: &Fault| fault.kind.ends_with("-at-point") && fault.took_effect();
    let has_any_reached = faults.iter().any(has_reached_point);
    let names_one_point = |step: &&NemesisStep| step.value["point"].is_string();
    let steps = history.nemesis.iter();
    let mut steps = steps.filter(|step| !has_any_reached || names_one_point(step));
    let (step, why) = steps.find_map(|step| {
        let places = [&step.value, &step.value["measured"]];
        let why = places
            .into_iter()
            .find_map(|place| place["never-occurred"].as_str())?;
        Some((step, why))
    })?;
    let says = format!(
        "{} waited in vain: {}",
        fault_label(&step.id, &step.fault),
        clip(why, 600)
    );
    Some(Criterion::unmet("points-occur", says))
}

fn effective(faults: &[Fault]) -> Criterion {
    let applied = faults.iter().filter(|fault| !fault.skipped).count();
    let effective = faults.iter().filter(|fault| fault.took_effect()).count();
    let skipped = faults.len() - applied;
    let mut says = format!("{effective} of {applied} faults took effect");
    if applied == 0 && skipped > 0 {
        let why = faults.iter().find_map(|fault| fault.why_skipped());
        says = match why.map(|why| clip(why, 300)) {
            Some(why) if faults.iter().any(Fault::has_acted) => {
                format!("no fault reached its target, the first because {why}")
            }
            Some(why) => format!("every fault was skipped, the first because {why}"),
            None => "every fault was skipped".to_owned(),
        };
    } else if skipped > 0 {
        says += &format!(", not counting {skipped} that found no target or missed it");
    }
    Criterion::at_least(
        "faults-effective",
        effective as u64,
        applied.max(1) as u64,
        says,
    )
}

fn leader_changes(faults: &[Fault]) -> Option<Criterion> {
    let aimed: Vec<_> = faults
        .iter()
        .filter(|fault| fault.demands_leader_change && fault.took_effect())
        .collect();
    if aimed.is_empty() {
        return None;
    }
    let without: Vec<_> = aimed
        .iter()
        .filter(|fault| fault.leader_changes == 0)
        .map(|fault| fault.label())
        .collect();
    let achieved = aimed.len() - without.len();
    let mut says = format!(
        "{achieved} of {} faults aimed at a leader caused a leader change",
        aimed.len()
    );
    if !without.is_empty() {
        says += &format!(" (exceptions: {})", without.join(", "));
    }
    let (achieved, all) = (achieved as u64, aimed.len() as u64);
    Some(Criterion::at_least("leader-changes", achieved, all, says))
}

/// What to change if no fault aimed at a leader has caused an election.
pub(super) fn too_short(faults: &[Fault]) -> Option<String> {
    let aimed = faults.iter().filter(|it| it.demands_leader_change);
    let lasted = aimed
        .clone()
        .filter_map(|it| Some(it.healed?.ns()? - it.effective?.ns()?));
    let longest = duration(lasted.max().filter(|it| *it > 0)?);
    aimed.clone().all(|it| it.leader_changes == 0).then(|| {
        format!(
            "those faults lasted up to {longest}, which may be below the cluster's timeouts; lower \
             the timeouts (on Kafka, broker.session.timeout.ms), raise `for-ms` in a schedule, or \
             use `harness hunt`, which measures the timeouts"
        )
    })
}

fn criterion(name: &str, achieved: f64, required: f64, what: &str) -> Criterion {
    // Round down, so that a missed threshold does not appear to be met.
    let only = if achieved < required { "only " } else { "" };
    let shown = format!("{only}{:.1} %", (achieved * 1000.0).floor() / 10.0);
    Criterion {
        name: name.to_owned(),
        achieved,
        required,
        met: achieved >= required,
        says: format!("{shown} {what} ({:.0} % required)", required * 100.0),
    }
}

fn ratio(part: u64, whole: u64) -> f64 {
    if whole == 0 {
        0.0
    } else {
        part as f64 / whole as f64
    }
}

/// Message counts inside and outside fault windows.
#[derive(Default)]
struct Tally {
    acknowledged: u64,
    acknowledged_inside: u64,
    sent_outside: u64,
    acknowledged_outside: u64,
}

impl Tally {
    fn of(history: &History, faults: &[Fault]) -> Tally {
        let mut tally = Tally::default();
        let mut last_epochs = BTreeMap::new();
        for (id, epoch) in history.details.iter().filter_map(|detail| detail.producer) {
            let last = last_epochs.entry(id).or_insert(epoch);
            *last = epoch.max(*last);
        }
        // A broker must refuse the plain sends of a producer that has a successor.
        let is_of_zombie = |op: &Op| {
            let detail = history.detail(op).filter(|_| !op.transactional);
            let producer = detail.and_then(|detail| detail.producer);
            let code = detail.and_then(|detail| detail.error.as_ref()?["code"].as_str());
            code.is_some_and(|code| FENCED.contains(&code))
                && producer.is_some_and(|(id, epoch)| epoch < last_epochs[&id])
        };
        let ops = history.ops().iter();
        for op in ops.filter(|op| op.function.is_data() && !is_of_zombie(op)) {
            tally.add(history, faults, op);
        }
        tally
    }

    fn add(&mut self, history: &History, faults: &[Fault], op: &Op) {
        let sends = history.runs_of(op, RunKind::Send);
        let sent: u64 = sends.map(|run| history.records(run).len() as u64).sum();
        if sent == 0 || history.aborted_on_purpose(op) {
            return;
        }
        let acknowledged = acknowledged_in(history, op);
        // The schedule stands still while an application gets back to work.
        let awaits_application = |fault: &Fault| {
            let wait = fault.healed.map_or(u32::MAX, |healed| healed.seq)..fault.end();
            fault.is_of_application() && wait.contains(&op.invoked.seq)
        };
        let is_inside = faults.iter().any(|fault| fault.in_force(op.invoked.seq));
        if is_inside || !faults.iter().any(awaits_application) {
            self.acknowledged += acknowledged;
        }
        if is_inside {
            self.acknowledged_inside += acknowledged;
        }
        // An operation that overlaps a fault at all may fail because of it.
        if !faults.iter().any(|fault| fault.touches(op)) {
            self.sent_outside += sent;
            self.acknowledged_outside += acknowledged;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use checker_history::script::script;

    fn step(step: &str, more: &str) -> String {
        format!(
            r#"{{"process":"nemesis","type":"info","f":"kill","value":{{"fault":"kill","id":1,"step":"{step}","targets":[1]{more}}}}}"#
        )
    }

    fn judged(inside: &str, epoch: u32) -> Vec<(String, bool)> {
        let aimed = r#","role":"leader","partition":0"#;
        let history = script(&format!(
            "
            0 ok send x-0=1@0 x-0=2@1
            sample x-0 hw=2 epoch=3 asked=1
            {}
            {}
            {inside}
            {}
            sample x-0 hw=9 epoch={epoch} asked=2
            0 ok send x-0=8@7
            ",
            step("asked", aimed),
            step("effective", aimed),
            step("verified", aimed),
        ));
        let criteria = criteria(&history, &Timeline::of(&history));
        criteria
            .into_iter()
            .map(|criterion| (criterion.name, criterion.met))
            .collect()
    }

    fn unmet(criteria: &[(String, bool)]) -> Vec<&str> {
        criteria
            .iter()
            .filter(|(_, met)| !met)
            .map(|(name, _)| name.as_str())
            .collect()
    }

    #[test]
    fn a_run_with_effective_faults_is_not_vacuous() {
        let criteria = judged("5 ok send x-0=3@2\n6 info send x-0=4", 4);
        assert_eq!(criteria.len(), 6);
        assert!(unmet(&criteria).is_empty(), "{criteria:?}");
    }

    #[test]
    fn faults_that_caused_no_election_name_their_length_and_the_remedy() {
        let remedy = |epoch| {
            let aimed = r#","role":"leader","partition":0"#;
            let [asked, effective, verified] =
                ["asked", "effective", "verified"].map(|it| step(it, aimed));
            let history = script(&format!(
                "sample x-0 hw=2 epoch=3 asked=1\n{asked}\n{effective}\n{verified}\n\
                 sample x-0 hw=9 epoch={epoch} asked=2"
            ));
            let mut faults = Timeline::of(&history).faults;
            let at = |time| Some(checker_history::Moment { seq: 0, time });
            (faults[0].effective, faults[0].healed) = (at(0), at(6_000_000_000));
            too_short(&faults)
        };
        assert!(remedy(3).is_some_and(|it| it.contains("up to 6") && it.contains("for-ms")));
        assert_eq!(remedy(4), None);
    }

    #[test]
    fn a_run_without_a_new_leader_or_writes_is_vacuous() {
        let none = ["leader-changes", "acks-at-risk"];
        assert_eq!(unmet(&judged("5 ok send x-0=3@2", 3)), none);
        let alone = ["operations-in-faults", "acks-in-faults"];
        assert_eq!(unmet(&judged("", 4)), alone);
    }

    #[test]
    fn a_fault_of_a_service_does_not_excuse_idle_faults_of_brokers() {
        let fault = |more: &str| ["asked", "effective", "verified"].map(|it| step(it, more));
        let of_service = fault(r#","service":"store""#).join("\n");
        let of_broker = fault("").join("\n").replace(r#""id":1"#, r#""id":2"#);
        let is_met = |more: &str| {
            let history = script(&format!("0 ok send x=1@0\n{of_service}\n{more}"));
            let all = criteria(&history, &Timeline::of(&history));
            let inside = all.iter().find(|it| it.name == "acks-in-faults");
            inside.map(|it| it.met)
        };
        assert_eq!(is_met(""), None);
        assert_eq!(is_met(&of_broker), Some(false));
    }

    #[test]
    fn a_cluster_that_is_never_available() {
        let history = script(&format!(
            "
            0 info send x=1
            {}
            {}
            1 ok send x=2@0
            {}
            ",
            step("asked", ""),
            step("effective", ""),
            step("verified", "")
        ));
        let criteria = criteria(&history, &Timeline::of(&history));
        let names: Vec<_> = criteria
            .iter()
            .filter(|c| !c.met)
            .map(|c| c.name.as_str())
            .collect();
        assert_eq!(names, ["available-outside-faults"]);
    }

    #[test]
    fn a_run_must_apply_the_faults_in_its_config() {
        let config = |nemesis: &str, faults: u64| {
            format!(
                r#"{{"process":"sampler","type":"ok","f":"config","value":{{"nemesis":"{nemesis}","faults":{faults}}}}}"#
            )
        };
        let judged = |config: String, more: &str| {
            let history = script(&format!("{config}\n0 ok send x=2@0\n{more}"));
            let criteria = criteria(&history, &Timeline::of(&history));
            let named = |c: Criterion| (!c.met).then_some(c.name);
            criteria.into_iter().filter_map(named).collect::<Vec<_>>()
        };
        assert_eq!(judged(config("kill", 3), ""), ["faults-scheduled"]);
        assert_eq!(judged(config("none", 0), ""), Vec::<String>::new());
        let refused = "1 fail send x=3\n1 fail send x=4";
        assert_eq!(
            judged(config("none", 0), refused),
            ["available-outside-faults"]
        );
    }

    #[test]
    fn a_deliberate_abort_does_not_count_as_unavailability() {
        let history = |code: &str| {
            let aborted = format!(
                r#"{{"process":1,"type":"fail","f":"txn","value":[["send","x",9]],"error":{{"code":"{code}"}}}}"#
            );
            script(&format!(
                "{}\n0 ok send x=2@0\n{aborted}",
                r#"{"process":"sampler","type":"ok","f":"config","value":{"nemesis":"none","faults":0}}"#
            ))
        };
        let met = |code: &str| {
            let history = history(code);
            let criteria = criteria(&history, &Timeline::of(&history));
            criteria.iter().all(|criterion| criterion.met)
        };
        assert!(met("_ABORTED"));
        assert!(!met("NOT_ENOUGH_REPLICAS"));
    }

    #[test]
    fn a_client_that_was_not_served_after_its_fault() {
        for (measured, expected) in [(r#""unserved":"producer-1""#, true), ("", false)] {
            let history = script(&step("verified", &format!(r#","measured":{{{measured}}}"#)));
            assert_eq!(clients_served(&history).is_some_and(|it| !it.met), expected);
        }
    }

    #[test]
    fn a_fault_without_effect() {
        let history = script(&step("asked", ""));
        let criteria = criteria(&history, &Timeline::of(&history));
        assert_eq!(
            (criteria[0].name.as_str(), criteria[0].met),
            ("faults-effective", false)
        );
    }
}
