//! `cargo xtask matrix`: measures how often each seeded bug is detected. It also runs cases that
//! must raise no alarm: the same runs without the bug, and brokers with unusual but legal behaviour
//! (oddities). Each [`gross`] failure runs once.
//!
//! * [`plan`]: selects the runs; [`trial`]: their results; [`table`]: what is stored and printed
//! * [`hunts`]: what one blind command finds
//!
//! Results are stored per runtime (`results/matrix/RUNTIME.json`), and the table
//! (`results/matrix/matrix.md`) is generated from all of them.

mod args;
mod gross;
mod hunts;
mod plan;
mod table;
mod trial;

use std::path::Path;

use crate::broker::seeded_bugs;
use crate::broker::seeded_bugs::Entry;
use anyhow::Context as _;
use clap::ValueEnum as _;

use harness_base::exit::Exit;
use harness_base::pool::Pool;
use harness_cluster::runtime::sim::Ambush;
use harness_hunt::runner::{Job, Runner};
use harness_kafka::wire::odd::Oddity;
use harness_options::{RunOptions, RuntimeName, flags, schedule_of};
use harness_run::results::stored::RunFile;
use plan::Experiment;
use table::{Matrix, Row};
use trial::{Tally, Trial};

pub use args::MatrixArgs;

/// What `cargo xtask scenarios` prints.
pub fn scenarios() -> String {
    let oddities = Oddity::ALL.map(|oddity| ("odd", oddity.to_possible_value()));
    let ambushes = Ambush::value_variants().iter();
    let ambushes = ambushes.map(|ambush| ("ambush", ambush.to_possible_value()));
    let mut text = String::new();
    for (flag, value) in oddities.into_iter().chain(ambushes) {
        let value = value.expect("each has a name");
        let help = value.get_help().cloned().unwrap_or_default();
        text += &format!("--{flag} {}\n    {help}\n", value.get_name());
    }
    text
}

fn controls(args: &MatrixArgs, experiments: &[Experiment]) -> Vec<Experiment> {
    match args.no_controls {
        true => Vec::new(),
        false => plan::controls(experiments),
    }
}

pub fn run(args: &MatrixArgs) -> anyhow::Result<Exit> {
    let (hunts, shrinks) = (args.hunts, !args.no_shrink);
    let is_simulated = args.runtime == RuntimeName::Sim;
    anyhow::ensure!(hunts == 0 || is_simulated, "--hunts needs --runtime sim");
    let dir = args.out.join("matrix");
    std::fs::create_dir_all(&dir)
        .with_context(|| format!("{} cannot be created", dir.display()))?;
    let started = jiff::Timestamp::now().to_string();
    let (experiments, skipped) = planned(args);
    let controls = controls(args, &experiments);
    let odd = plan::odd(args.odd());
    let all = experiments.iter().chain(&controls).chain(&odd);
    let mut rows = run_all(args, &all.cloned().collect::<Vec<_>>())?;
    let odd = rows.split_off(experiments.len() + controls.len());
    let controls = rows.split_off(experiments.len());
    for (row, bug) in rows
        .iter_mut()
        .zip(experiments.iter().filter_map(|it| it.bug))
    {
        if hunts > 0 {
            let found = hunts::Hunts::run(bug, hunts, args.seed, shrinks, &dir.join(".hunts"))?;
            to_stderr!("{:28} hunts: {}", bug.name(), found.cells().join(", "));
            row.hunts = Some(found);
        }
    }
    rows.extend(skipped);
    rows.sort_by(|a, b| a.id.cmp(&b.id));
    let gross = gross::run_all(&args.gross(), args.seed, &dir.join("gross"))?;
    let matrix = Matrix {
        runtime: args.runtime.name().to_owned(),
        command: match hunts {
            0 => args.command(),
            _ if shrinks => format!("{} --hunts {hunts}", args.command()),
            _ => format!("{} --hunts {hunts} --no-shrink", args.command()),
        },
        started,
        machine: harness_run::environment::describe(),
        bugs: rows,
        controls,
        odd,
        gross,
    };
    let stored = store(&dir, matrix, args)?;
    let accusations: u64 = stored.odd.iter().map(|row| row.tally.alarms).sum();
    if accusations > 0 {
        to_stderr!("{accusations} runs raised a false alarm on an odd but correct broker");
    }
    let false_alarms: u64 = stored.controls.iter().map(|row| row.tally.alarms).sum();
    if false_alarms > 0 {
        to_stderr!("{false_alarms} runs without a bug raised an alarm");
    }
    let missed = stored.gross.iter().filter(|row| !row.as_expected).count();
    if missed > 0 {
        to_stderr!("{missed} gross failures did not get the expected verdict and first sentence");
    }
    if false_alarms + accusations > 0 || missed > 0 {
        return Ok(Exit::Invalid);
    }
    Ok(Exit::Valid)
}

