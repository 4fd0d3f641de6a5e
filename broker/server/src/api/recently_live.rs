//! The brokers that Metadata responses list: those that are alive, or were a moment ago.
//!
//! A client whose leader has died refreshes its metadata. If the response omits the dead broker,
//! librdkafka tears down its state for that broker while it is moving partitions away from it, and
//! often needs another second to find the new leader. So a fenced broker stays listed a little
//! longer, without leading any partition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use broker_base::types::BrokerId;
use broker_meta::handle::MetadataHandle;
use broker_rules::controller::image::{BrokerImage, MetadataImage};
use tokio::time::Instant;

/// How long a fenced broker stays listed.
const LINGER: Duration = Duration::from_secs(5);

/// The set of recently live brokers. Reads take no lock.
#[derive(Default)]
pub struct RecentlyLive(ArcSwap<BTreeSet<BrokerId>>);

impl RecentlyLive {
    /// Whether Metadata responses list `broker`.
    pub fn is_listed(&self, broker: &BrokerImage) -> bool {
        !broker.fenced || self.0.load().contains(&broker.id)
    }

    /// Tracks metadata images until their channel closes.
    pub async fn follow(self: Arc<Self>, meta: MetadataHandle) {
        let mut images = meta.watch_image();
        let mut seen = BTreeMap::new();
        loop {
            let image = images.borrow_and_update().clone();
            let now = Instant::now();
            let next = note(&mut seen, &image, now);
            let named: BTreeSet<_> = seen.keys().copied().collect();
            if **self.0.load() != named {
                self.0.store(Arc::new(named));
            }
            let expired = async {
                match next {
                    Some(at) => tokio::time::sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                changed = images.changed() => if changed.is_err() { return },
                () = expired => {}
            }
        }
    }
}

/// Updates `seen` with the live brokers and the expiry times of the fenced ones. Returns the
/// earliest expiry.
fn note(
    seen: &mut BTreeMap<BrokerId, Option<Instant>>,
    image: &MetadataImage,
    now: Instant,
) -> Option<Instant> {
    for (id, until) in seen.iter_mut() {
        until.get_or_insert(now + LINGER);
        if image.live_broker(*id).is_some() {
            *until = None;
        }
    }
    seen.retain(|_, until| until.is_none_or(|until| until > now));
    for broker in image.brokers.values().filter(|broker| !broker.fenced) {
        seen.entry(broker.id).or_default();
    }
    seen.values().flatten().min().copied()
}

#[cfg(test)]
mod tests {
    use broker_base::types::{BrokerEpoch, Endpoint};

    use super::*;

    fn image(fenced: bool) -> MetadataImage {
        let endpoint = Endpoint {
            host: "h".to_owned(),
            port: 1,
        };
        let broker = BrokerImage {
            id: BrokerId(1),
            epoch: BrokerEpoch(1),
            incarnation: uuid::Uuid::from_u128(1),
            fenced,
            in_controlled_shutdown: false,
            client: endpoint.clone(),
            replication: endpoint,
        };
        MetadataImage {
            brokers: BTreeMap::from([(BrokerId(1), Arc::new(broker))]),
            ..MetadataImage::default()
        }
    }

    #[test]
    fn a_fenced_broker_stays_listed_briefly() {
        let (mut seen, start) = (BTreeMap::new(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(note(&mut seen, &image(true), at(0)), None);
        assert!(seen.is_empty(), "it never lived");
        assert_eq!(note(&mut seen, &image(false), at(1)), None);
        for now in [2, 6] {
            assert_eq!(note(&mut seen, &image(true), at(now)), Some(at(7)));
        }
        assert_eq!(note(&mut seen, &image(true), at(7)), None);
        assert!(seen.is_empty());
    }

    #[test]
    fn an_unfenced_broker_is_live_again() {
        let (mut seen, now) = (BTreeMap::new(), Instant::now());
        note(&mut seen, &image(false), now);
        note(&mut seen, &image(true), now);
        assert_eq!(note(&mut seen, &image(false), now), None);
        assert_eq!(seen, BTreeMap::from([(BrokerId(1), None)]));
    }
}
