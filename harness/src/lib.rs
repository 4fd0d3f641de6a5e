//! The harness's command line. It resolves flags, calls [`harness_run::run`], shows its events and
//! stores its outcome.
//!
//! * `commands`: parsing and dispatch, with the flags of [`harness_options`]
//! * `runs`: `run`, `replay` and `power-loss`; [`mod@bench`] and [`matrix`]: those commands
//! * `hunt`: the flags and the output of `hunt`, `shrink` and `cause`, which [`harness_hunt`] runs
//! * `pods`: commands that run in pods of Kubernetes, and the image for those
//! * `dry_run`: what a command may do, in words
//! * `compat`: the other released paths, which nothing else here uses

#[macro_use]
extern crate harness_base;

pub mod bench;
mod bundle;
mod commands;
mod compat;
mod dry_run;
mod hunt;
mod in_pod;
pub mod matrix;
mod pods;
mod runs;
mod terminal;

pub use commands::main;
#[doc(hidden)]
pub use compat::unchanged::{
    artifacts, called, ci, clients, exit, history, kafka, located, metrics, output, resolve_path,
    roles, sampler, secure, seed, value, workload,
};
pub use compat::{args, cli, run, schedule_file};
#[doc(hidden)]
pub use compat::{
    power,
    results::{index, stored},
    runtime, wire,
};

/// For the workspace's own tests. It may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use harness_options::{RunOptions, schedule_of};
}
