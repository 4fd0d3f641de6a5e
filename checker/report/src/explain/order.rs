//! Draws a table with offsets as columns and operations as rows, in order of completion. Cells show
//! what each operation sent, polled or sampled. Each column should hold the same message in every
//! row; deviations are highlighted. A finding about several keys has one table per key.

use std::collections::{BTreeMap, BTreeSet};

use checker_analysis::Kind;
use checker_analysis::definition::Picture;
use checker_analysis::expected::expected_messages;
use checker_analysis::facts::{Facts, NONE};
use checker_base::text::{clip, in_words};
use checker_draw::{Ink, Scene, TextStyle};
use checker_history::{Function, History, KeyId, OpId, Value};
use serde_json::Value as Json;

use crate::explain::cells::{Mark, Position, head, marks, outcome_ink, span};
use crate::explain::passes::polls_of_passes;
use crate::explain::shapes::background;
use crate::explain::table::{Cell, Column, Row, Table};

/// Offsets shown on each side of the finding's first offset.
const AROUND: i64 = 6;
const COLUMNS: usize = 16;
const ROWS: usize = 24;
/// Rows of operations that the finding does not name.
const OTHERS: usize = 12;
/// Keys that have a table.
const KEYS: usize = 4;

/// A row: an operation and its marks at the positions shown.
type Marked = (OpId, BTreeMap<Position, Vec<Mark>>);

/// The key, offsets and messages (at any offset) that a picture focuses on.
struct Focus {
    key: KeyId,
    offsets: BTreeSet<i64>,
    messages: Vec<Value>,
}

/// The subject of a picture: a finding, or one message.
#[derive(Clone, Copy)]
pub enum Subject {
    Finding(Kind),
    Message,
}

impl Subject {
    fn name(self) -> &'static str {
        match self {
            Subject::Finding(kind) => kind.name(),
            Subject::Message => "one message",
        }
    }
}

/// Draws the context of a finding, or only its name if it has no offset.
pub fn picture(
    history: &History,
    facts: Option<&Facts>,
    subject: Subject,
    detail: &Json,
    named: &[i64],
) -> Scene {
    let focus = facts.map_or_else(Vec::new, |facts| focus(history, facts, detail));
    let tables = focus.into_iter().take(KEYS);
    let scenes = tables.map(|focus| table(history, subject, detail, &focus, named).draw());
    let stacked = scenes.reduce(|mut above, below| {
        above.stack(&below);

        above
    });
    stacked.unwrap_or_else(|| name_only(subject.name()))
}

fn table(
    history: &History,
    subject: Subject,
    detail: &Json,
    focus: &Focus,
    named: &[i64],
) -> Table {
    let key = focus.key;
    let rows = rows(history, focus, named);
    let focus = &focus.offsets;
    let mut places: BTreeSet<Position> = rows
        .iter()
        .flat_map(|(_, cells)| cells.keys().copied())
        .collect();
    places.extend(focus.iter().map(|&offset| Position::Offset(offset)));
    let places = nearest(&places, focus);
    let offsets = places.iter().filter_map(|place| place.offset());
    let expected = expected_messages(history, offsets.map(|offset| (key, offset)));
    let wrong = wrong_message(history, subject, detail);
    let name = clip(history.keys().name(key), 60);
    let columns = places.iter().map(|place| Column {
        label: place.label(),
        highlighted: matches!(place, Position::Offset(offset) if focus.contains(offset)),
    });
    let drawn = rows.iter().map(|(id, marked)| {
        let op = history.op(*id);
        let cells = places.iter().enumerate().filter_map(|(at, place)| {
            let marks = marked.get(place)?;
            let expected = place.offset().and_then(|at| expected.get(&(key, at)));
            let mut cell = cell(history, marks, expected);
            if marks
                .iter()
                .any(|mark| wrong.is_some() && mark.value() == wrong)
            {
                cell.ink = Ink::Alarm;
            }
            Some((at, cell))
        });
        Row {
            head: head(history, *id, key),
            named: named.contains(&op.index),
            outcome: Some(outcome_ink(op.outcome)),
            span: span(history, *id, key).map(|(from, to)| columns_of(&places, from, to)),
            cells: cells.collect(),
        }
    });
    let drawn: Vec<Row> = drawn.collect();
    Table {
        title: format!("{}: sends and polls of {name}", subject.name()),
        hint: hint(&rows),
        summary: format!("{}: offsets of {name} by operation", subject.name()),
        columns: columns.collect(),
        rows: drawn,
        legend: vec![
            (Ink::Series(0), "sent"),
            (Ink::Read, "polled"),
            (Ink::Alarm, "anomaly"),
            (Ink::Ok, "ok"),
            (Ink::Info, "indeterminate"),
            (Ink::Fail, "failed"),
        ],
    }
}

