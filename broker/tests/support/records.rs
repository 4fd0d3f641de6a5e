//! Record batches, encoded and decoded by kafka-protocol.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::records::{
    Compression, Record, RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};

/// The values in a Fetch response, with their offsets.
pub fn values(data: &PartitionData) -> Vec<(i64, String)> {
    let mut records = data.records.clone().unwrap_or_default();
    let sets = RecordBatchDecoder::decode_all(&mut records).expect("sound batches");
    let records = sets.into_iter().flat_map(|set| set.records);
    records
        .map(|record| {
            let value = record.value.expect("a value").to_vec();
            (record.offset, String::from_utf8(value).expect("text"))
        })
        .collect()
}

/// `count` distinct values.
pub fn numbered(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|at| format!("{prefix}-{at}")).collect()
}

/// One record batch with these values.
pub fn batch(values: &[String]) -> Bytes {
    batch_at(values, 1_000)
}

/// The same, with the timestamps 1,000, 1,001 and so on.
pub fn ascending_batch(values: &[String]) -> Bytes {
    encode(values.iter().map(|it| (None, Some(it.as_str()))), 1_000..)
}

/// The same with one timestamp, in milliseconds since 1970.
pub fn batch_at(values: &[String], timestamp: i64) -> Bytes {
    let records: Vec<_> = values.iter().map(|it| (None, Some(it.as_str()))).collect();
    keyed_batch(&records, timestamp)
}

/// One record batch with these keys and values.
pub fn keyed_batch(records: &[(Option<&str>, Option<&str>)], timestamp: i64) -> Bytes {
    encode(records.iter().copied(), std::iter::repeat(timestamp))
}

fn encode<'a>(
    records: impl Iterator<Item = (Option<&'a str>, Option<&'a str>)>,
    timestamps: impl Iterator<Item = i64>,
) -> Bytes {
    let bytes = |text: &str| Bytes::from(text.to_owned());
    let records: Vec<_> = records
        .zip(timestamps)
        .zip(0..)
        .map(|(((key, value), timestamp), at)| Record {
            transactional: false,
            control: false,
            delete_horizon: false,
            partition_leader_epoch: -1,
            producer_id: -1,
            producer_epoch: -1,
            timestamp_type: TimestampType::Creation,
            offset: i64::from(at),
            // The encoder puts records into one batch whose sequence numbers follow each other.
            sequence: at - 1,
            timestamp,
            key: key.map(bytes),
            value: value.map(bytes),
            headers: Default::default(),
        })
        .collect();
    let mut bytes = BytesMut::new();
    let options = RecordEncodeOptions {
        version: 2,
        compression: Compression::None,
    };
    RecordBatchEncoder::encode(&mut bytes, &records, &options).expect("records encode");
    bytes.freeze()
}

/// The same batch from a producer with this id and epoch, beginning with `sequence`.
pub fn from_producer(batch: &[u8], (id, epoch): (i64, i16), sequence: i32) -> Bytes {
    let mut bytes = batch.to_vec();
    bytes[43..51].copy_from_slice(&id.to_be_bytes());
    bytes[51..53].copy_from_slice(&epoch.to_be_bytes());
    bytes[53..57].copy_from_slice(&sequence.to_be_bytes());
    let crc = crc32c::crc32c(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes.into()
}

/// The same batch from producer 7, beginning with `sequence`.
pub fn idempotent(batch: &[u8], sequence: i32) -> Bytes {
    from_producer(batch, (7, 0), sequence)
}
