//! Kafka's record batches: their header, their records, their compression, and which of them a
//! topic admits. Pure.

pub mod admission;
pub mod batch;
pub mod codec;
pub mod records;
