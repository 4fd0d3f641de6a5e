//! The phases of a run, in order: setup, main, healed, drain, restart, drain-again, audit.
//!
//! Invariant: whatever happens after the cluster came up, it is taken down again (unless the user
//! asked to keep it), the history is finished, and what it holds is checked.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use checker::Verdict;
use checker::history::observation::TESTBED_FAILURE;
use futures_util::future::LocalBoxFuture;
use nemesis::journal::Owner;
use nemesis::{Journal, Schedule};
use serde_json::{Value as Json, json};
use tokio::sync::watch;
use tokio::time::Instant;

use super::config::{Opening, config};
use super::housekeeping::journal_dir;
use super::interrupt::{Interrupts, Patience};
use super::place::Place;
use super::progress::Board;
use super::site::{Site, UP_WITHIN};
use super::{audit, environment, repeat, verdict};
use crate::args::{RunArgs, Target, Workload};
use harness_base::exit::Exit;
use harness_base::folder::Folder;
use harness_base::history::{self, FINAL_PHASE, Recorder, Violation};
use harness_base::seed::{self, Use};
use harness_base::threads::on_thread;
use harness_cluster::artifacts::Artifacts;
use harness_cluster::runtime::{self, ClusterSpec, RuntimeError};
use harness_kafka::secure::claim::Claim;
use harness_kafka::secure::concealed;
use harness_kafka::wire::odd::Odd;
use harness_workload::sampler;
use harness_workload::workload::Clients;
use harness_workload::workload::plan::Plan;
use harness_workload::workload::topics::Changed;

/// A reader that gets nothing new for this long gives up.
pub(super) const DRAIN_PATIENCE: Duration = Duration::from_secs(15);
const ASK_WITHIN: Duration = Duration::from_secs(2);

/// The failures that were recorded so far ([`super::failures`]), in words.
#[derive(Debug, Default)]
pub(super) struct Failures {
    /// Failures of the test bed.
    pub testbed: Vec<String>,
    /// Brokers that exited although no fault stopped them.
    pub exits: Vec<String>,
    /// A broker did not respond again after a fault or the restart.
    pub unavailable: bool,
}

/// Everything that the phases share.
pub(super) struct Run<'a> {
    pub(super) args: &'a RunArgs,
    pub(super) seed: u64,
    pub(super) schedule: Schedule,
    pub(super) folder: &'a Folder,
    pub(super) recorder: Recorder,
    pub(super) board: Board,
    pub(super) interrupts: Interrupts,
    pub(super) site: &'a Site,
    pub(super) journal: Option<Arc<Journal>>,
    /// Tells this run's messages from another's.
    pub(super) identity: u64,
    /// One for each topic of this run.
    pub(super) topics: Vec<Clients>,
    /// Writes of the probes.
    pub(super) probes: Vec<Plan>,
    pub(super) opening: Opening,
    pub(super) failures: Failures,
    /// What became of the topics of `--change-topics`.
    pub(super) changed: Changed,
    /// Further passes could show nothing: no message was acknowledged, or no broker serves them.
    pub(super) nothing_to_read: bool,
    /// For `run.json`.
    pub(super) notes: serde_json::Map<String, Json>,
}

