//! From a hunt's flags to its cluster, and to what it may draw there. Nothing is changed here, so a
//! dry run shares all of it.

use std::path::Path;

use harness_base::exit::Exit;
use harness_base::flag::{AnyFlag as _, Definition, InHunts, Scope, Settings};
use harness_base::invocation::program_name;
use harness_base::program::quoted;
use harness_base::seed;
use harness_hunt::comparison::Terms;
use harness_hunt::hunt::survey::{self, Choices};
use harness_hunt::hunt::{Limits, Setup, application, client_library};
use harness_hunt::ledger::Ledger;
use harness_hunt::{Refusal, Subject};
use harness_kafka::secure::concealed;
use harness_options::settings::{Origin, Origins};
use harness_options::{
    Choice, NemesisList, RunOptions, RuntimeName, add_defaults_of_programs, flags,
};
use nemesis_core::FaultKind;

use super::args::HuntArgs;

const WORKLOADS_PER_RUN: u64 = 3;

fn usage(why: String) -> Refusal {
    (Exit::Usage, why)
}

/// `given` are the user's settings.
pub(super) fn of(
    args: &HuntArgs,
    mut given: Settings,
    origins: &Origins,
) -> Result<Setup, Refusal> {
    refuse_flags_of_single_runs(&given)?;
    let turned_off = turned_off(origins);
    let accepted_file = given.get(&flags::ACCEPTED);
    if args.keep_accepted && accepted_file.is_none() {
        return Err(usage("--keep-accepted needs --accepted".to_owned()));
    }

    // The flags of every run: the user's, and the defaults that an application brings.
    let mut shared = given.clone();
    if given.get(&flags::EXEC).is_some_and(|line| !line.is_empty()) {
        let file = RunOptions::new(given.clone()).read_application();
        file.map_err(|error| (Exit::BadInput, error.to_string()))?;
        add_defaults_of_programs(&mut shared).map_err(usage)?;
        shared.retain(|setting| !origins.is_turned_off(setting.flag.name));
    }
    harness_options::learn_client_features(&mut shared)?;
    client_library::add_defaults(&mut shared);
    let job = applicable(&shared, &given, origins)?;
    keep_flags_of_runs(&mut given, &job, origins);
    keep_flags_of_runs(&mut shared, &job, origins);

    check_ambush(&job)?;

    let shard = crate::runs::shard_of(&job).map_err(usage)?;
    let accepted = crate::accepted::read(accepted_file.as_deref())?;
    let ledger = args.ledger.as_deref().map(Ledger::read).transpose();
    let ledger = ledger.map_err(|why| (Exit::BadInput, why))?;
    let workloads_per_run = workloads_per_run(args, &job)?;
    if ages_every_run(&job) && !turned_off.contains(&flags::FAST_AGING.name) {
        shared.set(&flags::FAST_AGING, true);
    }

    let (mut subject, kinds) = open(&job, shared, origins)?;
    subject.set_jobs(job.get(&flags::JOBS))?;
    let baseline = (!args.baseline.is_empty())
        .then(|| Terms::new(&args.baseline, args.state.clone(), &subject))
        .transpose()
        .map_err(|(exit, why)| (exit, format!("--baseline: {why}")))?;
    if origins.stored(flags::NEMESIS.name).is_some() {
        let list = NemesisList(kinds.clone(), Choice::Named).to_string();
        given.insert(flags::NEMESIS.setting(&list).map_err(usage)?);
    }
    let learns_points =
        job.runtime() != RuntimeName::Sim && kinds.iter().any(|kind| kind.is_at_points());
    if args.ledger.is_some() && !learns_points {
        let why = "--ledger needs a hunt that draws faults at disk points, such as kill-at-point, \
                   for real brokers on disks that the harness mounts; remove --ledger";
        return Err(usage(why.to_owned()));
    }
    let first_seed = job.get(&flags::SEED).unwrap_or_else(seed::fresh);
    let out = job.get(&flags::OUT);
    // Shards may share a folder.
    let own_seed = shard
        .seeds(first_seed, u64::MAX)
        .next()
        .unwrap_or(first_seed);
    let new_ledger = || out.join(format!("ledger-{own_seed}.json"));
    let mut ledger = ledger.unwrap_or_default();
    ledger.divide(shard);
    let is_named = matches!(
        job.get(&flags::NEMESIS),
        Some(NemesisList(_, Choice::Named))
    );
    let has_several_jobs = harness_hunt::runner::may_have_several_clusters(&job);
    let optional = job.get(&flags::OPTIONAL).unwrap_or_default();
    Ok(Setup {
        requires_kinds: is_named
            && origins.stored(flags::NEMESIS.name).is_none()
            && !optional.contains(flags::NEMESIS.name),
        worker: None,
        command: command(&given, &turned_off, accepted_file.as_deref()),
        ledger_file: args.ledger.clone().unwrap_or_else(new_ledger),
        subject,
        choices: Choices {
            first_seed,
            ledger,
            kinds,
            turned_off,
            workloads_per_run,
            may_unshare: args.workloads_per_run.is_none() && has_several_jobs,
            application: application::of(&job),
        },
        limits: Limits {
            time: args.time,
            plans: args.runs,
            stops_at_first_failure: args.fail_fast,
            runs_cases: !args.no_conform,
            shrinks: !args.no_shrink,
        },
        shard,
        accepted,
        baseline,
        keeps_accepted_runs: args.keep_accepted,
        out,
    })
}

