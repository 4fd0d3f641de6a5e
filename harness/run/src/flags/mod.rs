//! The flags of the cluster, the faults and the results. Those of the clients and of a run's phases
//! are declared beside the code that reads them.

mod cluster;
mod declarations;
mod faults;
mod names;
mod odd_list;
mod results;
mod timers;
mod topic_settings;
mod values;

pub use harness_workload::workloads::*;
pub use odd_list::{ODDITIES, OddList};
pub use topic_settings::DRAWN_TOPIC_SETTINGS;
pub use values::{BUGS, Broker, Choice, NemesisList, parse_setting};
pub use {cluster::*, declarations::*, faults::*, results::*};