/// The message that should not have been there, where a finding is about one.
fn wrong_message(history: &History, subject: Subject, detail: &Json) -> Option<Value> {
    let Subject::Finding(kind) = subject else {
        return None;
    };
    let wrong = kind.definition().logs?.picture == Picture::WrongMessage;
    let value = detail.get("value").filter(|_| wrong)?;
    // An unreadable record has no value to match on.
    let value = history.values().find(value);
    value.filter(|value| !value.is_null())
}

/// The legend for the abbreviations that occur in the cells.
fn hint(rows: &[Marked]) -> String {
    let all = || rows.iter().flat_map(|(_, cells)| cells.values()).flatten();
    let any = |is: fn(&Mark) -> bool| all().any(is);
    let mut parts = vec!["w: sent, r: polled"];
    if any(|mark| matches!(mark, Mark::Read(_, Some(_)))) {
        parts.push("#2: second in its poll");
    }
    if any(|mark| matches!(mark, Mark::Held(..))) {
        parts.push("(e2): on a replica, from leader epoch 2");
    }
    if any(|mark| matches!(mark, Mark::Watermark)) {
        parts.push("hw: high watermark");
    }
    if any(|mark| matches!(mark, Mark::Committed | Mark::Fetched)) {
        parts.push("committed, fetched: the group's offset");
    }
    format!("{}; time runs down, offsets run across", parts.join(", "))
}

/// The columns that a range of offsets covers.
fn columns_of(places: &[Position], from: i64, to: i64) -> (usize, usize) {
    let at = |offset: i64| places.partition_point(|&place| place < Position::Offset(offset));
    (at(from), at(to))
}

/// The keys that a finding is about, the messages that it names, and their offsets.
fn focus(history: &History, facts: &Facts, detail: &Json) -> Vec<Focus> {
    let mut by_key: BTreeMap<KeyId, BTreeSet<i64>> = BTreeMap::new();
    let mut messages: BTreeMap<KeyId, Vec<Value>> = BTreeMap::new();
    let mut order: Vec<KeyId> = Vec::new();
    let mut note = |key: KeyId, values: &[&Json]| {
        let values = values
            .iter()
            .filter_map(|value| history.values().find(value));
        messages.entry(key).or_default().extend(values);
    };
    let mut about = |key: KeyId| {
        if !order.contains(&key) {
            order.push(key);
        }
    };
    let one = detail
        .get("key")
        .or_else(|| detail.get("steps")?.get(0)?.get("key"));
    if let Some(key) = one.and_then(|key| history.keys().find(&in_words(key))) {
        about(key);
        let named = offsets_named(detail);
        let values = ["value", "values", "skipped"];
        let values = values.iter().filter_map(|field| detail.get(*field));
        let values: Vec<&Json> = values.flat_map(each).collect();
        note(key, &values);
        let of_key = by_key.entry(key).or_default();
        of_key.extend(named);
        of_key.extend(places_of(facts, key, &values));
        if of_key.is_empty() {
            of_key.extend(places_in(history, key, detail));
        }
    }
    let unseen = detail.get("messages").and_then(Json::as_object);
    for (name, values) in unseen.into_iter().flatten() {
        let Some(key) = history.keys().find(name) else {
            continue;
        };
        about(key);
        let values: Vec<&Json> = each(values).collect();
        note(key, &values);
        let places = places_of(facts, key, &values);
        by_key.entry(key).or_default().extend(places);
    }
    for field in ["visible", "missing"] {
        for pair in detail.get(field).into_iter().flat_map(each) {
            let (Some(name), Some(value)) = (pair.get(0), pair.get(1)) else {
                continue;
            };
            let Some(key) = history.keys().find(&in_words(name)) else {
                continue;
            };
            about(key);
            note(key, &[value]);
            let places = places_of(facts, key, &[value]);
            by_key.entry(key).or_default().extend(places);
        }
    }
    let several = order.len() > 1;
    let with = order.into_iter().map(|key| Focus {
        key,
        offsets: by_key.remove(&key).unwrap_or_default(),
        messages: messages.remove(&key).unwrap_or_default(),
    });
    // Among several keys, keep one without offsets: that absence is the anomaly.
    with.filter(|focus| several || !focus.offsets.is_empty())
        .collect()
}

