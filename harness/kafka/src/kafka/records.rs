//! Encodes and decodes the records of a batch ("Message format" in Kafka's documentation).
//!
//! `kafka-protocol` holds headers in a map, which cannot repeat a name, and the reference broker's
//! parser must not check itself. Only the codecs are the broker's.

pub use broker_base::records::codec::Codec;
use bytes::{Buf as _, BufMut as _, Bytes};
use harness_base::record::Record;

use super::batch::{
    ATTRIBUTES, Batch, CHECKSUM, CODEC, HEAD_BYTES, MAGIC, Sequence, TRANSACTIONAL, UNCOUNTED,
};

const LOG_APPEND_TIME: u8 = 1 << 3;
/// No batch of a run comes close to this when it is decompressed.
const UNPACKED_MAX: usize = 64 << 20;

/// A record in a log.
#[derive(Clone, Debug)]
pub struct Stored {
    pub offset: i64,
    /// The create time or the log append time.
    pub timestamp: i64,
    pub leader_epoch: i32,
    pub record: Record<Bytes>,
}

impl Batch {
    /// A batch as a producer sends it. A record without a timestamp gets `now`.
    pub fn encode(
        records: &[Record],
        (sequence, is_transactional): (Sequence, bool),
        codec: Codec,
        now: i64,
    ) -> Bytes {
        let timestamps = || records.iter().map(|it| it.timestamp.unwrap_or(now));
        let (base, count) = (timestamps().next().unwrap_or(now), records.len() as i32);
        let (mut all, mut one) = (Vec::new(), Vec::new());
        for (delta, (record, timestamp)) in (0..).zip(records.iter().zip(timestamps())) {
            one.clear();
            one.push(0);
            put_varint(&mut one, timestamp - base);
            put_varint(&mut one, delta);
            put_field(&mut one, record.key.as_deref());
            put_field(&mut one, record.value.as_deref());
            put_varint(&mut one, record.headers.len() as i64);
            for (name, value) in &record.headers {
                put_field(&mut one, Some(name));
                put_field(&mut one, value.as_deref());
            }
            put_field(&mut all, Some(&one));
        }
        let packed = codec.pack(&all);
        let mut batch = Vec::with_capacity(HEAD_BYTES + packed.len());
        batch.put_i64(0);
        batch.put_i32((HEAD_BYTES - UNCOUNTED + packed.len()) as i32);
        batch.put_i32(-1);
        batch.put_u8(MAGIC);
        batch.put_u32(0);
        batch.put_u16((codec as u8 | if is_transactional { TRANSACTIONAL } else { 0 }).into());
        batch.put_i32(count - 1);
        batch.put_i64(base);
        batch.put_i64(timestamps().max().unwrap_or(now));
        batch.put_i64(sequence.producer);
        batch.put_i16(sequence.epoch);
        batch.put_i32(sequence.first);
        batch.put_i32(count);
        batch.extend_from_slice(&packed);
        let checksum = crc32c::crc32c(&batch[CHECKSUM.end..]);
        batch[CHECKSUM].copy_from_slice(&checksum.to_be_bytes());
        batch.into()
    }

    /// Its records; `None` if its checksum is wrong, or they cannot be decoded.
    pub fn records(&self) -> Option<Vec<Stored>> {
        // An empty batch may still name a codec, although it has nothing to decompress.
        if self.is_empty() {
            return Some(Vec::new());
        }
        let bytes = self.bytes();
        if crc32c::crc32c(&bytes[CHECKSUM.end..]).to_be_bytes() != bytes[CHECKSUM] {
            return None;
        }
        let mut rest = match Codec::of((bytes[ATTRIBUTES] & CODEC).into())? {
            Codec::None => bytes.slice(HEAD_BYTES..),
            codec => (codec
                .unpack(&bytes[HEAD_BYTES..], &mut { UNPACKED_MAX })
                .ok()?)
            .into_owned()
            .into(),
        };
        let count = u32::from_be_bytes(self.at(57));
        (0..count)
            .map(|_| self.decode(field(&mut rest)??))
            .collect()
    }

