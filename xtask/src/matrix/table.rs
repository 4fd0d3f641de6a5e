//! The table of seeded bugs: on which runtime each was detected, by what, and how quickly.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::broker::seeded_bugs;
use crate::broker::seeded_bugs::{Entry, Status};
use broker_base::seeded_bug::SeededBug;
use harness_hunt::statistics::Rate;
use serde::{Deserialize, Serialize};

use super::trial::Tally;
use super::{gross, hunts, plan};

/// One bug on one runtime.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Row {
    /// The bug's id (`M01`) or the oddities' names; `None` for a control.
    pub id: Option<String>,
    /// The flags of `run`, without seed and runtime.
    pub flags: String,
    pub skipped: Option<String>,
    pub tally: Tally,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hunts: Option<hunts::Hunts>,
}

/// The results of one command, stored as `results/matrix/RUNTIME.json`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Matrix {
    /// `sim`, `docker` or `namespaces`.
    pub runtime: String,
    /// The command that repeats the measurement.
    pub command: String,
    /// In UTC.
    pub started: String,
    pub machine: serde_json::Value,
    /// One row per bug, in catalogue order.
    pub bugs: Vec<Row>,
    /// The same runs with no bug.
    pub controls: Vec<Row>,
    /// Brokers with unusual but legal behaviour.
    #[serde(default)]
    pub odd: Vec<Row>,
    #[serde(default)]
    pub gross: Vec<gross::Row>,
}

/// Formats the alarm rate with its confidence interval: `3 of 20 (5-36 %)`.
pub fn share(tally: &Tally) -> String {
    Rate::new(tally.alarms, tally.runs).to_string()
}

pub fn line(row: &Row) -> String {
    let id = row.id.as_deref().unwrap_or("control");
    if let Some(why) = &row.skipped {
        return format!("{id:8} skipped: {why}");
    }
    let broken = match row.tally.broken.len() {
        0 => String::new(),
        some => format!("; the test bed failed in {some}"),
    };
    let share = share(&row.tally);
    let anomalies = anomalies(&row.tally);
    format!("{id:8} {share:20}  {anomalies}  [{}]{broken}", row.flags)
}

/// `lost-write 3, unseen 1`, the most frequent first.
fn anomalies(tally: &Tally) -> String {
    most_first(&tally.by)
}

fn most_first(by: &BTreeMap<String, u64>) -> String {
    let mut by: Vec<(&String, &u64)> = by.iter().collect();
    by.sort_by(|(a, n), (b, m)| m.cmp(n).then(a.cmp(b)));
    let words: Vec<String> = by.iter().map(|(name, n)| format!("{name} {n}")).collect();
    words.join(", ")
}

pub fn markdown(all: &[Matrix]) -> String {
    let mut page = String::from(HEAD);
    for matrix in all {
        // Writing into a string cannot fail.
        let _ = writeln!(page, "* {}: `{}`", matrix.runtime, matrix.command);
    }
    if all.iter().any(|matrix| !matrix.bugs.is_empty()) {
        page.push_str(&bugs(all));
        page.push_str(&escapes(all));
    }
    for matrix in all.iter().filter(|matrix| !matrix.controls.is_empty()) {
        page.push_str(&controls(matrix));
    }
    for matrix in all.iter().filter(|matrix| !matrix.odd.is_empty()) {
        page.push_str(&odd(matrix));
    }
    // Gross failures do not depend on the runtime, so show the newest results.
    let measured = all.iter().filter(|matrix| !matrix.gross.is_empty());
    if let Some(newest) = measured.max_by_key(|matrix| &matrix.started) {
        page.push_str(&gross::markdown(&newest.gross));
    }
    page
}

fn bugs(all: &[Matrix]) -> String {
    let rows = all.iter().flat_map(|matrix| &matrix.bugs);
    let hunted = Vec::from_iter(rows.filter_map(|row| row.hunts.as_ref()));
    let has_hunts = !hunted.is_empty();
    let mut page = String::from(LEGEND);
    if has_hunts {
        page = hunts::headline(&hunted) + LEGEND + HUNT_LEGEND;
    }
    let has_shrunk = hunted.iter().any(|it| it.shrunk.is_some());
    page.push_str(if has_shrunk { SHRINK_LEGEND } else { "" });
    let hunt_columns = 2 * usize::from(has_hunts) + usize::from(has_shrunk);
    page.push_str("\n| id | name | the rule that is switched off | broker's tests |");
    for column in &hunts::COLUMNS[..hunt_columns] {
        let _ = write!(page, " hunt: {column} |");
    }
    for matrix in all {
        let _ = write!(page, " {0}: caught in | {0}: by | ", matrix.runtime);
        let _ = write!(page, "{0}: first after | {0}: flags |", matrix.runtime);
    }
    page.push_str("\n|---|---|---|---|");
    page.push_str(&"---|".repeat(hunt_columns));
    page.push_str(&"---|---|---|---|".repeat(all.len()));
    page.push('\n');
    for entry in seeded_bugs::entries() {
        page.push_str(&entry_row(entry, all, hunt_columns));
    }
    page
}

