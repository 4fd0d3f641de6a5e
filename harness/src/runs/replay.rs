//! `harness replay`: repeats a stored run.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::ValueEnum as _;
use harness_results::stored::RunFile;
use nemesis_core::executor::ExecutedFault;
use nemesis_core::{Chain, Fault, Target, Trigger};
use serde_json::Value as Json;

use super::command::carry_out;
use super::replay_args::{ReplayArgs, ReplayTargets, ReplayTimes};
use harness_base::exit::Exit;
use harness_options::schedules::ScheduleFile;
use harness_options::settings::Origin;
use harness_options::{RunOptions, RuntimeName, flags};

/// Where a stored run's files are now, if they have moved.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct MovedFiles {
    /// The brokers' settings, whose values a run does not store [default: the file that the run
    /// used].
    #[arg(long, value_name = "FILE")]
    pub broker_config_file: Option<PathBuf>,
}

impl MovedFiles {
    pub(crate) fn apply(&self, run: &mut RunOptions) -> Result<(), String> {
        let Some(path) = &self.broker_config_file else {
            return Ok(());
        };
        run.set(&flags::BROKER_CONFIG_FILE, path.clone());
        run.drop_inapplicable(|name| {
            (name == flags::BROKER_CONFIG_FILE.name).then_some(Origin::Flag)
        })
    }
}

#[must_use]
pub fn replay(args: &ReplayArgs) -> Exit {
    match again(args) {
        Ok(run) => carry_out(&run),
        Err(error) => {
            to_stderr!("error: {error:#}");
            Exit::Usage
        }
    }
}

/// Builds the flags and faults that repeat the stored run.
pub(crate) fn again(args: &ReplayArgs) -> anyhow::Result<RunOptions> {
    let stored = RunFile::read(&args.dir)
        .context("`harness replay` needs a run's folder, with its run.json intact")?;
    let mut run = settings(args, &stored)?;
    let path = args.dir.join("schedule.toml");
    let file = ScheduleFile::read(&path)?;
    // A run that ended before its faults has no `schedule.json`.
    let path = args.dir.join("schedule.json");
    let schedule = path.exists().then(|| read_json(&path)).transpose()?;
    let schedule = schedule.unwrap_or_default();
    let executed = schedule.get("executed").cloned().unwrap_or_default();
    let executed: Vec<ExecutedFault> = serde_json::from_value(executed).unwrap_or_default();
    let (mut faults, mut chains) = (file.faults(), file.chains().to_vec());
    let began = !schedule["executed"].is_null();
    let is_exact = args.targets == ReplayTargets::Recorded || args.times == ReplayTimes::Executed;
    if is_exact && began {
        check_unedited(&faults, &executed)?;
    }
    if args.targets == ReplayTargets::Recorded && began {
        aim_as_recorded(&mut faults, &executed);
    }
    if args.times == ReplayTimes::Executed && began {
        come_as_executed(&mut faults, &executed);
        without_triggers(&mut chains, &mut faults);
        let end_ms = faults.iter().map(|fault| fault.at_ms + fault.for_ms).max();
        let end = std::time::Duration::from_millis(end_ms.unwrap_or(0));
        let time = run.get(&flags::TIME).max(end);
        run.derive(&flags::TIME, time);
    }
    run.check_schedule(&file)?;
    run.chains = chains;
    // Keep the nemesis's name if it matches, so that a simulated history repeats byte for byte.
    let (platform, kinds) = (run.platform(), run.nemesis());
    let same = stored.config["nemesis"] == kinds.to_string().as_str();
    let offered = kinds.0.iter().all(|kind| kind.fidelity(platform).is_some());
    if same && offered {
        run.faults = Some(faults);
    } else {
        run.derive(&flags::OVERLAP, false);
        run.set_faults(faults);
    }
    Ok(run)
}

fn read_json(path: &Path) -> anyhow::Result<Json> {
    let shown = path.display();
    let text = std::fs::read_to_string(path).with_context(|| format!("{shown} cannot be read"))?;
    serde_json::from_str(&text).with_context(|| format!("{shown} is not valid JSON"))
}

