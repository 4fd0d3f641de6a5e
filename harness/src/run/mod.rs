//! One run from the command line to its exit code.
//!
//! * [`command`]: where it begins; [`place`]: which runtime; [`housekeeping`]: `heal`, `doctor`
//! * [`driven`], [`exclusive`]: a cluster that a driver works, and one run at a time on it
//! * [`site`], [`topic`]: the cluster under test; [`phases`]: what is done to it, in order
//! * [`recovery`]: whether it has recovered; [`failures`]: of the test bed and of brokers;
//!   [`audit`]: what its disks hold
//! * [`verdict`]: check, report, last lines; [`publish`]: index, GitHub, `--fail-on`
//! * [`simulated`]: runs in simulated time, many seeds after each other; [`series`]: real ones
//! * [`repeat`]: what is stored so that a run can be carried out again; [`mod@replay`]: doing so
//! * [`folder`], [`environment`], [`progress`], [`tui`], [`interrupt`]: what surrounds a run

mod audit;
mod command;
mod config;
mod driven;
mod entrance;
mod environment;
mod exclusive;
mod failures;
mod faults;
mod footprint;
mod housekeeping;
mod interrupt;
mod main_phase;
mod phases;
mod place;
mod power_loss_args;
mod progress;
mod publish;
mod quiet;
mod recovery;
mod repeat;
mod replay;
mod replay_args;
mod series;
pub(crate) mod setup;
pub mod simulated;
pub(crate) mod site;
mod topic;
mod tui;
mod unstarted;
mod verdict;

pub use crate::args::{schedule_of, schedule_spec};
pub use command::{main, power_loss};
pub(crate) use environment::describe as machine;
pub use harness_base::exit::exit_of;
pub(crate) use housekeeping::journal_dir;
pub use housekeeping::{doctor, heal};
pub(crate) use place::own_runtime;
pub use place::{Own, Place};
pub use power_loss_args::PowerLossArgs;
pub(crate) use repeat::quoted;
pub use repeat::replay_command;
pub use replay::replay;
pub use replay_args::{ReplayArgs, ReplayTargets, ReplayTimes};
pub(crate) use verdict::tell_not_checked;
