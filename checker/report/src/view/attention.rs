//! The "needs attention" section: one card per forbidden anomaly type, and the run's weaknesses.

use crate::data::faults::OnAxis;
use checker_analysis::Kind;
use checker_base::text::{count, escape, plural};
use serde_json::Value as Json;

use super::Slugs;
use super::order::{OrderView, Orders};
use crate::facts::Facts;
use crate::{glossary, witness};
use checker_analysis::timeline::Fault;

/// One anomaly type.
pub struct Card {
    /// Identifier.
    pub id: String,
    /// Name as in the verdict.
    pub name: String,
    /// Heading.
    pub title: String,
    /// How many in all.
    pub total: String,
    /// How many are listed.
    pub shown: String,
    /// Whether some are not listed.
    pub cut: bool,
    /// What it is.
    pub what: String,
    /// What usually causes it.
    pub cause: String,
    /// The clause of the profile that it violates.
    pub clause: String,
    /// The first witness.
    pub first: String,
    /// How many occurred during faults.
    pub within: String,
    /// The offset table around the first witness, unless a story shows it.
    pub order: OrderView,
    /// Witnesses: sentence, operations, time.
    pub witnesses: Vec<WitnessRow>,
    /// The witnesses after those, each a sentence and its operations.
    pub further: Vec<(String, Vec<i64>)>,
    /// A sentence on how many are in neither list, and where to find them.
    pub unlisted: String,
    /// The indexes of the operations that the witnesses name.
    operations: Vec<i64>,
}

/// One witness.
pub struct WitnessRow {
    /// A one-sentence description.
    pub sentence: String,
    /// Operations that it points at.
    pub operations: Vec<i64>,
    /// All fields, as text.
    pub fields: String,
    /// Faults in effect at its time.
    pub faults: String,
}

/// The section.
pub struct Attention {
    /// Forbidden anomalies, the most severe first.
    pub cards: Vec<Card>,
    /// Unmet criteria, and faults that did not work as planned.
    pub weak: Vec<String>,
}

impl Attention {
    /// Operations that the cards name.
    pub fn operations(&self) -> Vec<i64> {
        let all = self.cards.iter().flat_map(|card| &card.operations);
        all.copied().collect()
    }
}

/// Anomaly types shown.
const CARDS: usize = 60;
/// Bytes for the further witnesses of all types together.
const FURTHER: usize = 4_000_000;
/// Weaknesses listed.
const WEAK: usize = 40;

/// Builds the section.
pub fn attention(facts: &Facts<'_>, orders: &Orders) -> Attention {
    let Some(verdict) = facts.verdict else {
        return Attention {
            cards: Vec::new(),
            weak: Vec::new(),
        };
    };
    let mut found: Vec<(&String, &Json)> = verdict.anomalies.iter().collect();
    found.sort_by_key(|(name, details)| {
        let total = witness::total(verdict, name, details);
        (glossary::severity(name), std::cmp::Reverse(total), *name)
    });
    let mut weak: Vec<String> = verdict
        .criteria
        .iter()
        .filter(|criterion| !criterion.met)
        .map(|criterion| criterion.says.clone())
        .collect();
    let is_skipped = |fault: &&Fault| !fault.has_acted();
    let skipped = facts.faults.iter().filter(is_skipped).count();
    if skipped > 0 {
        weak.push(format!(
            "Skipped for lack of a target: {}.",
            plural(skipped as u64, "fault", "faults")
        ));
    }
    let missed = |fault: &&Fault| !fault.took_effect() && !fault.skipped;
    for fault in facts.faults.iter().filter(missed) {
        let why = fault
            .trouble()
            .unwrap_or_else(|| "no effect was measured".to_owned());
        weak.push(format!(
            "The injected {} did not take effect: {why}.",
            fault.label()
        ));
    }
    for fault in facts.faults.iter() {
        if let Some(why) = fault
            .trouble()
            .filter(|_| fault.skipped && fault.has_acted())
        {
            let label = fault.label();
            weak.push(format!("The injected {label} missed its target: {why}."));
        }
    }
    let unhealed = facts
        .faults
        .iter()
        .filter(|fault| fault.took_effect() && fault.verified.is_none());
    for fault in unhealed {
        weak.push(format!(
            "The healing of {} was never verified.",
            fault.label()
        ));
    }
    if weak.len() > WEAK {
        let more = weak.len() - WEAK;
        weak.truncate(WEAK);
        weak.push(format!("And {more} more."));
    }
    let mut slugs = Slugs::default();
    Attention {
        cards: found
            .into_iter()
            .take(CARDS)
            .map(|(name, details)| {
                let id = slugs.unique("a", name);
                card(facts, orders, id, name, details)
            })
            .collect(),
        weak,
    }
}

