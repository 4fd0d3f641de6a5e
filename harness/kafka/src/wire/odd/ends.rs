//! Distorts ListOffsets responses: a stale latest offset, or an earliest offset that is too high.
//! What can be fetched does not change.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use rand::Rng;
use tokio::time::Instant;

use super::PartitionKey;
use crate::wire::frame::RequestHead;
use crate::wire::shapes::{decode_request, decode_response, encode};

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// How many responses of each partition are remembered for the requests that follow them.
const REMEMBERED: usize = 4;

/// The requested timestamp of each partition.
pub type Timestamps = BTreeMap<PartitionKey, i64>;

/// Extracts the timestamps from a ListOffsets request, and whether it is read_committed.
pub fn timestamps(head: RequestHead, frame: &Bytes) -> Option<(Timestamps, bool)> {
    let request: ListOffsetsRequest = decode_request(head, frame)?;
    let is_read_committed = request.isolation_level != 0;
    let mut all = Timestamps::new();
    for topic in request.topics {
        for requested in topic.partitions {
            let key = (topic.name.to_string(), requested.partition_index);
            all.insert(key, requested.timestamp);
        }
    }
    Some((all, is_read_committed))
}

/// How stale the latest offset is.
#[derive(Clone, Copy, Debug)]
enum Lag {
    /// The offset as of this long ago.
    Time(Duration),
    /// The offset before the last change, until the next change.
    Change,
}

/// The latest offsets that the broker has reported.
pub struct Ends {
    lag: Lag,
    /// By partition, each offset with the time when it was first reported, newest last.
    seen: BTreeMap<PartitionKey, VecDeque<(Instant, i64)>>,
    /// By partition, the correlation ids of the last read_committed requests, each with its stale
    /// offset. A client that then asks for the high watermark gets it from the same moment.
    /// Otherwise the last stable offset would lag further, and suggest an open transaction.
    reported: BTreeMap<PartitionKey, VecDeque<(i32, i64)>>,
    /// By partition, the last stale high watermark. Another connection may use the same
    /// correlation id, and must not make it decrease.
    high_watermarks: BTreeMap<PartitionKey, i64>,
}

impl Ends {
    pub fn draw(rng: &mut impl Rng) -> Self {
        let lag = match rng.random() {
            true => Lag::Time(Duration::from_millis(rng.random_range(200..5_000))),
            false => Lag::Change,
        };
        Self::new(lag)
    }

    fn new(lag: Lag) -> Self {
        Self {
            lag,
            seen: BTreeMap::new(),
            reported: BTreeMap::new(),
            high_watermarks: BTreeMap::new(),
        }
    }

    /// Returns the response with distorted offsets.
    pub fn rewrite(
        &mut self,
        head: RequestHead,
        (timestamps, is_read_committed): (&Timestamps, bool),
        encoded: &Bytes,
        (lagging, moving): (bool, bool),
        rng: &mut impl Rng,
    ) -> Option<Bytes> {
        let (header, mut response) = decode_response::<ListOffsetsResponse>(head, encoded)?;
        for topic in &mut response.topics {
            for reported in &mut topic.partitions {
                let key = (topic.name.to_string(), reported.partition_index);
                let requested = timestamps.get(&key).copied();
                if reported.error_code != 0 {
                    continue;
                }
                reported.offset = match requested {
                    Some(LATEST) => {
                        let mut stale = self.stale(key.clone(), reported.offset, Instant::now());
                        if is_read_committed {
                            self.remember(key, head.correlation, stale);
                        } else {
                            stale = self.high_watermark(key, head.correlation, stale);
                        }
                        if lagging {
                            stale.min(reported.offset)
                        } else {
                            reported.offset
                        }
                    }
                    Some(EARLIEST) if moving && rng.random_ratio(1, 4) => {
                        let last = self.seen.get(&key).and_then(VecDeque::back);
                        let end = last.map_or(0, |(_, end)| *end).max(reported.offset);
                        rng.random_range(reported.offset..=end)
                    }
                    _ => reported.offset,
                };
            }
        }
        encode(head.version, header, &response)
    }

    fn remember(&mut self, key: PartitionKey, correlation: i32, stale: i64) {
        let reported = self.reported.entry(key).or_default();
        reported.push_back((correlation, stale));
        if reported.len() > REMEMBERED {
            reported.pop_front();
        }
    }

    /// The high watermark for a request whose own offset would be `stale`.
    fn high_watermark(&mut self, key: PartitionKey, correlation: i32, stale: i64) -> i64 {
        let offset = self.recall(&key, correlation).unwrap_or(stale);
        let highest = self.high_watermarks.entry(key).or_insert(offset);
        *highest = offset.max(*highest);
        *highest
    }

    /// The stale offset of the request just before the one with this correlation id. If that was
    /// on another connection, it is the latest one.
    fn recall(&self, key: &PartitionKey, correlation: i32) -> Option<i64> {
        let reported = self.reported.get(key)?;
        let previous = correlation.wrapping_sub(1);
        let same_connection = reported.iter().rfind(|(id, _)| *id == previous);
        let (_, stale) = same_connection.or(reported.back())?;
        Some(*stale)
    }

    /// An earlier end of a log that now ends at `end`. It never decreases.
    fn stale(&mut self, key: PartitionKey, end: i64, now: Instant) -> i64 {
        let seen = self.seen.entry(key).or_default();
        if seen.back().is_none_or(|(_, last)| end > *last) {
            seen.push_back((now, end));
        }
        let passed = |seen: &VecDeque<(Instant, i64)>| match self.lag {
            Lag::Time(lag) => seen.get(1).is_some_and(|(since, _)| *since + lag <= now),
            Lag::Change => seen.len() > 2,
        };
        while passed(seen) {
            seen.pop_front();
        }
        seen.front().map_or(end, |(_, before)| *before)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reported(lag: Lag) -> Vec<i64> {
        let mut ends = Ends::new(lag);
        let start = Instant::now();
        let key = || ("t".to_owned(), 0);
        [(0, 0), (1, 10), (2, 20), (3, 20), (9, 20)]
            .map(|(at, end)| ends.stale(key(), end, start + Duration::from_secs(at)))
            .to_vec()
    }

    #[test]
    fn the_latest_offset_lags_by_time_or_by_one_change() {
        assert_eq!(
            reported(Lag::Time(Duration::from_secs(2))),
            [0, 0, 0, 10, 20]
        );
        assert_eq!(reported(Lag::Change), [0, 0, 10, 10, 10]);
    }

    #[test]
    fn two_requests_in_a_row_see_the_same_moment() {
        let mut ends = Ends::new(Lag::Change);
        let key = || ("t".to_owned(), 0);
        ends.remember(key(), 7, 10);
        ends.remember(key(), 50, 20);
        assert_eq!(ends.high_watermark(key(), 8, 30), 10);
        assert_eq!(ends.high_watermark(key(), 1, 30), 20, "a new connection");
        assert_eq!(ends.high_watermark(key(), 51, 30), 20);
        assert_eq!(ends.high_watermark(key(), 8, 30), 20, "it never decreases");
    }
}
