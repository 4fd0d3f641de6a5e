//! What producers, each consumer and each replica observed around one offset.
//!
//! This table explains a lost, replaced or duplicated message at a glance: offsets are columns,
//! observers are rows, and an empty or differing cell stands out.

use checker_analysis::facts::acknowledged;
use checker_history::Record;
use std::collections::BTreeMap;

use checker_analysis::expected::expected_messages;
use checker_base::text::{clip, in_words};
use checker_history::{Function, History, KeyId, Outcome, Process, RunKind, Value};

use super::ended;

/// Offsets shown on each side of the one in question.
const AROUND: i64 = 5;
/// The most consumers in one table.
const READERS: usize = 10;
/// The maximum number of offsets examined in one pass.
pub const PLACES: usize = 256;

/// An offset of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyOffset {
    /// The key.
    pub key: KeyId,
    /// The offset.
    pub offset: i64,
}

/// What one observer saw at one offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cell {
    /// It has no information about the offset.
    Silent,
    /// It saw nothing there, but saw records on both sides.
    Absent,
    /// The message that belongs there ([`expected_messages`]). A replica also has its leader epoch.
    Message(String),
    /// Another message, or several.
    Other(String),
}

/// One observer's row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrderRow {
    /// The observer.
    pub who: String,
    /// By offset.
    pub cells: Vec<Cell>,
}

/// The neighbourhood of one offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Order {
    /// The offsets, in order.
    pub offsets: Vec<i64>,
    /// The offset in question.
    pub focus: i64,
    /// One row per observer.
    pub rows: Vec<OrderRow>,
}

/// An observer. Producers sort first, then consumers by phase, then replicas.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Who {
    Acknowledged,
    Reader(i64, String),
    Replica(i64),
}

/// One observer's values by offset, and the offset range that it covered.
#[derive(Default)]
struct Seen {
    values: BTreeMap<i64, Vec<Value>>,
    /// The leader epochs of a replica's records.
    epochs: BTreeMap<i64, i64>,
    low: Option<i64>,
    high: Option<i64>,
}

impl Seen {
    fn look(&mut self, offset: i64) {
        self.low = Some(self.low.map_or(offset, |low| low.min(offset)));
        self.high = Some(self.high.map_or(offset, |high| high.max(offset)));
    }

    fn add(&mut self, offset: i64, value: Value, place: &KeyOffset) {
        self.look(offset);
        if (offset - place.offset).abs() <= AROUND {
            let values = self.values.entry(offset).or_default();
            if !values.contains(&value) && values.len() < 4 {
                values.push(value);
            }
        }
    }
}

type Rows = BTreeMap<Who, Seen>;

/// Builds the tables for all these offsets in one pass over the history.
pub fn orders(history: &History, places: &[KeyOffset], end: i64) -> BTreeMap<KeyOffset, Order> {
    let mut by_key: BTreeMap<KeyId, Vec<(KeyOffset, Rows)>> = BTreeMap::new();
    for place in places.iter().take(PLACES) {
        let of_key = by_key.entry(place.key).or_default();
        if !of_key.iter().any(|(known, _)| known == place) {
            of_key.push((*place, Rows::new()));
        }
    }
    if by_key.is_empty() {
        return BTreeMap::new();
    }
    clients(history, &mut by_key, end);
    for audit in &history.audits {
        for (place, rows) in by_key.get_mut(&audit.key).into_iter().flatten() {
            let mut seen = Seen::default();
            for record in &audit.records {
                seen.add(record.offset, record.value, place);
                if around(*place).contains(&record.offset) && record.epoch >= 0 {
                    seen.epochs.insert(record.offset, record.epoch);
                }
            }
            // A log that was read to its end lacks all that would follow.
            if !audit.is_incomplete() {
                seen.look(audit.log_start.unwrap_or(0) - 1);
                seen.look(i64::MAX);
            }
            rows.insert(Who::Replica(audit.broker), seen);
        }
    }
    let shown = by_key.values().flatten();
    let shown = shown.flat_map(|(place, _)| around(*place).map(|offset| (place.key, offset)));
    let expected = expected_messages(history, shown);
    let orders = by_key.into_values().flatten();
    orders
        .map(|(place, rows)| (place, order(history, place, rows, &expected)))
        .collect()
}

