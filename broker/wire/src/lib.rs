//! Kafka's requests before they are decoded: headers, the table of versions, and shapes. Pure.

pub mod header;
pub mod shape;
pub mod versions;
