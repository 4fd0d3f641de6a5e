//! CI support: sharding of seeds, the conditions that fail a job, and reports to GitHub.

mod fail_on;
pub mod github;
mod shard;

pub use fail_on::FailOn;
pub use shard::{Shard, ShardFlag};
