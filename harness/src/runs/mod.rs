//! The commands `run`, `replay` and `power-loss`, and `heal` and `doctor`. The run itself is
//! [`harness_run::run`].
//!
//! * `command`: from flags to an exit code; `sparing`: doing less than a stored run
//! * `replay`: a stored run as flags, with the user's `edits` and the files of this `checkout`
//! * `seeds`: the runner for many seeds; `series`, `record`: `--seeds`
//! * `console`, `progress`, `tui`: events on the terminal; `wording`: their lines
//! * `publish`: from results to the index and the exit code

pub(crate) mod checkout;
mod command;
pub(crate) mod console;
mod edits;
mod housekeeping;
pub(crate) mod power_loss;
mod power_loss_args;
mod progress;
pub(crate) mod publish;
mod record;
pub(crate) mod replay;
mod replay_args;
pub(crate) mod seeds;
mod series;
mod sparing;
mod tui;
mod wording;

pub(crate) use command::{conclude, shard_of, testbed_failed, try_carry_out};
pub use command::{main, try_main};
pub(crate) use console::{print_not_checked, print_verdict};
pub use harness_options::repeat::replay_command;
pub use housekeeping::{doctor, heal};
pub(crate) use housekeeping::{doctor_with, heal_after};
pub use power_loss::power_loss;
pub use power_loss_args::PowerLossArgs;
pub use replay::replay;
pub use replay_args::{ReplayArgs, ReplayTargets, ReplayTimes};
pub(crate) use sparing::Sparing;