/// One run, from the runtime chosen to the exit code.
///
/// # Errors
/// Where the test bed fails before there is anything to check.
pub async fn run(
    args: &RunArgs,
    seed: u64,
    schedule: Schedule,
    place: Place,
) -> anyhow::Result<Exit> {
    let interrupts = Interrupts::listen().context("signals cannot be handled")?;
    let folder = Folder::create(&args.out, seed)
        .with_context(|| format!("no folder can be made in {}", args.out.display()))?;
    folder.make_latest()?;
    let replay = repeat::replay_command(args, seed, &folder.shown(""));
    repeat::store(&folder, args, &schedule).context("schedule.toml cannot be written")?;
    to_stderr!("seed {seed}; results in {}", folder.shown(""));
    tell_place(&place);
    let started = jiff::Timestamp::now().to_string();
    let sentry = verdict::sentry(args);
    let (recorder, recorder_thread, violation) =
        history::start_watched(&folder.file("history.jsonl"), sentry)?;
    let config = config(args, seed, Some(&place), schedule.faults.len());
    let opening = Opening::new(recorder.clone(), config.clone());
    // It reads whole programs: not when everybody waits for the verdict.
    let sort = tokio::task::spawn_blocking({
        let args = args.clone();
        let broker = place.broker().map(|own| own.broker.path().to_owned());
        move || super::setup::sort(&args, &config, broker.as_deref())
    });
    let interruption = tell_interruption(interrupts.clone(), opening.clone(), recorder.clone());
    let interruption = tokio::spawn(interruption);
    let alarm = tokio::spawn(end_at(violation, interrupts.clone(), args.fail_fast));
    let began = Instant::now();
    let before = environment::pressure();
    let board = Board::new(title(args, seed, &place), args.messages(), &schedule);
    let (stop_board, board_stops) = watch::channel(false);
    let shown = board.show(board_stops, args.tui);
    let surroundings = Surroundings {
        args,
        seed,
        schedule,
        folder: &folder,
        recorder: recorder.clone(),
        opening: opening.clone(),
        board: board.clone(),
        interrupts: interrupts.clone(),
    };
    let outcome = with_site(surroundings, &place).await;

    stop_board.send_replace(true);
    // The board's task only prints; its end is waited for so that the last lines come last.
    let _ = shown.await;
    alarm.abort();
    interruption.abort();
    // Aborted or done: either way it lets go of the recorder.
    let _ = interruption.await;
    let config = opening.recorded();
    let mut outcome = outcome.unwrap_or_else(|error| {
        let mut outcome = Outcome::default();
        recorder.observe(TESTBED_FAILURE, format_args!("{error:#}"));
        outcome.failures.testbed.push(format!("{error:#}"));
        outcome
    });
    recorder.enter(FINAL_PHASE);
    let history = folder.file("history.jsonl");
    let mut written = Ok(());
    if let Err(error) = recorder_thread.finish() {
        written = history::append_failure(&history, config, &error.to_string());
        outcome.failures.testbed.push(error.to_string());
    }
    let verdict = outcome.check_and_leave(history).await;
    written.context("the history is incomplete")?;
    let mut sort = sort.await?;
    sort["settings"] = super::setup::settings(args, config);
    concealed::wipe_logs(folder.path());
    let summary = json!({
        "started": started,
        "command": replay,
        "flags": repeat::flags(args, seed),
        "arguments": std::env::args().map(|word| concealed::word(&word)).collect::<Vec<_>>(),
        "seed": seed,
        "config": config,
        "sort": sort,
        "directory": std::env::current_dir().ok().as_deref().and_then(Path::to_str),
        "broker": place.broker().map(Artifacts::describe),
        "interrupted": interrupts.patience() > Patience::Whole,
        "environment": environment::describe(),
        "pressure": {"before": before, "after": environment::pressure()},
        "seconds": began.elapsed().as_secs_f64(),
        "broken": outcome.failures.testbed,
        "ended": outcome.failures.exits,
        "notes": outcome.notes,
    });
    folder.write_json("run.json", &summary)?;
    let (args, verdict) = (args.clone(), verdict?);
    on_thread("report", move || {
        verdict::conclude(&folder, &args, &verdict, &replay)
    })
    .await
}

/// Where it runs, in words.
fn tell_place(place: &Place) {
    match place {
        Place::Own(own) => {
            to_stderr!("runtime {}: {}", own.kind.name(), own.why);
            if let Some(broker) = place.broker() {
                to_stderr!("broker: {broker}");
            }
        }
        Place::Driven(driver) => to_stderr!("runtime external: by {}", driver.name()),
        Place::Theirs(_) => {}
    }
}

/// What run it is, for a screen.
fn title(args: &RunArgs, seed: u64, place: &Place) -> String {
    format!("seed {seed}, {}, nemesis {}", place.name(), args.nemesis())
}

/// With `--fail-fast` the first violation ends the run.
async fn end_at(mut violation: Violation, interrupts: Interrupts, fail_fast: bool) {
    if !fail_fast {
        return;
    }
    let seen = match violation.wait_for(Option::is_some).await {
        Ok(seen) => seen.clone().unwrap_or_default(),
        Err(_) => return,
    };
    to_stderr!("--fail-fast: stopped by {seen}; healing, draining, checking, cleaning up");
    interrupts.end_in_good_order();
}