fn each(field: &Json) -> impl Iterator<Item = &Json> {
    let (list, one) = match field {
        Json::Array(all) => (&all[..], None),
        one => (&[][..], Some(one)),
    };
    list.iter().take(8).chain(one)
}

fn offsets_named(detail: &Json) -> Vec<i64> {
    let mut fields = vec!["offset", "offsets", "passed-by", "high-watermark", "end"];
    if detail.get("field").is_some() || detail.get("group").is_some() {
        fields.extend(["from", "to"]);
    }
    let named = fields.into_iter();
    named
        .flat_map(|field| crate::explain::steps::numbers(detail.get(field)))
        .collect()
}

/// The offsets of these messages.
fn places_of(facts: &Facts, key: KeyId, values: &[&Json]) -> Vec<i64> {
    let of_key = facts.key(key);
    let table = facts.history.values();
    let is_named = |value: Value| values.iter().any(|&v| *v == table.json(value));
    let messages = of_key.messages.iter();
    let placed = messages.filter(|message| of_key.first(message) != NONE);
    placed
        .filter(|message| is_named(message.value))
        .flat_map(|message| [of_key.first(message), of_key.last(message)])
        .map(|index| of_key.log.offsets.at(index))
        .collect()
}

/// The offsets that the finding's operations observed, for findings that name nothing else.
fn places_in(history: &History, key: KeyId, detail: &Json) -> Vec<i64> {
    let named = crate::explain::steps::numbers(detail.get("ops"));
    let ops = history.iter().filter(|(_, op)| named.contains(&op.index));
    let places = ops.flat_map(|(id, _)| marks(history, key, id).into_keys());
    let known = places.filter_map(Position::offset);
    known.take(COLUMNS / 2).collect()
}

/// The operations that a finding names, then others while there is room. Those that read or skipped
/// the finding's offsets come before those that only came close. Polls of a full read are included
/// only if they returned an offset that is shown.
fn rows(history: &History, focus: &Focus, named: &[i64]) -> Vec<Marked> {
    let key = focus.key;
    let first = focus.offsets.first().copied().unwrap_or(0);
    let near = first.saturating_sub(AROUND)..=first.saturating_add(AROUND);
    let shown = |offset: i64| near.contains(&offset) || focus.offsets.contains(&offset);
    let mut kept: Vec<Marked> = Vec::new();
    let mut others: Vec<(u8, Marked)> = Vec::new();
    let of_passes = polls_of_passes(history).into_values().flatten();
    let of_passes: BTreeSet<OpId> = of_passes.collect();
    for (id, op) in history.iter() {
        let mut is_named = named.contains(&op.index);
        if !is_named && !op.function.is_data() {
            continue;
        }
        let mut cells = marks(history, key, id);
        let is_shown =
            |place: &Position| matches!(place, Position::Offset(offset) if shown(*offset));
        is_named &= !of_passes.contains(&id) || cells.keys().any(is_shown);
        cells.retain(|place, marks| match place {
            Position::Offset(offset) => is_named || shown(*offset),
            // Show a message with an unknown offset only if the finding is about it.
            Position::Unknown => {
                let mut values = marks.iter().filter_map(Mark::value);
                values.any(|value| focus.messages.contains(&value))
            }
        });
        if is_named && kept.len() < ROWS {
            kept.push((id, cells));
        } else if !cells.is_empty() {
            others.push((rank(&cells, &focus.offsets), (id, cells)));
            // Keep the best so far, and the earliest among equals.
            if others.len() > 64 * OTHERS {
                others.sort_by_key(|&(rank, _)| rank);
                others.truncate(OTHERS);
            }
        }
    }
    others.sort_by_key(|&(rank, _)| rank);
    let room = (ROWS - kept.len()).min(OTHERS);
    kept.extend(others.into_iter().take(room).map(|(_, marked)| marked));
    kept.retain(|(id, cells)| !cells.is_empty() || concerns(history, *id, key));
    kept.sort_by_key(|&(id, _)| history.op(id).completed.seq);
    kept
}

