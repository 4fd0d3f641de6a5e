//! What every floor of the broker speaks of: the field's quantities, the invariants by name, and
//! the switches of seeded bugs. Pure.

pub mod invariants;
pub mod log_facts;
pub mod seeded_bug;
pub mod types;
