//! The handling of Kafka requests before decoding: headers, API versions and length checks. Pure.

pub mod header;
pub mod shape;
pub mod versions;
