//! The harness as a job of a build server: which seeds are its share, what turns it red, and what
//! it tells GitHub.

mod fail_on;
pub mod github;
mod shard;

pub use fail_on::FailOn;
pub use shard::{Shard, ShardFlag};
