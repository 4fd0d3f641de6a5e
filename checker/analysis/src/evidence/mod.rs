//! Evidence that several analyses need besides the facts, collected once. Nothing here knows an
//! excuse or a finding.

mod absences;
pub(crate) mod compaction;
pub mod consumer_starts;
pub mod elections;
pub mod event;
pub mod faults;
pub mod full_reads;
pub mod group_offsets;
pub mod jumps;
pub mod leaders;
pub mod presence;
mod probes;
pub mod reach;
pub mod rebalances;
pub mod reported_watermarks;
pub mod retention;
pub mod settings;
pub(crate) mod survivors;
pub mod terms;
pub mod timeouts;
pub mod topics;
pub(crate) mod unclean_elections;
pub(crate) mod visibility_delay;
pub mod watermarks;
