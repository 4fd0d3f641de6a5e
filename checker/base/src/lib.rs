//! Utilities for every crate of the checker: options, errors, text formatting, threads and memory.
//! Nothing here depends on histories.

mod conclusion;
pub mod duration;
pub mod error;
pub mod marks;
pub mod memory;
pub mod options;
pub mod parallel;
pub mod suggest;
pub mod text;

pub use conclusion::Conclusion;
pub use error::CheckError;
pub use options::{Model, Options, SubVia};
