//! What a power loss leaves of one file.
//!
//! The changes are undone, newest first. On the way, each sector that has reached the disk is
//! copied as it was just after the write that took it there. So a sector shows one moment of its
//! history, and never a later write without an earlier one.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use rand::Rng;

use super::{Change, ChangeKind, Content, Mark, SECTOR};

/// The probability that a sector of a torn write survives. One is drawn for each write, so that
/// whole writes survive and vanish often enough.
const ODDS: [f64; 4] = [0.0, 0.5, 0.9, 1.0];
/// The probability that a file's new length reaches the disk before its data. File systems that do
/// not order the two then show zeros (Pillai et al., "All File Systems Are Not Created Equal",
/// OSDI 2014). Without this, a file of one sector could never be torn.
const LENGTH_SURVIVES: f64 = 0.25;

/// The effect of a power loss on one file or on all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lost {
    /// The number of unsynced changes.
    pub writes: u64,
    /// The number of unsynced bytes.
    pub bytes: u64,
    /// The number of unsynced bytes that survived.
    pub kept: u64,
    /// Whether the file has grown, and has zeros in place of some of the appended bytes.
    pub has_left_zeros: bool,
}

impl Lost {
    pub fn add(&mut self, other: Self) {
        self.writes += other.writes;
        self.bytes += other.bytes;
        self.kept += other.kept;
        self.has_left_zeros |= other.has_left_zeros;
    }
}

/// The parts of a range that lie in one sector each, with the start of that sector.
fn by_sector(range: Range<u64>) -> impl Iterator<Item = (u64, Range<u64>)> {
    let starts = (range.start / SECTOR * SECTOR..range.end).step_by(SECTOR as usize);
    let parts = starts.map(move |at| (at, range.start.max(at)..range.end.min(at + SECTOR)));
    parts.filter(|(_, part)| !part.is_empty())
}

/// The length that synchronous writes have made durable. If a truncation has since cut such a write
/// off, the file still reaches up to the cut.
fn synced_len(changes: &[Change]) -> u64 {
    let is_synced = |change: &&Change| change.kind == ChangeKind::SyncedWrite;
    let ends = changes.iter().filter(is_synced).map(Change::end);
    ends.max().unwrap_or(0)
}

impl Content {
    /// Simulates a power loss: reverts to the synced contents, plus some sectors if `tear` is set.
    pub fn lose(&mut self, mut tear: Option<&mut impl Rng>) -> io::Result<Lost> {
        let unsynced = self.changes.iter();
        let unsynced = unsynced.filter(|change| change.kind != ChangeKind::SyncedWrite);
        let mut lost = Lost {
            writes: unsynced.count() as u64,
            bytes: self.unsynced(),
            ..Lost::default()
        };
        let is_torn = tear.is_some();
        let keeps_length = tear
            .as_mut()
            .is_some_and(|rng| lost.bytes > 0 && rng.random_bool(LENGTH_SURVIVES));
        let kept_len = if keeps_length { self.len } else { 0 };
        let odds = self.draw_odds(tear.as_deref_mut());

        let changes = std::mem::take(&mut self.changes);
        self.discarded += changes.len() as u64;
        let mut survivors = BTreeMap::new();
        let mut cut_sectors = Vec::new();
        let mut lost_ranges = Vec::new();
        for (change, odds) in changes.iter().rev().zip(odds.into_iter().rev()) {
            let sector = change.at / SECTOR * SECTOR;
            if change.kind == ChangeKind::SyncedTruncation && !survivors.contains_key(&sector) {
                cut_sectors.push((sector, self.read(sector, change.at - sector)?));
            }
            for (sector, part) in by_sector(change.at..change.end()) {
                let has_reached_disk = match tear.as_mut() {
                    Some(rng) => rng.random_bool(odds),
                    None => change.kind == ChangeKind::SyncedWrite,
                };
                // A later truncation that is durable may have cut the sector off.
                if has_reached_disk && sector < self.len && !survivors.contains_key(&sector) {
                    survivors.insert(sector, self.read(sector, SECTOR)?);
                }
                match (survivors.contains_key(&sector), change.kind) {
                    (true, ChangeKind::Write) => lost.kept += part.end - part.start,
                    (false, _) if is_torn => lost_ranges.push(part),
                    _ => {}
                }
            }
            self.undo(change)?;
        }

        let durable_len = self.len;
        for (sector, bytes) in survivors {
            self.file.write_all_at(&bytes, sector)?;
            self.len = self.len.max(sector + bytes.len() as u64);
        }
        self.len = self.len.max(kept_len).max(synced_len(&changes));
        self.file.set_len(self.len)?;
        for (sector, bytes) in cut_sectors.into_iter().rev() {
            // A sector that shows the zeros after a cut must also show the writes before that cut.
            if sector + (bytes.len() as u64) < self.len {
                self.file.write_all_at(&bytes, sector)?;
            }
        }
        lost.has_left_zeros = lost_ranges
            .iter()
            .any(|range| range.start.max(durable_len) < range.end.min(self.len));
        Ok(lost)
    }

    /// Draws the probability that the sectors of each change survive. A write can only have reached
    /// the disk after the truncations before it, so those are committed.
    fn draw_odds(&mut self, mut tear: Option<&mut impl Rng>) -> Vec<f64> {
        let draw = |change: &Change| match (change.kind, tear.as_mut()) {
            (ChangeKind::SyncedWrite, _) => 1.0,
            (ChangeKind::Write, Some(rng)) => ODDS[rng.random_range(0..ODDS.len())],
            _ => 0.0,
        };
        let odds = Vec::from_iter(self.changes.iter().map(draw));
        if let Some(last) = odds.iter().rposition(|odds| *odds > 0.0) {
            self.commit_lengths(Mark(self.discarded + last as u64));
        }
        odds[odds.len() - self.changes.len()..].to_vec()
    }

    fn undo(&mut self, change: &Change) -> io::Result<()> {
        // The log omits old bytes that were zero.
        let overwritten = change.end().min(change.old_len).saturating_sub(change.at);
        self.file
            .write_all_at(&vec![0; overwritten as usize], change.at)?;
        for (at, bytes) in &change.old {
            self.file.write_all_at(bytes, *at)?;
        }
        self.file.set_len(change.old_len)?;
        self.len = change.old_len;
        Ok(())
    }
}
