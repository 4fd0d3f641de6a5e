//! One run as a function: a [`Config`] and a schedule of faults go in, [`Event`]s and an
//! [`Outcome`] come out. A run parses no command line and prints nothing.
//!
//! * `phases`: the run loop, for real and simulated clusters alike. **Start here**
//! * `backend`: what differs between the two; `real` and `simulated` implement it
//! * `source`, `testbed`: which cluster is under test, and the connections to it
//! * `shutdown`, `leftovers`: ending a run early, and what that leaves for `harness heal`
//! * `reuse`: many runs on one real cluster
//! * `recovery`, `audit`: whether the cluster has recovered, and what its disks hold
//! * `replicas`: what each replica holds, where disks cannot be read
//! * `settings`, `setup`: the history's `config` event, and which runs are comparable
//! * [`results`]: `run.json`, the records of series, confidence bounds and shards

#[macro_use]
extern crate harness_base;

mod admin;
mod alarms;
mod allowances;
mod audit;
mod backend;
mod build;
mod config;
mod conformance;
mod coordinators;
mod crash;
mod driver;
pub mod environment;
mod event;
pub mod flags;
pub mod footprint;
mod hints;
mod leftovers;
mod limits;
mod locks;
mod outcome;
mod phases;
mod points;
mod proxies;
mod real;
mod recovery;
mod replicas;
pub mod results;
mod reuse;
pub mod roles;
pub mod safety;
mod settings;
mod setup;
mod sharing;
mod shutdown;
mod simulated;
mod source;
mod suspicions;
pub mod testbed;

use harness_base::notice::{self, Scope};
use nemesis_core::Schedule;

pub use build::of_harness as build_of_harness;
pub use config::{
    AcceptedCases, Branch, CONFORM, ClientConfig, Config, IGNORE_ACKED_OFFSETS, MAX_VERSIONS,
    MIN_ISR, NO_RESTART, UPGRADE_IMAGE, selected_pods,
};
pub use driver::OpenDriver;
pub use event::{Event, Observer, sink_for};
pub use leftovers::{journal_dir, report_leftovers_in};
pub use limits::{FAILOVER_LIMIT, RESPONSE_LIMIT, START_LIMIT};
pub use outcome::{ClusterUse, MemoryHistory, Outcome, Summary};
pub use phases::{Order, Reply};
pub use replicas::{COMPARE_REPLICAS, Method as ComparisonMethod};
pub use reuse::{Features, ReusedCluster, RunsFolder};
pub use shutdown::{Shutdown, ShutdownSignal};
pub use simulated::IS_DETERMINISTIC;
pub use simulated::logs::{LogLine, Logs, simulate_with_logs};
pub use source::{ManagedRuntime, heal_killed_runs};

/// Runs the workload under the schedule's faults, checks the history, and cleans up.
///
/// A simulation runs on the calling thread, and any number may run at once. A real run handles the
/// process's signals, and the `namespaces` runtime executes the program again inside its
/// namespaces, so give each real run a process of its own.
///
/// # Errors
/// The test bed failed before there was a history. [`Outcome::failed`] records that.
pub fn run(config: &Config, schedule: &Schedule, observer: Observer) -> anyhow::Result<Outcome> {
    let notices = sink_for(observer.clone());
    if config.is_simulated() {
        let _redirection = notice::redirect(Scope::Thread, notices);
        simulated::run(config, schedule, observer)
    } else {
        let _redirection = notice::redirect(Scope::Process, notices);
        real::run(config, schedule, observer)
    }
}
