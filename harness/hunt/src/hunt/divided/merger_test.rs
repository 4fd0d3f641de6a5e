//! The merger, with the reports of workers that fail, repeat seeds and meet one bug.

use std::fs::{self, File};

use checker_report::digest::Digest;
use checker_verdict::{Conclusion, Verdict};
use harness_run::results::ci::{FailOn, Shard};
use harness_run::results::stored::series::{self, Writer};
use serde_json::json;
use tempfile::TempDir;

use super::{Merger, Report};
use crate::groups;
use crate::hunt::Summary;
use crate::ledger::Ledger;

/// Those of five simulated runs with the seeded bug `hw-is-leo`.
const OF_ONE_BUG: [&[&str]; 5] = [
    &["visible-above-watermark"],
    &[
        "inconsistent-offsets",
        "duplicate",
        "watermark-regression",
        "visible-above-watermark",
    ],
    &["G1a", "int-poll-skip"],
    &[
        "inconsistent-offsets",
        "duplicate",
        "G1a",
        "wrong-fetch",
        "visible-above-watermark",
    ],
    &[
        "vanished",
        "G1a",
        "poll-skip",
        "int-poll-skip",
        "fetch-skip",
    ],
];

struct Launch {
    out: TempDir,
    merger: Merger,
}

impl Launch {
    fn new() -> Self {
        let out = tempfile::tempdir().unwrap();
        let plan = series::Plan {
            schema: series::SCHEMA,
            first: 0,
            seeds: 0,
            shard: Shard::WHOLE,
            flags: Vec::new(),
            command: String::new(),
        };
        let record = Writer::begin(File::create(out.path().join("record")).unwrap(), &plan);
        let merger = Merger::new(out.path(), record.unwrap(), Ledger::default(), 0);
        Self { out, merger }
    }

    /// Returns how many folders the launcher has asked for.
    fn report(&mut self, seed: Option<u64>, anomalies: &[&str]) -> usize {
        let mut verdict = Verdict::default();
        verdict.verdict = Conclusion::Valid;
        for anomaly in anomalies {
            verdict.verdict = Conclusion::Invalid;
            verdict.anomalies.insert((*anomaly).to_owned(), 1.into());
        }
        let digest = Digest::of("", &json!({"seed": seed}), Some(&verdict), None);
        let stored = json!({"folder": format!("{seed:?}"), "replay": "", "suspicions": []});
        let report = json!({"plan": {
            "seed": seed, "unix-ms": 1, "setup": {},
            "runs": [{"digest": digest, "is-slight": false, "stored": stored}],
            "counts": {"runs": 1, "verdicts": {verdict.verdict.word(): 1}},
        }});
        let report: Report = serde_json::from_value(report).unwrap();
        let wanted = self.merger.wanted_folders(&report);
        for name in &wanted {
            fs::create_dir_all(self.out.path().join(name)).unwrap();
        }
        self.merger.take_in(report).unwrap();
        wanted.len()
    }

    /// Also checks that the index has the same runs and findings.
    fn end(self) -> (Summary, Conclusion) {
        let summary = self.merger.end(None, false).unwrap();
        let mut runs = Vec::new();
        let record = series::read(&self.out.path().join("record"), &mut runs).unwrap();
        assert_eq!(runs.len() as u64, summary.runs);
        let in_index = groups::of_stored(&Vec::from_iter(&runs));
        assert_eq!(in_index.len(), summary.groups.len());
        let gap = record.ending.unwrap().gap(None);
        let all = runs.iter().map(|run| &run.digest).chain(&gap);
        (summary, FailOn::default().verdict(all))
    }
}

#[test]
fn one_bug_is_one_finding_in_any_order_and_another_bug_is_a_second() {
    for first in 0..OF_ONE_BUG.len() {
        let mut launch = Launch::new();
        for (seed, anomalies) in (0..20).zip(OF_ONE_BUG.iter().cycle().skip(first)) {
            let folders = launch.report(Some(seed), anomalies);
            assert!(folders == 0 || seed < 5, "a failure was fetched twice");
        }
        launch.report(Some(20), &["lost-write"]);
        let groups = launch.end().0.groups;
        assert_eq!(
            Vec::from_iter(groups.iter().map(|group| group.runs)),
            [20, 1]
        );
        let variants = groups[0].variants.iter().map(|variant| &variant.anomalies);
        let mut listed = variants.chain([&groups[0].anomalies]);
        assert!(listed.any(|anomalies| anomalies[0] == "vanished"));
    }
}

#[test]
fn a_repeated_seed_and_the_preparations_do_not_count() {
    let mut launch = Launch::new();
    for seed in [None, Some(100), Some(101), None, Some(101), Some(200)] {
        launch.report(seed, &[]);
    }
    assert_eq!(launch.merger.next_seed(100..200), 102);
    assert_eq!(launch.merger.next_seed(300..400), 300);
    let (summary, verdict) = launch.end();
    assert_eq!((summary.runs, verdict), (3, Conclusion::Valid));
}

#[test]
fn a_seed_that_fails_only_at_its_second_attempt_is_a_finding() {
    let mut launch = Launch::new();
    launch.report(Some(7), &[]);
    launch.report(Some(7), &["lost-write"]);
    let (summary, verdict) = launch.end();
    assert_eq!((summary.drawn_plans, verdict), (1, Conclusion::Invalid));
}

#[test]
fn preparations_alone_do_not_pass() {
    let mut launch = Launch::new();
    launch.report(None, &[]);
    assert_eq!(launch.end().1, Conclusion::Unknown);
}
