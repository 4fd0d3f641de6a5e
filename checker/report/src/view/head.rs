//! The verdict section, at the top of the page.

use std::collections::BTreeSet;

use checker_analysis::Kind;
use checker_analysis::definition::Tag;
use checker_base::text::{clip, count, duration, in_words, plural};
use serde_json::Value as Json;

use crate::data::names::{self, Names};
use crate::facts::Facts;
use crate::{digest, glossary, witness};

/// One headline number.
pub struct Tile {
    /// The number.
    pub value: String,
    /// What it counts.
    pub label: &'static str,
    /// A line of detail.
    pub detail: String,
    /// Whether to highlight it as a problem.
    pub alarm: bool,
}

/// The first section.
pub struct Head {
    /// Name of the run.
    pub name: String,
    /// The verdict as a CSS class: a known conclusion, or `unchecked`.
    pub class: &'static str,
    /// The symbol shown before the verdict.
    pub sign: &'static str,
    /// The verdict, for display.
    pub word: String,
    /// One sentence.
    pub sentence: String,
    /// What the verdict means.
    pub meaning: &'static str,
    /// Tiles.
    pub tiles: Vec<Tile>,
    /// The command that replays the run.
    pub replay: String,
    /// Workload, nemesis and seed in a few words.
    pub settings: Vec<(String, String)>,
}

const KNOWN: [(&str, &str); 6] = [
    ("valid", "✔"),
    ("invalid", "✖"),
    ("vacuous", "◌"),
    ("stalled", "◫"),
    ("infrastructure", "⚠"),
    ("unknown", "?"),
];

/// Builds the first section.
pub fn head(facts: &Facts<'_>) -> Head {
    let word = facts.verdict.map(|verdict| verdict.verdict.word());
    let known = word.and_then(|word| KNOWN.iter().find(|(known, _)| *known == word));
    let (class, sign) = known.copied().unwrap_or(("unchecked", "?"));
    Head {
        name: facts.name.to_owned(),
        class,
        sign,
        word: word.unwrap_or("not checked").to_owned(),
        sentence: sentence(facts, class),
        meaning: glossary::verdict(class),
        tiles: tiles(facts),
        replay: digest::command(facts.folder.run.as_ref().unwrap_or(&Json::Null)),
        settings: settings(facts),
    }
}

fn sentence(facts: &Facts<'_>, class: &str) -> String {
    match facts.verdict {
        Some(verdict) if !verdict.sentence.is_empty() => clip(&verdict.headline(), 600),
        Some(verdict) => {
            let found: Vec<String> = verdict
                .anomalies
                .iter()
                .map(|(name, details)| {
                    let total = witness::total(verdict, name, details);
                    format!(
                        "{} ({})",
                        glossary::title(name).to_lowercase(),
                        count(total)
                    )
                })
                .collect();
            match found.is_empty() {
                true => glossary::verdict(class).to_owned(),
                false => format!("Found: {}.", found.join(", ")),
            }
        }
        None => {
            "This run has no verdict, because it ended before it was checked. What it recorded is \
             shown below."
                .to_owned()
        }
    }
}

fn tiles(facts: &Facts<'_>) -> Vec<Tile> {
    let acknowledged = facts.unseen.acknowledged_in_all();
    let never = facts.unseen.never_in_all();
    let (missing, complete) = missing(facts);
    // A message that was read once and later vanished does not count as read back.
    let unproven = facts.verdict.map_or(never, |verdict| {
        let unseen = verdict.totals.get("unseen").copied().unwrap_or(0);
        unseen + verdict.counts.deleted
    });
    let gone_since = (missing + unproven).saturating_sub(never);
    let missing_is = match (missing, never, gone_since) {
        (0, 0, _) if acknowledged == 0 => "nothing was acknowledged".to_owned(),
        (0, 0, _) => "all were polled".to_owned(),
        (0, never, _) => format!("{} never polled, none proven lost", count(never)),
        (_, 0, _) => "all were polled, then lost".to_owned(),
        (_, never, 0) => format!("{} never polled", count(never)),
        (_, never, since) => format!(
            "{} never polled, {} polled and then lost",
            count(never),
            count(since)
        ),
    };
    // A stored verdict may be older than the account of its messages.
    let read_back = match facts.verdict.and_then(|verdict| verdict.messages) {
        Some(messages) => messages.read_back,
        None => (acknowledged - never).saturating_sub(gone_since),
    };
    let [_, indeterminate, failed, _] = facts.rates.totals();
    let (worst, worst_is, long) = worst_gap(facts);
    let effective = facts.effective_faults();
    let skipped = facts.faults.iter().filter(|fault| fault.skipped).count();
    let requested = facts.faults.len() - skipped;
    vec![
        Tile {
            value: count(acknowledged),
            label: "acknowledged",
            detail: format!(
                "{} indeterminate, {} failed",
                count(indeterminate),
                count(failed)
            ),
            alarm: false,
        },
        Tile {
            value: count(read_back),
            label: "read back",
            detail: passes(facts),
            alarm: false,
        },
        Tile {
            value: format!("{}{}", if complete { "" } else { "≥ " }, count(missing)),
            // The headline may be about outputs that an application lost.
            label: facts
                .history
                .guarantee()
                .map_or("missing", |_| "lost by the brokers"),
            detail: missing_is,
            alarm: missing > 0,
        },
        Tile {
            value: worst,
            label: "longest write outage",
            detail: worst_is,
            alarm: long,
        },
        Tile {
            value: count(facts.leader_changes().sum()),
            label: "leader changes",
            detail: leaders_known_of(facts),
            alarm: false,
        },
        Tile {
            value: format!("{effective} of {requested}"),
            label: "faults that took effect",
            detail: match requested {
                0 if skipped == 0 => "none were requested".to_owned(),
                _ if skipped > 0 => format!("{}; {skipped} did not count", kinds(facts)),
                _ => kinds(facts),
            },
            alarm: effective < requested,
        },
    ]
}

