use checker_verdict::{Fingerprint, Incident};

use super::*;

const LOST: &str = "lost-write";

fn ended(conclusion: Conclusion) -> Verdict {
    let mut verdict = Verdict::default();
    verdict.verdict = conclusion;
    verdict
}

/// A failure with an incident for each of these broken invariants.
fn failure(anomaly: &str, rules: &[&str]) -> Verdict {
    let mut verdict = ended(Conclusion::Invalid);
    verdict.anomalies.insert(anomaly.to_owned(), 1.into());
    for rule in rules {
        let mut fingerprint = Fingerprint::default();
        fingerprint.anomaly = anomaly.to_owned();
        fingerprint.rule = (*rule).to_owned();
        fingerprint.invariants = [(*rule).to_owned()].into();
        let mut incident = Incident::default();
        incident.findings = vec![format!("{anomaly}/1")];
        incident.fingerprint = Some(fingerprint);
        verdict.incidents.push(incident);
    }
    verdict
}

fn stored() -> Finding {
    Finding::of(&failure(LOST, &["truncation"]), LOST)
}

fn after(earlier_rate: Option<Rate>, valid_runs: u64, others: &[Verdict]) -> Reproduction {
    let mut reproduction = Reproduction::new(stored(), earlier_rate);
    for _ in 0..valid_runs {
        reproduction.count(&ended(Conclusion::Valid));
    }
    for verdict in others {
        reproduction.count(verdict);
    }
    reproduction
}

#[test]
fn an_anomaly_chooses_the_incident_that_it_leads_before_one_of_which_it_is_an_effect() {
    let mut verdict = failure(LOST, &["truncation"]);
    verdict.incidents[0].findings.push("duplicate/1".to_owned());
    let rule = |verdict: &Verdict| Finding::of(verdict, "duplicate").fingerprint.unwrap().rule;
    assert_eq!(rule(&verdict), "truncation");

    let own_incidents = failure("duplicate", &["retry"]).incidents;
    verdict.incidents.extend(own_incidents);
    assert_eq!(rule(&verdict), "retry");
}

#[test]
fn only_an_incident_with_the_same_evidence_is_the_same_finding() {
    for (verdict, expected) in [
        (
            failure(LOST, &["election", "truncation"]),
            Recurrence::SameFinding,
        ),
        (failure(LOST, &["election"]), Recurrence::SameAnomaly),
        (
            failure("duplicate", &["truncation"]),
            Recurrence::SameFinding,
        ),
        (failure("duplicate", &["retry"]), Recurrence::OtherFailure),
        (ended(Conclusion::Valid), Recurrence::Clean),
        (ended(Conclusion::Vacuous), Recurrence::Inconclusive),
        (ended(Conclusion::Infrastructure), Recurrence::Inconclusive),
    ] {
        assert_eq!(stored().recurrence_in(&verdict), expected);
    }
}

#[test]
fn a_stored_run_without_fingerprints_is_compared_by_its_anomaly() {
    let mut released = failure(LOST, &["truncation"]);
    released.incidents[0].fingerprint = None;
    let mut reproduction = Reproduction::new(Finding::of(&released, LOST), None);
    reproduction.count(&failure(LOST, &["election"]));
    assert_eq!(
        reproduction.lines(),
        [
            "The stored finding (lost-write) showed again.",
            "  It has no fingerprint, so only the anomaly was compared."
        ]
    );
    assert_eq!(reproduction.to_json()["is-specific"], false);
}

#[test]
fn a_finding_that_shows_again_has_a_rate_and_no_bound() {
    let reproduction = after(None, 3, &[failure(LOST, &["truncation"])]);
    assert_eq!(
        reproduction.lines()[0],
        "The stored finding (lost-write) showed again, in 1 of 4 (5-70 %) runs."
    );
    assert_eq!(reproduction.to_json()["probability-below"], Json::Null);
    assert_eq!(reproduction.to_json()["is-specific"], true);
}

#[test]
fn clean_runs_prove_a_change_only_if_they_are_unlikely_at_the_earlier_rate() {
    // The lower bound is 23.7 %, at which 11 clean runs have a probability of 5.1 %.
    let earlier = Some(Rate::new(5, 10));
    let too_few = after(earlier, 11, &[]);
    assert_eq!(too_few.is_rarer_than_before(), Some(false));
    assert!(too_few.lines()[3].contains("It takes 12 clean runs"));
    assert_eq!(after(earlier, 12, &[]).is_rarer_than_before(), Some(true));

    let unmeasured = after(None, 12, &[]);
    assert_eq!(unmeasured.is_rarer_than_before(), None);
    assert!(unmeasured.lines()[2].ends_with("probability below 23 %."));
    assert!(unmeasured.lines()[3].contains("proves no fix"));
}

#[test]
fn a_measured_schedule_needs_effective_faults_but_not_the_usual_availability() {
    let vacuous = |name: &str, achieved: f64| {
        let unmet =
            json!({"name": name, "achieved": achieved, "required": 1, "met": false, "says": ""});
        let mut verdict = ended(Conclusion::Vacuous);
        verdict.criteria = vec![serde_json::from_value(unmet).expect("a criterion")];
        verdict
    };
    let measured = Some(Rate::new(5, 10));
    for (earlier_rate, name, achieved, clean_runs) in [
        (measured, "acks-in-faults", 0.0, Some(1)),
        (measured, "available-outside-faults", 0.5, Some(1)),
        (measured, "available-outside-faults", 0.49, None),
        (measured, "faults-effective", 0.9, None),
        (None, "acks-in-faults", 0.0, None),
    ] {
        let reproduction = after(earlier_rate, 0, &[vacuous(name, achieved)]);
        assert_eq!(reproduction.clean_runs(), clean_runs, "{name} {achieved}");
    }

    let mut unjudged = vacuous("acks-in-faults", 0.0);
    unjudged.doubt = Some("the final read ended early".to_owned());
    assert_eq!(after(measured, 0, &[unjudged]).clean_runs(), None);
}

#[test]
fn runs_that_are_not_valid_prove_no_fix() {
    let earlier = Some(Rate::new(5, 10));
    let others = [ended(Conclusion::Vacuous), failure("duplicate", &["retry"])];
    let mixed = after(earlier, 11, &others);
    assert_eq!(mixed.is_rarer_than_before(), Some(false));
    assert!(mixed.lines()[2].ends_with("may hide the finding: duplicate"));

    let doubtful = after(earlier, 100, &[failure(LOST, &["election"])]);
    assert_eq!(doubtful.to_json()["probability-below"], Json::Null);
    assert_eq!(
        doubtful.lines()[2..],
        ["  1 run had the same anomaly with another fingerprint: lost-write/election"]
    );
}
