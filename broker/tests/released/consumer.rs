//! Reads whole records, with their keys and headers, from batches in any codec.

use broker_base::records::codec::Codec;
use broker_base::records::parse::UNPACKED_MAX;
use bytes::Bytes;
use kafka_protocol::records::{Compression, Record, RecordBatchDecoder};

use crate::support::client::Client;
use crate::support::reader::{ALL, EARLIEST, LATEST};
use crate::support::requests::fetch_request;

/// The project builds kafka-protocol without its codecs.
fn decompress(packed: &mut Bytes, compression: Compression) -> anyhow::Result<Bytes> {
    let codec = Codec::of(compression as i16).expect("a known codec");
    let mut room = UNPACKED_MAX;
    let plain = codec.unpack(packed, &mut room)?;
    Ok(Bytes::copy_from_slice(&plain))
}

/// Reads a partition as a `read_uncommitted` consumer does.
pub fn read_partition(client: &mut Client, topic: &str, partition: i32) -> Vec<Record> {
    // A new leader reports the latest offset only once its high watermark has recovered.
    client.offset(topic, partition, LATEST);
    let start = client.offset(topic, partition, EARLIEST);
    // No stored partition is larger than one response.
    let page = client.fetch_page(&fetch_request(topic, partition, start, ALL));
    let mut bytes = page.records.unwrap_or_default();
    let mut records = Vec::new();
    while !bytes.is_empty() {
        let batch =
            RecordBatchDecoder::decode_with_custom_compression(&mut bytes, Some(decompress));
        records.extend(batch.expect("a sound batch").records);
    }
    records.retain(|record| !record.control && record.offset >= start);
    records
}

/// Returns a line `PARTITION OFFSET VALUE` for each record of the topic, sorted as text.
pub fn read_topic(client: &mut Client, topic: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for partition in client.describe(1, topic).partitions {
        let index = partition.partition_index;
        for record in read_partition(client, topic, index) {
            lines.push(format!("{index} {} {}", record.offset, value(&record)));
        }
    }
    lines.sort();
    lines
}

/// Formats each record of a topic that has one partition.
pub fn read_as<T>(client: &mut Client, topic: &str, format: fn(&Record) -> T) -> Vec<T> {
    assert_eq!(client.describe(1, topic).partitions.len(), 1, "{topic}");
    let records = read_partition(client, topic, 0);
    records.iter().map(format).collect()
}

fn field_text(field: Option<&Bytes>) -> String {
    String::from_utf8_lossy(field.map_or(b"null", |bytes| bytes)).into_owned()
}

pub fn key(record: &Record) -> String {
    field_text(record.key.as_ref())
}

pub fn value(record: &Record) -> String {
    field_text(record.value.as_ref())
}

/// Returns `KEY=VALUE`, followed by each header in the same form.
pub fn whole(record: &Record) -> String {
    let mut line = format!("{}={}", key(record), value(record));
    for (name, content) in &record.headers {
        line += &format!(" {name}={}", field_text(content.as_ref()));
    }
    line
}
