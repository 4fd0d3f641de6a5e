//! Definitions shared by all broker crates: offsets, epochs and other basic types, the named
//! invariants, the seeded bugs, and the formats of [`records`] and of the [`wire`]. Pure.

pub mod invariants;
pub mod log_facts;
pub mod records;
pub mod seeded_bug;
pub mod types;
pub mod wire;
