//! `cargo xtask power-loss`: simulates one, two or all of three brokers losing power at once, in
//! both durability modes, and tabulates what survives.
//!
//! A power loss discards every unsynced write (in half of the cases, torn parts of them remain).
//! Producers use acks=all. If the durability mode guarantees no loss, any loss is a bug. Otherwise
//! the table shows the loss, and that the checker detects it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::Context as _;
use checker_verdict::Conclusion;
use clap::Args;
use nemesis_core::{Action, FaultKind, NodeId, Schedule};
use rand::seq::SliceRandom;
use serde_json::json;

use harness_base::exit::Exit;
use harness_base::pool::Pool;
use harness_base::seed::{self, Use};
use harness_hunt::runner::{Job, Runner};
use harness_options::{Choice, DurabilityName, RunOptions, RuntimeName, flags, schedule_spec};

const BROKERS: u32 = 3;

/// How much is simulated for each row of the table.
#[derive(Clone, Debug, Args)]
pub struct PowerLossArgs {
    /// Number of runs for each row. A run has about four power losses.
    #[arg(long, default_value_t = 20, value_name = "N",
        value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1, value_name = "N")]
    pub seed: u64,
    /// The folder for results; the table goes to its `power-loss/`.
    #[arg(long, default_value = "results", value_name = "DIR")]
    pub out: PathBuf,
    /// Print JSON on standard output instead of the table.
    #[arg(long)]
    pub json: bool,
}

impl PowerLossArgs {
    /// The settings of the simulated runs of one row.
    fn options(&self, durability: DurabilityName, min_isr: i32) -> RunOptions {
        let mut run = RunOptions::default();
        run.set_nemesis(vec![FaultKind::Blackout], Choice::Named);
        run.derive(&flags::RUNTIME, RuntimeName::Sim);
        run.derive(&flags::DURABILITY, Some(durability));
        run.derive(&flags::MIN_INSYNC_REPLICAS, Some(min_isr));
        run.derive(&flags::OUT, self.out.clone());
        run.for_simulation()
    }
}

/// The configuration of one row of the table.
#[derive(Clone, Copy)]
struct Case {
    durability: DurabilityName,
    min_isr: i32,
    /// Number of brokers that lose power at once.
    dark: usize,
}

impl Case {
    /// Whether no loss is guaranteed: with fsync, or if fewer than `min_isr` brokers lose power.
    fn promised(self) -> bool {
        let held_by = usize::try_from(self.min_isr).unwrap_or(0);
        self.durability == DurabilityName::Fsync || self.dark < held_by
    }
}

fn cases() -> Vec<Case> {
    let case = |durability, min_isr, dark| Case {
        durability,
        min_isr,
        dark,
    };
    let (fsync, replicated) = (DurabilityName::Fsync, DurabilityName::Replicated);
    vec![
        case(fsync, 2, 1),
        case(fsync, 2, 2),
        case(fsync, 2, 3),
        case(replicated, 2, 1),
        case(replicated, 3, 2),
        case(replicated, 2, 2),
        case(replicated, 2, 3),
    ]
}

/// Totals over all seeds of a case.
#[derive(Default, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
struct Row {
    durability: &'static str,
    min_isr: i32,
    dark: usize,
    promised: bool,
    seeds: Vec<u64>,
    power_losses: usize,
    acknowledged: u64,
    /// Acknowledged messages that were never read (lost-write, lost-tail).
    lost: u64,
    /// Acknowledged messages that disappeared after they had been read.
    vanished: u64,
    seeds_with_loss: Vec<u64>,
    /// Seeds that were not valid, or that acknowledged too few messages.
    bad_seeds: Vec<u64>,
    anomalies: BTreeMap<String, u64>,
    /// Failed broker assertions.
    panics: Vec<String>,
}

impl Row {
    fn outcome(&self) -> &'static str {
        match (self.promised, self.bad_seeds.is_empty(), self.gone()) {
            (true, true, _) => "kept",
            (true, false, _) => "BROKEN",
            (false, _, 0) => "not given; nothing was lost",
            (false, ..) => "not given; lost, and found by the checker",
        }
    }

    fn gone(&self) -> u64 {
        self.lost + self.vanished
    }
}

