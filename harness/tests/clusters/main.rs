//! Tests of the harness binary on real clusters (its own, a driver's, a Compose project's,
//! and secured ones), of the broker's image, and of the clients on mock clusters.
//!
//! Each test may run in a process of its own, so tests share nothing through statics. They take
//! their ports and addresses from [`addresses`].

mod addresses;
mod application_containers;
mod applications;
mod broker_config_file;
mod capped;
mod changes;
mod client_settings;
mod compose;
mod compose_faults;
mod conform;
mod driver;
mod end_to_end;
mod exec;
mod external;
mod first_attempt;
mod http_faults;
mod hunt;
mod image;
mod input_limits;
mod interrupts;
mod jobs;
mod kernel;
mod leaderless;
mod libraries;
mod librdkafka;
mod managed;
mod missed_faults;
mod points;
mod programs;
#[path = "../project/mod.rs"]
mod project;
mod regression;
mod reproduction;
mod secrets;
mod spared;
mod support;
mod syncs;
mod target;
#[path = "../target_file/mod.rs"]
mod target_file;
mod terminal;
mod throttling;
mod time_limits;
mod unusual_brokers;
mod verdicts;
