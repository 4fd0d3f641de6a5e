//! `--seeds` where brokers are real: one run after the other, their seeds counted up.
//!
//! Each is a process of its own, as it would be by itself: what hangs or dies takes no other run
//! with it, and namespaces can be entered only once. (Where time is simulated, see
//! [`super::simulated`].)

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::Context as _;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::process::Command;

use super::interrupt::{Interrupts, Patience};
use super::publish::Series;
use super::{repeat, unstarted};
use crate::args::{RunArgs, settings};
use harness_base::exit::Exit;
use harness_base::folder::Folder;
use harness_base::invocation::{CALLED, called};
use harness_base::threads::block_on;
use harness_kafka::secure::concealed;
use harness_results::ci::Shard;
use harness_results::stored::{Run, Sorts};

/// Carries out the runs. The first that fails ends them, unless they are to keep going; one that
/// was vacuous is no failure.
///
/// # Errors
/// Where a run cannot be started.
pub fn main(args: &RunArgs, first: u64, shard: Shard) -> anyhow::Result<Exit> {
    concealed::wipe_command_line();
    block_on(all(args, first, shard))?
}

async fn all(args: &RunArgs, first: u64, shard: Shard) -> anyhow::Result<Exit> {
    let interrupts = Interrupts::listen().context("signals cannot be heard")?;
    let mut ended: BTreeMap<u8, Vec<u64>> = BTreeMap::new();
    let mut series = Series::begin(args, first, shard)?;
    let seeds = shard.seeds(first, args.seeds);
    let count = seeds.clone().count();
    for (at, seed) in (1..).zip(seeds) {
        to_stderr!("run {at} of {count}: seed {seed}");
        let before = Folder::of_seed(&args.out, seed);
        let exit = one(args, seed, &interrupts).await?;
        let interrupted = interrupts.patience() != Patience::Whole;
        // A signal may end a run before it has begun.
        let Some(exit) = exit.or((!interrupted).then_some(Exit::Internal)) else {
            break;
        };
        ended.entry(exit.code()).or_default().push(seed);
        if !series.add(left(args, seed, exit, &before)?)? || interrupted {
            break;
        }
    }
    to_stderr!("{}", summary(&ended));
    // There may be more shards than seeds.
    Ok(series.end(if count == 0 {
        Exit::Valid
    } else {
        worst(&ended)
    }))
}

/// What a run left, in a folder that was not there `before`.
fn left(args: &RunArgs, seed: u64, exit: Exit, before: &BTreeSet<PathBuf>) -> anyhow::Result<Run> {
    let read = |dir: &PathBuf| Run::read(dir, &mut Sorts::default());
    let now = Folder::of_seed(&args.out, seed);
    let new: Vec<Run> = now.difference(before).filter_map(read).collect();
    // Another series may be at the same seed in the same folder, with other flags.
    let flags = serde_json::json!(repeat::flags(args, seed));
    let is_own = |run: &&Run| {
        let text = run
            .folder
            .as_ref()
            .and_then(|dir| std::fs::read(dir.join("run.json")).ok());
        let stored = text.and_then(|text| serde_json::from_slice::<serde_json::Value>(&text).ok());
        run.digest.checked
            && (new.len() == 1 || stored.is_some_and(|stored| stored["flags"] == flags))
    };
    if let Some(run) = new.iter().find(is_own) {
        return Ok(run.clone());
    }
    let dir = match new.as_slice() {
        [
            Run {
                folder: Some(dir), ..
            },
        ] => dir.clone(),
        _ => Folder::create(&args.out, seed)?.path().to_owned(),
    };
    let why = format!("the run ended without a verdict ({})", exit.meaning());
    unstarted::store(&dir, args, seed, &why)?;
    read(&dir).with_context(|| format!("{} is gone", dir.display()))
}

