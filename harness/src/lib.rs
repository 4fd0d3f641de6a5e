//! The harness's command line. It resolves flags, calls [`harness_run::run`], shows its events and
//! stores its outcome. It is a program: what is public here serves its tests and `xtask`.
//!
//! * `roles`: the broker, the agent and the supervisor, which this program can also be
//! * `commands`: parsing and dispatch, with the flags of [`harness_options`]
//! * `runs`: `run` and `replay`; `bench`: that command
//! * `hunt`: the flags and the output of `hunt`, `shrink` and `cause`, which [`harness_hunt`] runs
//! * `pods`: commands that run in pods of Kubernetes, and the image for those
//! * `dry_run`: what a command may do, in words

#[macro_use]
extern crate harness_base;

mod accepted;
mod bench;
mod bundle;
mod commands;
mod dry_run;
pub mod hunt;
mod in_pod;
mod pods;
mod roles;
mod runs;
mod terminal;

pub use commands::{Cli, main};
pub use roles::start;
pub use runs::console::brief as brief_observer;
