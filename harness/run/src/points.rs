//! The points at which the brokers used their disks during a run.

use std::collections::{BTreeMap, BTreeSet};

use nemesis_core::agent::disk::PointRequest;
use nemesis_core::{Cluster, NodeId};

/// How often each broker has reached each point since its disk was mounted.
#[derive(Default)]
pub(crate) struct PointCounts(BTreeMap<(NodeId, String), u64>);

impl PointCounts {
    /// A cluster without fault-injecting disks has none.
    pub async fn of(cluster: Option<&dyn Cluster>) -> Self {
        let mut counts = Self::default();
        let Some(cluster) = cluster else {
            return counts;
        };
        for node in cluster.nodes() {
            let report = cluster.disk_points(node, &PointRequest::List).await;
            for (point, count) in report.unwrap_or_default().points {
                counts.0.insert((node, point), count);
            }
        }
        counts
    }

    /// The points that have occurred since `earlier`. That leaves out those of a cluster's first
    /// start, which no fault can reach.
    pub fn since(self, earlier: &Self) -> BTreeSet<String> {
        let is_new = |(place, count): &(_, u64)| earlier.0.get(place) != Some(count);
        let counts = self.0.into_iter().filter(is_new);
        counts.map(|((_, point), _)| point).collect()
    }
}
