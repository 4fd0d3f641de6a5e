//! The incidents of real bugs in other brokers (`trials/README.md`).

use std::path::PathBuf;
use std::process::Command;

use checker::api::{Options, check_path};
use checker_verdict::Incident;

fn history(name: &str) -> PathBuf {
    format!(
        "{}/tests/trials/causes/{name}.jsonl.zst",
        env!("CARGO_MANIFEST_DIR")
    )
    .into()
}

#[test]
fn each_gets_its_own_cause_and_none_an_election() {
    for (name, headline, cause) in [
        (
            "kafscale-s3-reset",
            "100 messages of partition 0 were lost",
            "supporting service",
        ),
        (
            "klite-producer-id",
            "of 2 partitions were never stored",
            "producer id again",
        ),
        (
            "klite-transactions",
            "of aborted transactions were polled",
            "fences a producer",
        ),
        (
            "tektite-base-offset",
            "acknowledged at the wrong offset",
            "base offset",
        ),
    ] {
        let verdict = check_path(&history(name), &Options::default()).expect("a good history");
        let first = &verdict.incidents[0];
        assert!(first.headline.contains(headline), "{first:#?}");
        assert!(
            first.likely_cause.contains(cause) && !first.preconditions.is_empty(),
            "{first:#?}"
        );
        for line in verdict.incidents.iter().flat_map(|it| it.lines()) {
            for words in [
                "before the ISR",
                "was elected",
                "as the leader",
                "KIP-101",
                "17754",
            ] {
                assert!(!line.contains(words), "{name}: {line}");
            }
        }
    }
}

#[test]
fn bugs_of_apache_kafka_get_their_causes() {
    for (name, incident, cause) in [
        ("kafka-late-produce", 0, "after its transaction had ended"),
        ("kafka-repeated-abort", 0, "an earlier abort twice"),
        ("kafka-absent-replica", 0, "removed an abort marker before"),
        ("kafka-absent-replica", 1, "tombstone before that broker"),
        ("kafka-missed-marker", 0, "removed an abort marker before"),
    ] {
        let verdict = check_path(&history(name), &Options::default()).expect("a good history");
        let incident = &verdict.incidents[incident];
        assert!(incident.likely_cause.contains(cause), "{incident:#?}");
    }
}

#[test]
fn an_explanation_of_a_transaction_is_short_and_has_a_small_witness() {
    let explain = |more: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_checker"));
        command
            .arg("explain")
            .arg(history("klite-transactions"))
            .args(more);
        String::from_utf8(command.output().expect("it runs").stdout).expect("text")
    };
    let (brief, all) = (explain(&[]), explain(&["--all"]));
    assert!(
        brief.lines().count() <= 60 && brief.len() < all.len(),
        "{brief}"
    );
    assert!(brief.contains("txn-8, producer id 337, epoch 0"), "{brief}");
    let loss = explain(&["lost-write/1"]);
    assert!(loss.contains("that shows it: 3058, 3070."), "{loss}");
}

fn incidents(name: &str) -> Vec<Incident> {
    let verdict = check_path(&history(name), &Options::default());
    verdict.expect("a good history").incidents
}

#[test]
fn an_abort_marker_in_the_log_rules_out_that_fetch_omits_the_records() {
    let first = incidents("klite-abort-marker").remove(0);
    let fingerprint = first.fingerprint.expect("a fingerprint");
    assert_eq!(fingerprint.rule, "ended-by-abort-marker");
}

#[test]
fn restarts_between_two_copies_outrank_the_faults_that_overlap_the_second() {
    let first = incidents("klite-restarts").remove(0);
    assert!(
        first.headline.ends_with("after 3 restarts of brokers."),
        "{first:#?}"
    );
    assert_eq!(first.faults, ["35", "34", "32"]);
    assert_eq!(first.prime_fault, None);
}

#[test]
fn a_dense_run_tells_its_elections_and_blames_no_fault_that_was_over() {
    let all = incidents("seeded-no-truncate");
    let story = all[0].lines().join("\n");
    assert!(all[0].headline.contains("fault 4"), "{story}");
    assert_eq!(all[0].prime_fault, Some(3));
    for epoch in [17, 19, 20] {
        assert!(
            story.contains(&format!("(leader epoch {epoch}).")),
            "{story}"
        );
    }
    assert!(
        !all[0].coordinator.is_empty() && !all[0].stored.is_empty(),
        "{story}"
    );
    let rest = "Of the run's 28 findings of this type, 1 belongs to other events.";
    assert!(
        all[1].story.iter().any(|step| step.says == rest),
        "{:#?}",
        all[1]
    );
    assert!(!all[2].headline.contains("during"), "{}", all[2].headline);
}
