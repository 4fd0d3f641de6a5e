//! The harness's command line. It resolves flags, calls [`harness_run::run`], shows its events and
//! stores its outcome.
//!
//! * `commands`: parsing and dispatch; `options`: the flags of a run; `schedules`: faults as TOML
//! * `runs`: `run`, `replay` and `power-loss`; [`mod@bench`] and [`matrix`]: those commands
//! * `search`: `hunt`, `shrink` and `cause`; `dry_run`: what a command may do, in words
//! * `compat`: the other released paths, which nothing else here uses

#[macro_use]
extern crate harness_base;

pub mod bench;
mod bundle;
mod commands;
mod compat;
mod dry_run;
pub mod matrix;
mod options;
mod runs;
mod schedules;
mod search;
mod terminal;

pub use commands::main;
pub use compat::*;

/// For the workspace's own tests. It may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::options::{RunOptions, schedule_of};
}
