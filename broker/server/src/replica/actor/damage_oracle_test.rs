//! A consumer of committed transactions, checked against what was written.

use std::collections::{BTreeMap, BTreeSet};

use broker_base::records::batch::headers;
use broker_base::records::parse;
use broker_base::types::Offset;
use rand::Rng;

use crate::replica::view::Isolation::ReadCommitted;
use crate::replica::view::PartitionView;

/// What was written at one offset.
#[derive(Clone, Debug)]
pub enum Entry {
    /// `key=value`, or `key` for a tombstone. With a producer, it is transactional.
    Record {
        producer: Option<i64>,
        text: String,
    },
    Marker {
        producer: i64,
        committed: bool,
    },
}

impl Entry {
    pub fn draw(rng: &mut impl Rng) -> Self {
        let (producer, key) = (rng.random_range(7..9), rng.random_range('a'..'m'));
        let text = match rng.random_range(0..10) {
            0..3 => {
                return Self::Marker {
                    producer,
                    committed: rng.random(),
                };
            }
            3 => key.to_string(),
            _ => format!("{key}={:0200}", rng.random::<u32>()),
        };
        Self::Record {
            producer: rng.random_bool(0.6).then_some(producer),
            text,
        }
    }
}

pub fn next_sequence(log: &[Entry], id: i64) -> i32 {
    let is_own =
        |it: &&Entry| matches!(it, Entry::Record { producer, .. } if *producer == Some(id));
    i32::try_from(log.iter().filter(is_own).count()).unwrap()
}

/// Each record with its offset, and whether it is committed, if that is decided.
fn outcomes(log: &[Entry]) -> impl Iterator<Item = (Offset, &str, Option<bool>)> {
    let mut next_marker = BTreeMap::from([(None, true)]);
    log.iter()
        .enumerate()
        .rev()
        .filter_map(move |(at, entry)| match entry {
            Entry::Record { producer, text } => Some((
                Offset(at as i64),
                text.as_str(),
                next_marker.get(producer).copied(),
            )),
            Entry::Marker {
                producer,
                committed,
            } => next_marker.insert(Some(*producer), *committed).and(None),
        })
}

pub fn last_stable_offset(log: &[Entry]) -> Offset {
    let open = outcomes(log).filter_map(|(at, _, outcome)| outcome.is_none().then_some(at));
    open.min().unwrap_or(Offset(log.len() as i64))
}

/// One fetch, filtered as Kafka's clients do, and the next offset; `None` for an error.
fn fetch(view: &PartitionView, from: Offset) -> Option<(BTreeMap<Offset, String>, Offset)> {
    view.check_isolation_at(ReadCommitted, from).ok()?;
    let bound = view.bound(ReadCommitted);
    let read = bound.read(from, usize::MAX, true).ok()?;
    let (next, mut bytes) = (read.next_offset, read.into_bytes());
    let (mut listed, mut aborting, mut got) =
        (bound.aborted(from, next), BTreeSet::new(), BTreeMap::new());
    for header in headers(&bytes.clone()).map(Result::unwrap) {
        let batch = bytes.split_to(header.size);
        let begun = listed.extract_if(.., |it| it.first_offset <= header.last_offset());
        aborting.extend(begun.map(|it| it.producer_id));
        if header.is_control() {
            aborting.remove(&header.producer_id);
        } else if !(header.is_transactional() && aborting.contains(&header.producer_id)) {
            let plain = parse::unpack(&header, &batch, &mut { parse::UNPACKED_MAX }).unwrap();
            let keep = |it: parse::Record<'_>| {
                let parts = Vec::from_iter(it.key.into_iter().chain(it.value));
                got.insert(it.offset, String::from_utf8(parts.join(&b'=')).unwrap());
            };
            parse::walk(&header, &plain, keep).unwrap();
        }
    }
    Some((got, next))
}

/// Fetches at `from`, and checks the records against `log`. Returns the next offset.
pub fn consume(view: &PartitionView, from: Offset, log: &[Entry]) -> Option<Offset> {
    let (mut got, next) = fetch(view, from)?;
    // By key, going backwards: whether its latest record is a tombstone that has expired.
    let mut has_expired = BTreeMap::new();
    for (at, text, _) in outcomes(log).filter(|it| it.2 == Some(true)) {
        let (key, read) = (&text[..1], got.remove(&at));
        let is_missing = read.is_none() && (from..next).contains(&at);
        let later = has_expired.get(key).copied();
        assert!(
            !is_missing || later.is_some() || key == text,
            "offset {at} is lost"
        );
        assert!(
            read.is_none() || later != Some(true),
            "offset {at} outlives its tombstone"
        );
        assert!(
            read.is_none_or(|read| read == text),
            "offset {at} has changed"
        );
        has_expired.entry(key).or_insert(is_missing);
    }
    assert!(got.is_empty(), "{:?} are not committed", got.keys());
    Some(next)
}
