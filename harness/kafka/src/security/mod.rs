//! TLS and SASL for a Kafka client.
//!
//! * [`Properties`]: a `client.properties`, with Java's or librdkafka's names
//! * [`Connector`]: secures a connection with those settings, and explains rejections
//! * [`Login`]: the SASL exchange, independent of the transport
//! * [`Authority`]: issues certificates for a single run's cluster
//! * [`harmless`]: the broker settings that hold no secret

mod authority;
mod connector;
mod failure;
pub mod harmless;
mod jaas;
mod jks;
mod login;
mod mechanism;
mod oauth;
mod properties;
mod scram;
mod stores;
mod tls;
mod token_endpoint;
mod verifier;

pub use authority::{Authority, Issued};
pub use connector::{Connector, Secured, Stream};
pub use failure::Failure;
pub use login::{Login, Session};
pub use properties::{Properties, Property, SettingError};
