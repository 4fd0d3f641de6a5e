//! The edges of the entries in `targets/kafka/known-bugs.toml`.

use checker_verdict::{Incident, Verdict};
use harness_base::flag::Settings;
use harness_base::folder::Folder;
use harness_options::{RuntimeName, flags};
use harness_results::stored::Suspicion;
use harness_run::Outcome;
use nemesis_core::FaultKind;
use serde_json::json;
use tempfile::TempDir;

use super::Accepted;
use crate::{Plan, Ran, Subject, Trial};

const KNOWN_BUGS: &str = include_str!("../../../../targets/kafka/known-bugs.toml");
const LATE_MARKER: &str = "a partition cannot tell their markers apart (KAFKA-19446)";

fn known_bugs() -> Accepted {
    Accepted::parse("known-bugs.toml", KNOWN_BUGS).expect("a valid file")
}

/// A failed run whose incidents are all on partition `t-0`.
struct Failed {
    ran: Ran,
    _folder: TempDir,
}

impl Failed {
    /// Each incident is an anomaly and its likely cause. `log` is what a broker has logged.
    fn new(incidents: &[(&str, &str)], log: &str) -> Self {
        let mut verdict = Verdict::default();
        for (anomaly, cause) in incidents {
            let mut incident = Incident::default();
            incident.findings = vec![format!("{anomaly}/1")];
            incident.key = Some("t-0".to_owned());
            incident.likely_cause = (*cause).to_owned();
            verdict.incidents.push(incident);
            verdict.anomalies.insert((*anomaly).to_owned(), json!({}));
        }
        let directory = tempfile::tempdir().expect("a folder");
        let folder = Folder::open(directory.path()).expect("it opens");
        let verdict = serde_json::to_vec(&verdict).expect("JSON");
        std::fs::write(folder.file("verdict.json"), verdict).expect("written");
        std::fs::create_dir_all(folder.file("brokers")).expect("created");
        std::fs::write(folder.file("brokers/1.log"), log).expect("written");

        let mut given = Settings::default();
        given.set(&flags::RUNTIME, RuntimeName::Sim);
        let subject = Subject::open(given, directory.path(), &[], true).expect("valid flags");
        let plan = Plan {
            time_ms: 10_000,
            ..Plan::default()
        };
        let load = |_: &_, _: &_| Ok(Outcome::load(&folder).expect("a stored verdict"));
        Self {
            ran: subject.execute(Trial::new(plan, 1), load).expect("a run"),
            _folder: directory,
        }
    }

    fn with_fault(mut self, kind: FaultKind) -> Self {
        let plan = &mut self.ran.trial.plan;
        plan.push(1_000, 1_000, kind.draw_action(0, 3, 1));
        self
    }

    fn with_switch(mut self, name: &str) -> Self {
        let flag = flags::named(name).expect("a flag");
        let setting = flag.setting("true").expect("a switch");
        self.ran.trial.plan.settings.insert(setting);
        self
    }

    fn is_accepted(&self) -> bool {
        let resemblance = known_bugs().resemblance(&self.ran, &Settings::default(), &[]);
        resemblance.unexplained.is_empty()
    }

    fn accepts_suspicion(&self, signature: &str) -> bool {
        let suspicion = Suspicion::new(signature.to_owned(), String::new(), String::new());
        let bugs = known_bugs();
        let given = Settings::default();
        let reason = bugs.reason_of_suspicion(&suspicion, &self.ran, &given);
        reason.is_some()
    }
}

#[test]
fn a_late_marker_covers_only_its_own_incidents() {
    let is_accepted = |incidents: &[(&str, &str)]| Failed::new(incidents, "").is_accepted();
    assert!(is_accepted(&[("G1a", LATE_MARKER)]));
    assert!(!is_accepted(&[("G1a", LATE_MARKER), ("G1a", "")]));
    assert!(!is_accepted(&[("duplicate", LATE_MARKER)]));
}

#[test]
fn an_anomaly_beside_a_known_bug_remains_unexplained() {
    let failed = Failed::new(&[("G1a", LATE_MARKER), ("lost-write", "")], "");
    let resemblance = known_bugs().resemblance(&failed.ran, &Settings::default(), &[]);
    assert_eq!(resemblance.bugs.len(), 1);
    assert_eq!(resemblance.unexplained, ["lost-write"]);
}

#[test]
fn an_entry_with_a_line_of_a_log_needs_that_line_about_its_partition() {
    let overtaken = "or let its first batch be overtaken (KAFKA-15591)";
    let late = "The broker expects the sequence number of a batch that arrived after its \
                transaction";
    for (anomaly, cause, line, similar_line) in [
        (
            "sequence-refused",
            overtaken,
            "partition t-0 : 0 (incoming seq. number)",
            "partition t-0 : 10 (incoming seq. number)",
        ),
        (
            "sequence-refused",
            late,
            "partition t-0 5 (earliest seen sequence)",
            "partition t-0 5 (current end sequence number)",
        ),
        (
            "hanging-transaction",
            "",
            "Couldn't find leader endpoint for partitions Set(t-0)",
            "Sending the marker for Set(t-0) failed",
        ),
    ] {
        let is_accepted = |log: &str| Failed::new(&[(anomaly, cause)], log).is_accepted();
        assert!(is_accepted(line), "{line}");
        assert!(!is_accepted(similar_line), "{similar_line}");
        assert!(!is_accepted(&line.replace("t-0", "t-1")), "{line}");
    }
}

#[test]
fn a_full_index_explains_only_the_stall_of_its_own_partition() {
    let is_accepted = |log: &str| {
        let mut failed = Failed::new(&[("not-whole", "Partition 0 is under-replicated")], log);
        let incident = &mut failed.ran.outcome.verdict.incidents[0];
        incident.subjects = Vec::from_iter(incident.key.take());
        failed.is_accepted()
    };
    let log = "[2026-01-02 03:04:05,000] ERROR Unexpected error for partition t-0 at offset 9\n\
               java.lang.IllegalArgumentException: Attempt to append to a full time index";
    assert!(is_accepted(log));
    assert!(!is_accepted(&log.replace("t-0", "t-1")));
    assert!(!is_accepted(
        &log.replace("a full time index", "a closed log")
    ));
}

#[test]
fn a_reassignment_that_is_stuck_for_another_reason_is_not_accepted() {
    let is_accepted = |cause| {
        let failed = Failed::new(&[("not-whole", cause)], "");
        failed.with_fault(FaultKind::Reassign).is_accepted()
    };
    assert!(is_accepted(
        "The controller lists a broker as both adding and removing"
    ));
    assert!(!is_accepted(""));
}

#[test]
fn an_exception_is_accepted_only_under_the_conditions_of_its_bug() {
    let plain = || Failed::new(&[], "");
    let unexpected_offset = "UnexpectedAppendOffsetException";
    let with_deletions = plain().with_switch("delete-records");
    assert!(with_deletions.accepts_suspicion(unexpected_offset));
    assert!(!plain().accepts_suspicion(unexpected_offset));

    let pending = |state: &str| format!("while it already a pending state {state}");
    assert!(plain().accepts_suspicion(&pending("PREPARE_EPOCH_FENCE")));
    assert!(!plain().accepts_suspicion(&pending("PREPARE_COMMIT")));

    let full_index = "Attempt to append to a full index";
    let of_follower = "Unexpected error occurred while processing data for partition t-0";
    assert!(Failed::new(&[], of_follower).accepts_suspicion(full_index));
    assert!(!plain().accepts_suspicion(full_index));
}
