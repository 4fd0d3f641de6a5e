//! Kafka record batches: headers, records, compression, and validation against topic settings.
//! Pure.

pub mod admission;
pub mod batch;
pub mod codec;
pub mod compaction;
pub mod fields;
pub mod marker;
pub mod parse;
