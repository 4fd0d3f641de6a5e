//! Seeded bugs, which break the broker on purpose. A release build contains none of them.

pub mod catalogue;

pub use broker_base::seeded_bug;
