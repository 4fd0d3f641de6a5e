//! Fetch sessions of followers (KIP-227): the leader remembers each follower's partitions, so that
//! requests and responses list only those that changed. Each follower has at most one session.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, Weak};

use crate::replica::changes::ViewWatch;
use crate::replica::repeated_fetches::RepeatedFetch;
use crate::replica::routing::Routing;
use crate::replica::view::Seen;
use arc_swap::ArcSwapOption;
use broker_base::types::{BrokerId, TopicId, TopicPartition};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use tokio::sync::Notify;

/// One partition of a session.
pub(crate) struct Cached {
    pub tp: TopicPartition,
    /// As the follower last sent it.
    pub fetch: FetchPartition,
    /// The partition's actor has accepted `fetch`.
    pub is_accepted: bool,
    /// Set while there is nothing to send, so that the partition need not be read.
    pub idle: Option<Idle>,
    /// The state in which [`Session::wake`] was last parked on the partition.
    pub parked: Option<Seen>,
}

/// What a session keeps of an idle partition.
pub(crate) struct Idle {
    /// Any new view ends the idleness.
    pub watch: ViewWatch,
    pub repeated: RepeatedFetch,
}

/// All partitions of a request, including those that it omits.
pub(crate) struct Session {
    /// 0 if it ends with this request.
    pub id: i32,
    /// The epoch of the current request; 0 or -1 for a full fetch.
    epoch: i32,
    /// In the order in which they are read.
    pub partitions: Vec<Cached>,
    /// Parked on the idle partitions, across requests.
    pub wake: Arc<Notify>,
    /// The routing table in which they were found.
    routing: Weak<Routing>,
}

impl Session {
    /// Whether the response may omit partitions.
    pub(crate) fn is_incremental(&self) -> bool {
        self.epoch > 0
    }

    /// Forgets which partitions are idle if `routing` is new, since they may have other actors.
    pub(crate) fn use_routing(&mut self, routing: &Arc<Routing>) {
        if self.routing.as_ptr() != Arc::as_ptr(routing) {
            (self.routing, self.wake) = (Arc::downgrade(routing), Arc::default());
            for cached in &mut self.partitions {
                (cached.idle, cached.parked) = (None, None);
            }
        }
    }

    fn update(&mut self, request: FetchRequest) {
        if request.topics.is_empty() && request.forgotten_topics_data.is_empty() {
            return;
        }
        let forgotten = request.forgotten_topics_data.iter().flat_map(|forgotten| {
            let topic = TopicId(forgotten.topic_id);
            let numbers = forgotten.partitions.iter();
            numbers.map(move |&partition| TopicPartition { topic, partition })
        });
        let forgotten: BTreeSet<_> = forgotten.collect();
        let mut changed: BTreeMap<_, _> = listed(request.topics).map(|it| (it.tp, it)).collect();
        self.partitions.retain_mut(|cached| {
            if let Some(new) = changed.remove(&cached.tp) {
                let parked = cached.parked;
                *cached = Cached { parked, ..new };
            }
            !forgotten.contains(&cached.tp)
        });
        self.partitions.extend(changed.into_values());
    }
}

fn listed(topics: Vec<FetchTopic>) -> impl Iterator<Item = Cached> {
    topics.into_iter().flat_map(|listed| {
        let topic = TopicId(listed.topic_id);
        listed.partitions.into_iter().map(move |fetch| Cached {
            tp: TopicPartition {
                topic,
                partition: fetch.partition,
            },
            fetch,
            is_accepted: false,
            idle: None,
            parked: None,
        })
    })
}

#[derive(Default)]
struct Slot {
    /// The id of the follower's newest session.
    newest: AtomicI32,
    /// Empty while a request uses the session.
    session: ArcSwapOption<Session>,
}

/// The sessions of all followers. Lock-free.
pub(crate) struct FetchSessions(BTreeMap<BrokerId, Slot>);

impl FetchSessions {
    /// Only `brokers` get sessions.
    pub fn new(brokers: impl Iterator<Item = BrokerId>) -> Self {
        Self(brokers.map(|id| (id, Slot::default())).collect())
    }

