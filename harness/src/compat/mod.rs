//! The released API of this crate, as adapters to the product. Nothing is added here: a new flag or
//! command reaches old callers through `RunArgs::given` and `cli::main`. A fault that the frozen
//! types cannot express is an error where it is parsed.

#![allow(deprecated)]

pub mod args;
pub mod cli;
#[doc(hidden)]
pub mod power;
mod results;
pub mod run;
#[doc(hidden)]
pub mod runtime;
pub mod schedule_file;
#[doc(hidden)]
pub mod wire;

#[doc(hidden)]
pub use {
    harness_base::{
        exit, history, invocation as called, output, payload as value, seed, source as located,
        source as resolve_path,
    },
    harness_cluster::artifacts,
    harness_kafka::{kafka, metrics, secure},
    harness_results::ci,
    harness_run::roles,
    harness_workload::{clients, sampler, traffic as workload},
    results::{index, stored},
};

/// The product's forms of frozen values.
fn current<'a, T: 'a, U: From<&'a T>>(values: &'a [T]) -> Vec<U> {
    values.iter().map(U::from).collect()
}

/// The frozen forms of those values that have one.
fn frozen<'a, T: 'a, U: TryFrom<&'a T>>(values: &'a [T]) -> Vec<U> {
    values.iter().flat_map(U::try_from).collect()
}

/// The frozen form of what the product has made of frozen inputs.
fn released<T, U: TryFrom<T, Error = nemesis::ConversionError>>(value: T) -> U {
    U::try_from(value).expect("released inputs have released results")
}
