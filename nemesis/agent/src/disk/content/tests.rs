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
        ..Lost::default()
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
    let logged = content.changes.iter().flat_map(|it| &it.old);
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
        assert!(content.len() <= 4_096);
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

#[test]
fn a_sector_shows_one_moment_of_its_history() {
    let mut rng = ChaCha8Rng::seed_from_u64(5);
    let mut outcomes = std::collections::BTreeSet::new();
    for _ in 0..200 {
        let mut content = content();
        content.write(0, b"....").unwrap();
        content.synced(content.mark());
        content.write(0, b"a").unwrap();
        content.write(1, b"b").unwrap();
        content.write(0, b"A").unwrap();
        content.lose(Some(&mut rng)).unwrap();
        outcomes.insert(String::from_utf8(all(&content)).unwrap());
    }
    assert_eq!(Vec::from_iter(outcomes), ["....", "Ab..", "a...", "ab.."]);
}

#[test]
fn a_synchronous_write_makes_its_own_sectors_durable_and_no_others() {
    let mut content = content();
    content.write(0, &[1; 2_048]).unwrap();
    content.synced(content.mark());
    content.write(0, &[2; 1_030]).unwrap();
    content.write(1_040, &[3; 10]).unwrap();
    content.write_synced(content.mark());
    content.write(1_050, &[4; 10]).unwrap();
    let lost = content.lose(WHOLE).unwrap();
    let mut expected = [1; 2_048];
    expected[1_024..1_030].fill(2);
    expected[1_040..1_050].fill(3);
    assert_eq!(all(&content), expected);
    assert_eq!((lost.writes, lost.bytes, lost.kept), (2, 1_040, 6));
}

#[test]
fn a_committed_truncation_stays_and_syncs_no_write() {
    let mut content = content();
    content.write(0, b"abcdef").unwrap();
    content.synced(content.mark());
    content.write(1, b"XYZ").unwrap();
    content.set_len(3).unwrap();
    content.write(3, b"new").unwrap();
    content.commit_lengths(content.mark());
    content.lose(WHOLE).unwrap();
    assert_eq!(all(&content), b"abc");
}

#[test]
fn a_write_after_a_truncation_never_survives_beside_what_was_cut() {
    let mut rng = ChaCha8Rng::seed_from_u64(6);
    for _ in 0..100 {
        let mut content = content();
        content.write(0, &[1; 2_048]).unwrap();
        content.synced(content.mark());
        content.set_len(0).unwrap();
        content.write(0, &[2; 1_024]).unwrap();
        content.lose(Some(&mut rng)).unwrap();
        let found = all(&content);
        assert!(!found.contains(&1) || found == [1; 2_048]);
    }
}

#[test]
fn zeros_in_place_of_appended_bytes_are_reported() {
    let mut rng = ChaCha8Rng::seed_from_u64(7);
    let mut reports = 0;
    for _ in 0..100 {
        let mut content = content();
        content.write(0, &[1; 700]).unwrap();
        content.synced(content.mark());
        content.write(700, &[2; 900]).unwrap();
        content.write(1_600, &[3; 900]).unwrap();
        let lost = content.lose(Some(&mut rng)).unwrap();
        assert_eq!(lost.has_left_zeros, all(&content).contains(&0));
        reports += u32::from(lost.has_left_zeros);
    }
    assert!(reports > 10, "{reports}");
}

#[test]
fn data_ends_before_preallocated_zeros() {
    let mut content = content();
    content.set_len(1 << 20).unwrap();
    assert_eq!(content.end_of_data().unwrap(), 0);
    content.write(70_000, b"record").unwrap();
    assert_eq!(content.end_of_data().unwrap(), 70_006);
    content.zero(70_004, 1 << 30).unwrap();
    assert_eq!(content.end_of_data().unwrap(), 70_004);
    assert_eq!(content.len(), 1 << 20);
}
