//! The flags of a run, and all that follows from them without running it. Every command that starts
//! or counts runs shares them; the flags of only one command are defined with that command.
//!
//! * [`flags`]: the list of flags; [`settings`]: their values from files and the environment
//! * [`RunOptions`]: the values of one run, which it checks and resolves into a configuration
//! * [`schedule_of`], [`schedules`], [`Plan`]: its faults, from a seed, a file or a hunt
//! * [`driven`], [`availability`]: what an external cluster adds, and which faults it can have
//! * [`store`], [`repeat`]: the files and commands with which a run can be repeated

#[macro_use]
extern crate harness_base;

mod ambush;
mod asked;
pub mod availability;
mod broker_config_file;
mod changes;
mod client_args;
mod client_library;
mod compaction;
pub mod driven;
mod effective;
mod existing_topic;
pub mod flags;
mod inapplicable;
mod limits;
mod plan;
mod programs;
mod promise;
mod protocols;
pub mod repeat;
mod requests;
mod resolve;
mod run_options;
mod schedule;
pub mod schedules;
mod services;
pub mod settings;
pub mod store;
mod target_file;
mod validate;
#[cfg(test)]
mod workloads_test;

pub use broker_config_file::{BrokerConfigFile, conceal_unless_harmless, piped_files};
pub use client_args::{ClientArgs, read_broker_config};
pub use client_library::{Unsupported, learn_client_features, unsupported_by};
pub use flags::{BUGS, Broker, Choice, Form, NemesisList, ODDITIES, OddList, parse_setting};
pub use harness_cluster::runtime::RuntimeName;
pub use harness_cluster::runtime::sim::Ambush;
pub use harness_cluster::target::{DurabilityName, Setting, Target};
pub use harness_workload::workloads::{SubVia, Workload};
pub use plan::{Plan, Step};
pub use programs::{add_defaults_of_programs, command_of_file, defaults_of_programs};
pub use promise::Facts;
pub use run_options::RunOptions;
pub use schedule::chains_of;
pub use schedule::{schedule_of, schedule_spec};
pub use validate::check_bootstrap;