const HEAD: &str = "\
# Seeded bugs

Each bug switches off one rule of the reference broker. All were known when the search was written,
so expect less on [unseen bugs](evidence/figures.md#unseen-bugs).
[Figures](evidence/figures.md#seeded-bugs) names the release and the machine of these results.

To see one, run the harness with the flags and runtime of its row and `--seeded-bug NAME`. This page
is generated by:

";

const LEGEND: &str = "
## What finds each bug

* *Broker's tests* are those that find the bug without the harness.
* *Caught in* counts the runs with an alarm, with the 95 % Wilson interval.
* *By* counts the runs that raised each alarm.
* *First after* is the number of runs, and the seconds on their own clock, until the first alarm.

Alarms are the checker's [anomalies](anomalies.md), the verdict `stalled`, and `assertion`: a
`broker-exit` because one of the broker's own assertions failed.
";

const HUNT_LEGEND: &str = "
The columns *hunt* are for the one command above, which knows nothing about the bug. A miss counts
in the median. The other columns are for flags that were chosen for the bug.
";
const SHRINK_LEGEND: &str = "\
*Shrunk to* is the number of faults that `harness shrink --for 30s` left of the first failure, and
the time that it took.
";

/// Lists the known reasons why bugs went undetected on some runtime.
fn escapes(all: &[Matrix]) -> String {
    let mut list = String::new();
    for entry in seeded_bugs::entries() {
        let id = entry.id();
        let mut rows = all.iter().flat_map(|matrix| &matrix.bugs);
        let is_hunted = |row: &Row| row.hunts.iter().any(|it| it.median().is_some());
        if rows.any(|row| row.id.as_ref() == Some(&id) && escaped(&row.tally) && !is_hunted(row))
            && let Some(bug) = entry.bug
            && let Some(why) = plan::why_hidden(bug)
        {
            let _ = writeln!(list, "* **{id} {}**: {why}.", bug.name());
        }
    }
    if list.is_empty() {
        return list;
    }
    format!("\n## Why some escape\n\n{list}")
}

fn escaped(tally: &Tally) -> bool {
    tally.runs > 0 && tally.alarms == 0 && tally.broken.is_empty()
}

fn entry_row(entry: &Entry, all: &[Matrix], hunt_columns: usize) -> String {
    let id = entry.id();
    let name = entry.bug.map_or("-", SeededBug::name);
    let rule = match entry.fate {
        Status::Found => entry.rule.to_owned(),
        Status::Equivalent(why) => format!("{} *Equivalent:* {why}", entry.rule),
        Status::NotBuilt(why) => format!("{} *Not built:* {why}", entry.rule),
    };
    let mut row = format!("| {id} | {name} | {rule} | {} |", inside(entry));
    if hunt_columns > 0 {
        let mut rows = all.iter().flat_map(|matrix| &matrix.bugs);
        let hunts =
            rows.find_map(|row| row.hunts.as_ref().filter(|_| row.id.as_ref() == Some(&id)));
        let cells = hunts.map_or(["-"; 3].map(str::to_owned), hunts::Hunts::cells)[..hunt_columns]
            .join(" | ");
        row.push_str(&format!(" {cells} |"));
    }
    for matrix in all {
        let one = matrix.bugs.iter().find(|row| row.id.as_ref() == Some(&id));
        row.push_str(&cells(one));
    }
    row.push('\n');
    row
}

fn cells(row: Option<&Row>) -> String {
    let Some(row) = row else {
        return " - | - | - | - |".to_owned();
    };
    if let Some(why) = &row.skipped {
        return format!(" {why} | - | - | - |");
    }
    let first = match (row.tally.runs_to_first, row.tally.seconds_to_first) {
        (Some(1), Some(seconds)) => format!("1 run, {seconds:.0} s"),
        (Some(runs), Some(seconds)) => format!("{runs} runs, {seconds:.0} s"),
        _ => "-".to_owned(),
    };
    let by = match (row.tally.alarms, row.tally.broken.first_key_value()) {
        (0, None) => "none".to_owned(),
        (0, Some((_, why))) => {
            let some = row.tally.broken.len();
            format!("no verdict, but {some} runs ended early; the first: {why}")
        }
        _ => anomalies(&row.tally),
    };
    let share = share(&row.tally);
    format!(" {share} | {by} | {first} | `{}` |", row.flags)
}

/// Lists the kinds of broker tests that detect the bug.
fn inside(entry: &Entry) -> String {
    let mut kinds: Vec<&str> = Vec::new();
    for link in entry.shown {
        let mut parts = link.file.trim_start_matches("model/").split('/');
        let kind = match (parts.next(), parts.next()) {
            (Some("tests"), Some(kind)) => kind,
            _ => "unit",
        };
        if !kinds.contains(&kind) {
            kinds.push(kind);
        }
    }
    kinds.join(", ")
}

/// Formats one sentence for all controls, and a row for each that was not clean.
fn controls(matrix: &Matrix) -> String {
    let rows = &matrix.controls;
    let sum = |of: fn(&Tally) -> u64| rows.iter().map(|row| of(&row.tally)).sum::<u64>();
    let mut page = format!(
        "\n## Controls: {}, no bug\n\nWith the same seeds and no bug, {} of {} runs raised a false \
         alarm ({} sets of flags, {} acknowledged messages).\n",
        matrix.runtime,
        sum(|tally| tally.alarms),
        sum(|tally| tally.runs),
        rows.len(),
        sum(|tally| tally.acknowledged),
    );
    let unclean = |row: &&Row| row.tally.alarms > 0 || !row.tally.broken.is_empty();
    let unclean: Vec<&Row> = rows.iter().filter(unclean).collect();
    if !unclean.is_empty() {
        page.push_str("\n| flags | alarms | acknowledged | seconds | test bed failed |\n");
        page.push_str("|---|---|---:|---:|---:|\n");
    }
    for row in unclean {
        let tally = &row.tally;
        let _ = writeln!(
            page,
            "| `{}` | {} | {} | {:.0} | {} |",
            row.flags,
            share(tally),
            tally.acknowledged,
            tally.seconds,
            tally.broken.len()
        );
    }
    page
}

fn odd(matrix: &Matrix) -> String {
    let mut page = format!(
        "\n## Odd brokers: {}\n\nThese keep every promise, and respond as other brokers may \
         (`cargo xtask scenarios`). *True findings* are about those responses; any other \
         finding is a false alarm.\n\n| oddities | false alarms | by | true findings \
         | flags | acknowledged | test bed failed |\n|---|---|---|---|---|---:|---:|\n",
        matrix.runtime
    );
    for row in &matrix.odd {
        let tally = &row.tally;
        let dash = |text: String| {
            if text.is_empty() {
                "-".to_owned()
            } else {
                text
            }
        };
        let _ = writeln!(
            page,
            "| {} | {} | {} | {} | `{}` | {} | {} |",
            row.id.as_deref().unwrap_or("-").replace(',', ", "),
            share(tally),
            dash(anomalies(tally)),
            dash(most_first(&tally.rightly)),
            row.flags,
            tally.acknowledged,
            tally.broken.len()
        );
    }
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matrix(alarms: u64) -> Matrix {
        let tally = Tally {
            runs: 20,
            alarms,
            by: [("lost-write".to_owned(), alarms)].into(),
            runs_to_first: (alarms > 0).then_some(2),
            seconds_to_first: (alarms > 0).then_some(80.4),
            ..Tally::default()
        };
        Matrix {
            gross: Vec::new(),
            runtime: "sim".to_owned(),
            command: "cargo xtask matrix".to_owned(),
            started: String::new(),
            machine: serde_json::Value::Null,
            bugs: vec![Row {
                id: Some("M05".to_owned()),
                flags: "--nemesis kill".to_owned(),
                skipped: None,
                hunts: None,
                tally,
            }],
            controls: Vec::new(),
            odd: Vec::new(),
        }
    }

    #[test]
    fn what_was_caught_and_what_escaped_stand_in_the_table() {
        let page = markdown(&[matrix(3)]);
        let caught = "3 of 20 (5-36 %) | lost-write 3 | 2 runs, 80 s | `--nemesis kill`";
        assert!(page.contains(caught), "{page}");
        let page = markdown(&[matrix(0)]);
        assert!(page.contains("0 of 20 (0-16 %) | none | -"), "{page}");
    }

    #[test]
    fn a_reason_is_given_only_for_a_bug_that_escaped() {
        let why = plan::why_hidden(SeededBug::NoEpochFence).unwrap();
        for alarms in [0, 1] {
            let mut matrix = matrix(alarms);
            matrix.bugs[0].id = Some(seeded_bugs::entry(SeededBug::NoEpochFence).id());
            assert_eq!(markdown(&[matrix]).contains(why), alarms == 0);
        }
    }

    #[test]
    fn only_a_control_that_was_not_clean_has_a_row() {
        let mut both = matrix(0);
        both.controls = [matrix(0).bugs, matrix(3).bugs].concat();
        let text = controls(&both);
        assert!(text.contains("3 of 40 runs"), "{text}");
        assert_eq!(text.matches("--nemesis kill").count(), 1, "{text}");
    }

    #[test]
    fn the_model_and_the_walks_are_told_from_unit_tests() {
        let entry = seeded_bugs::entry(SeededBug::HwFromMetadata);
        assert_eq!(inside(entry), "model, unit, walk");
    }

    #[test]
    fn every_bug_of_the_catalogue_has_a_row() {
        let page = markdown(&[matrix(1)]);
        for entry in seeded_bugs::entries() {
            assert!(
                page.contains(&format!("\n| {} |", entry.id())),
                "{}",
                entry.id()
            );
        }
    }
}
