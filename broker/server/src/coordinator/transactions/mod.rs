//! Routes transaction requests to the coordinator of their transactional id: those of clients to
//! this broker's, and a leader's verifications to whichever broker runs it.

mod machine;
mod markers;
pub mod peer_requests;
mod peers;

use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::replica::manager::ReplicaManager;
use broker_base::records::marker::Marker;
use broker_base::types::{BrokerId, TopicPartition, TransactionNumber};
use broker_meta::handle::MetadataHandle;
use broker_rules::controller::image::{MetadataImage, TRANSACTION_STATE_TOPIC};
use broker_rules::txn::Outcome;
use broker_rules::txn::coordinator::{Coordinator, Turn};
use broker_rules::txn::transaction::TransactionVersion;
use kafka_protocol::ResponseError;
use tokio::sync::oneshot;

use self::machine::{Job, Request, Setup, TransactionMachine};
use self::markers::MarkerWriter;
use self::peer_requests::Verification;
use self::peers::Peers;
use crate::coordinator::mailboxes::{Mailboxes, locate};
use crate::coordinator::router::Router;

/// Timeout for a verification, during which the producer's batches are parked.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the broker that coordinates a transactional id, if there is one.
pub fn coordinator_of(id: &str, image: &MetadataImage) -> Option<BrokerId> {
    locate(TRANSACTION_STATE_TOPIC, id, image)?.1
}

/// This broker's transaction coordinators. They start once their topic exists, and stop when this
/// is dropped.
pub struct TransactionRouter {
    me: BrokerId,
    meta: MetadataHandle,
    mailboxes: Mailboxes<TransactionMachine>,
    markers: Arc<MarkerWriter>,
    verifications: Peers<Verification>,
}

impl TransactionRouter {
    /// Creates the router without starting any coordinator.
    pub fn new(replicas: Arc<ReplicaManager>, groups: Arc<Router>) -> Arc<Self> {
        let markers = MarkerWriter::new(replicas.clone(), groups);
        let (writer, max_bytes) = (markers.clone(), replicas.config.transactions.max_bytes);
        let setup = move |partitions: usize, mailbox| Setup {
            // Everything is in memory twice: as state, and as records for compaction.
            max_size: max_bytes / 2 / partitions,
            markers: writer.clone(),
            mailbox,
        };
        Arc::new(Self {
            me: replicas.config.id,
            meta: replicas.meta.clone(),
            verifications: Peers::new(&replicas),
            mailboxes: Mailboxes::new(replicas, Box::new(setup)),
            markers,
        })
    }

    /// Starts the coordinators as soon as their topic exists, so that transactions time out and
    /// markers are written even if no request arrives.
    pub async fn start_when_needed(router: Weak<Self>) {
        Mailboxes::start_when_needed(router, |router| &router.mailboxes).await;
    }

    /// Runs `decide` on the coordinator of `id`. It is enqueued before this returns. If it fails
    /// with CONCURRENT_TRANSACTIONS and the markers are written soon, it is run again, which saves
    /// the client its backoff. After an error it may still take effect.
    pub fn submit<T, F>(&self, id: &str, decide: F) -> impl Future<Output = Outcome<T>> + use<T, F>
    where
        T: Send + 'static,
        F: FnMut(&mut Coordinator, &str, &Turn) -> Outcome<T> + Send + 'static,
    {
        self.send(self.mailboxes.partition_for(id), id, false, decide)
    }

    /// Runs `read` on each coordinator of this broker.
    pub async fn read_all<T, F>(&self, read: F) -> Outcome<Vec<T>>
    where
        T: Send + 'static,
        F: Fn(&Coordinator, &Turn) -> Vec<T> + Clone + Send + 'static,
    {
        let mut all = Vec::new();
        for index in self.mailboxes.led_partitions() {
            let read = read.clone();
            let found = self.send(index, "", false, move |state, _, turn| {
                Ok(read(state, turn))
            });
            all.extend(found.await?);
        }
        Ok(all)
    }

    /// Asks the coordinator, on any broker, whether a partition is in a producer's transaction.
    pub async fn verify(&self, verification: Verification) -> Outcome<TransactionNumber> {
        let coordinator = coordinator_of(&verification.id, &self.meta.image());
        let verified = async {
            match coordinator.ok_or(ResponseError::CoordinatorNotAvailable)? {
                id if id == self.me => self.verify_here(verification).await,
                id => self.verifications.call(id, verification).await,
            }
        };
        let verified = tokio::time::timeout(VERIFY_TIMEOUT, verified).await;
        verified.unwrap_or(Err(ResponseError::RequestTimedOut))
    }

    /// Like [`Self::verify`], on this broker's coordinator.
    pub fn verify_here(
        &self,
        verification: Verification,
    ) -> impl Future<Output = Outcome<TransactionNumber>> + use<> {
        let Verification {
            id,
            producer,
            partition,
            adds,
        } = verification;
        // A deposed coordinator may verify a transaction that has ended. That is harmless: the
        // partition either has its marker and refuses the number, or will get the marker.
        self.send(
            self.mailboxes.partition_for(&id),
            &id,
            true,
            move |state, id, turn| match adds {
                true => {
                    state.add_partitions(id, producer, &[partition], TransactionVersion::V2, turn)
                }
                false => state.verify(id, producer, partition),
            },
        )
    }

    /// Writes a marker to a partition that this broker leads, and waits until it is committed.
    pub fn write_marker_here(
        &self,
        partition: TopicPartition,
        marker: Marker,
    ) -> impl Future<Output = Outcome> + use<> {
        self.markers.write_here(partition, marker)
    }

    fn send<T, F>(
        &self,
        index: usize,
        id: &str,
        may_be_stale: bool,
        decide: F,
    ) -> impl Future<Output = Outcome<T>> + use<T, F>
    where
        T: Send + 'static,
        F: FnMut(&mut Coordinator, &str, &Turn) -> Outcome<T> + Send + 'static,
    {
        let (reply, response) = oneshot::channel();
        let request = Request {
            id: id.to_owned(),
            may_be_stale,
            decide,
            reply,
        };
        let response = self
            .mailboxes
            .send(index, Job::Request(Box::new(request)), response);
        async { response.await.flatten() }
    }
}