/// One run, with everything that it prints; `None` if a signal ended it.
async fn one(args: &RunArgs, seed: u64, interrupts: &Interrupts) -> anyhow::Result<Option<Exit>> {
    let program = std::env::current_exe().context("this program has no path")?;
    let mut command = Command::new(program);
    command.args(repeat::flags(args, seed)).arg("--out");
    command.arg(&args.out).env(settings::NONE, "1");
    command.env(CALLED, called());
    let settings = args.target.broker_config.iter().chain(&args.topic_config);
    let secret = settings.filter(|(key, value)| concealed::value(key, value) != value);
    command.envs(secret.map(|(key, value)| (concealed::variable(key), value)));
    if args.json {
        command.arg("--json");
    }
    let run = command.stdin(Stdio::null()).spawn();
    let mut run = run.context("a run cannot be started")?;
    let id = run.id().and_then(|id| i32::try_from(id).ok());
    // Who signals the whole group has told it already; it takes both for one.
    let pass_on = async {
        for patience in [Patience::Little, Patience::None] {
            interrupts.down_to(patience).await;
            if let Some(id) = id {
                let _ = kill(Pid::from_raw(id), Signal::SIGINT);
            }
        }
        std::future::pending::<()>().await;
    };
    let status = tokio::select! {
        status = run.wait() => status,
        () = pass_on => unreachable!("it never ends"),
    };
    let code = status.context("a run is lost")?.code();
    let known = |exit: &&Exit| Some(i32::from(exit.code())) == code;
    Ok(Exit::ALL.iter().find(known).copied())
}

/// How many runs ended how, and which were not valid.
fn summary(ended: &BTreeMap<u8, Vec<u64>>) -> String {
    let runs: usize = ended.values().map(Vec::len).sum();
    let each = ended.iter().map(|(code, seeds)| {
        let exit = Exit::ALL.iter().find(|exit| exit.code() == *code);
        let meaning = exit.map_or("", |exit| exit.meaning());
        let word = meaning.split(':').next().unwrap_or(meaning);
        let which = match *code == Exit::Valid.code() {
            true => String::new(),
            false => format!(" (seeds {})", listed(seeds)),
        };
        format!("{} {word}{which}", seeds.len())
    });
    format!("{runs} runs: {}", each.collect::<Vec<_>>().join(", "))
}

fn listed(seeds: &[u64]) -> String {
    let seeds: Vec<String> = seeds.iter().map(u64::to_string).collect();
    seeds.join(", ")
}

/// What the series ends with: the worst, in the order of verdicts.
fn worst(ended: &BTreeMap<u8, Vec<u64>>) -> Exit {
    const ORDER: [Exit; 6] = [
        Exit::Invalid,
        Exit::Infrastructure,
        Exit::Stalled,
        Exit::Vacuous,
        Exit::Unknown,
        Exit::Valid,
    ];
    let broken = Exit::ALL.iter().filter(|exit| !ORDER.contains(exit));
    let mut worst = broken.chain(&ORDER).copied();
    let worst = worst.find(|exit| ended.contains_key(&exit.code()));
    worst.unwrap_or(Exit::Unknown)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_says_which_runs_were_not_valid_and_ends_as_the_worst() {
        let mut ended = BTreeMap::from([(0, vec![1, 2, 4]), (3, vec![3])]);
        assert_eq!(summary(&ended), "4 runs: 3 valid, 1 vacuous (seeds 3)");
        assert_eq!(worst(&ended), Exit::Vacuous);
        ended.insert(1, vec![5, 6]);
        assert_eq!(
            summary(&ended),
            "6 runs: 3 valid, 2 invalid (seeds 5, 6), 1 vacuous (seeds 3)"
        );
        assert_eq!(worst(&ended), Exit::Invalid);
        assert_eq!(worst(&BTreeMap::from([(0, vec![1])])), Exit::Valid);
        assert_eq!(
            worst(&BTreeMap::from([(2, vec![1]), (4, vec![2])])),
            Exit::Stalled
        );
    }
}
