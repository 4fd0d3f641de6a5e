//! The commands `run`, `replay`, `heal` and `doctor`. The run itself is
//! [`harness_run::run`].
//!
//! * `command`: from flags to an exit code; `sparing`: doing less than a stored run
//! * `replay`: a stored run as flags, with the user's `edits` and the files of this `checkout`
//! * `series`, `record`: `--seeds`
//! * `console`, `progress`, `tui`: events on the terminal; `wording`: their lines
//! * `publish`: from results to the index and the exit code

pub(crate) mod checkout;
mod command;
pub(crate) mod console;
mod edits;
mod housekeeping;
mod progress;
pub(crate) mod publish;
mod record;
pub(crate) mod replay;
mod replay_args;
mod series;
mod sparing;
mod tui;
mod wording;

pub use command::main;
pub(crate) use command::{conclude, shard_of, testbed_failed, try_carry_out};
pub(crate) use console::print_verdict;
pub(crate) use housekeeping::{doctor, heal_after};
pub(crate) use record::Record;
pub use replay_args::ReplayArgs;
pub(crate) use sparing::Sparing;
