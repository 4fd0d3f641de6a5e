//! Compacted topics in simulations.

use checker::api::{Conclusion, Verdict};

use super::{RunOptions, run};

const SMALL: &str = "--runtime sim --messages 1 --partitions 2 --producers 2 --consumers 1 \
                     --batch 2 --rate 60 --size 100";

fn parse(flags: &str) -> Result<RunOptions, String> {
    let line = format!("{SMALL} {flags}");
    RunOptions::parsed(line.split_whitespace().map(str::to_owned))
}

fn verdict(flags: &str) -> Verdict {
    run(&parse(flags).expect("flags").for_simulation(), 1).verdict
}

#[test]
fn a_compacted_topic_survives_a_kill_with_and_without_transactions() {
    for flags in [
        "--topic-config cleanup.policy=compact",
        "--compaction --transactions --members 0",
    ] {
        let verdict = verdict(&format!("{flags} --nemesis kill --time 9"));
        assert_eq!(verdict.verdict, Conclusion::Valid, "{}", verdict.sentence);
        assert!(!verdict.not_checked.contains_key("resurrected-key"));
        let sentence = &verdict.sentence;
        assert!(sentence.contains("removed by compaction"), "{sentence}");
        let mut reasons = verdict
            .explained
            .iter()
            .map(|it| it.reason.excuse.as_deref());
        assert!(
            reasons.any(|it| it == Some("tombstone-expiry")),
            "{sentence}"
        );
    }
}

#[test]
fn a_run_in_which_nothing_is_cleaned_is_vacuous() {
    let flags = "--compaction --nemesis none --time 2 --members 0 --no-restart \
                 --broker-config log-cleaner-backoff-ms=600000";
    let verdict = verdict(flags);
    assert_eq!(verdict.verdict, Conclusion::Vacuous, "{}", verdict.sentence);
    assert!(verdict.sentence.contains("compaction removed no message"));
    assert!(verdict.sentence.contains("segment.ms"));
}

#[test]
fn flags_that_defeat_compaction_are_refused_by_name() {
    for other in ["--topic-config cleanup.policy=delete", "--odd gaps"] {
        let checked = parse(&format!("--compaction {other}")).and_then(|args| args.validate());
        let why = checked.expect_err(other);
        let flag = other.split(' ').next().expect("a flag");
        assert!(why.contains("--compaction") && why.contains(flag), "{why}");
    }
}
