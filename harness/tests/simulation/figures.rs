//! Every figure on the page of a hunt's run equals that of its verdict.

use std::path::Path;

use checker_analysis::timeline::fault_label;
use checker_base::text::{count, plural};
use checker_verdict::Verdict;

use crate::binary::{run, run_in};
use crate::ci::read;

/// A page's text, in which each run of tags and spaces is one space.
fn text_of(page: &str) -> String {
    let pieces = page
        .split('<')
        .filter_map(|piece| Some(piece.split_once('>')?.1));
    let words: Vec<&str> = pieces.flat_map(str::split_ascii_whitespace).collect();
    words.join(" ")
}

/// What the page must say.
fn figures(verdict: &Verdict) -> Vec<String> {
    let counts = verdict.counts;
    let acknowledged = count(counts.acknowledged);
    let messages = verdict.messages.expect("an account of the messages");
    let effective = verdict
        .faults
        .iter()
        .filter(|fault| fault.effective.is_some());
    let mut figures = vec![
        format!(
            "acknowledged {acknowledged} {} indeterminate",
            count(counts.indeterminate)
        ),
        format!("per second: {acknowledged} acknowledged"),
        format!("of {acknowledged} acknowledged messages had never been polled"),
        format!("{acknowledged} were acknowledged"),
        format!("read back {} ", count(messages.read_back)),
        format!("missing {} ", count(counts.lost)),
        format!("leader changes {} on ", count(counts.leader_changes)),
        format!(
            "per partition: {}",
            plural(counts.leader_changes, "leader change", "leader changes")
        ),
        format!("faults that took effect {} of ", effective.clone().count()),
        format!("of which {} took effect", effective.count()),
    ];
    for name in verdict.anomalies.keys() {
        let total = count(verdict.forbidden_total(name));
        figures.extend([
            format!("{name} {total} found"),
            format!("{name} ✖ found: {total} "),
        ]);
    }
    for name in verdict.allowed.keys() {
        figures.push(format!("{name} : {}. ", count(verdict.allowed_total(name))));
    }
    figures
}

fn assert_page_agrees(folder: &Path) {
    let verdict: Verdict = serde_json::from_str(&read(folder, "verdict.json")).expect("a verdict");
    let page = read(folder, "report.html");
    let text = text_of(&page);
    for figure in figures(&verdict) {
        assert!(
            text.contains(&figure),
            "{} lacks `{figure}`",
            folder.display()
        );
    }
    let (_, table) = page
        .split_once("id=\"availability\"")
        .expect("that section");
    for fault in verdict
        .faults
        .iter()
        .filter(|fault| fault.effective.is_some())
    {
        let heading = format!("\"row\">{}", fault_label(&fault.id, &fault.fault));
        let row = table
            .lines()
            .find(|row| row.contains(&heading))
            .expect(&heading);
        let cells: Vec<String> = row
            .split("<td")
            .map(|cell| text_of(&format!("<{cell}")))
            .collect();
        let expected = [count(fault.acknowledged), count(fault.leader_changes)];
        assert_eq!([&cells[6], &cells[9]], expected.each_ref(), "{row}");
    }
}

#[test]
fn the_pages_of_drawn_plans_have_the_figures_of_their_verdicts() {
    // This bug shows under nearly every plan, so that the hunt stores the run.
    let hunt = "hunt --runtime sim --seeded-bug hw-sync-5s --runs 1 --no-shrink";
    for seed in 1..=6 {
        let out = tempfile::tempdir().expect("a folder");
        let output = run(&format!("{hunt} --seed {seed}"), out.path());
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert_page_agrees(&out.path().join("latest"));
    }
}

#[test]
fn so_has_the_page_of_a_dense_plan_with_both_allowed_and_forbidden_skips() {
    let out = tempfile::tempdir().expect("a folder");
    // A simulation of the same plan changes with the broker's timing.
    let history = "/../checker/tests/trials/causes/seeded-no-truncate.jsonl.zst";
    let history = format!("{}{history}", env!("CARGO_MANIFEST_DIR"));
    std::fs::copy(history, out.path().join("history.jsonl.zst")).expect("the history");
    let verdict = run_in(out.path(), "check --json history.jsonl.zst").stdout;
    std::fs::write(out.path().join("verdict.json"), verdict).expect("a verdict");
    assert!(read(out.path(), "verdict.json").contains("allowed-totals"));
    assert!(run_in(out.path(), "report .").status.success());
    assert_page_agrees(out.path());
}
