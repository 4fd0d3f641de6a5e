//! Allocates producer ids that are unique in the cluster forever, from a locally cached block.
//!
//! A block is reserved in the metadata log (KIP-730) before its first id is used, so two brokers,
//! or two incarnations of one broker, never allocate the same id. The rest of a block is discarded
//! when a broker stops: ids have 63 bits and need not be dense.
//!
//! A partition takes the highest ids for the newest producers, and never forgets those. So blocks
//! are small, and a broker discards one that the others have left far behind.

use std::time::Duration;

use broker_base::types::{BrokerId, ProducerId};
use broker_meta::handle::{MetadataHandle, ProposeError};
use broker_rules::controller::command::{Applied, Command};
use broker_rules::replication::producers::NEWEST_PRODUCERS_KEPT;
use broker_runtime::locks::{AsyncMutex, Lock};
use kafka_protocol::ResponseError;

/// Ids reserved at a time.
pub(crate) const BLOCK_SIZE: i32 = 50;
/// An id is not handed out once this many higher ones are reserved.
const MAX_LAG: i64 = NEWEST_PRODUCERS_KEPT as i64 / 2;
/// Timeout for getting a block of ids from the controller. Clients retry.
const TIMEOUT: Duration = Duration::from_secs(5);

/// This broker's producer id allocator.
pub struct ProducerIds {
    broker: BrokerId,
    meta: MetadataHandle,
    /// The unused ids, as `next .. end`. The lock is held while a new block is reserved, so that
    /// concurrent callers share one reservation.
    block: AsyncMutex<std::ops::Range<i64>>,
}

impl ProducerIds {
    /// Creates an allocator that reserves its first block on first use.
    pub fn new(broker: BrokerId, meta: MetadataHandle) -> Self {
        Self {
            broker,
            meta,
            block: AsyncMutex::new(Lock::ProducerIds, 0..0),
        }
    }

    /// Returns a unique id.
    ///
    /// # Errors
    /// When a new block is needed and the controller does not grant one; a later call may succeed.
    pub async fn next(&self) -> Result<ProducerId, ProposeError> {
        let mut block = self.block.lock().await;
        let lag = self.meta.image().next_producer_id - block.start;
        if block.is_empty() || lag > MAX_LAG {
            *block = self.reserve().await?;
        }
        let id = block.start;
        block.start += 1;
        Ok(ProducerId(id))
    }

    /// Like [`Self::next`], with a timeout and an error that clients retry.
    pub(crate) async fn allocate(&self) -> Result<ProducerId, ResponseError> {
        let next = tokio::time::timeout(TIMEOUT, self.next()).await.ok();
        let failed = |error: &ProposeError| tracing::debug!(%error, "no producer id");
        next.and_then(|next| next.inspect_err(failed).ok())
            .ok_or(ResponseError::CoordinatorLoadInProgress)
    }

    async fn reserve(&self) -> Result<std::ops::Range<i64>, ProposeError> {
        let epoch = self
            .meta
            .broker_epoch()
            .ok_or_else(|| ProposeError::Unknown("this broker is not registered yet".to_owned()))?;
        let command = Command::AllocateProducerIds {
            id: self.broker,
            epoch,
            count: BLOCK_SIZE,
        };
        match self.meta.propose(command).await? {
            Applied::ProducerIds { first, count } => {
                assert!(count > 0, "an empty block of producer ids was granted");
                Ok(first.get()..first.get() + i64::from(count))
            }
            other => unreachable!("a reservation of producer ids was answered with {other:?}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use broker_base::types::BrokerEpoch;
    use broker_meta::handle::Proposal;
    use broker_rules::controller::image::MetadataImage;
    use tokio::sync::mpsc;

    use super::*;

    /// A controller that grants blocks and counts them.
    fn controller(epoch: Option<BrokerEpoch>) -> (MetadataHandle, tokio::task::JoinHandle<i64>) {
        let (proposals, mut inbox) = mpsc::channel::<Proposal>(16);
        let (images, image) = broker_meta::latest::channel(Arc::new(MetadataImage::default()));
        let (_epoch, epoch) = broker_meta::latest::channel(epoch);
        let (_controller, controller) = broker_meta::latest::channel(None);
        let task = tokio::spawn(async move {
            let mut next = 0;
            while let Some(proposal) = inbox.recv().await {
                let Command::AllocateProducerIds { count, .. } = proposal.command else {
                    panic!("only producer ids are asked for here");
                };
                let granted = Applied::ProducerIds {
                    first: ProducerId(next),
                    count,
                };
                next += i64::from(count);
                images.send_replace(Arc::new(MetadataImage {
                    next_producer_id: next,
                    ..MetadataImage::default()
                }));
                proposal.reply.send(Ok(granted)).expect("the caller waits");
            }
            next
        });
        (
            MetadataHandle::new(proposals, image, epoch, controller),
            task,
        )
    }

    #[tokio::test]
    async fn ids_are_unique_and_blocks_are_reserved_only_when_needed() {
        let (meta, controller) = controller(Some(BrokerEpoch(7)));
        let supply = Arc::new(ProducerIds::new(BrokerId(1), meta));
        let callers: Vec<_> = (0..10)
            .map(|_| {
                let supply = supply.clone();
                tokio::spawn(async move {
                    let mut ids = Vec::new();
                    for _ in 0..150 {
                        ids.push(supply.next().await.expect("granted"));
                    }
                    ids
                })
            })
            .collect();
        let mut seen = BTreeSet::new();
        for caller in callers {
            for id in caller.await.expect("no panic") {
                assert!(seen.insert(id), "{id} was handed out twice");
            }
        }
        assert_eq!(seen.len(), 1500);
        drop(supply);
        assert_eq!(controller.await.expect("no panic"), 1500, "no id is wasted");
    }

    #[tokio::test]
    async fn a_broker_that_rarely_allocates_does_not_hand_out_old_ids() {
        let (meta, _controller) = controller(Some(BrokerEpoch(7)));
        let quiet = ProducerIds::new(BrokerId(1), meta.clone());
        let busy = ProducerIds::new(BrokerId(2), meta);
        let mut highest = 0;
        for _ in 0..40 {
            let id = quiet.next().await.expect("granted").get();
            assert!(highest - id <= MAX_LAG, "{id} after {highest}");
            for _ in 0..100 {
                highest = busy.next().await.expect("granted").get();
            }
        }
    }

    #[tokio::test]
    async fn an_unregistered_broker_hands_out_nothing() {
        let (meta, _controller) = controller(None);
        let supply = ProducerIds::new(BrokerId(1), meta);
        assert!(matches!(supply.next().await, Err(ProposeError::Unknown(_))));
    }
}
