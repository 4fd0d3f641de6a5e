use std::fs;

use checker_report::digest::{FaultCost, Figures, Finding};
use checker_verdict::Conclusion::{self, Invalid, Stalled, Vacuous, Valid};

use super::*;
use harness_run::results::ci::{FailOn, Shard};
use harness_run::results::stored::Setup;
use harness_run::results::stored::series::{Plan, Writer};

fn run(day: u32, seed: u64, acks: &str, verdict: Conclusion) -> Run {
    let config = json!({"nemesis": "kill", "acks": acks});
    let stored =
        json!({"started": format!("2026-01-{day:02}T02:00:00Z"), "seed": seed, "config": config});
    let lost = Finding {
        name: "lost-write".to_owned(),
        total: 1,
        first: "It is gone.".to_owned(),
        story: Vec::new(),
        during: ["kill".to_owned()].into(),
    };
    let fault = FaultCost {
        kind: "kill".to_owned(),
        lasted_ms: 1_000,
        unavailable_ms: 250,
        recovery_ms: Some(seed * 100),
    };
    Run {
        digest: Digest {
            verdict,
            checked: true,
            sentence: format!("Broker {seed} did it."),
            findings: Vec::from_iter((verdict == Invalid).then_some(lost)),
            figures: Some(Figures {
                throughput: seed,
                faults: vec![fault],
                ..Figures::default()
            }),
            ..Digest::of("", &stored, None, None)
        },
        sort: Setup::new(json!({"settings": config, "builds": {"harness": day}})),
        sample: true,
        slight: false,
        own_incidents: None,
        folder: None,
    }
}

fn overview(runs: &[Run]) -> Overview<'_> {
    Overview::new(runs, Vec::new(), Vec::new())
}

#[test]
fn failures_are_grouped_by_symptom_with_what_sets_them_apart() {
    let runs = [
        run(1, 1, "all", Stalled),
        run(2, 2, "1", Stalled),
        run(2, 3, "1", Invalid),
        run(2, 4, "1", Invalid),
        run(2, 5, "all", Valid),
    ];
    let all = overview(&runs);
    let [lost, stalled] = &all.failures[..] else {
        panic!("{}", all.to_json())
    };
    assert_eq!(lost.heading(), "Lost writes: 2 runs");
    assert_eq!(
        lost.common,
        [
            "Shared settings, also in 1 other run: acks 1.",
            "Faults during the first occurrence: kill."
        ]
    );
    assert_eq!(all.seen(lost).as_deref(), Some("New on 2026-01-02."));
    assert_eq!(stalled.heading(), "Broker N did it: 2 runs");
    assert!(stalled.common.is_empty());
}

/// Ten runs for each night. The numbers say how many of them have the bug.
fn nights_with_bug(nights: &[u64], accepted: Option<&str>) -> Vec<Run> {
    let incident = json!({
        "findings": ["lost-write/1"],
        "fingerprint": {"anomaly": "lost-write", "invariants": ["late-marker"]},
        "accepted": accepted,
    });
    let incident: checker_verdict::Incident = serde_json::from_value(incident).unwrap();
    let mut runs = Vec::new();
    for (day, &failures) in (1..).zip(nights) {
        for seed in 0..10 {
            let has_bug = seed < failures;
            let mut run = run(day, seed, "all", if has_bug { Invalid } else { Valid });
            run.digest.incidents = vec![incident.clone(); 2 * usize::from(has_bug)];
            runs.push(run);
        }
    }
    runs
}

#[test]
fn a_bug_is_new_known_back_again_or_not_seen() {
    let state = |nights: &[u64], accepted| {
        let runs = nights_with_bug(nights, accepted);
        overview(&runs).bugs[0].state.to_string()
    };
    assert_eq!(state(&[0, 1], None), "new");
    assert_eq!(state(&[0, 1], Some("filed")), "known");
    assert_eq!(state(&[1, 1], None), "known");
    assert_eq!(state(&[5, 0, 0], None), "not seen for 20 runs");
    assert_eq!(state(&[5, 0, 1], None), "back again after 10 runs");
    // So rare a bug often misses ten runs.
    assert_eq!(state(&[1, 0, 1], None), "known");
}