fn leaders_known_of(facts: &Facts<'_>) -> String {
    if facts.timeline.watermarks.iter().next().is_none() {
        return "leaders were not sampled".to_owned();
    }
    let changed = facts
        .leader_changes()
        .filter(|changes| *changes > 0)
        .count();
    let all = plural(facts.keys().len() as u64, "partition", "partitions");
    format!("on {changed} of {all}")
}

fn passes(facts: &Facts<'_>) -> String {
    match facts.passes() {
        0 => "no final read".to_owned(),
        n => plural(n, "final read", "final reads"),
    }
}

fn kinds(facts: &Facts<'_>) -> String {
    let effective = facts.faults.iter().filter(|fault| fault.took_effect());
    let mut kinds: Vec<&str> = effective.map(|fault| fault.kind.as_str()).collect();
    kinds.sort_unstable();
    let groups = kinds.chunk_by(|a, b| a == b);
    let words: Vec<String> = groups
        .map(|group| checker_analysis::timeline::fault_count(group.len(), group[0]))
        .collect();
    words.join(", ")
}

fn worst_gap(facts: &Facts<'_>) -> (String, String, bool) {
    let names = Names::new(facts.keys());
    match facts.availability.worst() {
        None if facts.unseen.acknowledged_in_all() == 0 => {
            ("—".to_owned(), "no producer waited long".to_owned(), false)
        }
        None => (
            format!("< {}", duration(facts.availability.floor)),
            "no partition was unavailable".to_owned(),
            false,
        ),
        Some((key, gap)) => (
            duration(gap.length()),
            format!("{} at {:.1} s", names.short(key), gap.from as f64 / 1e9),
            !gap.ended,
        ),
    }
}

/// How many distinct messages are missing, and whether all of them are listed.
pub fn missing(facts: &Facts<'_>) -> (u64, bool) {
    let Some(verdict) = facts.verdict else {
        return (0, true);
    };
    if verdict.counts.lost > 0 {
        return (verdict.counts.lost, true);
    }
    // Without a count in the verdict, count its lists, which may be truncated.
    let mut seen: BTreeSet<(String, String)> = BTreeSet::new();
    let mut most = 0;
    let mut complete = true;
    for (name, details) in verdict.anomalies.iter().chain(&verdict.allowed) {
        if !Kind::named(name).is_some_and(|kind| kind.is(Tag::Loss)) {
            continue;
        }
        let listed = witness::list(details);
        let total = witness::total(verdict, name, details).max(verdict.allowed_total(name));
        complete &= total == listed.len() as u64;
        most = most.max(total);
        let word = |one: &Json, field: &str| one.get(field).map_or_else(String::new, in_words);
        seen.extend(
            listed
                .iter()
                .map(|one| (word(one, "key"), word(one, "value"))),
        );
    }
    (most.max(seen.len() as u64), complete)
}

fn settings(facts: &Facts<'_>) -> Vec<(String, String)> {
    let names = [
        "workload",
        "nemesis",
        "seeded-bug",
        "seed",
        "acks",
        "runtime",
        "label",
        "build",
    ];
    let known = names.iter().filter_map(|name| {
        let value = clip(&in_words(facts.setting(name)?), 60);
        (!value.is_empty()).then(|| ((*name).to_owned(), value))
    });
    let mut settings: Vec<(String, String)> = known.collect();
    if let Some(topic) = names::topic(facts.keys()) {
        settings.push(("topic".to_owned(), clip(topic, 60)));
    }
    if facts.end > 0 {
        settings.push(("lasted".to_owned(), duration(facts.end)));
    }
    settings
}
