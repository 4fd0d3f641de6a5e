//! Code that several anomalies share, and that is more than evidence: it builds their findings, or
//! depends on the findings of earlier analyses.

pub mod aggregation;
pub mod compaction;
pub mod observed;
pub mod pipeline;
pub mod read_witnesses;
pub mod topics;
pub mod uncovered;