/// An interrupted run says so in its history: what it left undone is nobody's fault.
async fn tell_interruption(interrupts: Interrupts, opening: Opening, recorder: Recorder) {
    interrupts.down_to(Patience::Little).await;
    opening.recorded();
    recorder.enter("interrupted");
}

/// What came of a run beside its history.
#[derive(Default)]
struct Outcome {
    /// Takes the cluster down, or leaves it to the user; gives what went wrong.
    leaving: Option<LocalBoxFuture<'static, Vec<String>>>,
    failures: Failures,
    notes: serde_json::Map<String, Json>,
}

impl Outcome {
    /// Checks the history while the cluster is left. What goes wrong with that comes after the
    /// history's end, and is a warning.
    async fn check_and_leave(&mut self, history: PathBuf) -> anyhow::Result<Verdict> {
        for what in &self.failures.testbed {
            to_stderr!("test bed: {what}");
        }
        let leaving = futures_util::future::OptionFuture::from(self.leaving.take());
        let checking = on_thread("check", move || verdict::check(&history));
        let (verdict, warnings) = tokio::join!(checking, leaving);
        if let Some(warnings) = warnings.filter(|all| !all.is_empty()) {
            warnings
                .iter()
                .for_each(|what| to_stderr!("warning: {what}"));
            self.notes.insert("warnings".to_owned(), json!(warnings));
        }
        verdict
    }
}

/// What a run has before it has a cluster.
struct Surroundings<'a> {
    args: &'a RunArgs,
    seed: u64,
    schedule: Schedule,
    folder: &'a Folder,
    recorder: Recorder,
    opening: Opening,
    board: Board,
    interrupts: Interrupts,
}

/// What our own cluster is to be.
fn cluster_spec(around: &Surroundings<'_>, journal: &Journal) -> ClusterSpec {
    let target = &around.args.target;
    ClusterSpec {
        run_id: run_id(around.folder),
        nodes: around.args.brokers,
        dir: around.folder.path().to_owned(),
        journal: journal.path().to_owned(),
        program: target.target.program(),
        image: target.image.clone(),
        disks: around.schedule.needs_disks(),
        clocks: around.schedule.needs_clocks(),
        wire: around.schedule.needs_wire() || !around.args.odd().is_empty(),
        odd: Odd::new(around.args.odd(), around.seed),
        broker_args: Vec::new(),
        connector: None,
        private: None,
    }
}

/// Brings the cluster up, and runs the phases.
async fn with_site(around: Surroundings<'_>, place: &Place) -> anyhow::Result<Outcome> {
    let Surroundings { args, folder, .. } = around;
    let began = Instant::now();
    around.board.phase("setup");
    // First the journal: whoever finds something of this run tells by it whether the run lives.
    let journal = open_journal(place, args, folder)?;
    let site = match (place, &journal) {
        (Place::Own(own), Some(journal)) => {
            let spec = cluster_spec(&around, journal);
            Site::own(own.kind, &own.artifacts, args, around.seed, spec).await
        }
        (Place::Driven(driver), Some(journal)) => {
            Site::driven(driver.clone(), run_id(folder), folder, journal, args).await
        }
        (Place::Theirs(bootstrap), _) => Site::external(bootstrap, &args.clients, &args.out).await,
        (_, None) => bail!("there is no journal of faults"),
    };
    let site = match site {
        Ok(site) => site,
        Err(error) => {
            let left = error.downcast_ref::<RuntimeError>();
            let left = left.is_some_and(|error| matches!(error, RuntimeError::Left { .. }));
            // Where nothing is left, the next run has nothing to take back.
            let journal = journal.filter(|_| !left);
            closed(journal).inspect(|why| to_stderr!("warning: {why}"));
            return Err(error);
        }
    };
    site.entrance.access.tell();
    let mut run = Run {
        args,
        seed: around.seed,
        schedule: around.schedule,
        folder,
        recorder: around.recorder,
        board: around.board,
        interrupts: around.interrupts,
        site: &site,
        journal,
        identity: identity(around.seed),
        topics: Vec::new(),
        probes: Vec::new(),
        opening: around.opening,
        failures: Failures::default(),
        changed: Changed::new(),
        nothing_to_read: false,
        notes: serde_json::Map::new(),
    };
    if let Err(error) = run.phases(began).await {
        run.testbed_failed(format!("{error:#}"));
    }
    run.tidy_up().await;
    let Run {
        failures,
        notes,
        journal,
        ..
    } = run;
    Ok(Outcome {
        leaving: Some(Box::pin(leave(site, args.keep, journal))),
        failures,
        notes,
    })
}

