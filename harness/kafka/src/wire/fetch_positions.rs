//! Keeps the positions from which followers fetch. Each says where that follower's log ends.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kafka_protocol::messages::FetchRequest;
use nemesis_core::agent::fetches::{FetchPosition, FollowerFetches};
use tokio::time::Instant;

/// Of a follower that only moves forward, one position is kept for each such time.
const RESOLUTION: Duration = Duration::from_millis(100);
/// The newest positions that are kept of one follower of one partition.
const POSITIONS_MAX: usize = 1_000;
/// Beyond this number, the follower that has been still for the longest time is forgotten.
const FOLLOWERS_MAX: usize = 1_000;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Follower {
    /// The topic's name, or its id if the request has none.
    topic: String,
    partition: i32,
    broker: i32,
}

#[derive(Clone, Copy)]
struct Position {
    at: Instant,
    offset: i64,
    epoch: i32,
}

#[derive(Default)]
pub(super) struct FetchPositions(BTreeMap<Follower, VecDeque<Position>>);

impl FetchPositions {
    pub fn note(&mut self, request: &FetchRequest) {
        // The follower's id has moved from one field to the other in version 15.
        let broker = request.replica_id.0.max(request.replica_state.replica_id.0);
        if broker < 0 {
            return;
        }
        for topic in &request.topics {
            let name = match topic.topic.is_empty() {
                true => topic.topic_id.to_string(),
                false => topic.topic.to_string(),
            };
            for fetched in &topic.partitions {
                let follower = Follower {
                    topic: name.clone(),
                    partition: fetched.partition,
                    broker,
                };
                let position = Position {
                    at: Instant::now(),
                    offset: fetched.fetch_offset,
                    epoch: fetched.last_fetched_epoch,
                };
                add(self.0.entry(follower).or_default(), position);
            }
        }
        while self.0.len() > FOLLOWERS_MAX {
            let last_move = |positions: &VecDeque<Position>| positions.back().map(|last| last.at);
            let stillest = self.0.iter().min_by_key(|(_, all)| last_move(all));
            let Some(follower) = stillest.map(|(follower, _)| follower.clone()) else {
                break;
            };
            self.0.remove(&follower);
        }
    }

    /// The positions in the topics that have one of these names or ids.
    pub fn of_topics(&self, topics: &[String]) -> Vec<FollowerFetches> {
        let exported = |position: &Position| {
            FetchPosition::new(position.at.elapsed(), position.offset, position.epoch)
        };
        let wanted = (self.0.iter()).filter(|(follower, _)| topics.contains(&follower.topic));
        let fetches = wanted.map(|(follower, positions)| {
            let positions = positions.iter().map(exported).collect();
            FollowerFetches::new(follower.partition, follower.broker, positions)
        });
        fetches.collect()
    }
}

/// Keeps both ends of every truncation, and the first position of every epoch.
fn add(positions: &mut VecDeque<Position>, new: Position) {
    let mut newest = positions.iter().rev();
    let last = newest.next().copied();
    let before_last = newest.next().copied();
    if last.is_some_and(|last| last.offset == new.offset && last.epoch == new.epoch) {
        return;
    }
    let is_last_redundant = last.zip(before_last).is_some_and(|(last, before)| {
        let moves_forward = before.offset < last.offset && last.offset < new.offset;
        let is_one_epoch = before.epoch == last.epoch && last.epoch == new.epoch;
        moves_forward && is_one_epoch && new.at - before.at < RESOLUTION
    });
    if is_last_redundant {
        positions.pop_back();
    } else if positions.len() == POSITIONS_MAX {
        positions.pop_front();
    }
    positions.push_back(new);
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
    use kafka_protocol::messages::{BrokerId, TopicName};

    use super::*;

    fn fetch(replica: i32, offset: i64) -> FetchRequest {
        let topic = FetchTopic::default()
            .with_topic(TopicName("t".into()))
            .with_partitions(vec![FetchPartition::default().with_fetch_offset(offset)]);
        FetchRequest::default()
            .with_replica_id(BrokerId(replica))
            .with_topics(vec![topic])
    }

    #[tokio::test(start_paused = true)]
    async fn steady_progress_is_thinned_out_and_a_truncation_is_not() {
        let mut positions = FetchPositions::default();
        for offset in [1, 2, 3, 4, 4, 2, 3, 5] {
            positions.note(&fetch(2, offset));
        }
        positions.note(&fetch(-1, 9));
        let [follower] = &positions.of_topics(&["t".to_owned()])[..] else {
            panic!("a consumer is no follower");
        };
        let offsets = follower.positions.iter().map(|position| position.offset);
        assert_eq!(Vec::from_iter(offsets), [1, 4, 2, 5]);
        assert!(positions.of_topics(&["u".to_owned()]).is_empty());
    }
}
