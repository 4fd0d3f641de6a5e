//! TLS and SASL for the client listener, and mutual TLS between brokers. SASL's Kafka framing is
//! in `crate::api`.

mod file;
pub mod inter_broker;
pub mod plain;
pub mod sasl;
pub mod scram;
pub mod tls;
mod tls_files;
pub mod users_file;
