//! Definitions shared by all broker crates: offsets, epochs and other basic types, the named
//! invariants, and the seeded bugs. Pure.

pub mod invariants;
pub mod log_facts;
pub mod seeded_bug;
pub mod types;
