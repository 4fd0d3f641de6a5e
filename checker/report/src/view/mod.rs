//! The page's view model: each section's content, as plain strings that the template escapes.
//!
//! `checker/report/templates/report.html` has the markup and no logic. Pictures are SVG that
//! [`checker_draw::svg`] has escaped.

mod accounts;
mod attention;
mod brokers;
mod cause;
pub(super) mod charts;
mod confidence;
mod guarantees;
mod head;
mod incidents;
mod order;
mod reproduce;
mod stories;
mod tables;

use std::collections::BTreeSet;

use askama::Template;
use checker_base::text::clip;
use checker_draw::svg;

use crate::cause::Cause;
use crate::chart::{self, Picture};
use crate::facts::Facts;
use crate::operations::Operations;
use crate::shell::Shell;

pub use askama::Error as TemplateError;
pub use head::{Head, Tile, head};

pub(super) const TIMELINE: &str = include_str!("../../templates/timeline.js");
const OPERATIONS: &str = include_str!("../../templates/operations.js");
const EXPLORER: &str = include_str!("../../templates/explorer.js");

/// The default page size limit. Individual operations are omitted to stay within it.
pub const MOST_BYTES: usize = 9_500_000;

/// The page.
#[derive(Template)]
#[template(path = "report.html")]
struct Page {
    shell: Shell,
    lanes: String,
    held: String,
    thinned: bool,
    packed: String,
    /// JSON for the filter of clients.
    senders: String,
    is_shrunk: bool,
    patterns: String,
    head: Head,
    incidents: Vec<incidents::IncidentView>,
    in_all: String,
    next: Vec<(&'static str, String)>,
    remarks: Vec<String>,
    notes: Vec<String>,
    attention: attention::Attention,
    cause: cause::Section,
    charts: charts::Charts,
    availability: tables::AvailabilityTable,
    accounts: accounts::Accounts,
    stories: stories::Stories,
    guarantees: guarantees::Guarantees,
    confidence: confidence::Confidence,
    errors: tables::ErrorTable,
    brokers: Vec<brokers::BrokerView>,
    operations: Vec<crate::data::lookup::OpRow>,
    reproduce: reproduce::Reproduce,
    glossary: Vec<Entry>,
}

/// One entry of the glossary.
struct Entry {
    id: String,
    word: String,
    kind: &'static str,
    text: String,
    cause: String,
    picture: String,
}

/// Writes the page, without the section "Cause", whose files only [`crate::render`] reads.
///
/// # Errors
/// When the template cannot be rendered, which only a failing formatter can cause.
pub fn page(facts: &Facts<'_>, pictures: &[Picture]) -> Result<String, askama::Error> {
    page_within(facts, pictures, &Cause::default(), MOST_BYTES).map(|(page, _)| page)
}

/// Renders the page with as many operations as fit into `bytes`, and returns which those are.
pub(super) fn page_within(
    facts: &Facts<'_>,
    pictures: &[Picture],
    cause: &Cause,
    bytes: usize,
) -> Result<(String, Operations), askama::Error> {
    /// Room for the numbers in the sentence on embedded operations to grow.
    const SLACK: usize = 100;
    let mut single = Operations::pack(facts);
    let orders = order::Orders::gather(facts);
    let attention = attention::attention(facts, &orders);
    let stories = stories::stories(facts, &orders);
    let operations = operations(facts, &attention, &stories);
    let mut page = Page {
        shell: Shell::new("", &[TIMELINE, OPERATIONS, EXPLORER]),
        lanes: svg::draw(
            &chart::operations::frame(facts.time_axis()).scene,
            "c-operations",
        ),
        held: single.sentence(),
        thinned: true,
        packed: single.to_json(),
        senders: serde_json::json!(incidents::senders(facts)).to_string(),
        is_shrunk: facts.folder.is_shrunk,
        patterns: svg::patterns(),
        head: head(facts),
        incidents: incidents::incidents(facts, &attention),
        in_all: facts
            .verdict
            .map_or_else(String::new, |it| clip(&it.in_all(), 1_000)),
        next: incidents::next_steps(facts),
        remarks: remarks(facts),
        notes: notes(facts),
        cause: cause::section(cause),
        charts: charts::charts(facts.end, &facts.faults, pictures),
        availability: tables::availability(facts),
        accounts: accounts::accounts(facts),
        guarantees: guarantees::guarantees(facts),
        confidence: confidence::confidence(facts),
        errors: tables::errors(facts),
        brokers: brokers::brokers(facts),
        reproduce: reproduce::reproduce(facts),
        glossary: glossary(facts),
        attention,
        stories,
        operations,
    };
    single.hold(bytes.saturating_sub(page.render()?.len() + SLACK));
    (page.held, page.thinned, page.packed) =
        (single.sentence(), single.is_thinned(), single.to_json());
    Ok((page.render()?, single))
}

fn remarks(facts: &Facts<'_>) -> Vec<String> {
    let mut remarks = facts.folder.remarks.clone();
    if facts.faults.len() > crate::data::faults::DRAWN {
        remarks.push(format!(
            "Of {} faults, the first {} are drawn and listed; schedule.json has them all.",
            facts.faults.len(),
            crate::data::faults::DRAWN
        ));
    }
    remarks
        .iter()
        .map(|text| clip(text, 2_000))
        .take(100)
        .collect()
}

/// The verdict's notes.
fn notes(facts: &Facts<'_>) -> Vec<String> {
    let notes = facts.verdict.iter().flat_map(|verdict| &verdict.notes);
    notes.map(|note| clip(note, 600)).take(40).collect()
}

/// The maximum number of operations listed in full as link targets.
const MOST_OPERATIONS: usize = 2_000;

fn operations(
    facts: &Facts<'_>,
    attention: &attention::Attention,
    stories: &stories::Stories,
) -> Vec<crate::data::lookup::OpRow> {
    let mut named: Vec<i64> = attention.operations();
    named.extend(stories.operations());
    named.sort_unstable();
    named.dedup();
    let rows = named.iter().filter_map(|index| facts.lookup.row(*index));
    rows.take(MOST_OPERATIONS).collect()
}

fn glossary(facts: &Facts<'_>) -> Vec<Entry> {
    let mut entries = Vec::new();
    let found = facts.verdict.iter().flat_map(|verdict| {
        let anomalies = verdict.anomalies.keys();
        anomalies.chain(verdict.allowed.keys())
    });
    let mut slugs = Slugs::default();
    let mut known = BTreeSet::new();
    for name in found.take(60) {
        if !known.insert(name) {
            continue;
        }
        if let Some(term) = crate::glossary::anomaly(name) {
            entries.push(Entry {
                id: slugs.unique("term", name),
                word: format!("{} ({name})", term.title),
                kind: "anomaly",
                text: term.what.to_owned(),
                cause: term.cause.to_owned(),
                picture: term.picture.to_owned(),
            });
        }
    }
    let mut kinds: Vec<&str> = facts
        .faults
        .iter()
        .map(|fault| fault.kind.as_str())
        .collect();
    kinds.sort_unstable();
    kinds.dedup();
    for kind in kinds {
        if let Some(text) = crate::glossary::fault(kind) {
            entries.push(word(
                &mut slugs,
                &checker_analysis::timeline::fault_name(kind),
                "fault",
                text,
            ));
        }
    }
    for &(term, text) in crate::glossary::WORDS {
        entries.push(word(&mut slugs, term, "word", text));
    }
    entries
}

fn word(slugs: &mut Slugs, word: &str, kind: &'static str, text: &str) -> Entry {
    Entry {
        id: slugs.unique("term", word),
        word: word.to_owned(),
        kind,
        text: text.to_owned(),
        cause: String::new(),
        picture: String::new(),
    }
}

const BUG: &str = "bug";

/// The id of a report's first incident with this fingerprint.
pub fn anchor(fingerprint: &str) -> String {
    format!("{BUG}-{}", slug(fingerprint))
}

/// Allocates unique element ids.
#[derive(Default)]
struct Slugs(BTreeSet<String>);

impl Slugs {
    /// An identifier that begins with `prefix` and resembles `name`.
    fn unique(&mut self, prefix: &str, name: &str) -> String {
        let plain = format!("{prefix}-{}", slug(name));
        let numbered = (2..).map(|n| format!("{plain}-{n}"));
        let mut candidates = std::iter::once(plain.clone()).chain(numbered);
        let id = candidates
            .find(|id| !self.0.contains(id))
            .expect("there is always a further number");
        self.0.insert(id.clone());
        id
    }
}

/// Turns an untrusted name into an id of letters, digits and hyphens.
fn slug(name: &str) -> String {
    let plain = name.chars().map(|c| match c {
        c if c.is_ascii_alphanumeric() => c,
        _ => '-',
    });
    plain.take(200).collect()
}
