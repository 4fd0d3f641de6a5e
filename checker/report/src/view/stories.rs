//! The stories section: each missing or anomalous message's evidence in chronological order, with a
//! small chart against the faults.

use std::collections::BTreeMap;

use checker_base::text::{clip, count, in_words, moment};
use checker_draw::svg;
use checker_verdict::{Evidence, Story};

use super::order::{OrderView, Orders};
use super::{Slugs, attention};
use crate::chart::story;
use crate::facts::Facts;
use crate::{glossary, witness};

/// One piece of evidence.
pub struct EvidenceRow {
    /// The time.
    pub time: String,
    /// The source.
    pub actor: String,
    /// The kind.
    pub kind: String,
    /// `present`, `absent`, `claimed`, or nothing.
    pub shows: &'static str,
    /// A description.
    pub says: String,
    /// The operation.
    pub op: Option<i64>,
    /// Faults in effect.
    pub faults: String,
}

/// One message.
pub struct StoryView {
    /// Identifier.
    pub id: String,
    /// `message 3 of t-0 at offset 12`
    pub title: String,
    /// A description of where it is.
    pub whereabouts: &'static str,
    /// One sentence.
    pub sentence: String,
    /// The last proof of presence, and the first proof of absence.
    pub turning: String,
    /// The picture.
    pub svg: String,
    /// The table of records around its offset.
    pub order: OrderView,
    /// Evidence.
    pub rows: Vec<EvidenceRow>,
    /// The number of pieces of evidence omitted.
    pub cut: usize,
    /// Whether it starts expanded.
    pub open: bool,
}

/// Stories of one anomaly type.
pub struct Chapter {
    /// Heading.
    pub title: String,
    /// Name as in the verdict.
    pub name: String,
    /// Descriptions of contiguous offset ranges.
    pub stretches: Vec<String>,
    /// Stories.
    pub stories: Vec<StoryView>,
    /// How many are shown.
    pub shown: String,
    /// How many there are of this type in all.
    pub total: String,
    operations: Vec<i64>,
}

/// The section.
pub struct Stories {
    /// By anomaly type, the most severe first.
    pub chapters: Vec<Chapter>,
}

impl Stories {
    /// Operations that the stories name.
    pub fn operations(&self) -> Vec<i64> {
        let all = self.chapters.iter().flat_map(|chapter| &chapter.operations);
        all.copied().collect()
    }
}

/// The maximum number of anomaly types with stories.
const CHAPTERS: usize = 16;
/// Stories of one type with a picture.
const PICTURES: usize = 8;
/// Evidence listed per story.
const EVIDENCE: usize = 60;

/// Builds the section.
pub fn stories(facts: &Facts<'_>, orders: &Orders) -> Stories {
    let mut by_type: BTreeMap<(usize, &str), Vec<&Story>> = BTreeMap::new();
    for story in facts.verdict.iter().flat_map(|verdict| &verdict.stories) {
        let name = story.anomaly.as_str();
        let place = (glossary::severity(name), name);
        by_type.entry(place).or_default().push(story);
    }
    let mut slugs = Slugs::default();
    let mut chapters = Vec::new();
    for ((_, name), stories) in by_type.into_iter().take(CHAPTERS) {
        let shown: Vec<&Story> = stories.iter().take(witness::SHOWN).copied().collect();
        let total = facts.verdict.map_or(0, |verdict| {
            let counted = match (verdict.anomalies.get(name), verdict.allowed.get(name)) {
                (Some(forbidden), _) => witness::total(verdict, name, forbidden),
                (None, allowed) => {
                    allowed.map_or(0, |allowed| witness::allowed_total(verdict, name, allowed))
                }
            };
            counted.max(stories.len() as u64)
        });
        let first = chapters.is_empty();
        let chapter = slugs.unique("w", name);
        let views = shown.iter().enumerate();
        chapters.push(Chapter {
            title: glossary::title(name),
            name: name.to_owned(),
            stretches: stretches(&stories),
            stories: views
                .map(|(at, story)| {
                    let order = orders.at(facts, &story.key, story.offset);
                    let id = format!("{chapter}-{}", at + 1);
                    view(facts, story, (id, at), order, first && at == 0)
                })
                .collect(),
            shown: count(shown.len() as u64),
            total: count(total),
            operations: shown
                .iter()
                .flat_map(|story| story.evidence.iter().take(EVIDENCE))
                .filter_map(|evidence| evidence.op)
                .collect(),
        });
    }
    Stories { chapters }
}

