//! What is built in on purpose to break the broker; a release build contains none of it.

pub mod catalogue;

pub use broker_base::seeded_bug;
