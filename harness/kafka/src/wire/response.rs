//! Synthetic responses: per-partition errors, returned instead of the broker's response or after
//! it.

use bytes::Bytes;
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{ApiKey, FetchResponse, ProduceRequest, ProduceResponse};

use super::frame::RequestHead;
use super::shapes::{decode, decode_response, encode};

pub(crate) fn response_header(head: RequestHead) -> Option<Vec<u8>> {
    let mut bytes = head.correlation.to_be_bytes().to_vec();
    // An empty list of tagged fields may follow the correlation id.
    bytes.resize(head.response_header_len()?, 0);
    Some(bytes)
}

/// Whether a Produce request gets a response: true unless it decodes with `acks=0`.
pub(crate) fn expects_response(head: RequestHead, frame: &Bytes) -> bool {
    // Transactional id, then acks: parsed by hand, to avoid decoding the records.
    let acks = || {
        let body = frame.get(head.body_at(frame)?..)?;
        let skip = if head.version >= 9 {
            // A varint of at most three bytes: a length of up to 32 KiB, plus one.
            let mut length = 0_usize;
            let mut at = 0;
            loop {
                let byte = *body.get(at)?;
                length |= usize::from(byte & 0x7f) << (7 * at);
                at += 1;
                if byte & 0x80 == 0 || at == 3 {
                    break at + length.saturating_sub(1);
                }
            }
        } else if head.version < 3 {
            // Before Kafka 0.11 there is no transactional id.
            0
        } else {
            let length = i16::from_be_bytes(*body.first_chunk::<2>()?);
            2 + usize::try_from(length).unwrap_or(0)
        };
        let acks = body.get(skip..)?.first_chunk::<2>()?;
        Some(i16::from_be_bytes(*acks))
    };
    acks() != Some(0)
}

/// A Produce request, split into partitions that get an injected error and the rest.
pub struct Split {
    /// The request that is left for the broker, if any.
    pub rest: Option<Bytes>,
    /// The synthetic part: the whole response, or what is added to the broker's.
    pub instead: ProduceResponse,
}

/// Removes `partition` (`None`: all) from a request, and responds to it with an error. Returns
/// `None` if the request lacks the partition or cannot be decoded.
pub fn split(head: RequestHead, frame: &Bytes, partition: Option<u32>, code: i16) -> Option<Split> {
    let at = head.body_at(frame)?;
    let mut request: ProduceRequest = decode(head.version, &frame.slice(at..))?;
    let meant = |index: i32| partition.is_none_or(|wanted| u32::try_from(index) == Ok(wanted));
    let mut instead = ProduceResponse::default();
    for topic in &mut request.topic_data {
        let hit = topic.partition_data.extract_if(.., |it| meant(it.index));
        let hit = Vec::from_iter(hit);
        if hit.is_empty() {
            continue;
        }
        let result = hit.iter().map(|data| {
            PartitionProduceResponse::default()
                .with_index(data.index)
                .with_error_code(code)
                .with_base_offset(-1)
        });
        let injected = TopicProduceResponse::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.topic_id)
            .with_partition_responses(result.collect());
        instead.responses.push(injected);
    }
    if instead.responses.is_empty() {
        return None;
    }
    request
        .topic_data
        .retain(|topic| !topic.partition_data.is_empty());
    let rest = match request.topic_data.is_empty() {
        true => None,
        false => Some(encode(head.version, &frame[..at], &request)?),
    };
    Some(Split { rest, instead })
}

/// Encodes the response to a request that never reached the broker.
pub fn whole(head: RequestHead, instead: &ProduceResponse) -> Option<Bytes> {
    encode(head.version, &response_header(head)?, instead)
}

/// Merges the synthetic part into the broker's response.
pub fn joined(head: RequestHead, encoded: &Bytes, instead: ProduceResponse) -> Option<Bytes> {
    let (header, mut response) = decode_response::<ProduceResponse>(head, encoded)?;
    for added in instead.responses {
        let same = |topic: &&mut TopicProduceResponse| {
            topic.name == added.name && topic.topic_id == added.topic_id
        };
        match response.responses.iter_mut().find(same) {
            Some(topic) => topic.partition_responses.extend(added.partition_responses),
            None => response.responses.push(added),
        }
    }
    encode(head.version, header, &response)
}

/// Injects an error for `partition` (`None`: all) into the broker's response. Returns `None` if the
/// response lacks the partition or cannot be decoded.
pub fn with_error(
    head: RequestHead,
    encoded: &Bytes,
    partition: Option<u32>,
    code: i16,
) -> Option<Bytes> {
    let at = head.response_header_len()?;
    let body = encoded.slice(at.min(encoded.len())..);
    let meant = |index: i32| partition.is_none_or(|wanted| u32::try_from(index) == Ok(wanted));
    let mut hit = false;
    match head.api()? {
        ApiKey::Produce => {
            let mut response: ProduceResponse = decode(head.version, &body)?;
            let topics = response.responses.iter_mut();
            for result in topics.flat_map(|topic| &mut topic.partition_responses) {
                if meant(result.index) && result.error_code == 0 {
                    (result.error_code, result.base_offset) = (code, -1);
                    hit = true;
                }
            }
            hit.then(|| encode(head.version, &encoded[..at], &response))?
        }
        ApiKey::Fetch => {
            let mut response: FetchResponse = decode(head.version, &body)?;
            let topics = response.responses.iter_mut();
            for result in topics.flat_map(|topic| &mut topic.partitions) {
                if meant(result.partition_index) && result.error_code == 0 {
                    result.error_code = code;
                    result.records = Some(Bytes::new());
                    hit = true;
                }
            }
            hit.then(|| encode(head.version, &encoded[..at], &response))?
        }
        _ => None,
    }
}

/// Replays an old response body as the response to this request.
pub fn repeated(head: RequestHead, body: &Bytes) -> Option<Bytes> {
    let mut bytes = response_header(head)?;
    bytes.extend_from_slice(body);
    Some(bytes.into())
}

/// A response to ApiVersions without the versions that clients are to avoid, if there are any.
pub(crate) fn with_version_limits(head: RequestHead, response: &Bytes) -> Option<Bytes> {
    let at = head
        .response_header_len()
        .filter(|at| head.api() == Some(ApiKey::ApiVersions) && *at <= response.len())?;
    let mut message = decode(head.version, &response.slice(at..))?;
    crate::kafka::VersionLimits::apply(&mut message)
        .then(|| encode(head.version, &response[..at], &message))?
}

#[cfg(test)]
#[path = "response_test.rs"]
mod tests;
