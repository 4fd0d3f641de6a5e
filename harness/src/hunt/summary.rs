//! The result of a hunt as one screen of text: new findings, and then counts of what was accepted
//! and covered. The index has the lists.

use std::fmt::{self, Formatter};
use std::time::Duration;

use checker_base::text::{capitalised, plural};
use checker_report::digest::Standing;
use checker_report::glossary;
use harness_base::invocation::program_name;
use harness_base::output::for_the_log;
use harness_base::program::quoted;
use harness_hunt::comparison::Compared;
use harness_hunt::hunt::{Group, Summary, Suspected};
use harness_hunt::investigation::{SHRUNK, ShrinkFile};

use super::coverage;
use super::progress::shown_time;
use crate::accepted::Proposal;

/// After the first finding, those are shown in full that end within this many lines.
const LINES_IN_FULL: usize = 30;
/// This many further ones get their first line.
const HEADLINES: usize = 6;
/// The further variants of a finding are only counted.
const VARIANTS_LISTED: usize = 3;
/// The faults of a longer plan are left to its report.
const FAULTS_LISTED: usize = 5;

pub(super) struct Text<'a>(pub &'a Summary);

impl fmt::Display for Text<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let summary = self.0;
        writeln!(f)?;
        match &summary.comparison {
            Some(all) => write_comparison(f, all)?,
            None => write_findings(f, &findings(summary))?,
        }
        write_accepted(f, summary)?;
        if let Some(sentence) = summary.excused.sentence() {
            writeln!(f, "{sentence}")?;
        }
        coverage::write_counts(f, summary)?;
        if let Some(sentence) = &summary.conformance {
            writeln!(f, "Conformance was checked. {sentence}")?;
        }
        if summary.has_missed_cases {
            writeln!(
                f,
                "Conformance was not checked: the hunt ended before the cases."
            )?;
        }
        for run in &summary.interrupted_runs {
            let folder = &run.shown_folder;
            writeln!(f, "A run was stopped early, and does not count: {folder}")?;
        }
        writeln!(f)?;
        write_totals(f, summary)?;
        writeln!(f, "index: {}", summary.index.display())
    }
}

/// The whole text of each finding, and then of each suspicion. The most severe finding comes first,
/// and those of conformance cases last, because only the first few are shown in full.
pub(super) fn findings(summary: &Summary) -> Vec<String> {
    let mut groups = Vec::from_iter((1..).zip(&summary.groups));
    groups.sort_by_key(|(_, group)| {
        let severity = glossary::severity(group.worst_anomaly());
        (!group.cases.is_empty(), group.verdict, severity)
    });
    let groups = groups
        .into_iter()
        .map(|(number, group)| Finding::Group(number, group));
    let suspicions = (1..).zip(&summary.suspicions);
    let suspicions = suspicions.map(|(number, suspected)| Finding::Suspicion(number, suspected));
    let all = groups.chain(suspicions);
    all.map(|finding| finding.to_string()).collect()
}

enum Finding<'a> {
    Group(u32, &'a Group),
    Suspicion(u32, &'a Suspected),
}

impl fmt::Display for Finding<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Group(number, group) => write_group(f, number, group),
            Self::Suspicion(number, suspected) => write_suspicion(f, number, suspected),
        }
    }
}

fn write_findings(f: &mut impl fmt::Write, findings: &[String]) -> fmt::Result {
    let mut lines = 0;
    let mut rest = findings;
    while let [finding, later @ ..] = rest {
        let is_first = lines == 0;
        lines += finding.lines().count() + 1;
        if lines > LINES_IN_FULL && !is_first {
            break;
        }
        writeln!(f, "{finding}")?;
        rest = later;
    }
    if rest.is_empty() {
        return Ok(());
    }
    writeln!(f, "The index has {} more in full:", rest.len())?;
    for finding in rest.iter().take(HEADLINES) {
        writeln!(f, "  {}", finding.lines().next().unwrap_or_default())?;
    }
    if rest.len() > HEADLINES {
        writeln!(f, "  and {} more", rest.len() - HEADLINES)?;
    }
    writeln!(f)
}