fn clients(history: &History, by_key: &mut BTreeMap<KeyId, Vec<(KeyOffset, Rows)>>, end: i64) {
    for op in history.data_ops() {
        for run in history.runs(op) {
            let Some(places) = by_key.get_mut(&run.key) else {
                continue;
            };
            let who = match run.kind {
                RunKind::Send => Who::Acknowledged,
                RunKind::Poll if op.outcome == Outcome::Ok => {
                    let time = ended(op, end);
                    reader(history, history.process(op.process), time)
                }
                RunKind::Poll
                | RunKind::Assign
                | RunKind::Append
                | RunKind::Read
                | RunKind::ReadUnknown => continue,
            };
            for (place, rows) in places {
                let near = |offset: i64| (offset - place.offset).abs() <= 4 * AROUND;
                let records = history.records(run);
                let seen = match rows.get_mut(&who) {
                    Some(seen) => seen,
                    None => rows.entry(who.clone()).or_default(),
                };
                let is_claim =
                    |record: &&Record| run.kind == RunKind::Poll || acknowledged(op, **record);
                for record in records.iter().filter(is_claim) {
                    match record.offset() {
                        Some(offset) if near(offset) => seen.add(offset, record.value, place),
                        Some(offset) => seen.look(offset),
                        None => {}
                    }
                }
            }
        }
    }
}

/// A consumer in one phase of the run. Rereading after a restart counts as a new observer.
fn reader(history: &History, who: Process, time: i64) -> Who {
    let who = who.name_in(Function::Poll);
    let phases = &history.phases;
    let at = phases.partition_point(|phase| phase.at.time <= time);
    let phase = at.checked_sub(1).map(|at| &phases[at]);
    let name = match phase {
        Some(phase) => format!("{who} · {}", clip(&phase.name, 24)),
        None => who,
    };
    Who::Reader(phase.map_or(-1, |phase| phase.at.time), name)
}

/// The offsets that a table shows.
fn around(place: KeyOffset) -> std::ops::RangeInclusive<i64> {
    (place.offset - AROUND).max(0)..=place.offset + AROUND
}

fn order(
    history: &History,
    place: KeyOffset,
    rows: Rows,
    expected: &BTreeMap<(KeyId, i64), Value>,
) -> Order {
    let offsets: Vec<i64> = around(place).collect();
    let column =
        |offset: &i64| Column::of(&rows, *offset, expected.get(&(place.key, *offset)).copied());
    let columns: Vec<Column> = offsets.iter().map(column).collect();
    let mut readers = 0;
    let of_interest = |(who, seen): &(&Who, &Seen)| match who {
        Who::Reader(..) if seen.low > Some(place.offset) || seen.values.is_empty() => false,
        Who::Reader(..) => {
            readers += 1;
            readers <= READERS
        }
        Who::Acknowledged | Who::Replica(_) => true,
    };
    let row = |(who, seen): (&Who, &Seen)| OrderRow {
        who: match who {
            Who::Acknowledged => "acknowledged".to_owned(),
            Who::Reader(_, name) => name.clone(),
            Who::Replica(broker) => format!("replica on broker {broker}"),
        },
        cells: columns
            .iter()
            .map(|column| column.cell(history, who, seen))
            .collect(),
    };
    Order {
        focus: place.offset,
        rows: rows.iter().filter(of_interest).map(row).collect(),
        offsets,
    }
}

/// What belongs at one offset.
struct Column {
    offset: i64,
    value: Option<Value>,
    /// The latest leader epoch in which a replica has stored that value.
    epoch: Option<i64>,
    /// Whether a client has seen a message there. Nobody misses a marker or an aborted record.
    is_owed: bool,
}

impl Column {
    fn of(rows: &Rows, offset: i64, value: Option<Value>) -> Self {
        let holds_it = |seen: &Seen| {
            seen.values
                .get(&offset)
                .zip(value)
                .is_some_and(|(all, value)| all.contains(&value))
        };
        let holders = rows.iter().filter(|(_, seen)| holds_it(seen));
        let epochs = holders
            .clone()
            .filter_map(|(_, seen)| seen.epochs.get(&offset));
        let is_owed = holders
            .clone()
            .any(|(who, _)| !matches!(who, Who::Replica(_)));
        Self {
            offset,
            value,
            epoch: epochs.max().copied(),
            is_owed,
        }
    }

    fn cell(&self, history: &History, who: &Who, seen: &Seen) -> Cell {
        let Some(values) = seen.values.get(&self.offset) else {
            let has_passed = seen.low < Some(self.offset) && seen.high > Some(self.offset);
            let lacks_it = self.is_owed && has_passed && *who != Who::Acknowledged;
            return if lacks_it { Cell::Absent } else { Cell::Silent };
        };
        let word = |value: &Value| match value.is_null() {
            true => "no message".to_owned(),
            false => clip(&in_words(&history.values().json(*value)), 14),
        };
        let epoch = seen.epochs.get(&self.offset).copied();
        let mut text = values.iter().map(word).collect::<Vec<_>>().join(" / ");
        text.extend(epoch.map(|epoch| format!(" · e{epoch}")));
        let agrees =
            values[..] == *self.value.as_slice() && (epoch.is_none() || epoch == self.epoch);
        if agrees {
            Cell::Message(text)
        } else {
            Cell::Other(text)
        }
    }
}
