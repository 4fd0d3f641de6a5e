//! Damage to the files that hold records. It hits data, and not the zeros that a broker has
//! preallocated behind or between its records.

use std::io;
use std::sync::{Arc, Mutex};

use rand::Rng;
use rand::seq::IndexedRandom;

use super::content::{Content, SECTOR};
use super::lock::locked;
use super::protocol::NO_RECORDS;
use super::tree::Tree;

/// The extensions of record files. Metadata files are never corrupted, because nothing replicates
/// them.
const RECORDS: [&str; 2] = [".wal", ".log"];
/// The most bytes that a truncation removes.
const CUT_BYTES_MAX: u64 = 64 << 10;

/// A file that has data.
pub struct RecordFile {
    name: String,
    content: Arc<Mutex<Content>>,
    end_of_data: u64,
}

/// If no file with a known extension has data, the one with the most is taken to hold the records.
pub fn record_files(tree: &Mutex<Tree>) -> io::Result<Vec<RecordFile>> {
    let files = locked(tree).files();
    let mut known = Vec::new();
    let mut others = Vec::new();
    for (name, content) in files {
        let end_of_data = locked(&content).end_of_data()?;
        let file = RecordFile {
            name: name.to_string_lossy().into_owned(),
            content,
            end_of_data,
        };
        match RECORDS.iter().any(|end| file.name.ends_with(end)) {
            _ if end_of_data == 0 => {}
            true => known.push(file),
            false => others.push(file),
        }
    }
    if known.is_empty() {
        known.extend(others.into_iter().max_by_key(|file| file.end_of_data));
    }
    Ok(known)
}

fn no_records() -> io::Error {
    io::Error::other(NO_RECORDS)
}

/// Flips a random bit in one of the files, and says where.
pub fn flip_bit(files: &[RecordFile], rng: &mut impl Rng) -> io::Result<String> {
    let file = files.choose(rng).ok_or_else(no_records)?;
    let mut content = locked(&file.content);
    let mut at = rng.random_range(0..file.end_of_data);
    while at + SECTOR < file.end_of_data && is_empty_sector(&content, at)? {
        at += SECTOR;
    }
    if is_empty_sector(&content, at)? {
        at = file.end_of_data - 1;
    }
    content.flip(at, rng.random_range(0..8))?;
    Ok(format!("{} at {at}", file.name))
}

fn is_empty_sector(content: &Content, within: u64) -> io::Result<bool> {
    let bytes = content.read(within / SECTOR * SECTOR, SECTOR)?;
    Ok(bytes.iter().all(|byte| *byte == 0))
}

/// Truncates the most recently written file, as if the tail of its data had never been synced.
pub fn cut_tail(files: &[RecordFile], rng: &mut impl Rng) -> io::Result<String> {
    let newest = files
        .iter()
        .max_by_key(|file| locked(&file.content).changed);
    let file = newest.ok_or_else(no_records)?;
    let cut = rng.random_range(1..=file.end_of_data.min(CUT_BYTES_MAX));
    let mut content = locked(&file.content);
    content.set_len(file.end_of_data - cut)?;
    let mark = content.mark();
    content.synced(mark);
    Ok(format!("{cut} bytes off {}", file.name))
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;
    use rand_chacha::ChaCha8Rng;

    use super::super::tree::{Node, ROOT};
    use super::*;

    /// A segment as Redpanda writes it, and one that is only preallocated.
    fn preallocated() -> Vec<RecordFile> {
        let mut tree = Tree::new(true, (0, 0));
        for (name, data) in [("1.log", &[7; 1_024][..]), ("2.log", &[])] {
            let mut content = Content::new(tempfile::tempfile().unwrap());
            content.write(0, data).unwrap();
            content.write(8_192, data).unwrap();
            content.set_len(1 << 20).unwrap();
            let node = Node::file(content, 0o600, (0, 0));
            tree.add(ROOT, name.as_ref(), node).unwrap();
        }
        record_files(&Mutex::new(tree)).unwrap()
    }

    #[test]
    fn damage_hits_data_and_not_preallocated_zeros() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let intact_bytes = |files: &[RecordFile]| {
            let bytes = locked(&files[0].content).read(0, 1 << 14).unwrap();
            bytes.into_iter().filter(|byte| *byte == 7).count()
        };
        for _ in 0..20 {
            let files = preallocated();
            assert_eq!(files.len(), 1);
            flip_bit(&files, &mut rng).unwrap();
            assert_eq!(intact_bytes(&files), 2_047);

            let files = preallocated();
            cut_tail(&files, &mut rng).unwrap();
            assert!(intact_bytes(&files) < 2_048);
        }
    }
}