fn write_comparison(f: &mut Formatter<'_>, all: &[Compared]) -> fmt::Result {
    let regressions = all.partition_point(|one| one.standing == Standing::Regression);
    let (regressions, others) = all.split_at(regressions);
    for regression in regressions.iter().take(HEADLINES) {
        writeln!(f, "Regression: {}", regression.symptom)?;
        writeln!(f, "  {}\n  {}", regression.sentence, regression.reason())?;
        for (name, value) in [
            ("report", &regression.report),
            ("test", &regression.test),
            ("bisect", &regression.bisect),
        ] {
            value
                .iter()
                .try_for_each(|value| writeln!(f, "  {name}: {value}"))?;
        }
        writeln!(f)?;
    }
    for other in others.iter().take(2 * HEADLINES) {
        let standing = capitalised(other.standing.word());
        writeln!(f, "{standing}: {}. {}", other.symptom, other.reason())?;
    }
    match regressions.len() > HEADLINES || others.len() > 2 * HEADLINES {
        true => writeln!(f, "The index and --json have the others.\n"),
        false if others.is_empty() => Ok(()),
        false => writeln!(f),
    }
}

fn write_accepted(f: &mut Formatter<'_>, summary: &Summary) -> fmt::Result {
    if summary.accepted.is_empty() {
        return Ok(());
    }
    let share = coverage::share_above_zero(&summary.accepted);
    write!(f, "Known: {share} accepted findings occurred.")?;
    let exposure = summary.exposure;
    if exposure.transactions > 0 {
        let percent = (exposure.within_scopes * 100).div_ceil(exposure.transactions);
        write!(
            f,
            " {percent} % of the transactions lay within scopes of their evidence."
        )?;
    }
    writeln!(f)
}

fn lines_on_shrinking(shrunk: &ShrinkFile) -> Vec<String> {
    match shrunk.faults.len() > FAULTS_LISTED {
        true => [vec![shrunk.headline()], shrunk.next_steps()].concat(),
        false => shrunk.lines(),
    }
}

fn write_suspicion(f: &mut Formatter<'_>, number: u32, suspected: &Suspected) -> fmt::Result {
    writeln!(
        f,
        "Suspicion {number}, in {}, first after {}",
        plural(suspected.runs, "run", "runs"),
        shown_time(Duration::from_secs_f64(suspected.found_after_seconds))
    )?;
    writeln!(f, "  {}", for_the_log(suspected.suspicion.text.clone()))?;
    writeln!(f, "  at: {}", suspected.shown_place)?;
    write!(f, "{}", Proposal::of_suspicion(&suspected.suspicion))
}

fn write_group(f: &mut Formatter<'_>, number: u32, group: &Group) -> fmt::Result {
    writeln!(
        f,
        "Finding {number}: {}, in {}, first after {}",
        group.worst_anomaly(),
        plural(group.runs, "run", "runs"),
        shown_time(Duration::from_secs_f64(group.found_after_seconds))
    )?;
    writeln!(f, "  {}", group.sentence)?;
    for bug in &group.resembles {
        writeln!(
            f,
            "  It has the evidence of a known bug of Apache Kafka: {bug}"
        )?;
    }
    for line in group.shrunk.iter().flat_map(lines_on_shrinking) {
        writeln!(f, "  {line}")?;
    }

    let mut proposal = Proposal::default();
    proposal.add(&group.symptoms);
    for variant in &group.variants {
        proposal.add(&variant.symptoms);
    }
    let Some(path) = &group.folder else {
        writeln!(f, "  Its run could not be stored.")?;
        writeln!(f, "  replay: {}", group.replay)?;
        return write!(f, "{proposal}");
    };
    let folder = &group.shown_folder;
    let smallest = match path.join(SHRUNK).is_dir() {
        true => &format!("{folder}/{SHRUNK}"),
        false => folder,
    };
    writeln!(f, "  report: {smallest}/report.html")?;
    let mut suggest =
        |command, run| writeln!(f, "  next: {} {command} {}", program_name(), quoted(run));
    if group.cases.is_empty() {
        let is_shrunk = group.shrunk.as_ref().is_some_and(|shrunk| shrunk.finished);
        suggest("explain", smallest)?;
        suggest(if is_shrunk { "cause" } else { "shrink" }, folder)?;
    }
    suggest("bundle", folder)?;
    if group.shrunk.is_none() {
        writeln!(f, "  replay: {}", group.replay)?;
    }
    let mut variants = Vec::from_iter(&group.variants);
    variants.sort_by_key(|variant| glossary::severity(variant.symptoms.worst()));
    for variant in variants.iter().take(VARIANTS_LISTED) {
        writeln!(f, "  variant: {}", variant.sentence)?;
        writeln!(f, "    replay: {}", variant.replay)?;
    }
    if let Some(more @ 1..) = variants.len().checked_sub(VARIANTS_LISTED) {
        let more = plural(more as u64, "more variant", "more variants");
        writeln!(f, "  The index and --json have {more}.")?;
    }
    write!(f, "{proposal}")
}