fn settings(args: &ReplayArgs, stored: &RunFile) -> anyhow::Result<RunOptions> {
    let dir = args.dir.display();
    let Some(words) = &stored.flags else {
        let command = stored.command.as_deref();
        bail!(
            "{dir} is from a harness version that did not store its flags; its command was: {}",
            command.unwrap_or("not stored either")
        );
    };
    let config = &stored.config;
    let there = config["runtime"].as_str().unwrap_or("auto");
    let there = RuntimeName::from_str(there, true);
    let there = there.map_err(|_| anyhow::anyhow!("{dir}: an unknown runtime is recorded"))?;
    // Only in a pod do namespaces run an image. Elsewhere that needs containers.
    let has_image = words.iter().any(|word| word.starts_with("--image="));
    let there = match there {
        RuntimeName::Namespaces if has_image => RuntimeName::Auto,
        other => other,
    };
    let runtime = args.runtime.unwrap_or(there);
    let ignored = there == RuntimeName::Sim && config["profile"].is_null();
    let otherwise = |word: &&str| {
        let flag = word.trim_start_matches("--").split('=').next();
        let flag = flag.unwrap_or_default();
        let other_clients =
            runtime == RuntimeName::Sim || runtime != there && there == RuntimeName::External;
        let elsewhere = match flag {
            // Its addresses and files may lead to another cluster by now.
            _ if flags::is_allowance(flag) => true,
            "bootstrap" => runtime != there,
            "client-config-file" => other_clients || args.client_config_file.is_some(),
            "client-config" | "secure" => other_clients,
            // Before histories named their profile, simulations ignored these.
            "broker-config" => ignored,
            _ => ignored && ["--batch=5000", "--trickles=6", "--size=100..10240"].contains(word),
        };
        !["runtime", "partitions", "members", "schedule"].contains(&flag) && !elsewhere
    };
    let words = words.iter().map(String::as_str).filter(otherwise);
    let directory = Path::new(stored.directory.as_deref().unwrap_or_default());
    let mut words: Vec<String> = words.map(|word| resolve_path(word, directory)).collect();
    if let Some(file) = &args.client_config_file {
        words.push(format!("--client-config-file={}", file.display()));
    }
    // The default differs between runtimes. An existing topic's number is not the schedule's.
    let partitions = config["partitions"].as_u64();
    if let Some(partitions) = partitions.filter(|_| config["topic"].is_null()) {
        words.push(format!("--partitions={partitions}"));
    }
    // A run that recorded no members had none, regardless of the default.
    words.push(format!(
        "--members={}",
        config["members"].as_u64().unwrap_or(0)
    ));
    if runtime != RuntimeName::External {
        words.push(format!("--runtime={}", runtime.name()));
    }
    let run = RunOptions::parsed(words);
    let run = run.map_err(|said| anyhow::anyhow!("{dir}: its stored flags are invalid: {said}"))?;
    let mut run = run.sized();
    run.drop_inapplicable(|_| None)
        .map_err(anyhow::Error::msg)?;
    let seed = args.seed.or(run.get(&flags::SEED));
    run.derive(&flags::SEED, seed);
    run.derive(&flags::FAIL_ON, args.fail_on.clone());
    run.derive(&flags::OUT, args.out.clone());
    run.derive(&flags::JSON, args.json);
    run.derive(&flags::DRY_RUN, args.dry_run);
    Ok(run)
}

/// Resolves a flag's path against the run's original working `directory`, if the file is there.
fn resolve_path(word: &str, directory: &Path) -> String {
    let of_files = [
        "--broker-config-file",
        "--client-config-file",
        "--application",
        "--target",
        "--driver",
        "--compose",
        "--broker-binary",
    ];
    let elsewhere = std::env::current_dir().is_ok_and(|here| here != directory);
    match word.split_once('=') {
        Some((flag, file))
            if of_files.contains(&flag) && elsewhere && directory.join(file).is_file() =>
        {
            format!("{flag}={}", directory.join(file).display())
        }
        // A build server's checkout is gone, and the user is in another one.
        Some((flag, file)) if of_files.contains(&flag) && !Path::new(file).exists() => {
            match Path::new(file).strip_prefix(directory) {
                Ok(here) if here.is_file() => format!("{flag}={}", here.display()),
                _ => word.to_owned(),
            }
        }
        _ => word.to_owned(),
    }
}

/// Fails if the record is not of this schedule.
fn check_unedited(faults: &[Fault], executed: &[ExecutedFault]) -> anyhow::Result<()> {
    let edited = |done: &ExecutedFault| {
        let fault = faults.iter().find(|fault| fault.id == done.fault.id);
        fault != Some(&done.fault)
    };
    if let Some(done) = executed.iter().find(|done| edited(done)) {
        bail!(
            "schedule.toml was edited: its fault {} is not the one that was executed; replay it \
             with --targets role and --times scheduled",
            done.fault.id
        );
    }
    if executed.is_empty() && !faults.is_empty() {
        bail!("schedule.json does not record how the faults were executed");
    }
    Ok(())
}

/// Pairs each fault with its recorded execution.
fn pairs<'a>(
    faults: &'a mut [Fault],
    executed: &'a [ExecutedFault],
) -> impl Iterator<Item = (&'a mut Fault, Option<&'a ExecutedFault>)> {
    faults.iter_mut().map(|fault| {
        let done = executed.iter().find(|done| done.fault.id == fault.id);
        (fault, done)
    })
}

fn aim_as_recorded(faults: &mut [Fault], executed: &[ExecutedFault]) {
    for (fault, done) in pairs(faults, executed) {
        if let (Some(done), Some(target)) = (done, fault.action.target_mut())
            && let Some(node) = done.targets.first()
            // A service has no node number, and its role always picks the same instance.
            && done.measured["about"]["service"].is_null()
        {
            *target = Target::Broker { id: node.0 };
        }
    }
}

/// Uses the recorded times, so an enclosing fault again lasts until its last nested fault ends.
fn come_as_executed(faults: &mut [Fault], executed: &[ExecutedFault]) {
    for (fault, done) in pairs(faults, executed) {
        if let Some(done) = done
            && let (Some(asked), Some(healed)) = (done.asked_ms, done.healed_ms)
        {
            fault.at_ms = asked;
            fault.for_ms = healed.saturating_sub(asked).max(1);
        }
    }
    faults.sort_by_key(|fault| fault.at_ms);
}

/// Makes the faults of chains start at their own times.
fn without_triggers(chains: &mut [Chain], faults: &mut [Fault]) {
    for chain in chains {
        let (mut first_ms, mut previous_ms) = (None, 0);
        for timing in &mut chain.faults {
            let Some(fault) = faults.iter_mut().find(|it| it.id == timing.fault) else {
                continue;
            };
            let at_ms = fault.at_ms.max(previous_ms);
            timing.wait_ms = first_ms.map_or(0, |_| at_ms - previous_ms);
            (timing.when, timing.until) = (Trigger::PreviousFault, None);
            (fault.at_ms, previous_ms) = (*first_ms.get_or_insert(at_ms), at_ms);
        }
    }
    faults.sort_by_key(|fault| (fault.at_ms, fault.id));
}