fn card(facts: &Facts<'_>, orders: &Orders, id: String, name: &str, details: &Json) -> Card {
    let term = glossary::anomaly(name);
    let all = witness::list(details);
    let rows: Vec<WitnessRow> = all
        .iter()
        .take(witness::SHOWN)
        .map(|one| row(facts, name, one))
        .collect();
    let verdict = facts.verdict;
    let total = verdict.map_or(0, |verdict| witness::total(verdict, name, details));
    let clause = verdict.and_then(|verdict| verdict.clauses.get(name));
    let sighted: Vec<i64> = facts
        .sightings
        .iter()
        .filter(|sighting| sighting.anomaly == name)
        .map(|sighting| sighting.time)
        .collect();
    let within = sighted.iter().filter(|time| !at(facts, **time).is_empty());
    let within = match (within.count(), sighted.len(), facts.faults.len()) {
        (0, ..) | (_, 0, _) | (_, _, 0) => String::new(),
        (within, all, _) => format!("{within} of {all} were observed during a fault"),
    };
    let has_story = verdict.is_some_and(|verdict| {
        let mut stories = verdict.stories.iter();
        stories.any(|story| story.anomaly == name)
    });
    // `unseen` is a single object that covers many messages.
    let single = !details.is_array();
    let types = verdict.map_or(1, |verdict| verdict.anomalies.len());
    let further = further(name, &all[rows.len()..], FURTHER / types);
    let listed = rows.len() + further.len();
    // A finding of an application stands for a range of inputs, which all count in the total.
    let is_of_application = Kind::named(name).is_some_and(Kind::is_of_application);
    let ranges = all.iter().filter(|_| is_of_application);
    let folded: u64 = ranges
        .filter_map(|it| it["count"].as_u64()?.checked_sub(1))
        .sum();
    let findings = total.saturating_sub(folded);
    let unlisted = match findings.saturating_sub(listed as u64) {
        more if more == 0 || single => String::new(),
        more => format!(
            "{} more are not listed here. verdict.json lists {}; `checker check FOLDER --json \
             --limit {total}` lists all.",
            count(more),
            count(all.len() as u64)
        ),
    };
    Card {
        further,
        unlisted,
        id,
        name: name.to_owned(),
        title: glossary::title(name),
        total: count(total),
        shown: count(rows.len() as u64),
        cut: !single && (rows.len() as u64) < findings,
        what: term.map_or_else(String::new, |term| term.what.to_owned()),
        cause: term.map_or_else(String::new, |term| term.cause.to_owned()),
        clause: clause.cloned().unwrap_or_default(),
        first: rows
            .first()
            .map_or_else(String::new, |row| row.sentence.clone()),
        within,
        order: match has_story || is_of_application {
            true => OrderView::default(),
            false => all
                .first()
                .map_or_else(OrderView::default, |one| orders.of(facts, one)),
        },
        operations: rows.iter().flat_map(|row| row.operations.clone()).collect(),
        witnesses: rows,
    }
}

fn further(name: &str, witnesses: &[&Json], mut room: usize) -> Vec<(String, Vec<i64>)> {
    /// Bytes of markup around a sentence or an index, at most.
    const MARKUP: usize = 44;
    let listed = witnesses.iter().map_while(|one| {
        let (sentence, mut operations) = (witness::sentence(name, one), witness::points_at(one));
        operations.truncate(4);
        room = room.checked_sub(escape(&sentence).len() + MARKUP * (operations.len() + 1))?;
        Some((sentence, operations))
    });
    listed.collect()
}

fn row(facts: &Facts<'_>, name: &str, one: &Json) -> WitnessRow {
    let operations = witness::points_at(one);
    let cells = one.as_object().map(witness::cells).unwrap_or_default();
    let fields: Vec<String> = cells
        .into_iter()
        .map(|(name, value)| format!("{name} {value}"))
        .collect();
    let time = operations
        .iter()
        .find_map(|index| facts.lookup.time(*index));
    WitnessRow {
        sentence: witness::sentence(name, one),
        operations: operations.into_iter().take(12).collect(),
        fields: fields.join(" · "),
        faults: time.map_or_else(String::new, |time| at(facts, time)),
    }
}

/// Labels of the faults in effect at a moment.
pub fn at(facts: &Facts<'_>, time: i64) -> String {
    let labels: Vec<String> = facts
        .faults
        .iter()
        .filter(|fault| {
            let from = fault.start().unwrap_or(i64::MAX);
            fault.has_acted() && (from..=fault.ceased(facts.end)).contains(&time)
        })
        .map(Fault::label)
        .collect();
    labels.join(", ")
}
