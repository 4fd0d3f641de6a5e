//! The flags of a run, the other sources of settings, and the fault schedule they produce.
//!
//! Shared by every command that starts or counts runs. Flags of only one command are defined with
//! that command.

mod ambush;
mod broker_config_file;
mod changes;
mod client_args;
mod compaction;
mod effective;
mod existing_topic;
pub mod flags;
mod inapplicable;
mod limits;
mod names;
mod odd_list;
mod programs;
mod protocols;
mod requests;
mod resolve;
mod run_options;
mod schedule;
mod services;
pub mod settings;
mod target_file;
mod validate;
mod values;
#[cfg(test)]
mod workloads_test;

pub(crate) use broker_config_file::{BrokerConfigFile, conceal_unless_harmless};
pub use client_args::{ClientArgs, read_broker_config};
pub use flags::Form;
pub use harness_cluster::runtime::RuntimeName;
pub use harness_cluster::runtime::sim::Ambush;
pub use harness_cluster::target::{DurabilityName, Setting, Target};
pub use harness_workload::workloads::{SubVia, Workload};
pub(crate) use odd_list::ODDITIES;
pub use odd_list::OddList;
pub(crate) use programs::{add_defaults_of_programs, defaults_of_programs, remember_secrets};
pub use run_options::RunOptions;
pub(crate) use schedule::chains_of;
pub use schedule::{schedule_of, schedule_spec};
pub(crate) use validate::{check_bootstrap, check_clock, check_image};
pub(crate) use values::{BUGS, parse_setting};
pub use values::{Broker, Choice, NemesisList};
