//! Each forbidden type of anomaly with its story, as plain lines.

use std::collections::BTreeSet;

use checker_analysis::Kind;
use checker_analysis::definition::Tag;
use checker_base::text::{clip, count, moment};
use checker_history::History;
use checker_verdict::{Conclusion, Verdict};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::data::end_of;
use crate::data::faults::{OnAxis, faults, ns};
use crate::data::lookup::Lookup;
use crate::{glossary, witness};
use checker_analysis::timeline::{Fault, Timeline};

/// Lines of evidence in a story.
const EVIDENCE: usize = 14;

/// One type of anomaly that was found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// As in `verdict.json`.
    pub name: String,
    /// How many there are.
    pub total: u64,
    /// The first witness, in a sentence.
    pub first: String,
    /// The violated guarantee, and the evidence in chronological order.
    pub story: Vec<String>,
    /// The kinds of fault that overlapped an operation of the first witness.
    pub during: BTreeSet<String>,
}

impl Finding {
    /// `Lost writes: 40`
    pub fn heading(&self) -> String {
        format!("{}: {}", glossary::title(&self.name), count(self.total))
    }

    /// The first witness and the story, as lines of text.
    pub fn text(&self) -> String {
        format!("{}\n{}", self.first, self.story.join("\n"))
    }
}

pub(super) fn of(verdict: &Verdict, history: Option<&History>) -> Vec<Finding> {
    let nothing = History::default();
    let history = history.unwrap_or(&nothing);
    // CI must not show a liveness finding as a failure if the verdict excuses it.
    let accuses = matches!(verdict.verdict, Conclusion::Invalid | Conclusion::Stalled);
    let is_liveness = |name: &str| Kind::named(name).is_some_and(|kind| kind.is(Tag::Liveness));
    let faults = match verdict.anomalies.is_empty() {
        true => Vec::new(),
        false => faults(&Timeline::of(history), Some(verdict)),
    };
    let types = verdict.anomalies.iter();
    let types = types.filter(|(name, _)| accuses || !is_liveness(name));
    let mut found: Vec<Finding> = types
        .map(|(name, details)| finding(verdict, history, &faults, name, details))
        .collect();
    found.sort_by_key(|finding| glossary::severity(&finding.name));
    found
}

fn finding(
    verdict: &Verdict,
    history: &History,
    faults: &[Fault],
    name: &str,
    details: &Json,
) -> Finding {
    let first = witness::list(details).first().copied();
    let mut named = first.map(witness::points_at).unwrap_or_default();
    named.sort_unstable();
    named.dedup();
    let end = end_of(history);
    let lookup = Lookup::new(history, &named, end);
    let mut at_work = faults
        .iter()
        .filter(|fault| fault.took_effect())
        .collect::<Vec<_>>();
    at_work.retain(|fault| {
        let overlaps = |index: &i64| {
            let (invoked, ended) = (lookup.op(*index)?.invoked.time, lookup.time(*index)?);
            // A fault acts before its effect is measured.
            let from = fault.injected()?;
            Some(from <= ended && invoked <= fault.ceased(end))
        };
        named.iter().any(|index| overlaps(index) == Some(true))
    });
    let clause = verdict.clauses.get(name);
    let mut story = Vec::from_iter(clause.map(|clause| format!("Violated: {clause}")));
    story.extend(at_work.iter().take(4).map(|fault| {
        let (from, until) = (fault.start().unwrap_or(0), fault.until(end));
        let label = fault.label();
        let whom = fault.targets_in_words();
        let on = if whom.is_empty() { "" } else { " on " };
        // Use the report's times, and add the injection time, from which the fault may act.
        let injected = ns(fault.asked).filter(|&asked| moment(asked) != moment(from));
        let injected = injected.map(|asked| format!(" (injected at {})", moment(asked)));
        format!(
            "During {label}{on}{whom}, {} to {}{}",
            moment(from),
            moment(until),
            injected.unwrap_or_default()
        )
    }));
    let mut evidence: Vec<String> = match verdict
        .stories
        .iter()
        .find(|of_message| of_message.anomaly == name)
    {
        Some(of_message) => {
            story.push(of_message.sentence.clone());
            let pieces = of_message.evidence.iter();
            pieces
                .map(|one| format!("{:>9}  {}: {}", moment(one.time), one.who(), one.says))
                .collect()
        }
        None => named
            .iter()
            .filter_map(|index| operation(&lookup, *index))
            .collect(),
    };
    // Keep the beginning and the end, which are the most informative.
    if evidence.len() > EVIDENCE {
        let middle = EVIDENCE / 2..evidence.len() - EVIDENCE / 2;
        let note = format!("{:>9}  {} more in the report", "…", middle.len());
        evidence.splice(middle, [note]);
    }
    story.extend(evidence);
    Finding {
        name: clip(name, 100),
        total: witness::total(verdict, name, details),
        first: first.map_or_else(String::new, |one| clip(&witness::sentence(name, one), 600)),
        story: story.iter().map(|line| clip(line, 400)).collect(),
        during: at_work.iter().map(|fault| clip(&fault.kind, 60)).collect(),
    }
}

fn operation(lookup: &Lookup<'_>, index: i64) -> Option<String> {
    let op = lookup.row(index)?;
    let line = format!(
        "{:>9}  {}: {} (operation {index}, {} after {}) {} {}",
        op.invoked, op.process, op.function, op.outcome, op.took, op.did, op.error
    );
    Some(line.trim_end().to_owned())
}
