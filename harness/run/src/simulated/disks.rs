//! What a simulated broker's disk holds, as `broker dump-log --partitions` shows it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use broker_base::types::{Offset, TopicPartition};
use broker_log::dump::{Found, scan_log_on};
use broker_runtime::storage::Storage;
use harness_cluster::runtime::sim::{LOG_DIR, SimCluster};
use nemesis_core::NodeId;

/// Each partition's log start offset and log end offset.
pub type Offsets = BTreeMap<TopicPartition, Range<Offset>>;

/// Returns `None` if the log cannot be read.
pub fn offsets_on(cluster: &SimCluster, node: NodeId) -> Option<Offsets> {
    let disk: Arc<dyn Storage> = Arc::new(cluster.disk_of(node).ok()?);
    let mut offsets = Offsets::new();
    let mut note = |found: Found<'_>| {
        if let Found::Partition {
            tp,
            log_start,
            log_end,
            ..
        } = found
        {
            offsets.insert(tp, log_start..log_end);
        }
    };
    scan_log_on(&disk, LOG_DIR.as_ref(), &mut note).ok()?;
    Some(offsets)
}