#[test]
fn a_bug_leads_to_its_newest_run_that_is_stored() {
    let mut runs = nights_with_bug(&[1, 1, 1, 0], None);
    let is_stored = |run: &&mut Run| run.night() != "2026-01-03";
    for run in runs.iter_mut().filter(is_stored) {
        run.folder = Some("stored".into());
    }
    let all = overview(&runs);
    let (example, _) = all.example_of(&all.bugs[0]).unwrap();
    assert_eq!(example.night(), "2026-01-02");
    assert_eq!(example.digest.verdict, Invalid);
}

#[test]
fn the_history_of_a_bug_outlives_its_runs_and_ignores_other_setups() {
    let first_night = nights_with_bug(&[3], None);
    let stored = trends::to_text(&overview(&first_night).points);
    let earlier = stored
        .lines()
        .map(|line| serde_json::from_str(line).unwrap());
    let second_night = [run(2, 1, "all", Valid), run(2, 2, "1", Valid)];
    let all = Overview::new(&second_night, Vec::new(), earlier.collect());
    let bug = &all.to_json()["bugs"][0];
    assert_eq!(bug["fingerprint"], "lost-write/late-marker");
    assert_eq!(bug["state"], "not-seen");
    assert_eq!(bug["runs"], 3);
    assert_eq!(bug["runs-without"], 1);
}

#[test]
fn a_heading_counts_only_the_runs_that_have_its_anomaly() {
    let mut runs = [1, 2].map(|seed| run(1, seed, "all", Invalid));
    let [with_loss, without_loss] = &mut runs;
    without_loss.digest.findings[0].name = "stale-watermark".to_owned();
    with_loss
        .digest
        .findings
        .extend(without_loss.digest.findings.clone());
    assert_eq!(
        overview(&runs).failures[0].heading(),
        "Lost writes: 1 run, and 1 more with related anomalies"
    );
}

#[test]
fn interrupted_runs_have_a_heading_without_masked_numbers() {
    let mut runs = [1, 2].map(|seed| run(1, seed, "all", Conclusion::Unknown));
    runs.iter_mut()
        .for_each(|run| run.digest.interrupted = true);
    assert_eq!(overview(&runs).failures[0].heading(), "Interrupted: 2 runs");
}

#[test]
fn a_few_runs_get_no_bound() {
    let runs = Vec::from_iter((1..=9).map(|seed| run(1, seed, "all", Valid)));
    let setup = &overview(&runs).setups[0];
    assert_eq!(setup.bound(), "too few clean runs");
    assert_eq!(
        setup.tally.sentence(),
        "all 9 runs of this setup were clean"
    );
}

#[test]
fn the_bound_is_of_the_newest_build_and_of_runs_that_did_enough() {
    let mut runs: Vec<Run> = (1..=11).map(|seed| run(2, seed, "all", Valid)).collect();
    runs[0].slight = true;
    runs.extend([
        run(1, 20, "all", Valid),
        run(2, 5, "all", Valid),
        run(2, 21, "all", Vacuous),
    ]);
    let setup = &overview(&runs).setups[0];
    assert_eq!((setup.builds, setup.tally.clean), (2, 10));
    assert_eq!(setup.bound(), "below 26 %");
}

#[test]
fn a_setup_is_the_same_when_it_was_stored_and_read() {
    for seconds in 1..100 {
        let sort = Setup::new(json!({"settings": {"rate": 3_750.0 / f64::from(seconds)}}));
        let read = Setup::new(sort.json.to_string().parse().expect("JSON"));
        assert_eq!(sort.key, read.key, "{seconds}");
    }
}

