//! Batches as producers send them, for the tests of records and of the log.

use bytes::Bytes;
use proptest::test_runner::{Config as ProptestConfig, RngSeed};

/// Every run generates the same cases; `PROPTEST_RNG_SEED` and `PROPTEST_CASES` override that.
pub fn cases(cases: u32) -> ProptestConfig {
    let set = |name| std::env::var_os(name).is_some();
    let mut config = ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    if !set("PROPTEST_RNG_SEED") {
        config.rng_seed = RngSeed::Fixed(1);
    }
    if !set("PROPTEST_CASES") {
        config.cases = cases;
    }
    config
}

fn varint(out: &mut Vec<u8>, value: i64) {
    let mut zigzag = ((value << 1) ^ (value >> 63)).cast_unsigned();
    while zigzag >= 0x80 {
        out.push(zigzag as u8 | 0x80);
        zigzag >>= 7;
    }
    out.push(zigzag as u8);
}

/// A batch as a producer sends it, one record for each value, a millisecond apart.
pub fn batch_of(values: &[&[u8]], timestamp: i64) -> Bytes {
    let mut records = Vec::new();
    for (delta, value) in values.iter().enumerate() {
        let mut record = vec![0];
        varint(&mut record, delta as i64);
        varint(&mut record, delta as i64);
        varint(&mut record, -1);
        varint(&mut record, value.len() as i64);
        record.extend_from_slice(value);
        varint(&mut record, 0);
        varint(&mut records, record.len() as i64);
        records.extend_from_slice(&record);
    }
    let last = values.len() as i32 - 1;
    let mut summed = Vec::new();
    summed.extend_from_slice(&0i16.to_be_bytes());
    summed.extend_from_slice(&last.to_be_bytes());
    summed.extend_from_slice(&timestamp.to_be_bytes());
    summed.extend_from_slice(&(timestamp + i64::from(last)).to_be_bytes());
    summed.extend_from_slice(&(-1i64).to_be_bytes());
    summed.extend_from_slice(&(-1i16).to_be_bytes());
    summed.extend_from_slice(&(-1i32).to_be_bytes());
    summed.extend_from_slice(&(last + 1).to_be_bytes());
    summed.extend_from_slice(&records);
    let mut out = Vec::new();
    out.extend_from_slice(&0i64.to_be_bytes());
    out.extend_from_slice(&(summed.len() as i32 + 9).to_be_bytes());
    out.extend_from_slice(&(-1i32).to_be_bytes());
    out.push(2);
    out.extend_from_slice(&crc32c::crc32c(&summed).to_be_bytes());
    out.extend_from_slice(&summed);
    Bytes::from(out)
}

/// A unique batch of `count` records of `size` bytes.
pub fn batch(serial: u64, count: usize, size: usize) -> Bytes {
    let value = [&serial.to_be_bytes()[..], &vec![b'v'; size]].concat();
    batch_of(&vec![&value[..]; count.max(1)], 1000 + serial.cast_signed())
}
