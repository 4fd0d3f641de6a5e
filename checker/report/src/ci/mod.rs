//! Runs as build servers show them: [`junit`] for their lists of tests, [`summary`] for a pull
//! request or a job's page.
//!
//! Invariant: what brokers and clients said is text in each format, never its markup.

pub mod junit;
pub mod markdown;
pub mod summary;

/// Stands near the top of each file, in a comment. Where runs are put together, a file without it
/// is somebody else's, and is not replaced.
pub const MARK: &str = "<!-- generated from the results of harness runs -->";
