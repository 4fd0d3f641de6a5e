//! `harness replay`: repeats a stored run.

use std::path::PathBuf;

use anyhow::{Context as _, bail};
use checker_history::note::ASKED;
use checker_report::stored;
use clap::ValueEnum as _;
use harness_cluster::runtime::namespaces;
use harness_run::results::stored::RunFile;
use nemesis_core::executor::ExecutedFault;
use nemesis_core::{Chain, Fault, Target, Trigger};
use serde::Deserialize as _;
use serde_json::Value as Json;

use super::checkout::Checkouts;
use super::edits::{Edits, flag_of};
use super::replay_args::{ReplayArgs, ReplayTargets, ReplayTimes};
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

/// A stored run that is to be repeated.
pub(crate) struct Again {
    pub options: RunOptions,
    /// What the user has changed in its `schedule.toml`, in words.
    pub edits: Vec<String>,
    /// The files that it uses although it was stored in another directory.
    shared_files: Vec<PathBuf>,
}

impl Again {
    /// Tells the user what it consists of, and returns its flags and faults.
    pub fn announced(self) -> RunOptions {
        // Entering namespaces starts the program again.
        if namespaces::inside() {
            return self.options;
        }
        if !self.edits.is_empty() {
            note!(
                ReplayDiffers,
                "schedule.toml was edited: it {}",
                self.edits.join(", ")
            );
        }
        for file in &self.shared_files {
            note!(
                StoredFileUsed,
                "using {}, as the stored run did",
                file.display()
            );
        }
        self.options
    }
}

/// Builds the flags and faults that repeat the stored run.
pub(crate) fn again(args: &ReplayArgs) -> anyhow::Result<Again> {
    let stored = RunFile::read(&args.dir)
        .context("`harness replay` needs a run's folder, with its run.json intact")?;
    let path = args.dir.join("schedule.toml");
    let file = ScheduleFile::read(&path)?;
    // A run that ended before its faults has no `schedule.json`.
    let record = args.dir.join("schedule.json");
    let schedule: Json = stored::json(&record)?.unwrap_or_default();
    let executed = Option::<Vec<ExecutedFault>>::deserialize(&schedule["executed"]);
    let executed = executed.with_context(|| format!("{} is damaged", record.display()))?;
    let executed = executed.unwrap_or_default();
    let edits = Edits::read(&path, &stored, &schedule)?;
    let mut checkouts = Checkouts::of(stored.directory.as_deref());
    let mut run = settings(args, &stored, &edits, checkouts.as_mut())?;
    let mut edits = edits.described();
    let generated = Vec::<Fault>::deserialize(&schedule["generated"]["faults"]);
    let chains = Vec::<Chain>::deserialize(&schedule["chains"]).unwrap_or_default();
    let has_other_faults =
        generated.is_ok_and(|faults| faults != file.faults() || chains != file.chains());
    if has_other_faults {
        edits.push("has other faults".to_owned());
    }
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
    if same && offered && !has_other_faults {
        run.faults = Some(faults);
    } else {
        run.derive(&flags::OVERLAP, false);
        run.set_faults(faults);
    }
    Ok(Again {
        options: run,
        edits,
        shared_files: checkouts.map_or_else(Vec::new, |checkouts| checkouts.shared),
    })
}

fn settings(
    args: &ReplayArgs,
    stored: &RunFile,
    edits: &Edits,
    checkouts: Option<&mut Checkouts>,
) -> anyhow::Result<RunOptions> {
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
    let edited = edits
        .value("runtime")
        .and_then(|name| RuntimeName::from_str(name, true).ok());
    let edited = edits
        .has("runtime")
        .then(|| edited.unwrap_or(RuntimeName::Auto));
    let other = &args.cluster;
    let is_still_ours = other.has(flags::TARGET.name)
        && RunOptions::new(other.0.clone()).is_our_broker()
        && there != RuntimeName::External;
    let of_other = (other.is_whole() && !is_still_ours).then_some(RuntimeName::Auto);
    let runtime = args.runtime.or(of_other).or(edited).unwrap_or(there);
    let ignored = there == RuntimeName::Sim && config["profile"].is_null();
    let otherwise = |word: &&str| {
        let flag = flag_of(word);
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
        let is_replaced = ["runtime", "partitions", "members", "schedule"].contains(&flag);
        !is_replaced && !elsewhere && !edits.has(flag) && !other.replaces(word)
    };
    let words = words.iter().map(String::as_str).filter(otherwise);
    let mut words: Vec<String> = match checkouts {
        Some(checkouts) => words
            .map(|word| checkouts.word(word))
            .collect::<Result<_, _>>()?,
        None => words.map(str::to_owned).collect(),
    };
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
    edits.apply(&mut words);
    words.retain(|word| flag_of(word) != "runtime" && !other.replaces(word));
    words.extend(other.0.words());
    if let Some(file) = &args.client_config_file {
        words.retain(|word| flag_of(word) != "client-config-file");
        words.push(format!("--client-config-file={}", file.display()));
    }
    if runtime != RuntimeName::External || edits.value("runtime").is_some() {
        words.push(format!("--runtime={}", runtime.name()));
    }
    let run = RunOptions::parsed(words);
    let run = run.map_err(|said| anyhow::anyhow!("{dir}: its stored flags are invalid: {said}"))?;
    let mut run = run.sized();
    let origin = |flag: &str| {
        other
            .has(flag)
            .then_some(Origin::Flag)
            .or(edits.origin(flag))
    };
    run.drop_inapplicable(origin).map_err(anyhow::Error::msg)?;
    if !other.is_whole() {
        edits.check_applied(&run)?;
    }
    // The default length depends on the release that has drawn the faults.
    let seconds = config["time-seconds"].as_f64();
    let time = seconds.and_then(|seconds| std::time::Duration::try_from_secs_f64(seconds).ok());
    if let Some(time) = time.filter(|_| !run.is_given(&flags::TIME) && !edits.has("time")) {
        run.derive(&flags::TIME, time);
    }
    if was_drawn_by_older_release(stored) {
        let names = run.iter().map(|setting| setting.flag.name);
        let drawn = Vec::from_iter(names.filter(|name| !edits.has(name)));
        run.make_optional(drawn.into_iter().chain([flags::NEMESIS.name]));
    }
    let seed = args.seed.or(run.get(&flags::SEED));
    run.derive(&flags::SEED, seed);
    run.derive(&flags::FAIL_ON, args.fail_on.clone());
    run.derive(&flags::ACCEPTED, args.accepted.clone());
    run.derive(&flags::OUT, args.out.clone());
    run.derive(&flags::JSON, args.json);
    run.derive(&flags::DRY_RUN, args.dry_run);
    Ok(run)
}

/// Such a run does not say which of its flags a hunt has drawn, and which a user has asked for.
fn was_drawn_by_older_release(stored: &RunFile) -> bool {
    let command = stored.arguments.get(1).map(String::as_str);
    stored.config[ASKED].is_null() && matches!(command, Some("hunt" | "shrink" | "cause"))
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