/// Returns the experiments to run, and a row for each bug that must be skipped.
fn planned(args: &MatrixArgs) -> (Vec<Experiment>, Vec<Row>) {
    let wanted = |entry: &&Entry| entry.bug.is_some_and(|bug| args.wants(bug));
    let mut experiments = Vec::new();
    let mut skipped = Vec::new();
    for entry in seeded_bugs::entries().into_iter().filter(wanted) {
        let Some(bug) = entry.bug else { continue };
        match plan::of(entry, bug, args.runtime) {
            Ok(experiment) => experiments.push(experiment),
            Err(why) => skipped.push(Row {
                id: Some(entry.id()),
                flags: String::new(),
                skipped: Some(why),
                tally: Tally::default(),
                hunts: None,
            }),
        }
    }
    (experiments, skipped)
}

/// Runs every seed of every experiment, `--jobs` at a time, and prints each experiment's result.
fn run_all(args: &MatrixArgs, all: &[Experiment]) -> anyhow::Result<Vec<Row>> {
    let flags = all.iter().map(|one| {
        let mut run = one.run_args(args.runtime, args.seed)?.sized();
        run.derive(&flags::OUT, args.out.join("matrix").join("runs"));
        Ok::<_, String>(run)
    });
    let flags: Vec<RunOptions> = flags
        .collect::<Result<_, _>>()
        .map_err(anyhow::Error::msg)?;
    let jobs = flags.iter().flat_map(|flags| {
        (args.seed..).take(args.seeds).map(move |seed| {
            let (args, schedule) = (flags, schedule_of(flags, seed)?);
            Ok(Job { args, schedule })
        })
    });
    let mut rows: Vec<Row> = all.iter().map(empty_row).collect();
    let runner = Runner::new(Pool::of(args.jobs()), true, harness::brief_observer());
    runner.run_all(jobs, |index, finished| {
        let (one, row) = (&all[index / args.seeds], &mut rows[index / args.seeds]);
        // A run without a setup never had a cluster, and no later one will fare better.
        if let Some(folder) = &finished.outcome.folder
            && RunFile::read(folder.path())?.setup.is_none()
        {
            anyhow::bail!(
                "seed {}: {}",
                finished.schedule.seed,
                finished.outcome.verdict.sentence
            );
        }
        let trial = Trial::of(&finished).without(&one.truths());
        row.tally.add(finished.schedule.seed, &trial);
        if (index + 1).is_multiple_of(args.seeds) {
            to_stderr!("{}", table::line(row));
        }
        Ok(true)
    })?;
    anyhow::ensure!(
        !runner.is_interrupted(),
        "interrupted; the table is unchanged"
    );
    Ok(rows)
}

fn empty_row(one: &Experiment) -> Row {
    let odd = (!one.odd.is_empty()).then(|| one.oddities());
    Row {
        id: one.bug.map(|bug| seeded_bugs::entry(bug).id()).or(odd),
        flags: one.flags.join(" "),
        skipped: None,
        tally: Tally::default(),
        hunts: None,
    }
}

/// Stores the results, merged with earlier ones if a filter was given, and regenerates the table.
fn store(dir: &Path, mut matrix: Matrix, args: &MatrixArgs) -> anyhow::Result<Matrix> {
    let path = dir.join(format!("{}.json", matrix.runtime));
    if !args.is_whole()
        && let Some(before) = checker_report::stored::json(&path)?
    {
        matrix = merged(before, matrix);
    }
    let text = serde_json::to_string_pretty(&matrix)?;
    std::fs::write(&path, text).with_context(|| format!("{} cannot be written", path.display()))?;
    let page = table::markdown(&stored(dir)?);
    let shown = dir.join("matrix.md");
    std::fs::write(&shown, &page)
        .with_context(|| format!("{} cannot be written", shown.display()))?;
    if args.json {
        to_stdout!("{}", serde_json::to_string(&matrix)?);
    } else {
        to_stdout_raw!("{page}");
        to_stdout!("stored: {}", shown.display());
    }
    Ok(matrix)
}

fn merged(before: Matrix, now: Matrix) -> Matrix {
    let keep = |old: Vec<Row>, new: &[Row], key: fn(&Row) -> (Option<String>, String)| {
        let fresh: Vec<_> = new.iter().map(key).collect();
        let mut all: Vec<Row> = old
            .into_iter()
            .filter(|row| !fresh.contains(&key(row)))
            .collect();
        all.extend(new.iter().cloned());
        all.sort_by_key(key);
        all
    };
    let mut gross = before.gross;
    gross.retain(|old| now.gross.iter().all(|new| new.name != old.name));
    gross.extend(now.gross.iter().cloned());
    Matrix {
        gross,
        bugs: keep(before.bugs, &now.bugs, |row| {
            (row.id.clone(), String::new())
        }),
        controls: keep(before.controls, &now.controls, |row| {
            (None, row.flags.clone())
        }),
        odd: keep(before.odd, &now.odd, |row| {
            (row.id.clone(), row.flags.clone())
        }),
        command: before.command,
        ..now
    }
}

/// Reads the stored results of every runtime, simulation first.
fn stored(dir: &Path) -> anyhow::Result<Vec<Matrix>> {
    let real = RuntimeName::value_variants()
        .iter()
        .filter(|it| it.kind().is_some());
    let mut all = Vec::new();
    for runtime in [&RuntimeName::Sim].into_iter().chain(real) {
        let path = dir.join(format!("{}.json", runtime.name()));
        all.extend(checker_report::stored::json::<Matrix>(&path)?);
    }
    Ok(all)
}