pub(crate) fn refuse_flags_of_single_runs(given: &Settings) -> Result<(), Refusal> {
    let mut flags = given.iter().map(|setting| setting.flag);
    match flags.find(|flag| flag.in_hunts == InHunts::Nowhere) {
        Some(flag) => Err(usage(format!(
            "--{} is a flag of `harness run`: {}; leave it out",
            flag.name,
            why_refused(flag)
        ))),
        None => Ok(()),
    }
}

fn why_refused(flag: &Definition) -> &'static str {
    match flag.name {
        "overlap" | "schedule" | "cut-clients" | "requests" => {
            "each plan of a hunt has its own faults, whose kinds --nemesis chooses"
        }
        "upgrade-image" | "downgrade" => {
            "a hunt draws no upgrade, because its plans share a cluster"
        }
        "seeds" | "keep-going" => "a hunt goes on until --for or --runs ends it",
        "keep" => {
            "a hunt goes through many clusters and topics, and `harness replay` repeats what it \
             has found"
        }
        "tui" => "it shows one run",
        "conform" => "a hunt runs all conformance cases, unless --no-conform is given",
        _ => "a hunt draws its own workloads",
    }
}

/// All flags that apply to this cluster. One that was typed and does not apply is an error.
fn applicable(
    shared: &Settings,
    given: &Settings,
    origins: &Origins,
) -> Result<RunOptions, Refusal> {
    let mut job = RunOptions::new(shared.clone()).sized();
    let of_some_runs = flags_of_drawn_transactions(&job, origins);
    let origin = |name: &str| {
        let is_given = given.iter().any(|setting| setting.flag.name == name);
        match origins.stored(name) {
            _ if !is_given => None,
            Some(file) => Some(file.clone()),
            None if of_some_runs.contains(&name) => None,
            None => Some(Origin::Flag),
        }
    };
    job.drop_inapplicable(origin).map_err(usage)?;
    Ok(job)
}

/// The flags that apply only to the runs for which `--transactions` is drawn.
fn flags_of_drawn_transactions(job: &RunOptions, origins: &Origins) -> Vec<&'static str> {
    let may_be_drawn = job.idempotence()
        && !job.is_given(&flags::TOPIC)
        && !origins.is_turned_off(flags::TRANSACTIONS.name)
        && application::of(job).is_none();
    if !may_be_drawn {
        return Vec::new();
    }
    let mut with_transactions = job.clone();
    with_transactions.set(&flags::TRANSACTIONS, true);
    let needs_only_transactions = |name: &&str| {
        job.why_inapplicable(name).is_some() && with_transactions.why_inapplicable(name).is_none()
    };
    let names = flags::ALL.iter().map(|flag| flag.name);
    names.filter(needs_only_transactions).collect()
}

/// Such an ambush is a list of chains, and gives way to those of a plan.
fn check_ambush(job: &RunOptions) -> Result<(), Refusal> {
    let ambush = job.get(&flags::AMBUSH);
    if ambush.is_some_and(|ambush| !ambush.watches_brokers()) {
        return Err(usage(refusal!(
            NeverDrawn,
            "this --ambush would be left out of a hunt, whose plans have their own chains of \
             faults; `harness run --seeds N` repeats it"
        )));
    }
    Ok(())
}

/// A hunt must not pass for faults that it could never inject.
fn check_single_broker(args: &RunOptions, kinds: &[FaultKind]) -> Result<(), Refusal> {
    if args.get(&flags::BROKERS) > 1 {
        return Ok(());
    }
    let layout = args.layout();
    let objection = |kind: &FaultKind| {
        let why = layout.rules_out(*kind)?;
        Some(format!("--nemesis {kind} {why}"))
    };
    let objections = Vec::from_iter(kinds.iter().filter_map(objection));
    if objections.is_empty() {
        return Ok(());
    }
    let fix = if objections.len() == kinds.len() {
        "use kill or pause"
    } else {
        "leave it out"
    };
    Err(usage(refusal!(
        NeverDrawn,
        "{}; {fix}",
        objections.join("; ")
    )))
}

