//! A Kafka client's side of TLS and SASL. Nothing here knows the harness.
//!
//! * [`Properties`]: a `client.properties`, by Java's names or librdkafka's
//! * [`Connector`]: what they come to; it secures a connection, and says why it was refused
//! * [`Login`]: the requests of SASL, apart from whoever carries them
//! * [`Authority`]: certificates for a cluster that lives for one run
//! * [`secrets`]: which settings are secret, and text without them

mod authority;
mod connector;
mod failure;
mod jaas;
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
pub use properties::{Properties, Property, SettingError};
