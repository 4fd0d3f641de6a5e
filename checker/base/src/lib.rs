//! What every floor of the checker stands on: options, errors, words for people, threads and
//! memory. Nothing here knows what a history is.

pub mod error;
pub mod marks;
pub mod memory;
pub mod options;
pub mod parallel;
pub mod suggest;
pub mod text;

pub use error::CheckError;
pub use options::{Model, Options, SubVia};
