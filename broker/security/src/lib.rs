//! TLS and SASL of the client port, apart from Kafka's framing of them.

mod file;
pub mod sasl;
pub mod scram;
pub mod tls;
pub mod users_file;