fn write_totals(f: &mut Formatter<'_>, summary: &Summary) -> fmt::Result {
    let found = match summary.groups.len() {
        0 if summary.accepted_runs > 0 => "No new finding".to_owned(),
        0 => "No finding".to_owned(),
        count => plural(count as u64, "finding", "findings"),
    };
    let found = summary.comparison.as_ref().map_or(found, |all| {
        let standings = Vec::from_iter(all.iter().map(|one| one.standing));
        capitalised(&Standing::tally(&standings))
    });
    let found = match summary.suspicions.len() {
        0 => found,
        count => format!(
            "{found} and {}",
            plural(count as u64, "suspicion", "suspicions")
        ),
    };
    let runs = plural(summary.runs, "run", "runs");
    let time = shown_time(Duration::from_secs_f64(summary.seconds));
    let interrupted = if summary.interrupted {
        ", interrupted"
    } else {
        ""
    };
    let verdicts = summary.verdicts.iter();
    let mut counts = Vec::from_iter(verdicts.map(|(verdict, runs)| format!("{runs} {verdict}")));
    if summary.accepted_runs > 0 {
        counts.push(format!(
            "{} with only accepted or already explained anomalies",
            summary.accepted_runs
        ));
    }
    writeln!(
        f,
        "{found} in {runs} and {time}{interrupted}: {}.",
        counts.join(", ")
    )?;

    if let Some(gap) = summary.ending().gap(None) {
        writeln!(f, "{}", gap.sentence)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(lengths: &[usize]) -> String {
        let finding = |(number, lines): (u32, &usize)| {
            format!("Finding {number}\n{}", "  detail\n".repeat(lines - 1))
        };
        let findings = Vec::from_iter((1..).zip(lengths).map(finding));
        let mut text = String::new();
        write_findings(&mut text, &findings).expect("written");
        text
    }

    #[test]
    fn findings_that_do_not_fit_are_named_or_counted() {
        assert!(!shown(&[12, 12]).contains("The index"));
        assert_eq!(shown(&[41]).matches("detail").count(), 40);

        let many = shown(&[12; 20]);
        assert!(many.lines().count() <= 40, "{many}");
        assert!(many.contains("The index has 18 more in full:\n  Finding 3\n  Finding 4\n"));
        assert!(many.ends_with("  Finding 8\n  and 12 more\n\n"), "{many}");
    }

    #[test]
    fn accepted_findings_and_situations_are_only_counted() {
        let mut summary = Summary::default();
        summary.accepted = [("an old bug".to_owned(), 2), ("a rare bug".to_owned(), 0)].into();
        summary.situations = [("a tie".to_owned(), 0)].into();
        let text = Text(&summary).to_string();
        assert!(text.contains("Known: 1 of 2 accepted findings occurred.\nCovered: 0 of 1 "));
        assert!(!text.contains(" bug") && !text.contains("a tie"), "{text}");
    }

    #[test]
    fn a_plan_that_has_lost_no_fault_is_not_called_shrunk() {
        let mut shrunk: ShrinkFile = serde_json::from_value(serde_json::json!({
            "schema": 1, "anomaly": "lost-write", "faults-before": 17, "faults": vec!["kill"; 17],
            "settings": [], "rate": harness_hunt::statistics::Rate::new(0, 0), "finished": false,
            "replay": "harness replay run", "runs": 1, "seconds": 1.0,
        }))
        .expect("the result of shrinking");
        let lines = lines_on_shrinking(&shrunk);
        assert!(lines[0].starts_with("no fault was removed"), "{lines:?}");
        assert_eq!(lines.len(), 2);

        shrunk.faults.truncate(3);
        let lines = lines_on_shrinking(&shrunk);
        assert!(lines[0].starts_with("shrunk: 3 faults of 17"), "{lines:?}");
        assert_eq!(lines.len(), 5);
    }
}
