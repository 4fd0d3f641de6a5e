//! The harness and what others made: librdkafka's mock and admin client, Apache Kafka, and clusters
//! behind TLS and passwords.

mod admin;
mod kafka;
mod mock;
mod secured;
mod secured_kafka;
#[path = "../skipped/mod.rs"]
mod skipped;
mod watched;
