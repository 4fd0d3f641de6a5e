//! Misleading error codes: the broker executed the request, but returns a code that other brokers
//! use when they did nothing. None of these codes guarantees that.

use bytes::Bytes;
use kafka_protocol::messages::{ApiKey, FetchResponse, ListOffsetsResponse, ProduceResponse};
use rand::Rng;

use crate::wire::frame::RequestHead;
use crate::wire::shapes::{decode, encode};

/// The share of responses that get an error.
const PERCENT: u32 = 8;

/// After the append: UNKNOWN_SERVER_ERROR, LEADER_NOT_AVAILABLE, NOT_LEADER_OR_FOLLOWER,
/// REQUEST_TIMED_OUT, REPLICA_NOT_AVAILABLE, NETWORK_EXCEPTION, NOT_ENOUGH_REPLICAS_AFTER_APPEND,
/// KAFKA_STORAGE_ERROR.
const STORED: [i16; 8] = [-1, 5, 6, 7, 9, 13, 20, 56];
/// For reads: most of those, and OFFSET_NOT_AVAILABLE.
const READ: [i16; 7] = [-1, 5, 6, 7, 9, 56, 78];

fn draw<const N: usize>(codes: [i16; N], rng: &mut impl Rng) -> i16 {
    codes[rng.random_range(0..N)]
}

/// Injects per-partition errors into some responses.
pub fn rewrite(head: RequestHead, encoded: &Bytes, rng: &mut impl Rng) -> Option<Bytes> {
    let api = head.api()?;
    let meant = [ApiKey::Produce, ApiKey::Fetch, ApiKey::ListOffsets].contains(&api);
    if !meant || rng.random_range(0..100) >= PERCENT {
        return None;
    }
    let at = head.response_body_at(encoded)?;
    let (version, header, body) = (head.version, &encoded[..at], encoded.slice(at..));
    match api {
        ApiKey::Produce => {
            let mut response: ProduceResponse = decode(version, &body)?;
            let topics = response.responses.iter_mut();
            let reported = topics.flat_map(|topic| &mut topic.partition_responses);
            for reported in reported.filter(|reported| reported.error_code == 0) {
                (reported.error_code, reported.base_offset) = (draw(STORED, rng), -1);
            }
            encode(version, header, &response)
        }
        ApiKey::Fetch => {
            let mut response: FetchResponse = decode(version, &body)?;
            let topics = response.responses.iter_mut();
            let reported = topics.flat_map(|topic| &mut topic.partitions);
            for reported in reported.filter(|reported| reported.error_code == 0) {
                reported.error_code = draw(READ, rng);
                reported.records = Some(Bytes::new());
                (reported.high_watermark, reported.last_stable_offset) = (-1, -1);
            }
            encode(version, header, &response)
        }
        _ => {
            let mut response: ListOffsetsResponse = decode(version, &body)?;
            let topics = response.topics.iter_mut();
            for reported in topics.flat_map(|topic| &mut topic.partitions) {
                (reported.error_code, reported.offset) = (draw(READ, rng), -1);
            }
            encode(version, header, &response)
        }
    }
}
