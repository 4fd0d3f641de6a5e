//! Every setting, and the command line that reads them.

pub mod cli;

pub use broker_config::*;
