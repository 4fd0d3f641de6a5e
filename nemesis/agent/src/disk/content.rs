//! The contents of one file, with an undo log of unsynced changes.
//!
//! Each change is applied immediately and logs the old bytes. An fsync discards the earlier
//! entries, and so does periodic writeback. A power loss undoes the remaining entries, newest
//! first. A torn one then restores some of the written sectors, and perhaps the length.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use rand::Rng;

/// The sector size. Each sector of a write reaches the disk entirely or not at all.
const SECTOR: u64 = 512;
/// The probability that a sector of a torn write survives. One is drawn for each write, so that
/// whole writes survive and vanish often enough.
const ODDS: [f64; 4] = [0.0, 0.5, 0.9, 1.0];
/// The probability that a file's new length reaches the disk before its data. File systems that do
/// not order the two then show zeros (Pillai et al., "All File Systems Are Not Created Equal",
/// OSDI 2014). Without this, a file of one sector could never be torn.
const LENGTH_SURVIVES: f64 = 0.25;

/// The undo log is filled in blocks of this size.
static ZEROS: [u8; 1 << 16] = [0; 1 << 16];

/// An undo log entry: the state before one change.
#[derive(Debug)]
struct Note {
    at: u64,
    /// The number of bytes written; 0 if only the length changed.
    wrote: u64,
    /// How many bytes from `at` on it has replaced or cut.
    replaced: u64,
    /// Those of them that were not zero, with their positions. Kafka cuts megabytes of holes from
    /// each of its index files.
    old: Vec<(u64, Vec<u8>)>,
    old_len: u64,
    made: Instant,
}

/// The effect of a power loss on one file or on all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lost {
    /// The number of unsynced changes.
    pub writes: u64,
    /// The number of unsynced bytes.
    pub bytes: u64,
    /// The number of unsynced bytes that survived.
    pub kept: u64,
}

impl Lost {
    pub fn add(&mut self, other: Self) {
        self.writes += other.writes;
        self.bytes += other.bytes;
        self.kept += other.kept;
    }
}

/// A file and its undo log.
#[derive(Debug)]
pub struct Content {
    file: Arc<File>,
    len: u64,
    notes: Vec<Note>,
    /// The number of undo entries discarded so far.
    voided: u64,
    pub changed: SystemTime,
}

/// The position in the undo log at which an fsync began.
#[derive(Clone, Copy, Debug)]
pub struct Mark(u64);

impl Content {
    /// An empty file.
    pub fn new(file: File) -> Self {
        Self {
            file: Arc::new(file),
            len: 0,
            notes: Vec::new(),
            voided: 0,
            changed: SystemTime::now(),
        }
    }

    pub fn len(&self) -> u64 {
        self.len
    }

    /// The backing file.
    pub fn file(&self) -> Arc<File> {
        self.file.clone()
    }

    /// The number of bytes written but not yet durable.
    pub fn unsynced(&self) -> u64 {
        self.notes.iter().map(|note| note.wrote).sum()
    }

    pub fn read(&self, at: u64, size: u64) -> io::Result<Vec<u8>> {
        let size = size.min(self.len.saturating_sub(at));
        let mut bytes = vec![0; usize::try_from(size).map_err(io::Error::other)?];
        self.file.read_exact_at(&mut bytes, at)?;
        Ok(bytes)
    }

    pub fn write(&mut self, at: u64, bytes: &[u8]) -> io::Result<()> {
        let wrote = bytes.len() as u64;
        self.note(at, wrote, wrote)?;
        self.file.write_all_at(bytes, at)?;
        self.len = self.len.max(at + wrote);
        Ok(())
    }

    pub fn set_len(&mut self, len: u64) -> io::Result<()> {
        self.note(len, 0, u64::MAX)?;
        self.file.set_len(len)?;
        self.len = len;
        Ok(())
    }

    /// Logs up to `size` bytes from `at` on.
    fn note(&mut self, at: u64, wrote: u64, size: u64) -> io::Result<()> {
        let (old_len, mut old) = (self.len, Vec::new());
        let replaced = size.min(old_len.saturating_sub(at));
        for from in (at..at + replaced).step_by(ZEROS.len()) {
            let mut block = self.read(from, (at + replaced - from).min(ZEROS.len() as u64))?;
            if block != ZEROS[..block.len()] {
                block.truncate(block.iter().rposition(|it| *it != 0).map_or(0, |it| it + 1));
                block.shrink_to_fit();
                old.push((from, block));
            }
        }
        self.notes.push(Note {
            at,
            wrote,
            replaced,
            old,
            old_len,
            made: Instant::now(),
        });
        self.changed = SystemTime::now();
        Ok(())
    }

