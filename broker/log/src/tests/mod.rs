//! Tests of the whole log against a model, on a disk with injected faults.

mod basics;
mod cleaning;
mod compaction;
mod crashes;
mod damage;
mod full_disk;
mod readers;
mod reassignment;
mod reclaiming;
mod records;
mod seeded;
pub(super) mod support;
