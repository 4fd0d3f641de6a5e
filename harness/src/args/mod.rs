//! The flags of a run, the other sources of settings, and the fault schedule they produce.
//!
//! Shared by every command that starts or counts runs. Flags of only one command are defined with
//! that command.

mod ambush;
mod ci_args;
mod client_args;
mod compaction;
mod effective;
mod existing_topic;
mod flags;
mod inapplicable;
mod limits;
mod names;
mod odd_list;
mod programs;
mod protocols;
mod requests;
mod requests_flag;
mod resolve;
mod run_args;
mod schedule;
pub(crate) mod services;
pub mod settings;
mod sim_args;
mod target_args;
mod target_file;
mod validate;
mod values;
#[cfg(test)]
mod workloads_test;

pub use ci_args::CiArgs;
pub use client_args::ClientArgs;
pub(crate) use client_args::read_broker_config;
pub use harness_cluster::runtime::RuntimeName;
pub use harness_cluster::runtime::sim::Ambush;
pub use harness_cluster::target::{DurabilityName, Setting, Target};
pub use harness_workload::workloads::{SubVia, Workload};
pub(crate) use odd_list::ODDITIES;
pub use odd_list::OddList;
pub(crate) use programs::{defaults_of_programs, remember_secrets};
pub use run_args::{Form, RunArgs};
pub(crate) use schedule::{CHAINS, chains_of};
pub use schedule::{schedule_of, schedule_spec};
pub use sim_args::SimArgs;
pub use target_args::TargetArgs;
pub(crate) use target_args::parse_setting;
pub(crate) use validate::check_bootstrap;
pub(crate) use values::{BUGS, parse_seconds};
pub use values::{Choice, NemesisList};
