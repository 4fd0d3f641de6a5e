//! The points at which the brokers used their disks and object stores during a run.

use std::collections::BTreeMap;
use std::sync::Arc;

use nemesis_core::agent::disk::PointRequest;
use nemesis_core::{Cluster, NodeId};

use crate::proxies::Proxies;

/// How often each broker has reached each point since its cluster was started.
type Counts = BTreeMap<(NodeId, String), u64>;

/// Counts the points of one run. That leaves out those of a cluster's first start, which no fault
/// can reach.
pub(crate) struct Watch {
    cluster: Arc<dyn Cluster>,
    proxies: Proxies,
    before: Counts,
}

impl Watch {
    pub async fn begin(cluster: Arc<dyn Cluster>, proxies: Proxies) -> Self {
        Self {
            before: counts(&*cluster, &proxies).await,
            cluster,
            proxies,
        }
    }

    /// Removes the proxies, and returns how often each point has occurred.
    pub async fn end(self) -> BTreeMap<String, u64> {
        let mut sums = BTreeMap::new();
        for (place, count) in counts(&*self.cluster, &self.proxies).await {
            let before = self.before.get(&place).copied().unwrap_or(0);
            // A disk that was replaced has begun to count again.
            let added = count.checked_sub(before).unwrap_or(count);
            let (_, point) = place;
            if added > 0 {
                *sums.entry(point).or_default() += added;
            }
        }
        self.proxies.end(&*self.cluster).await;
        sums
    }
}

/// A cluster without fault-injecting disks and proxies has none.
async fn counts(cluster: &dyn Cluster, proxies: &Proxies) -> Counts {
    let mut counts = Counts::new();
    for node in cluster.nodes() {
        let of_disk = cluster.disk_points(node, &PointRequest::List).await;
        let mut report = of_disk.unwrap_or_default();
        if proxies.sees_http {
            let of_services = cluster.http_points(node, &PointRequest::List).await;
            report.add(of_services.unwrap_or_default());
        }
        for (point, count) in report.points {
            counts.insert((node, point), count);
        }
    }
    counts
}