/// Leaves the cluster to the user, or takes it down, and the journal with it. Returns what went
/// wrong.
async fn leave(site: Site, keep: bool, journal: Option<Arc<Journal>>) -> Vec<String> {
    let mut broken = Vec::new();
    if keep {
        broken.extend(closed(journal));
        match site.keep().await {
            Ok(()) => {
                let at = site
                    .claim
                    .as_ref()
                    .map_or(site.bootstrap.as_str(), Claim::bootstrap);
                match site.is_ours() {
                    true => {
                        to_stderr!("the cluster is left running at {at}; `harness heal` removes it")
                    }
                    false => to_stderr!("the run's topics are left on the cluster at {at}"),
                }
            }
            Err(error) => broken.push(format!("the cluster could not be kept: {error:#}")),
        }
        return broken;
    }
    match site.down().await {
        Err(error) => broken.push(format!(
            "the cluster could not be taken down: {error:#}; `harness heal` tries again"
        )),
        // Nothing is left: the journal has nothing more to tell.
        Ok(()) => broken.extend(closed(journal)),
    }
    broken
}

/// Removes the journal of faults; what is wrong where it stays.
fn closed(journal: Option<Arc<Journal>>) -> Option<String> {
    let closed = journal.and_then(Arc::into_inner).map(Journal::close)?;
    let error = closed.err()?;
    Some(format!("the journal of faults cannot be removed: {error}"))
}

/// Not of the seed alone: a replay on a cluster that was kept must not meet old messages.
fn identity(seed: u64) -> u64 {
    let drawn: u64 = rand::Rng::random(&mut seed::stream(seed, Use::Identity, 0));
    drawn ^ jiff::Timestamp::now().as_nanosecond() as u64
}

/// Of whatever can be done to this cluster; nothing can to one of which only addresses are known.
fn open_journal(
    place: &Place,
    args: &RunArgs,
    folder: &Folder,
) -> anyhow::Result<Option<Arc<Journal>>> {
    if matches!(place, Place::Theirs(_)) {
        return Ok(None);
    }
    let owner = Owner {
        run: run_id(folder),
        runtime: place.name().to_owned(),
        dir: std::path::absolute(folder.path())?,
        pid: std::process::id(),
    };
    let journal = Journal::open(&journal_dir(&args.out), &owner);
    let journal = journal.context("the journal of faults cannot be written")?;
    Ok(Some(Arc::new(journal)))
}

/// How runtimes and the journal name the run.
fn run_id(folder: &Folder) -> String {
    // Runs of one seed and one second in two folders must not share their containers' names.
    let place = crc32c::crc32c(folder.path().as_os_str().as_encoded_bytes()) & 0xFFFF;
    format!("{}-{place:04x}", folder.name().to_lowercase())
}

