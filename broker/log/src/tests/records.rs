//! Tests of the records inside batches: validation, lookup by timestamp, and retention without
//! timestamps.

use std::time::Duration;

use broker_base::records::admission::Admission;
use broker_base::records::batch::{HEADER_LEN, ProducedBatch};
use broker_base::records::codec::{Codec, UnpackError};
use broker_base::types::{LeaderEpoch, Offset, Retention};
use broker_runtime::storage::memory::MemoryStorage;
use kafka_protocol::ResponseError;
use proptest::prelude::*;

use super::support::{batch_of, cases, healthy, produced, take, tp};
use crate::Arrivals;

const ANY: Admission = Admission {
    max_message_bytes: 1 << 20,
    codec: None,
    needs_keys: false,
    append_time: false,
    before_max_ms: i64::MAX,
    after_max_ms: i64::MAX,
};

/// Records with timestamps 1 to 20.
fn twenty() -> ProducedBatch {
    produced(&batch_of(&[&b"value"[..]; 20], 1))
}

/// Validates a batch at time 10.
fn admit(
    rules: Admission,
    batch: &ProducedBatch,
) -> Result<ProducedBatch, (ResponseError, Vec<i32>)> {
    let admitted = rules.admit(batch, 10, &mut (1 << 20));
    admitted.map_err(|refusal| (refusal.error, refusal.culprits))
}

#[test]
fn a_timestamp_lookup_finds_the_record_in_every_codec() {
    for (name, codec) in Codec::NAMED {
        let store = healthy(&MemoryStorage::new());
        let mut log = take(&store, tp(1, 0));
        let codec = Some(codec);
        let batch = admit(Admission { codec, ..ANY }, &twenty()).unwrap();
        assert_eq!(Codec::of(batch.header().compression()), codec);
        log.append(LeaderEpoch(0), &produced(batch.bytes()))
            .unwrap();
        log.advance_log_start(Offset(2), Default::default())
            .unwrap();
        let found = [0, 5, 18, 21].map(|time| {
            let found = log.snapshot().find_timestamp(time, Offset(20)).unwrap();
            found.map(|found| (found.offset.get(), found.timestamp))
        });
        assert_eq!(
            found,
            [Some((2, 3)), Some((4, 5)), Some((17, 18)), None],
            "{name}"
        );
    }
}

#[test]
fn the_largest_time_is_at_the_first_record_that_has_it_and_is_not_deleted() {
    let mut records = twenty().bytes()[HEADER_LEN..].to_vec();
    let each = records.len() / 20;
    for place in [3, 7] {
        // The record's zigzag-encoded timestamp delta.
        records[place * each + 2] = 2 * 49;
    }
    // The header's maximum is still 20.
    let batch = admit(ANY, &twenty().with_codec(Codec::None, &records)).unwrap();
    let store = healthy(&MemoryStorage::new());
    let mut log = take(&store, tp(1, 0));
    log.append(LeaderEpoch(0), &batch).unwrap();
    for (start, expected) in [(0, (3, 50)), (4, (7, 50)), (8, (19, 20))] {
        log.advance_log_start(Offset(start), Default::default())
            .unwrap();
        let found = log.snapshot().max_timestamp(Offset(20)).unwrap().unwrap();
        assert_eq!((found.offset.get(), found.timestamp), expected);
    }
}

#[test]
fn a_rejection_names_the_invalid_records() {
    use ResponseError::{InvalidRecord, InvalidTimestamp, MessageTooLarge};
    let refused = |rules| admit(rules, &twenty()).err();
    assert_eq!(admit(ANY, &twenty()).unwrap().bytes(), twenty().bytes());
    let timely = Admission {
        before_max_ms: 8,
        after_max_ms: 8,
        ..ANY
    };
    assert_eq!(refused(timely), Some((InvalidTimestamp, vec![0, 18, 19])));
    assert_eq!(
        refused(Admission {
            append_time: true,
            ..timely
        }),
        None
    );
    let keyed = Admission {
        needs_keys: true,
        ..ANY
    };
    assert_eq!(refused(keyed), Some((InvalidRecord, (0..20).collect())));
    let small = Admission {
        max_message_bytes: twenty().size() - 1,
        ..ANY
    };
    assert_eq!(refused(small), Some((MessageTooLarge, vec![])));
}

#[test]
fn records_that_are_cut_short_or_too_many_are_refused_in_every_codec() {
    let plain = twenty().bytes().slice(HEADER_LEN..);
    for (name, codec) in Codec::NAMED {
        let packed = codec.pack(&plain);
        for length in 0..packed.len() {
            let cut = codec.unpack(&packed[..length], &mut (1 << 20));
            assert!(cut.as_deref() != Ok(&plain[..]), "{name} at {length}");
        }
        for wrong in [&plain[..plain.len() - 1], &plain.repeat(2), &plain[1..]] {
            let refused = admit(ANY, &twenty().with_codec(codec, wrong)).unwrap_err();
            assert_eq!(refused.0, ResponseError::InvalidRecord, "{name}");
        }
    }
}

#[test]
fn decompression_per_request_is_bounded() {
    let plain = vec![7; 200_000];
    for (name, codec) in &Codec::NAMED[1..] {
        let (packed, mut room) = (codec.pack(&plain), 300_000);
        assert!(
            *codec.unpack(&packed, &mut room).unwrap() == plain,
            "{name}"
        );
        assert_eq!(
            codec.unpack(&packed, &mut room).err(),
            Some(UnpackError::TooLarge(100_000)),
            "{name}"
        );
    }
}

#[test]
fn records_without_a_timestamp_expire_by_arrival_time() {
    let store = healthy(&MemoryStorage::new());
    let mut log = take(&store, tp(1, 0));
    let retention = Retention {
        segment_bytes: 1 << 30,
        segment_ms: 1 << 30,
        retention_bytes: -1,
        retention_ms: 2_500,
    };
    let mut arrivals = Arrivals::default();
    let mut starts = Vec::new();
    for (second, time) in (0..).zip([-1, -1, 5, -1, -1, -1, -1]) {
        log.append(LeaderEpoch(0), &produced(&batch_of(&[b"v"], time)))
            .unwrap();
        let old = arrivals.note(&retention, Duration::from_secs(second), log.written_end());
        starts.push(log.snapshot().start_after_untimestamped(old).get());
    }
    assert_eq!(starts, [0, 0, 0, 1, 2, 2, 2]);
}

proptest! {
    #![proptest_config(cases(2000))]

    #[test]
    fn damaged_records_never_panic(codec in 0..5usize, at: prop::sample::Index, byte: u8) {
        let (codec, batch) = (Codec::NAMED[codec].1, twenty());
        let mut packed = codec.pack(&batch.bytes()[HEADER_LEN..]);
        *at.get_mut(&mut packed) = byte;
        if let Ok(plain) = codec.unpack(&packed, &mut 10_000) {
            let mut count = 0;
            let walked = broker_base::records::parse::walk(batch.header(), &plain, |_| count += 1);
            prop_assert!(walked.is_err() || count == 20);
        }
    }
}
