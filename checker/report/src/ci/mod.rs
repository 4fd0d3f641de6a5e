//! Output for CI: [`junit`] for test lists, [`summary`] for a pull request or a job's page.
//!
//! Invariant: text from brokers and clients is always escaped, and never becomes markup.

pub mod junit;
pub mod markdown;
pub mod summary;

/// A comment near the top of each generated file. When runs are merged, a file without it is not
/// ours, and is not overwritten.
pub const MARK: &str = "<!-- generated from the results of harness runs -->";
