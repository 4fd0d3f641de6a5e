//! TLS and SASL for the client listener. Their Kafka framing is in `broker-api`.

mod file;
pub mod sasl;
pub mod scram;
pub mod tls;
pub mod users_file;
