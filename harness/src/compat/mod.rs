//! The released API of this crate, as adapters to the product. Nothing is added here: a new flag or
//! command reaches old callers through `RunArgs::given` and `cli::main`.

#![allow(deprecated)]

pub mod args;
pub mod cli;
#[doc(hidden)]
pub mod power;
pub mod run;
pub mod schedule_file;

#[doc(hidden)]
pub use {
    harness_base::{
        exit, history, invocation as called, output, payload as value, seed, source as located,
        source as resolve_path,
    },
    harness_cluster::{artifacts, runtime},
    harness_kafka::{kafka, metrics, secure, wire},
    harness_results::{ci, index, stored},
    harness_run::roles,
    harness_workload::{clients, sampler, traffic as workload},
};
