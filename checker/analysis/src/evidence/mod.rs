//! Evidence that several analyses need besides the facts, collected once. Nothing here knows an
//! excuse or a finding.

pub(crate) mod compaction;
pub mod consumer_starts;
pub mod full_reads;
pub mod group_offsets;
pub mod jumps;
pub mod members;
pub mod presence;
pub mod reach;
pub mod rebalances;
pub(crate) mod received_errors;
pub mod reported_watermarks;
pub mod retention;
pub mod settings;
pub(crate) mod survivors;
pub mod timeouts;
pub mod topics;
pub(crate) mod unclean_elections;
pub(crate) mod visibility_delay;
