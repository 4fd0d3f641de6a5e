use checker_verdict::{Fingerprint, Incident};

use super::*;

const LOST: &str = "lost-write";

fn verdict(conclusion: Conclusion, anomaly: &str, invariant: &str) -> Verdict {
    let mut verdict = Verdict::default();
    verdict.verdict = conclusion;
    verdict.anomalies.insert(anomaly.to_owned(), 1.into());
    let mut fingerprint = Fingerprint::of_anomaly(anomaly);
    fingerprint.invariants = [invariant.to_owned()].into();
    let mut incident = Incident::default();
    incident.findings = vec![format!("{anomaly}/1")];
    incident.fingerprint = Some(fingerprint);
    verdict.incidents.push(incident);
    verdict
}

fn test(purpose: Purpose, rate: Option<Rate>) -> Test {
    let failure = verdict(Conclusion::Invalid, LOST, "truncation");
    Test {
        name: LOST.to_owned(),
        plan: Plan::default(),
        seed: 1,
        expected: Some(Finding::new(LOST, &failure.incidents[0])),
        rate,
        purpose,
    }
}

#[test]
fn another_bug_fails_a_test_unless_it_is_accepted_and_is_never_bad_in_a_bisection() {
    use Conclusion::{Invalid, Stalled};
    use Sample::{Ambiguous, Clean, Failure, Inconclusive};
    for (run, of_guard, if_accepted, of_bisection) in [
        (
            verdict(Invalid, LOST, "truncation"),
            Failure,
            Failure,
            Failure,
        ),
        (
            verdict(Invalid, LOST, "election"),
            Failure,
            Clean,
            Ambiguous,
        ),
        (
            verdict(Invalid, "duplicate", "retry"),
            Failure,
            Clean,
            Clean,
        ),
        (
            verdict(Invalid, "not-whole", "isr"),
            Failure,
            Inconclusive,
            Inconclusive,
        ),
        (
            verdict(Stalled, "not-whole", "isr"),
            Failure,
            Inconclusive,
            Inconclusive,
        ),
    ] {
        let guard = test(Purpose::Guard, None);
        assert_eq!(guard.sample(&run, false), of_guard);
        assert_eq!(guard.sample(&run, true), if_accepted);
        let bisection = test(Purpose::Bisection, None);
        assert_eq!(bisection.sample(&run, false), of_bisection);
    }
}

#[test]
fn a_rarer_failure_needs_more_clean_runs() {
    for (rate, runs) in [(None, 3), (Some((10, 10)), 3), (Some((5, 10)), 12)] {
        let test = test(
            Purpose::Guard,
            rate.map(|(failed, of)| Rate::new(failed, of)),
        );
        let mut progress = Progress::new(&test);
        for _ in 1..runs {
            assert_eq!(progress.count(Sample::Clean), None);
        }
        assert_eq!(progress.count(Sample::Clean), Some(Status::Passed));
    }
}

#[test]
fn runs_that_prove_nothing_never_add_up_to_a_pass() {
    let test = test(Purpose::OpenBug, None);
    let mut progress = Progress::new(&test);
    let samples = [Sample::Clean, Sample::Inconclusive, Sample::Inconclusive];
    assert_eq!(samples.map(|sample| progress.count(sample)), [None; 3]);
    let status = progress.count(Sample::Inconclusive);
    assert_eq!(status, Some(Status::Inconclusive));
    assert!(!progress.needs_run());
}

#[test]
fn a_build_that_has_shown_the_anomaly_is_not_good() {
    let test = test(Purpose::Bisection, None);
    let mut progress = Progress::new(&test);
    let samples = [
        Sample::Ambiguous,
        Sample::Clean,
        Sample::Clean,
        Sample::Clean,
    ];
    let statuses = samples.map(|sample| progress.count(sample));
    assert_eq!(statuses, [None, None, None, Some(Status::Inconclusive)]);
}
