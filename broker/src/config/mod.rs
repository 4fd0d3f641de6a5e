//! The broker's settings, and the command line that parses them.

pub mod cli;

pub use broker_config::*;