/// Removes the flags of the invocation, and the stored settings that do not apply to `job`.
fn keep_flags_of_runs(settings: &mut Settings, job: &RunOptions, origins: &Origins) {
    settings.retain(|setting| {
        let flag = setting.flag;
        let was_dropped = origins.stored(flag.name).is_some() && !job.is_given(flag);
        flag.scope != Scope::Invocation && !was_dropped
    });
}

/// `None` if workloads cannot share a run.
fn workloads_per_run(args: &HuntArgs, job: &RunOptions) -> Result<Option<u64>, Refusal> {
    let can_share = job.runtime() != RuntimeName::Sim
        && !job.is_given(&flags::TOPIC)
        && application::of(job).is_none();
    if args.workloads_per_run > Some(1) && !can_share {
        let why = "--workloads-per-run needs a real cluster, and neither --topic nor a command; \
                   leave it out";
        return Err(usage(why.to_owned()));
    }
    // Each client of a library is a process.
    let usual = flags::library_features(job).map_or(WORKLOADS_PER_RUN, |_| 1);
    Ok(can_share.then(|| args.workloads_per_run.unwrap_or(usual)))
}

/// Drawing `--fast-aging` would cost a real cluster a restart, and no log would age without it.
fn ages_every_run(job: &RunOptions) -> bool {
    job.runtime() != RuntimeName::Sim
        && application::of(job).is_none()
        && !job.aging_settings().is_empty()
}

/// The switches that must not be drawn. `--no-restart=false` only overrides a file: it must not
/// make every run restart the brokers.
fn turned_off(origins: &Origins) -> Vec<&'static str> {
    let drawn = flags::ALL.iter().filter(|flag| flag.draw.is_some());
    let off = drawn.filter(|flag| origins.is_turned_off(flag.name) && !flags::is_sparing(flag));
    off.map(|flag| flag.name).collect()
}

/// Finds the cluster, and the kinds of faults to draw from. `shared` are the flags of every run.
fn open(
    job: &RunOptions,
    mut shared: Settings,
    origins: &Origins,
) -> Result<(Subject, Vec<FaultKind>), Refusal> {
    let named = match job.get(&flags::NEMESIS) {
        Some(NemesisList(kinds, Choice::Named)) => Some(kinds),
        _ => None,
    };
    let stored = origins.stored(flags::NEMESIS.name);
    let typed = named.clone().filter(|_| stored.is_none());
    if typed
        .iter()
        .flatten()
        .any(|kind| *kind == FaultKind::Upgrade)
    {
        let why = "a hunt cannot draw `upgrade`, because its plans share a cluster; use --seeds N \
                   to repeat an upgrade under other faults";
        return Err(usage(why.to_owned()));
    }
    shared.retain(|setting| !setting.is(&flags::NEMESIS));
    let subject = Subject::open(
        shared,
        &job.get(&flags::OUT),
        typed.as_deref().unwrap_or_default(),
        job.is_given(&flags::DRY_RUN),
    )?;
    subject.args.validate().map_err(usage)?;
    subject.check_restarts(&subject.args, &[]).map_err(usage)?;
    subject.args.announce_application();
    if let Some(kinds) = typed {
        check_single_broker(&subject.args, &kinds)?;
        return Ok((subject, kinds));
    }
    let mut kinds = survey::kinds(&subject)?;
    if application::of(job).is_some() {
        kinds = application::kinds(job, &kinds);
    }
    // A file's list also serves single runs, so it limits the hunt and adds nothing to it.
    if let Some((named, origin)) = named.zip(stored) {
        for kind in named.iter().filter(|kind| !kinds.contains(kind)) {
            origin.warn(
                flags::NEMESIS.name,
                &format!(
                    "a hunt on this cluster does not draw `{kind}`; the rest of the list still \
                     applies"
                ),
            );
        }
        kinds.retain(|kind| named.contains(kind));
    }
    Ok((subject, kinds))
}

fn command(settings: &Settings, turned_off: &[&str], accepted: Option<&Path>) -> String {
    // Hunts with the same command share a confidence bound, however their flags were ordered.
    let mut settings = Vec::from_iter(settings.iter());
    settings.retain(|setting| !setting.is(&flags::LABEL));
    settings.sort_by_key(|setting| setting.flag.name);
    let mut words =
        Vec::from_iter((settings.iter()).map(|setting| concealed::word(&setting.to_string())));
    words.extend(turned_off.iter().map(|name| format!("--{name}=false")));
    if let Some(file) = accepted {
        words.push(format!("--accepted={}", file.display()));
    }
    let mut line = format!("{} hunt", program_name());
    for word in words {
        line += &format!(" {}", quoted(&word));
    }
    line
}