    fn decode(&self, mut bytes: Bytes) -> Option<Stored> {
        let [base_offset, base_time, max_time] =
            [0, 27, 35].map(|it| i64::from_be_bytes(self.at(it)));
        bytes.try_get_u8().ok()?;
        let created = base_time.wrapping_add(varint(&mut bytes)?);
        let timestamp = (self.bytes()[ATTRIBUTES] & LOG_APPEND_TIME == 0).then_some(created);
        let offset = base_offset.checked_add(varint(&mut bytes)?)?;
        let (key, value) = (field(&mut bytes)?, field(&mut bytes)?);
        let headers =
            (0..varint(&mut bytes)?).map(|_| Some((field(&mut bytes)??, field(&mut bytes)?)));
        let headers = headers.collect::<Option<_>>()?;
        Some(Stored {
            offset,
            timestamp: timestamp.unwrap_or(max_time),
            leader_epoch: self.leader_epoch(),
            record: Record {
                key,
                value,
                headers,
                timestamp,
            },
        })
    }
}

/// A batch of one record without a key, dated 1970.
pub fn batch_of(value: Option<Bytes>) -> Bytes {
    let record = Record {
        value: value.map(Vec::from),
        ..Record::default()
    };
    Batch::encode(&[record], (Sequence::NONE, false), Codec::None, 0)
}

fn put_varint(into: &mut Vec<u8>, number: i64) {
    let mut rest = (number << 1 ^ number >> 63).cast_unsigned();
    while rest >= 0x80 {
        into.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    into.push(rest as u8);
}

fn put_field(into: &mut Vec<u8>, bytes: Option<&[u8]>) {
    put_varint(into, bytes.map_or(-1, |it| it.len() as i64));
    into.extend_from_slice(bytes.unwrap_or_default());
}

fn varint(bytes: &mut Bytes) -> Option<i64> {
    let mut zigzag = 0_u64;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = bytes.try_get_u8().ok()?;
        zigzag |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed());
        }
    }
    None
}

/// The inner `None` is a null field.
fn field(bytes: &mut Bytes) -> Option<Option<Bytes>> {
    match usize::try_from(varint(bytes)?) {
        Ok(length) => (length <= bytes.len()).then(|| Some(bytes.split_to(length))),
        Err(_) => Some(None),
    }
}

#[cfg(test)]
mod tests {
    use harness_base::payload::Identity;
    use harness_base::record::Format;
    use kafka_protocol::records::RecordBatchDecoder;

    use super::*;

    fn encoded(codec: Codec) -> (Vec<Record>, Bytes) {
        let format = Format {
            is_random: true,
            ..Format::default()
        };
        let record = |value| {
            format.record(
                Identity {
                    run: 1,
                    partition: 0,
                    value,
                },
                300,
                5000,
            )
        };
        let records = Vec::from_iter((0..50).map(record));
        let batch = Batch::encode(&records, (Sequence::NONE, false), codec, 0);
        (records, batch)
    }

    #[test]
    fn records_come_back_in_every_codec_unless_a_bit_is_flipped() {
        for (_, codec) in Codec::NAMED {
            let (sent, batch) = encoded(codec);
            let got = Batch::take(&mut batch.clone()).unwrap().records().unwrap();
            assert!(
                got.iter()
                    .map(|it| it.record.borrowed())
                    .eq(sent.iter().map(Record::borrowed))
            );
            let mut damaged = batch.to_vec();
            damaged[100] ^= 1;
            assert!(
                Batch::take(&mut damaged.into())
                    .unwrap()
                    .records()
                    .is_none()
            );
        }
    }

    #[test]
    fn another_decoder_reads_the_same_records() {
        let (sent, mut batch) = encoded(Codec::None);
        let got = RecordBatchDecoder::decode(&mut batch).unwrap().records;
        let got = got
            .iter()
            .map(|it| (it.key.as_deref(), it.value.as_deref(), Some(it.timestamp)));
        assert!(
            got.eq(sent
                .iter()
                .map(|it| (it.key.as_deref(), it.value.as_deref(), it.timestamp)))
        );
    }
}