    /// Returns the mark for an fsync that begins now.
    pub fn mark(&self) -> Mark {
        Mark(self.voided + self.notes.len() as u64)
    }

    /// Completes the fsync that began at `mark`.
    pub fn synced(&mut self, mark: Mark) {
        let void = mark.0.saturating_sub(self.voided);
        let void = void.min(self.notes.len() as u64);
        self.notes.drain(..void as usize);
        self.voided += void;
    }

    /// Periodic writeback. As in Linux, the whole file is written once its oldest change is at
    /// least `expire` old.
    pub fn write_back(&mut self, now: Instant, expire: Duration) {
        let oldest = self.notes.first().map(|note| note.made);
        if oldest.is_some_and(|made| now.saturating_duration_since(made) >= expire) {
            self.synced(self.mark());
        }
    }

    /// Simulates a power loss: reverts to the synced contents, plus some sectors if `tear` is set.
    pub fn lose(&mut self, tear: Option<&mut impl Rng>) -> io::Result<Lost> {
        let notes = std::mem::take(&mut self.notes);
        self.voided += notes.len() as u64;
        let mut lost = Lost {
            writes: notes.len() as u64,
            bytes: notes.iter().map(|note| note.wrote).sum(),
            kept: 0,
        };
        let mut kept = Vec::new();
        let mut kept_len = 0;
        if let Some(rng) = tear {
            kept = self.survivors(&notes, rng)?;
            if lost.bytes > 0 && rng.random_bool(LENGTH_SURVIVES) {
                kept_len = self.len;
            }
        }
        for note in notes.iter().rev() {
            // What a truncation has cut comes back as a hole.
            let overwritten = note.replaced.min(note.wrote) as usize;
            self.file.write_all_at(&vec![0; overwritten], note.at)?;
            for (at, bytes) in &note.old {
                self.file.write_all_at(bytes, *at)?;
            }
            self.file.set_len(note.old_len)?;
            self.len = note.old_len;
        }
        for (at, bytes) in kept {
            self.file.write_all_at(&bytes, at)?;
            self.len = self.len.max(at + bytes.len() as u64);
            lost.kept += bytes.len() as u64;
        }
        if self.len < kept_len {
            self.file.set_len(kept_len)?;
            self.len = kept_len;
        }
        Ok(lost)
    }

    /// Draws the written sectors, or parts of sectors, that reached the disk.
    fn survivors(&self, notes: &[Note], rng: &mut impl Rng) -> io::Result<Vec<(u64, Vec<u8>)>> {
        let mut kept = Vec::new();
        for note in notes {
            let odds = ODDS[rng.random_range(0..ODDS.len())];
            let (mut at, end) = (note.at, note.at + note.wrote);
            while at < end {
                let next = ((at / SECTOR + 1) * SECTOR).min(end);
                let has_reached_disk = rng.random_bool(odds);
                // A later truncation may have cut the sector off, and left nothing to keep.
                if has_reached_disk && at < self.len {
                    kept.push((at, self.read(at, next - at)?));
                }
                at = next;
            }
        }
        Ok(kept)
    }

