//! Decides whether a stored log belongs to a broker's current assignment to its partition.
//!
//! A broker that is no replica does not hold back the expiry of tombstones and markers. If it
//! returned with its old log, it would keep the records that they removed elsewhere. It may never
//! see an image without it, so each assignment has an epoch, which is stored with the log.

use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_base::types::PartitionEpoch;

/// R10: whether a log of assignment epoch `stored` must be emptied before the broker acts on an
/// image that gives it `assigned`. `None` stands for a broker that is no replica.
pub fn must_discard(
    stored: Option<PartitionEpoch>,
    assigned: Option<PartitionEpoch>,
    bugs: BugSet,
) -> bool {
    stored != assigned && !bugs.has(SeededBug::ReusedLog)
}
