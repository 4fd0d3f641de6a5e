//! The harness's command line. It resolves flags, calls [`harness_run::run`], shows its events and
//! stores its outcome.
//!
//! * [`cli`]: the commands; [`args`]: the flags of a run; [`schedule_file`]: its faults as TOML
//! * [`run`]: `run`, `replay` and `power-loss`; [`bench`] and [`matrix`]: those commands
//! * `search`: `hunt`, `shrink` and `cause`

#[macro_use]
extern crate harness_base;

pub mod args;
pub mod bench;
mod bundle;
pub mod cli;
mod deprecated;
pub mod matrix;
pub mod run;
pub mod schedule_file;
mod search;
mod terminal;

#[doc(hidden)]
#[deprecated = "moved to the crate that the path names"]
pub use {
    deprecated::power,
    harness_base::{
        exit, history, invocation as called, output, payload as value, seed, source as resolve_path,
    },
    harness_cluster::{artifacts, runtime},
    harness_kafka::{kafka, metrics, secure, wire},
    harness_results::{ci, index, stored},
    harness_run::roles,
    harness_workload::{clients, sampler, workload},
};
