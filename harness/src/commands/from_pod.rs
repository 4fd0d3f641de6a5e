//! Decides whether a command must run in a pod, because only pods reach its cluster.

use std::path::Path;

use harness_base::exit::Exit;
use harness_cluster::runtime::driver::pods::Reach;
use harness_hunt::Refusal;
use harness_options::settings::Origins;
use harness_options::{RunOptions, driven, flags};

use super::command::Command;
use crate::in_pod::is_in_pod;
use crate::pods::{self, Forwarded};
use crate::{hunt, runs};

/// Returns the exit code of a command that has run in a pod, or `None` if it can run here.
pub fn run_if_needed(command: &Command, origins: &Origins) -> Result<Option<Exit>, Refusal> {
    let Some(command) = forwardable(command) else {
        return Ok(None);
    };
    let is_dry_run = origins.taken.contains_key(flags::DRY_RUN.name);
    if is_dry_run || !command.options.is_given(&flags::SELECTOR) || is_in_pod() {
        return Ok(None);
    }
    let Reach::OnlyFromPod { addresses } = driven::reach(&command.options)? else {
        return Ok(None);
    };
    to_stderr!(
        "the brokers' addresses ({}) do not respond here, so the command runs in a pod",
        addresses.join(", ")
    );
    pods::forward(&command, origins).map(Some)
}

/// A command whose stored run is unreadable is left to say so itself.
fn forwardable(command: &Command) -> Option<Forwarded<'_>> {
    let of_run = |dir: &Path| hunt::stored_options(dir).ok().map(|run| run.options);
    let (name, options, stored_run) = match command {
        Command::Run(options) => ("run", options.as_ref().clone(), None),
        Command::Conform(args) => ("conform", RunOptions::new(args.cluster()?.clone()), None),
        Command::Hunt { flags, pods, .. } if pods.pods.is_none() => {
            ("hunt", RunOptions::new(flags.0.clone()), None)
        }
        Command::Replay { args, .. } => (
            "replay",
            runs::replay::again(args).ok()?.options,
            Some(&args.dir),
        ),
        Command::Shrink(args) => ("shrink", of_run(&args.dir)?, Some(&args.dir)),
        Command::Cause(args) => ("cause", of_run(&args.dir)?, Some(&args.dir)),
        Command::Doctor { cluster, .. } => ("doctor", RunOptions::new(cluster.0.clone()), None),
        _ => return None,
    };
    let time = match command {
        Command::Hunt { args, .. } => Some(args.time),
        Command::Shrink(args) | Command::Cause(args) => args.time,
        Command::Replay { repetition, .. } => repetition.time,
        _ => None,
    };
    Some(Forwarded {
        name,
        options,
        has_out: !matches!(
            command,
            Command::Shrink(_) | Command::Cause(_) | Command::Doctor { .. }
        ),
        stored_run: stored_run.map(AsRef::as_ref),
        time,
    })
}