/// Simulates every row, and prints and stores the table.
pub fn tabulate(args: &PowerLossArgs) -> anyhow::Result<Exit> {
    let began = Instant::now();
    let mut rows = Vec::new();
    for case in cases() {
        let row = simulate_case(args, case)?;
        to_stderr!("{}", line(&row));
        rows.push(row);
    }
    let page = markdown(args, &rows);
    let stored = json!({
        "seeds": args.seeds,
        "first-seed": args.seed,
        "rows": rows,
        "seconds": began.elapsed().as_secs_f64(),
    });
    let folder = args.out.join("power-loss");
    std::fs::create_dir_all(&folder)
        .with_context(|| format!("cannot create a folder in {}", args.out.display()))?;
    std::fs::write(folder.join("table.md"), &page).context("the table cannot be written")?;
    std::fs::write(folder.join("table.json"), format!("{stored:#}\n"))
        .context("the table cannot be written")?;
    match args.json {
        true => to_stdout!("{stored}"),
        false => to_stdout_raw!("{page}"),
    }
    let broken = rows
        .iter()
        .any(|row| row.promised && !row.bad_seeds.is_empty());
    // Detecting the expected losses shows that an unexpected one would be detected too.
    let blind = rows.iter().all(|row| row.promised || row.gone() == 0);
    Ok(match broken || blind {
        true => Exit::Invalid,
        false => Exit::Valid,
    })
}

fn simulate_case(args: &PowerLossArgs, case: Case) -> anyhow::Result<Row> {
    let run = args.options(case.durability, case.min_isr);
    let mut row = Row {
        durability: case.durability.name(),
        min_isr: case.min_isr,
        dark: case.dark,
        promised: case.promised(),
        ..Row::default()
    };
    let jobs = (args.seed..args.seed.saturating_add(args.seeds)).map(|seed| {
        let (args, schedule) = (&run, schedule(&run, seed, case.dark)?);
        Ok(Job { args, schedule })
    });
    Runner::new(Pool::of(1), true, harness::brief_observer()).run_all(jobs, |_, finished| {
        let (schedule, outcome) = (finished.schedule, finished.outcome);
        let (seed, verdict, summary) = (schedule.seed, outcome.verdict, outcome.summary);
        row.seeds.push(seed);
        row.power_losses += schedule.faults.len();
        row.acknowledged += summary.acknowledged;
        row.panics.extend(summary.panics);
        for (name, count) in &verdict.totals {
            *row.anomalies.entry(name.clone()).or_default() += count;
        }
        let count = |name: &str| verdict.totals.get(name).copied().unwrap_or(0);
        let (lost, vanished) = (count("lost-write") + count("lost-tail"), count("vanished"));
        row.lost += lost;
        row.vanished += vanished;
        if lost + vanished > 0 {
            row.seeds_with_loss.push(seed);
        }
        // A run that acknowledged almost nothing proves nothing.
        if verdict.verdict != Conclusion::Valid || summary.acknowledged < 1000 {
            row.bad_seeds.push(seed);
        }
        Ok(true)
    })?;
    Ok(row)
}

/// Generates the seed's blackouts, each of exactly `dark` brokers.
fn schedule(run: &RunOptions, seed: u64, dark: usize) -> anyhow::Result<Schedule> {
    let mut schedule = Schedule::generate(seed, &schedule_spec(run))?;
    let mut rng = seed::stream(seed, Use::World, 1);
    for fault in &mut schedule.faults {
        if let Action::Blackout { nodes, .. } = &mut fault.action {
            let mut all: Vec<_> = (1..=BROKERS).map(NodeId).collect();
            all.shuffle(&mut rng);
            all.truncate(dark);
            all.sort_unstable();
            *nodes = all;
        }
    }
    Ok(schedule)
}

fn line(row: &Row) -> String {
    format!(
        "{:10} min.insync.replicas {}, {} of {BROKERS} lose power: {} seeds, {} acknowledged, {} \
         lost, {} vanished: {}",
        row.durability,
        row.min_isr,
        row.dark,
        row.seeds.len(),
        row.acknowledged,
        row.lost,
        row.vanished,
        row.outcome()
    )
}

fn markdown(args: &PowerLossArgs, rows: &[Row]) -> String {
    let mut page = format!(
        "# Power loss\n\n\
         {BROKERS} brokers, replication factor 3, acks=all, simulated; seeds {} to {} in each row. \
         Brokers lose power at the same moment, and with it every write that was not synced; half \
         of the time parts of those writes are there. \
         `cargo xtask power-loss --seed {} --seeds {}`\n\n\
         Lost: acknowledged, and never read (lost-write, lost-tail). Vanished: read, and gone \
         afterwards.\n\n\
         | durability | min.insync.replicas | brokers that lose power | promised | power losses | \
         acknowledged | lost | vanished | seeds with loss | promise |\n\
         |---|---:|---:|---|---:|---:|---:|---:|---:|---|\n",
        args.seed,
        args.seed.saturating_add(args.seeds) - 1,
        args.seed,
        args.seeds
    );
    for row in rows {
        page.push_str(&format!(
            "| {} | {} | {} | {} | {} | {} | {} | {} | {} | {} |\n",
            row.durability,
            row.min_isr,
            row.dark,
            if row.promised { "yes" } else { "no" },
            row.power_losses,
            row.acknowledged,
            row.lost,
            row.vanished,
            row.seeds_with_loss.len(),
            row.outcome()
        ));
    }
    page
}
