//! Evidence that several analyses need besides the facts, collected once. Nothing here reports a
//! finding.

pub mod committed;
pub mod full_reads;
pub mod group_offsets;
pub mod jumps;
pub mod late_end_txn;
pub mod late_requests;
pub mod leaders;
pub mod losses;
pub mod observed;
pub mod pipeline;
pub mod presence;
pub(crate) mod random_reads;
pub mod reach;
pub(crate) mod read_witnesses;
pub mod rebalances;
pub mod reported_watermarks;
pub mod restarts;
pub mod retention;
pub mod terms;
pub mod timeouts;
pub mod topics;
pub mod watermarks;