impl Run<'_> {
    pub(super) fn enter(&self, phase: &str) -> anyhow::Result<()> {
        self.recorder.enter(phase);
        self.board.phase(phase);
        Ok(self.recorder.flush()?)
    }

    pub(super) fn note(&mut self, name: &str, value: Json) {
        self.notes.insert(name.to_owned(), value);
    }

    pub(super) fn patience(&self) -> Patience {
        self.interrupts.patience()
    }

    /// Whether the phases that only a patient user waits for are to be left out.
    pub(super) fn hurried(&self) -> bool {
        self.patience() > Patience::Whole
    }

    pub(super) async fn phases(&mut self, began: Instant) -> anyhow::Result<()> {
        self.site.ready(UP_WITHIN).await?;
        // Those of ports that were only tried, and of brokers that were coming up.
        self.site.entrance.access.take_refusals();
        self.note("ready-seconds", json!(began.elapsed().as_secs_f64()));
        self.make_topics().await?;
        let (stop_sampling, sampling_stops) = watch::channel(false);
        let metrics = sampler::spawn_metrics(
            self.site.admin.clone(),
            self.recorder.clone(),
            &self.folder.file("metrics.jsonl"),
            sampling_stops.clone(),
        );
        let sampling = self.sampler(0).spawn(sampling_stops);
        let result = self.faulty_and_quiet_phases().await;
        stop_sampling.send_replace(true);
        // Both tasks end by themselves once told; they return nothing.
        let _ = tokio::join!(metrics, sampling);
        // What clients that were locked out did not see says nothing about the cluster.
        for why in self.site.entrance.access.take_refusals() {
            self.testbed_failed(format!("clients were locked out during the run: {why}"));
        }
        result?;
        if let Some(runtime) = self.site.runtime.clone()
            && self.patience() == Patience::Whole
        {
            if self.args.target.target == Target::Kafka || !runtime.copies_data() {
                // Logs in a format that the audit does not read, or out of reach: the complete
                // passes of readers have seen what they hold.
                self.note(
                    "audit",
                    json!({"skipped": "the logs are not the reference broker's, or out of reach"}),
                );
                return Ok(());
            }
            self.audit(runtime).await?;
        }
        Ok(())
    }

    /// Removes what is left on somebody else's cluster, and stores what its brokers logged.
    async fn tidy_up(&mut self) {
        let Some(claim) = &self.site.claim else {
            return;
        };
        for failure in self.site.gather_logs().await {
            to_stderr!("{failure}");
        }
        if self.args.keep {
            if let Err(error) = claim.give_up() {
                to_stderr!("warning: {error:#}");
            }
            return;
        }
        let topics = self.topics.iter().map(|c| c.topic.to_string());
        let topics: Vec<String> = topics.chain(self.changed.keys().cloned()).collect();
        match claim.remove(&self.site.brokers).await {
            Ok(_) => self.note("topics", json!({"removed": topics})),
            Err(error) => {
                to_stderr!("{error:#}");
                self.note("topics", json!({"left": topics, "why": error.to_string()}));
            }
        }
    }

    /// Reads every broker's log from its disk; the brokers are stopped for it.
    pub(super) async fn audit(&mut self, runtime: Arc<dyn runtime::Runtime>) -> anyhow::Result<()> {
        self.enter("audit")?;
        let began = Instant::now();
        let mut topics = audit::Topics::new();
        for clients in &self.topics {
            let brokers = &self.site.direct;
            let views = brokers.views(Some(&clients.topic), ASK_WITHIN).await;
            let id = views.values().find_map(|view| view.topic_id);
            topics.extend(id.map(|id| (id, clients.topic.to_string())));
        }
        let scratch = self.folder.path();
        let failures = audit::audit(
            runtime.as_ref(),
            scratch,
            &topics,
            self.identity,
            &self.recorder,
        )
        .await;
        for failure in &failures {
            to_stderr!("{failure}");
        }
        let seconds = began.elapsed().as_secs_f64();
        self.note("audit", json!({"failures": failures, "seconds": seconds}));
        Ok(())
    }

    pub(super) async fn faulty_and_quiet_phases(&mut self) -> anyhow::Result<()> {
        match self.args.workload {
            Workload::LargeBatch => self.large_batch_main().await?,
            _ => self.batch_main().await?,
        }
        if self.patience() == Patience::None || self.nothing_to_read {
            return Ok(());
        }
        self.drain_all("drain").await?;
        self.look_for_exits().await;
        let restarts = self.site.runtime.as_ref().is_some_and(|r| r.restarts());
        if self.hurried() || !restarts || self.nothing_to_read || self.failures.unavailable {
            return Ok(());
        }
        self.restart().await?;
        if !self.nothing_to_read {
            self.drain_all("drain-again").await?;
            self.look_for_exits().await;
        }
        Ok(())
    }
}