#[test]
fn trends_outlive_their_runs_and_count_nothing_twice() {
    let dir = tempfile::tempdir().expect("a folder");
    let file = dir.path().join("trends.jsonl");
    for day in [1, 2, 2] {
        let runs = [1, 2, 9].map(|seed| run(day, seed, "all", Valid));
        let all = Overview::new(&runs, Vec::new(), trends::read(&file).expect("readable"));
        replace(&file, &trends::to_text(&all.points)).expect("writable");
    }
    let points = trends::read(&file).expect("readable");
    assert_eq!((points.len(), points[0].throughput), (2, Some(2)));
    let kill = &points[0].faults["kill"];
    assert_eq!(
        (
            kill.median_recovery_ms,
            kill.worst_recovery_ms,
            kill.available_permille
        ),
        (Some(200), Some(900), 750)
    );
    fs::write(&file, "notes\n").expect("writable");
    assert!(
        trends::read(&file)
            .expect_err("no trends")
            .to_string()
            .contains("trends.jsonl:1")
    );
}

#[test]
fn fail_on_looks_at_every_run_and_not_at_the_worst_alone() {
    let runs = [Invalid, Vacuous, Valid].map(|verdict| run(1, 1, "all", verdict).digest);
    for (list, code) in [
        ("any", 1),
        ("vacuous", 3),
        ("3,4", 3),
        ("lost-write", 1),
        ("duplicate,stalled", 0),
        ("none", 0),
    ] {
        assert_eq!(
            exit_of(list.parse::<FailOn>().expect(list).verdict(&runs)).code(),
            code,
            "{list}"
        );
    }
    for (list, why) in [
        ("staled", "`stalled`?"),
        ("0", "neither"),
        ("", "neither"),
        ("none,1", "cannot be combined"),
    ] {
        assert!(
            list.parse::<FailOn>().expect_err(list).contains(why),
            "{list}"
        );
    }
}

#[test]
fn a_hunt_passes_beside_a_failed_test_bed_unless_a_list_names_that() {
    let mut failed = run(1, 1, "all", Conclusion::Infrastructure).digest;
    failed.tolerated = true;
    assert!(!FailOn::default().is_red(&failed));
    assert!("any".parse::<FailOn>().expect("a list").is_red(&failed));
}

#[test]
fn no_list_lets_an_interrupted_run_pass() {
    let mut interrupted = run(1, 1, "all", Vacuous).digest;
    interrupted.interrupted = true;
    let none: FailOn = "none".parse().expect("a list");
    assert_eq!(none.verdict_of(&interrupted), Conclusion::Unknown);
}

#[test]
fn shards_that_were_cut_off_or_never_came_are_missed() {
    let dir = tempfile::tempdir().expect("a folder");
    for (number, verdict) in [(1, Valid), (2, Invalid)] {
        let shard = Shard::try_from((number, 3)).expect("a shard");
        let plan = Plan {
            schema: 1,
            first: 1,
            seeds: 9,
            shard,
            flags: Vec::new(),
            command: "harness".to_owned(),
        };
        let mut record = Writer::create(dir.path(), &plan).expect("writable");
        record
            .append(&run(1, number, "all", verdict))
            .expect("writable");
        if verdict == Invalid {
            record.end(&Ending::Finished).expect("writable");
        }
    }
    for record in fs::read_dir(dir.path().join("series"))
        .expect("there")
        .flatten()
    {
        let torn = fs::read_to_string(record.path()).expect("readable") + "{\"run\":{";
        fs::write(record.path(), torn).expect("writable");
    }
    let found = stored::find(dir.path(), 0);
    for (expected, seeds, who) in [
        (Expected::AllShards, "5 of 9", "shard 1/3, 3/3."),
        (Expected::ShardsThatBegan, "2 of 9", "shard 1/3."),
    ] {
        let said = &missing::of(&found, expected)[0].sentence;
        assert!(said.contains(seeds) && said.ends_with(who), "{said}");
    }
}