/// An operation's relevance: 0 if it observed or skipped one of the finding's offsets, 1 if it only
/// came close.
fn rank(cells: &BTreeMap<Position, Vec<Mark>>, focus_offsets: &BTreeSet<i64>) -> u8 {
    let offsets = cells.keys().filter_map(|place| place.offset());
    let (first, last) = (offsets.clone().min(), offsets.max());
    let past = first.zip(last).is_some_and(|(first, last)| {
        let mut within = focus_offsets.range(first..=last);
        within.next().is_some()
    });
    u8::from(!past && !cells.contains_key(&Position::Unknown))
}

/// Whether an operation involves a key, even without observing an offset of it.
fn concerns(history: &History, id: OpId, key: KeyId) -> bool {
    let op = history.op(id);
    let is_offset_op = matches!(
        op.function,
        Function::CommitOffsets | Function::FetchOffsets
    );
    let mut runs = history.runs(op).iter();
    runs.any(|run| run.key == key) || span(history, id, key).is_some() || is_offset_op
}

/// The at most [`COLUMNS`] positions nearest to the focus.
fn nearest(places: &BTreeSet<Position>, focus: &BTreeSet<i64>) -> Vec<Position> {
    let far = |place: &Position| match place {
        Position::Offset(offset) => {
            let focus = focus.iter();
            focus
                .map(|focus_offsets| focus_offsets.abs_diff(*offset))
                .min()
                .unwrap_or(0)
        }
        // One column for all unknown offsets.
        Position::Unknown => 1,
    };
    let mut chosen: Vec<Position> = places.iter().copied().collect();
    chosen.sort_by_key(far);
    chosen.truncate(COLUMNS);
    chosen.sort_unstable();
    chosen
}

fn cell(history: &History, marks: &[Mark], expected: Option<&Value>) -> Cell {
    let differs = |mark: &Mark| {
        let value = mark.value();
        value.is_some_and(|value| expected.is_some_and(|known| *known != value))
    };
    let ink = match marks[0] {
        _ if marks.iter().any(differs) => Ink::Alarm,
        Mark::Sent(_) => Ink::Series(0),
        Mark::Read(..) | Mark::Held(..) => Ink::Read,
        Mark::Watermark | Mark::Committed | Mark::Fetched => Ink::Muted,
    };
    let shown = marks.iter().map(|mark| mark.words(history));
    Cell {
        text: shown.collect::<Vec<_>>().join(" "),
        ink,
    }
}

/// A picture of only the name, for findings that involve no message.
fn name_only(name: &str) -> Scene {
    let mut scene = Scene::new((640.0, 90.0), name.to_owned());
    background(&mut scene);
    scene.words((24.0, 38.0), name, TextStyle::TITLE.sized(16.0));
    let why = "This finding involves no offset, so there is nothing to draw.";
    scene.words((24.0, 62.0), why, TextStyle::SMALL.sized(12.0));
    scene
}