/// Offset ranges listed per type.
const STRETCHES: usize = 12;

/// Summarises adjacent offsets as ranges, because they usually share one outcome.
fn stretches(stories: &[&Story]) -> Vec<String> {
    let mut places: Vec<(&str, i64)> = stories
        .iter()
        .filter_map(|story| Some((story.key.as_str(), story.offset?)))
        .collect();
    places.sort_unstable();
    places.dedup();
    let near = |a: &(&str, i64), b: &(&str, i64)| a.0 == b.0 && a.1.checked_add(1) == Some(b.1);
    let all: Vec<&[(&str, i64)]> = places.chunk_by(near).collect();
    let describe = |stretch: &&[(&str, i64)]| {
        let (key, first) = stretch[0];
        let key = clip(key, 100);
        match stretch.len() as u64 {
            1 => format!("{key}: offset {first}"),
            n => {
                let last = first + n as i64 - 1;
                format!(
                    "{key}: {} consecutive messages, offsets {first}–{last}",
                    count(n)
                )
            }
        }
    };
    let mut words: Vec<String> = all.iter().take(STRETCHES).map(describe).collect();
    if all.len() > STRETCHES {
        words.push(format!("and {} more ranges", all.len() - STRETCHES));
    }
    words
}

fn view(
    facts: &Facts<'_>,
    story: &Story,
    (id, at): (String, usize),
    order: OrderView,
    open: bool,
) -> StoryView {
    let offset = story
        .offset
        .map_or_else(String::new, |offset| format!(", offset {offset}"));
    let picture = (at < PICTURES).then(|| story::strip(facts.time_axis(), story));
    StoryView {
        title: format!(
            "Message {} of {}{offset}",
            clip(&in_words(&story.value), 100),
            clip(&story.key, 100)
        ),
        whereabouts: story.whereabouts.says(),
        sentence: clip(&story.sentence, 600),
        turning: turning(&story.evidence),
        order,
        svg: picture.map_or_else(String::new, |picture| {
            svg::draw(&picture, &format!("s-{id}"))
        }),
        rows: story
            .evidence
            .iter()
            .take(EVIDENCE)
            .map(|evidence| row(facts, evidence))
            .collect(),
        cut: story.evidence.len().saturating_sub(EVIDENCE),
        id,
        open,
    }
}

fn row(facts: &Facts<'_>, evidence: &Evidence) -> EvidenceRow {
    EvidenceRow {
        time: moment(evidence.time),
        actor: clip(&evidence.who(), 80),
        kind: clip(evidence.what(), 40),
        shows: match evidence.present {
            Some(true) if is_claim(evidence) => "claimed",
            Some(true) => "present",
            Some(false) => "absent",
            None => "",
        },
        says: clip(&evidence.says, 400),
        op: evidence.op,
        faults: attention::at(facts, evidence.time),
    }
}

/// A high watermark that covers a message claims that it exists, but does not prove it.
fn is_claim(evidence: &Evidence) -> bool {
    ["watermark", "end-offset"].contains(&evidence.kind.as_str())
}

fn turning(evidence: &[Evidence]) -> String {
    let proof = |one: &&Evidence| one.present == Some(true) && !is_claim(one);
    let last = evidence.iter().rfind(proof);
    let first = evidence
        .iter()
        .find(|one| one.present == Some(false) && last.is_none_or(|last| one.time >= last.time));
    let describe = |one: &Evidence| match one.time {
        time if time >= 0 => format!("{} ({}, {})", moment(time), one.who(), one.what()),
        _ => format!("{} ({})", one.who(), one.what()),
    };
    match (last, first) {
        (Some(last), Some(first)) => format!(
            "Last provably there: {}. First provably gone: {}.",
            describe(last),
            describe(first)
        ),
        (Some(last), None) => format!(
            "Last provably there: {}. Nothing after that proves it gone.",
            describe(last)
        ),
        (None, Some(first)) => format!(
            "Nothing proves that it was ever there. First provably absent: {}.",
            describe(first)
        ),
        (None, None) => String::new(),
    }
}
