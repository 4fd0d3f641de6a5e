//! The harness against third-party software: librdkafka's mock and admin client, Apache Kafka, and
//! clusters with TLS and SASL.

mod admin;
mod kafka;
mod mock;
mod secured;
mod secured_kafka;
mod watched;
