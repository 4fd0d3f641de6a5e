//! From a hunt's flags to its cluster, and to what it may draw there. Nothing is changed here, so a
//! dry run shares all of it.

use harness_base::exit::Exit;
use harness_base::flag::{AnyFlag as _, Scope, Settings};
use harness_base::invocation::called;
use harness_base::program::quoted;
use harness_base::seed;
use harness_kafka::secure::concealed;
use harness_results::ci::Shard;
use harness_run::Features;
use harness_search::draw::Capabilities;
use harness_search::draw::application::Application;
use nemesis_core::FaultKind;

use super::application;
use crate::options::settings::{Origin, Origins};
use crate::options::{
    Choice, NemesisList, RunOptions, RuntimeName, add_defaults_of_programs, flags,
};
use crate::search::accepted::Accepted;
use crate::search::args::HuntArgs;
use crate::search::executor::Subject;
use crate::search::{Refusal, survey};

const WORKLOADS_PER_RUN: u64 = 3;

/// A hunt that has not begun.
pub(super) struct Setup {
    /// All its flags, also those that no run has.
    pub job: RunOptions,
    pub subject: Subject,
    pub choices: Choices,
    pub shard: Shard,
    pub accepted: Accepted,
    /// The command of a hunt that draws the same plans.
    pub command: String,
}

/// What the user's flags leave to the search.
pub(super) struct Choices {
    /// The first seed.
    pub first: u64,
    pub kinds: Vec<FaultKind>,
    /// The switches that the user has turned off.
    turned_off: Vec<&'static str>,
    /// `None` if workloads cannot share a run.
    workloads_per_run: Option<u64>,
    application: Option<Application>,
}

impl Choices {
    /// What may be drawn on a cluster that has these features, or all of them.
    pub fn capabilities(&self, subject: &mut Subject, features: Option<Features>) -> Capabilities {
        let mut capabilities = survey::capabilities(subject, features, self.kinds.clone());
        capabilities.fixed.extend(&self.turned_off);
        capabilities.application.clone_from(&self.application);
        if let Some(workloads) = self.workloads_per_run {
            capabilities.first_seed = Some(self.first);
            capabilities.secondaries = workloads - 1;
        }
        capabilities
    }
}

fn usage(why: String) -> Refusal {
    (Exit::Usage, why)
}

impl Setup {
    /// `given` are the user's settings.
    pub fn new(args: &HuntArgs, mut given: Settings, origins: &Origins) -> Result<Self, Refusal> {
        let turned_off = turned_off(origins);
        let has_application = given.get(&flags::EXEC).is_some_and(|line| !line.is_empty());
        let mut shared = given.clone();
        if has_application {
            let file = RunOptions::new(given.clone()).read_application();
            file.map_err(|error| (Exit::BadInput, error.to_string()))?;
            add_defaults_of_programs(&mut shared).map_err(usage)?;
            shared.retain(|setting| !origins.is_turned_off(setting.flag.name));
        }
        let mut job = RunOptions::new(shared.clone()).sized();
        let origin = |name: &str| {
            let is_given = given.iter().any(|setting| setting.flag.name == name);
            is_given.then(|| origins.stored(name).cloned().unwrap_or(Origin::Flag))
        };
        job.drop_inapplicable(origin).map_err(usage)?;
        for settings in [&mut given, &mut shared] {
            settings.retain(|setting| {
                let flag = setting.flag;
                let is_dropped = origins.stored(flag.name).is_some() && !job.is_given(flag);
                flag.scope != Scope::Invocation && !is_dropped
            });
        }
        let shard = crate::runs::shard_of(&job).map_err(usage)?;
        let accepted = args.accepted.as_deref().map(Accepted::read).transpose();
        let accepted = accepted.map_err(|why| (Exit::BadInput, why))?;
        let is_real = job.runtime() != RuntimeName::Sim;
        let can_share = is_real && !job.is_given(&flags::TOPIC) && !has_application;
        if args.workloads_per_run > Some(1) && !can_share {
            let why = "--workloads-per-run needs a real cluster, and neither --topic nor a \
                       command; leave it out";
            return Err(usage(why.to_owned()));
        }

        let application = application::of(&job);
        // Drawing it would cost a real cluster a restart, and no log would age without it.
        if application.is_none()
            && is_real
            && !job.aging_settings().is_empty()
            && !turned_off.contains(&flags::FAST_AGING.name)
        {
            shared.set(&flags::FAST_AGING, true);
        }
        let (subject, kinds) = open(&job, shared, origins)?;
        if origins.stored(flags::NEMESIS.name).is_some() {
            let list = NemesisList(kinds.clone(), Choice::Named).to_string();
            given.insert(flags::NEMESIS.setting(&list).map_err(usage)?);
        }
        let workloads_per_run = args.workloads_per_run.unwrap_or(WORKLOADS_PER_RUN);
        Ok(Self {
            command: command(args, &given, &turned_off),
            choices: Choices {
                first: job.get(&flags::SEED).unwrap_or_else(seed::fresh),
                kinds,
                turned_off,
                workloads_per_run: can_share.then_some(workloads_per_run),
                application,
            },
            job,
            subject,
            shard,
            accepted: accepted.unwrap_or_default(),
        })
    }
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
    if let Some(kinds) = typed {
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
                    "a hunt on this cluster does not draw `{kind}`; the rest of the list holds"
                ),
            );
        }
        kinds.retain(|kind| named.contains(kind));
    }
    Ok((subject, kinds))
}

fn command(args: &HuntArgs, settings: &Settings, turned_off: &[&str]) -> String {
    // Hunts with the same command share a confidence bound, however their flags were ordered.
    let mut settings = Vec::from_iter(settings.iter());
    settings.sort_by_key(|setting| setting.flag.name);
    let mut words =
        Vec::from_iter((settings.iter()).map(|setting| concealed::word(&setting.to_string())));
    words.extend(turned_off.iter().map(|name| format!("--{name}=false")));
    if let Some(file) = &args.accepted {
        words.push(format!("--accepted={}", file.display()));
    }
    let mut line = format!("{} hunt", called());
    for word in words {
        line += &format!(" {}", quoted(&word));
    }
    line
}