    /// Takes out the session of `request`, updated by it. A full fetch replaces the session.
    ///
    /// # Errors
    /// FETCH_SESSION_ID_NOT_FOUND or INVALID_FETCH_SESSION_EPOCH. The follower must then send a
    /// full fetch.
    pub fn take(
        &self,
        follower: BrokerId,
        request: FetchRequest,
    ) -> Result<Session, ResponseError> {
        let slot = self.0.get(&follower);
        let stored = slot.and_then(|slot| slot.session.swap(None));
        let epoch = request.session_epoch;
        if matches!(epoch, 0 | -1) {
            let next = |slot: &Slot| slot.newest.fetch_add(1, Ordering::AcqRel).wrapping_add(1);
            return Ok(Session {
                id: slot.map(next).filter(|_| epoch == 0).unwrap_or(0),
                epoch,
                partitions: listed(request.topics).collect(),
                wake: Arc::default(),
                routing: Weak::new(),
            });
        }
        let session = stored.and_then(Arc::into_inner);
        let session = session.filter(|session| session.id == request.session_id);
        let mut session = session.ok_or(ResponseError::FetchSessionIdNotFound)?;
        if epoch != session.epoch.checked_add(1).unwrap_or(1) {
            return Err(ResponseError::InvalidFetchSessionEpoch);
        }
        session.epoch = epoch;
        session.update(request);
        Ok(session)
    }

    /// Keeps `session` for the next request, unless it was replaced meanwhile, or is larger than a
    /// cluster can be.
    pub fn put_back(&self, follower: BrokerId, session: Session) {
        if let Some(slot) = self.0.get(&follower)
            && session.id == slot.newest.load(Ordering::Acquire)
            && session.partitions.len() <= broker_rules::controller::state::MAX_CLUSTER_PARTITIONS
        {
            slot.session.store(Some(Arc::new(session)));
        }
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::fetch_request::ForgottenTopic;

    use super::*;

    const FOLLOWER: BrokerId = BrokerId(2);

    fn request((id, epoch): (i32, i32), offsets: &[(i32, i64)], forget: &[i32]) -> FetchRequest {
        let fetch = |&(partition, offset): &(i32, i64)| {
            FetchPartition::default()
                .with_partition(partition)
                .with_fetch_offset(offset)
        };
        let topic = FetchTopic::default().with_partitions(offsets.iter().map(fetch).collect());
        let forgotten = ForgottenTopic::default().with_partitions(forget.to_vec());
        FetchRequest::default()
            .with_session_id(id)
            .with_session_epoch(epoch)
            .with_topics(vec![topic])
            .with_forgotten_topics_data(vec![forgotten])
    }

    #[test]
    fn an_incremental_fetch_changes_adds_and_forgets_partitions() {
        let sessions = FetchSessions::new([FOLLOWER].into_iter());
        let full = request((0, 0), &[(0, 5), (1, 5), (2, 5)], &[]);
        let mut session = sessions.take(FOLLOWER, full).unwrap();
        let id = session.id;
        for cached in &mut session.partitions {
            cached.is_accepted = true;
        }
        sessions.put_back(FOLLOWER, session);
        let next = request((id, 1), &[(3, 0), (1, 9)], &[2]);
        let session = sessions.take(FOLLOWER, next).unwrap();
        let state = |it: &Cached| (it.tp.partition, it.fetch.fetch_offset, it.is_accepted);
        let partitions: Vec<_> = session.partitions.iter().map(state).collect();
        assert_eq!(partitions, [(0, 5, true), (1, 9, false), (3, 0, false)]);
        sessions.put_back(FOLLOWER, session);
        let skipped = sessions.take(FOLLOWER, request((id, 3), &[], &[]));
        assert_eq!(skipped.err(), Some(ResponseError::InvalidFetchSessionEpoch));
    }

    #[test]
    fn an_abandoned_request_does_not_restore_its_session() {
        let sessions = FetchSessions::new([FOLLOWER].into_iter());
        let take = |at| sessions.take(FOLLOWER, request(at, &[], &[]));
        let (old, new) = (take((0, 0)).unwrap(), take((0, 0)).unwrap());
        let (old_id, new_id) = (old.id, new.id);
        sessions.put_back(FOLLOWER, new);
        sessions.put_back(FOLLOWER, old);
        sessions.put_back(FOLLOWER, take((new_id, 1)).unwrap());
        let unknown = Some(ResponseError::FetchSessionIdNotFound);
        assert_eq!(take((old_id, 1)).err(), unknown);
        assert_eq!(take((0, -1)).unwrap().id, 0, "no session was asked for");
    }
}
