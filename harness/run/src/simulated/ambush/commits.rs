//! The ambush on commits of the metadata log.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use rand::Rng as _;

use super::ambusher::Ambusher;
use harness_cluster::runtime::sim::Crash;

impl Ambusher {
    /// See [`super::Ambush::Commits`].
    pub(super) async fn commits(&mut self) {
        let moments = [
            "meta-appended",
            "meta-synced",
            "meta-committed",
            "meta-applied",
        ];
        let moment = moments[self.rng.random_range(0..moments.len())];
        let how = [Crash::Kill, Crash::PowerLoss, Crash::TornWrites];
        let how = how[self.rng.random_range(0..how.len())];
        // Do not always crash the first broker that reaches this point.
        let skip = self.rng.random_range(0..4);
        let (seen, hit) = (AtomicU32::new(0), Arc::new(AtomicU32::new(0)));
        let shared = hit.clone();
        let struck = self
            .when(
                Duration::from_secs(4),
                move |_, reached| {
                    let meant = reached.of_commit() == Some(moment);
                    meant && seen.fetch_add(1, Ordering::Relaxed) >= skip
                },
                move |cluster, node| {
                    cluster.crash(node, how);
                    shared.store(node.0, Ordering::Relaxed);
                },
            )
            .await;
        if struck {
            let node = hit.load(Ordering::Relaxed);
            self.record(&format!("broker {node} is stopped ({how:?}) at {moment}"));
            self.pause(50, 2_500).await;
        }
        self.cluster.start_all();
        // Leave no time to recover: the next crash hits during elections and ISR expansions.
        self.pause(0, 500).await;
    }
}
