//! Evidence that several analyses need besides the facts, collected once. Nothing here reports a
//! finding.

pub mod claims;
pub mod group_offsets;
pub mod jumps;
pub mod named_ends;
pub mod observed;
pub mod passes;
pub mod presence;
pub mod reach;
pub mod rebalances;
pub mod retention;
pub mod terms;
pub mod topics;
pub mod watermarks;