    /// Silently flips one bit, without an undo entry.
    pub fn flip(&mut self, at: u64, bit: u8) -> io::Result<()> {
        let mut byte = self.read(at, 1)?;
        if let Some(byte) = byte.first_mut() {
            *byte ^= 1 << (bit % 8);
        }
        self.file.write_all_at(&byte, at)
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand_chacha::ChaCha8Rng;

    use super::*;

    const WHOLE: Option<&mut ChaCha8Rng> = None;

    fn content() -> Content {
        Content::new(tempfile::tempfile().unwrap())
    }

    fn all(content: &Content) -> Vec<u8> {
        content.read(0, u64::MAX).unwrap()
    }

    #[test]
    fn what_was_synced_stays_and_the_rest_goes_in_order() {
        let mut content = content();
        content.write(0, b"abcdef").unwrap();
        let mark = content.mark();
        content.write(2, b"XY").unwrap();
        content.synced(mark);
        content.set_len(3).unwrap();
        content.write(5, b"tail").unwrap();
        assert_eq!(all(&content), b"abX\0\0tail");
        assert_eq!(content.unsynced(), 6);
        let lost = content.lose(WHOLE).unwrap();
        let told = Lost {
            writes: 3,
            bytes: 6,
            kept: 0,
        };
        assert_eq!((all(&content).as_slice(), lost), (&b"abcdef"[..], told));
        // An fsync that was in progress no longer makes anything durable.
        content.write(0, b"Z").unwrap();
        content.synced(mark);
        content.lose(WHOLE).unwrap();
        assert_eq!(
            (all(&content).as_slice(), content.len()),
            (&b"abcdef"[..], 6)
        );
    }

    #[test]
    fn holes_take_no_memory_and_come_back_as_zeros() {
        let mut content = content();
        content.write(0, b"head").unwrap();
        content.write(3 << 20, b"a\0b").unwrap();
        content.set_len(10 << 20).unwrap();
        content.synced(content.mark());
        let before = all(&content);
        content.write(1 << 20, b"in a hole").unwrap();
        content.set_len(2).unwrap();
        content.write(5 << 20, b"beyond").unwrap();
        let logged = content.notes.iter().flat_map(|it| &it.old);
        assert!(logged.map(|it| it.1.capacity()).sum::<usize>() < 3 * ZEROS.len());
        content.lose(WHOLE).unwrap();
        assert!(all(&content) == before);
    }

    #[test]
    fn a_file_is_written_back_whole_once_its_oldest_change_is_old_enough() {
        let expire = Duration::from_secs(30);
        let mut content = content();
        content.write(0, b"old").unwrap();
        let now = Instant::now();
        content.write_back(now + expire / 2, expire);
        assert_eq!(content.unsynced(), 3);
        content.write(3, b"new").unwrap();
        content.write_back(now + expire, expire);
        assert_eq!(content.unsynced(), 0);
        // The next change waits for the full time again.
        content.write(6, b"next").unwrap();
        content.write_back(now + expire / 2, expire);
        content.lose(WHOLE).unwrap();
        assert_eq!(all(&content), b"oldnew");
    }

    #[test]
    fn of_a_torn_write_some_sectors_are_there_and_nothing_that_nobody_wrote() {
        let mut rng = ChaCha8Rng::seed_from_u64(3);
        let (mut whole, mut partly, mut none) = (0, 0, 0);
        for _ in 0..100 {
            let mut content = content();
            content.write(0, &[1; 1_000]).unwrap();
            content.synced(content.mark());
            content.write(700, &[2; 2_000]).unwrap();
            let lost = content.lose(Some(&mut rng)).unwrap();
            let found = all(&content);
            assert_eq!(found[..700], [1; 700]);
            let known = |byte: &u8| [0, 1, 2].contains(byte);
            assert!(found.len() >= 1_000 && found.len() <= 2_700 && found.iter().all(known));
            let kept = found.iter().filter(|byte| **byte == 2).count() as u64;
            assert_eq!((lost.writes, lost.bytes, lost.kept), (1, 2_000, kept));
            match kept {
                0 => none += 1,
                2_000 => whole += 1,
                _ => partly += 1,
            }
        }
        assert!(
            whole > 5 && partly > 5 && none > 5,
            "{whole} {partly} {none}"
        );
    }

    /// Kafka writes to a preallocated index, and trims it when the segment rolls.
    #[test]
    fn a_torn_file_that_was_truncated_can_be_read_to_its_end() {
        let mut rng = ChaCha8Rng::seed_from_u64(3);
        for _ in 0..100 {
            let mut content = content();
            content.write(0, &[1; 4_096]).unwrap();
            content.set_len(24).unwrap();
            content.lose(Some(&mut rng)).unwrap();
            assert_eq!(all(&content).len() as u64, content.len());
            assert!(content.len() <= 24);
        }
    }

    #[test]
    fn a_torn_file_of_one_sector_is_whole_or_empty_or_has_only_its_length() {
        let mut rng = ChaCha8Rng::seed_from_u64(4);
        let outcomes = std::collections::BTreeSet::from_iter((0..100).map(|_| {
            let mut content = content();
            content.write(0, b"ab").unwrap();
            content.lose(Some(&mut rng)).unwrap();
            all(&content)
        }));
        assert_eq!(Vec::from_iter(outcomes), [&b""[..], b"\0\0", b"ab"]);
    }

    #[test]
    fn one_bit_changes_and_stays_changed() {
        let mut content = content();
        content.write(0, &[0; 9]).unwrap();
        content.synced(content.mark());
        content.flip(4, 3).unwrap();
        content.lose(WHOLE).unwrap();
        assert_eq!(all(&content), [0, 0, 0, 0, 8, 0, 0, 0, 0]);
    }
}
