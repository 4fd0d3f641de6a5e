//! TLS and SASL for a Kafka client. This crate does not depend on the harness.
//!
//! * [`Properties`]: a `client.properties`, with Java's or librdkafka's names
//! * [`Connector`]: secures a connection with those settings, and explains rejections
//! * [`Login`]: the SASL exchange, independent of the transport
//! * [`Authority`]: issues certificates for a single run's cluster
//! * [`secrets`]: identifies and redacts secrets
//! * [`harmless`]: the broker settings that hold no secret
//! * [`file`], [`java_properties`]: reading a user's settings, and writing them for Java

mod authority;
mod connector;
mod failure;
pub mod file;
pub mod harmless;
mod jaas;
pub mod java_properties;
mod jks;
mod login;
mod mechanism;
mod oauth;
mod properties;
mod scram;
pub mod secrets;
mod stores;
mod tls;
mod token_endpoint;
mod verifier;

pub use authority::{Authority, Issued};
pub use connector::{Connector, Secured, Stream};
pub use failure::Failure;
pub use login::{Login, Session};
pub use properties::{Properties, Property, SettingError, text_of};