#[test]
fn nothing_and_what_cannot_be_read_are_not_green_and_files_of_others_stay() {
    let dir = tempfile::tempdir().expect("a folder");
    let args = IndexArgs {
        dir: dir.path().to_owned(),
        fail_on: "any".parse().ok(),
        accepted: None,
        trends: None,
        json: false,
    };
    assert_eq!(main(&args, None), Exit::Unknown);
    let odd = dir.path().join("a:<b> #1");
    fs::create_dir(&odd).expect("writable");
    for file in ["verdict.json", "report.html"] {
        fs::write(odd.join(file), "{").expect("writable");
    }
    assert_eq!(main(&args, None), Exit::Unknown);
    let page = || fs::read_to_string(dir.path().join(PAGE)).expect("there");
    assert!(page().contains(r#"<a href="a%3A%3Cb%3E%20%231/report.html">a:&lt;b&gt; #1</a>"#));
    fs::write(dir.path().join(PAGE), "mine").expect("writable");
    assert_eq!(
        (main(&args, None), page().as_str()),
        (Exit::BadInput, "mine")
    );
}

#[test]
fn short_valid_runs_count_beside_failures() {
    let verdict = |seed| if seed < 12 { Invalid } else { Valid };
    let mut runs = Vec::from_iter((0..20).map(|seed| run(1, seed, "all", verdict(seed))));
    runs.iter_mut().for_each(|run| run.slight = true);
    let tally = &overview(&runs).setups[0].tally;
    assert_eq!((tally.failed, tally.clean), (12, 8));
}

#[test]
fn every_output_has_the_true_verdicts_and_what_was_excused_or_accepted() {
    let mut runs = [run(1, 1, "all", Valid), run(1, 2, "all", Vacuous)];
    runs[0].digest.excused = [("lost-write".to_owned(), 20)].into();
    runs[0].digest.accepted = vec!["ticket seven".to_owned()];
    runs[1].digest.tolerated = true;
    let mut all = overview(&runs);
    let dir = tempfile::tempdir().expect("a folder");
    super::write(dir.path(), &all, &[]).expect("written");
    for (file, verdicts) in [
        ("index.html", "1 vacuous, 1 valid"),
        ("summary.md", "1 vacuous, 1 valid"),
        ("junit.xml", "<skipped "),
    ] {
        let text = std::fs::read_to_string(dir.path().join(file)).expect("there");
        for part in [verdicts, "20 lost-write", "ticket seven"] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }
    for (list, code) in [("any", 0), ("lost-write", 0), ("any,excused", 1)] {
        let list: harness_run::results::ci::FailOn = list.parse().expect("a list");
        assert_eq!(
            exit_of(list.verdict(all.digests())).code(),
            code,
            "{list:?}"
        );
        all.fail_on = list;
        super::write(dir.path(), &all, &[]).expect("written");
        let junit = fs::read_to_string(dir.path().join("junit.xml")).expect("there");
        assert_eq!(junit.contains("<failure"), code == 1, "{junit}");
    }
}

#[test]
fn an_inconclusive_run_of_an_earlier_hunt_gets_its_verdict_back() {
    let mut old = run(1, 1, "all", Valid);
    old.digest.sentence = "Vacuous: nothing wrong was found".to_owned();
    let plan =
        json!({"schema": 1, "first": 1, "seeds": 0, "shard": [1, 1], "flags": [], "command": ""});
    let line = json!({"run": old.digest, "sample": true, "slight": true, "last": true});
    let dir = tempfile::tempdir().expect("a folder");
    std::fs::create_dir(dir.path().join("series")).expect("made");
    std::fs::write(
        dir.path().join("series/a.jsonl"),
        format!("{plan}\n{line}\n"),
    )
    .expect("written");
    let read = &harness_run::results::stored::find(dir.path(), 0).runs[0].digest;
    assert_eq!((read.verdict, read.tolerated), (Vacuous, true));
}
