//! Speeds up parsing of repeated lists by comparing their text.
//!
//! Each read of a growing list returns the previous elements and a few more. So most elements were
//! parsed just before, and comparing their bytes is much faster than parsing them. (Polls of a log
//! are short and start anywhere, so it does not pay off there.)
//!
//! Positions are relative to a piece of the file, and are discarded with it.

use memchr::{memchr_iter, memrchr};

use super::scan::Scanner;
use crate::batch::{Batch, RecentList};
use crate::{KeyId, Record};

/// Parses the integers of a list, through its closing bracket (`true`) or up to the first element
/// that is not plain.
pub(super) fn elements(batch: &mut Batch, scanner: &mut Scanner, key: KeyId) -> bool {
    let (start, text) = (batch.records.len(), scanner.place());
    if let Some(recent) = batch.recent_list(key).filter(|recent| recent.length > 0) {
        let same = same_elements(scanner.piece(), recent, text);
        if same > 0 {
            let elements = memchr_iter(b',', &scanner.piece()[text..text + same]).count() + 1;
            let known = recent.records..recent.records + elements;
            batch.records.extend_from_within(known);
            scanner.pass(same);
            if scanner.eat_exact(b"]") {
                return true;
            }
            scanner.pass(1);
        }
    }
    let (records, values) = (&mut batch.records, &mut batch.values);
    let done = scanner.plain_integers(|integer| {
        records.push(Record {
            offset: Record::NO_OFFSET,
            value: values.integer(integer),
        });
    });
    if done {
        let recent = RecentList {
            text,
            length: scanner.place() - 1 - text,
            records: start,
        };
        batch.remember_list(key, recent);
    }
    done
}

/// The length in bytes of the whole elements that a list shares with the remembered one. A comma or
/// the closing bracket follows them.
fn same_elements(piece: &[u8], recent: RecentList, text: usize) -> usize {
    let same = same(piece, recent.text, text, recent.length);
    let ends = |at: usize| matches!(piece.get(at), Some(b',' | b']'));
    match ends(recent.text + same) && ends(text + same) {
        true => same,
        false => memrchr(b',', &piece[text..text + same]).unwrap_or(0),
    }
}

/// The length of the common prefix of the texts at two positions in the piece, up to `limit`.
#[inline]
fn same(piece: &[u8], one: usize, other: usize, limit: usize) -> usize {
    let eight = |at: usize| {
        let bytes = piece.get(at..)?.first_chunk();
        bytes.map(|&bytes| u64::from_le_bytes(bytes))
    };
    let mut same = 0;
    while same < limit {
        let differ = match (eight(one + same), eight(other + same)) {
            (Some(one), Some(other)) => one ^ other,
            _ => break, // The end of the piece: parsed like anything else.
        };
        if differ != 0 {
            same += differ.trailing_zeros() as usize / 8;
            break;
        }
        same += 8;
    }
    same.min(limit)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use crate::read::read_from;

    #[test]
    fn a_discarded_list_is_not_copied() {
        let event = |list: &str| {
            format!(
                r#"{{"index":1,"time":1,"process":0,"type":"ok","f":"txn","value":[["r",4,{list}]]}}"#
            )
        };
        // White space after a list forces a fallback to the general path.
        let text = [event("[9]"), event("[1,2,3] "), event("[1,2,3,4]")];
        let history = read_from(text.join("\n").as_bytes(), "lists").expect("well formed");
        let last = history.ops().last().expect("a transaction");
        let records = history.records(&history.runs(last)[0]).iter();
        let read: Vec<_> = records
            .filter_map(|record| record.value.as_integer())
            .collect();
        assert_eq!(read, [1, 2, 3, 4]);
    }

    proptest! {
        #[test]
        fn lists_parse_the_same_whatever_was_read_before(
            lists in proptest::collection::vec(
                (0u8..2, proptest::collection::vec(0u32..30, 0..6), any::<bool>()), 1..12),
            spaces in proptest::collection::vec(any::<bool>(), 12),
        ) {
            // Most are states of one growing list, as in real histories.
            let grown = [7, 12, 3, 112, 45, 4, 1_000_000, 11];
            let lists = lists.iter().map(|(key, list, own)| {
                (key, if *own { list.clone() } else { grown[..list.len()].to_vec() })
            });
            let lists: Vec<_> = lists.collect();
            let event = |((key, list), space): (&(&u8, Vec<u32>), &bool)| {
                let space = if *space { " " } else { "" };
                let list = format!("{list:?}").replace(' ', "");
                format!(
                    r#"{{"index":1,"time":1,"process":0,"type":"ok","f":"txn","value":[["r",{key},{list}{space}]]}}"#
                )
            };
            let text: Vec<String> = lists.iter().zip(&spaces).map(event).collect();
            let history = read_from(text.join("\n").as_bytes(), "lists").expect("well formed");
            for (op, (_, list)) in history.ops().iter().zip(&lists) {
                let records = history.records(&history.runs(op)[0]).iter();
                let read: Vec<_> = records.map(|record| record.value.as_integer()).collect();
                let proceed: Vec<_> = list.iter().map(|&value| Some(i64::from(value))).collect();
                prop_assert_eq!(read, proceed);
            }
        }
    }
}
