//! The harness: starts a cluster, drives it through librdkafka while the nemesis is at work,
//! records every invocation and completion, has the history checked, and reports.
//!
//! # Layout
//! * [`cli`]: the command line; [`args`]: the flags of a run; [`exit`]: what each exit code means
//! * [`run`]: one run from start to verdict; [`schedule_file`]: its faults as TOML
//! * [`workload`]: what is sent and read, and when; [`value`]: what is inside a message;
//!   [`seed`]: where all randomness comes from
//! * [`clients`]: librdkafka's producer and reader with every outcome kept
//! * [`kafka`]: our own small client, for questions to one certain broker; [`sampler`],
//!   [`metrics`] and [`roles`] ask with it
//! * [`history`]: the events of a run and the recorder
//! * [`artifacts`]: the programs that nodes run: this one, in other roles
//! * [`runtime`]: where a cluster runs: containers, network namespaces, plain processes
//! * [`wire`]: a proxy that understands Kafka's protocol, for faults of requests and answers
//! * [`secure`]: clusters behind TLS and passwords; what is made on somebody else's
//! * [`located`]: mistakes in files, with their line; [`called`]: commands for users
//! * [`bench`]: how fast it is; [`matrix`]: which seeded bug is found, how often;
//!   [`power`]: what the runs so far support
//! * [`stored`]: what a folder of runs holds; [`index`]: all of it on one page; [`ci`]: shards,
//!   `--fail-on`, GitHub

#[macro_use]
extern crate harness_base;

pub mod args;
pub mod bench;
pub mod cli;
pub mod matrix;
pub mod run;
pub mod schedule_file;

#[doc(hidden)]
#[deprecated = "moved to the crate that the path names"]
pub use {
    harness_base::{
        exit, history, invocation as called, output, payload as value, seed, source as located,
    },
    harness_cluster::{artifacts, runtime},
    harness_kafka::{kafka, metrics, secure, wire},
    harness_results::{ci, index, power, stored},
    harness_workload::{clients, sampler, workload},
};
pub mod roles;
