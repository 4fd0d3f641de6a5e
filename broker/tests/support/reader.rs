//! A `read_committed` consumer, which skips aborted records as Kafka's Java client does.

use std::collections::BTreeSet;

use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::*;
use kafka_protocol::records::RecordBatchDecoder;

use super::client::Client;
use super::producer::{Outcome, outcome};
use super::requests::{fetch_request, list_offsets_request, text, topic_name};

pub const READ_UNCOMMITTED: i8 = 0;
pub const READ_COMMITTED: i8 = 1;
pub const EARLIEST: i64 = -2;
pub const LATEST: i64 = -1;
/// Limits for a fetch: everything, or only the first batch.
pub const ALL: i32 = 1 << 20;
pub const ONE_BATCH: i32 = 1;

/// A `read_committed` fetch that does not wait.
pub fn committed_fetch(topic: &str, index: i32, from: i64, max_bytes: i32) -> FetchRequest {
    fetch_request(topic, index, from, max_bytes).with_isolation_level(READ_COMMITTED)
}

/// The producer id and first offset of each aborted transaction in a response, by offset.
pub fn aborted(data: &PartitionData) -> Vec<(i64, i64)> {
    let listed = data.aborted_transactions.iter().flatten();
    let mut listed: Vec<_> = listed
        .map(|it| (it.producer_id.0, it.first_offset))
        .collect();
    listed.sort_by_key(|(_, first_offset)| *first_offset);
    listed
}

/// The values that a consumer at `position` hands to its application. Advances the position.
pub fn consume(data: &PartitionData, position: &mut i64) -> Vec<String> {
    const ABORT_MARKER: [u8; 4] = [0; 4];
    let mut bytes = data.records.clone().unwrap_or_default();
    let batches = RecordBatchDecoder::decode_all(&mut bytes).expect("sound batches");
    let mut listed = aborted(data).into_iter().peekable();
    let (mut aborting, mut values) = (BTreeSet::new(), Vec::new());
    for record in batches.into_iter().flat_map(|batch| batch.records) {
        while let Some((id, _)) = listed.next_if(|(_, first)| *first <= record.offset) {
            aborting.insert(id);
        }
        let is_aborted = record.transactional && aborting.contains(&record.producer_id);
        if record.control {
            if record.key.as_deref() == Some(&ABORT_MARKER[..]) {
                aborting.remove(&record.producer_id);
            }
        } else if !is_aborted && record.offset >= *position {
            values.push(String::from_utf8(record.value.expect("a value").to_vec()).expect("text"));
        }
        *position = (*position).max(record.offset + 1);
    }
    values
}

/// OffsetFetch for partition 0 of `topic`.
pub fn offset_fetch_request(group: &str, topic: &str) -> OffsetFetchRequest {
    let topic = offset_fetch_request::OffsetFetchRequestTopic::default()
        .with_name(topic_name(topic))
        .with_partition_indexes(vec![0]);
    OffsetFetchRequest::default()
        .with_group_id(text(group).into())
        .with_topics(Some(vec![topic]))
}

impl Client {
    pub fn fetch_page(&mut self, request: &FetchRequest) -> PartitionData {
        let response = self.ask(12, request, |it| it.responses[0].partitions[0].error_code);
        response.expect("a page").responses[0].partitions.remove(0)
    }

    pub fn list_offset(&mut self, topic: &str, index: i32, isolation: i8, timestamp: i64) -> i64 {
        let request = list_offsets_request(topic, index, timestamp).with_isolation_level(isolation);
        let response = self.ask(7, &request, |it| it.topics[0].partitions[0].error_code);
        response.expect("an offset").topics[0].partitions[0].offset
    }

    /// The last stable offset and the high watermark, on which ListOffsets and Fetch must agree.
    #[track_caller]
    pub fn lso_and_hw(&mut self, topic: &str, index: i32) -> (i64, i64) {
        let lso = self.list_offset(topic, index, READ_COMMITTED, LATEST);
        let hw = self.list_offset(topic, index, READ_UNCOMMITTED, LATEST);
        let data = self.fetch_page(&committed_fetch(topic, index, lso, ALL));
        assert_eq!((data.last_stable_offset, data.high_watermark), (lso, hw));
        assert_eq!(data.records.unwrap_or_default().len(), 0, "past the LSO");
        (lso, hw)
    }

    /// Reads from the log start offset to the last stable offset. It does so twice: batch by batch,
    /// most fetches begin in the middle of a transaction.
    #[track_caller]
    pub fn read_committed(&mut self, topic: &str, index: i32) -> Vec<String> {
        let end = self.list_offset(topic, index, READ_COMMITTED, LATEST);
        let start = self.list_offset(topic, index, READ_COMMITTED, EARLIEST);
        let [at_once, in_steps] = [ALL, ONE_BATCH].map(|max_bytes| {
            let (mut position, mut values) = (start, Vec::new());
            while position < end {
                let from = position;
                let data = self.fetch_page(&committed_fetch(topic, index, from, max_bytes));
                values.extend(consume(&data, &mut position));
                assert!(position > from, "{topic}-{index} has nothing at {from}");
            }
            values
        });
        assert_eq!(at_once, in_steps, "{topic}-{index}");
        at_once
    }

    /// The group's offset for partition 0 of `topic`; -1 if it has none.
    pub fn committed_offset(&mut self, group: &str, topic: &str, stable: bool) -> Outcome<i64> {
        let request = offset_fetch_request(group, topic).with_require_stable(stable);
        let response = self.ask(7, &request, |it| it.error_code)?;
        let partition = &response.topics[0].partitions[0];
        outcome(partition.error_code).map(|()| partition.committed_offset)
    }
}
