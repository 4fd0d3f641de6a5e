//! Plants errors in simulated runs, and demands that the checker reports them.
//!
//! [`runs`] simulates the plans of a hunt on the correct broker, and keeps the [`truth`] of each
//! run beside its [`history`]. Each of the [`errors`] changes what clients observed in a way that
//! the truth does not allow. An error that the checker misses must be in one of the
//! [`blind_spots`]. Nothing here uses the checker's analyses, only its verdict.

mod blind_spots;
mod draft;
mod errors;
mod history;
mod runs;
mod table;
mod truth;

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use checker_verdict::{Conclusion, Verdict};
use harness_base::pool::{Pool, cores};
use harness_base::rng::Rng;
use harness_base::seed::plan_stream;

use errors::{ErrorKind, Planted};
use runs::{Plans, Run};
use table::{Fate, Table};

/// An error does not fit every place, so this many places are drawn before a run is given up.
const PLACES: u32 = 40;

/// Between them, these plans have what every kind of error needs: transactions, groups, retention
/// and compaction.
const QUICK_SEEDS: [u64; 9] = [1, 2, 5, 6, 12, 14, 17, 20, 21];

#[test]
fn the_checker_reports_errors_of_every_kind() {
    let table = plant_in(QUICK_SEEDS.into_iter(), 1);
    assert_eq!(table.failures(), "");
    assert_eq!(table.kinds_never_reported(), [""; 0]);
}

/// `PLANTED_FIRST_SEED` and `PLANTED_PLANS` choose the runs, and `PLANTED_ROUNDS` says how many
/// errors of each kind a run gets.
#[ignore = "a search through thousands of plans: ci/nightly planted"]
#[test]
fn no_error_survives_outside_the_blind_spots() {
    let first_seed = number_in_environment("PLANTED_FIRST_SEED", 1);
    let plans = number_in_environment("PLANTED_PLANS", 3_000);
    let rounds = number_in_environment("PLANTED_ROUNDS", 3);
    let table = plant_in(first_seed..first_seed + plans, rounds);
    println!("{table}");
    assert_eq!(table.failures(), "");
    assert!(table.share_in_blind_spots() < 0.02);
}

#[test]
fn the_manual_lists_every_blind_spot() {
    let page = include_str!("../../../../docs/runs.md");
    for blind_spot in blind_spots::BlindSpot::ALL {
        let name = blind_spot.name();
        assert!(page.contains(&format!("**{name}")), "{name}");
    }
}

fn number_in_environment(name: &str, default: u64) -> u64 {
    let Ok(text) = std::env::var(name) else {
        return default;
    };
    let number = text.parse();
    number.unwrap_or_else(|_| panic!("{name} must be a whole number, and is `{text}`"))
}

fn plant_in(seeds: impl Iterator<Item = u64> + Send, rounds: u64) -> Table {
    let plans = Plans::of_simulated_hunt().expect("a simulated cluster");
    let mut table = Table::default();
    let try_seed = |_, seed: u64| {
        let tried = plans.run(seed).and_then(|run| try_run(&run, rounds));
        tried.map(Some).with_context(|| format!("seed {seed}"))
    };
    let add = |of_run: Table| {
        table.add(of_run);
        Ok(ControlFlow::Continue(()))
    };
    let ran = Pool::of(cores()).run_in_order(seeds, try_seed, add);
    ran.expect("every plan runs");
    table
}

fn try_run(run: &Run, rounds: u64) -> anyhow::Result<Table> {
    let mut table = Table::default();
    let unchanged = run.history.text();
    let verdict = check(&unchanged)?;
    table.count_run(verdict.verdict);
    match verdict.verdict {
        Conclusion::Valid => {}
        Conclusion::Vacuous => return Ok(table),
        _ => {
            let file = keep(&format!("{}-unchanged", run.seed), &unchanged)?;
            table.fail(format!("{}: {}", file.display(), verdict.sentence));
            return Ok(table);
        }
    }
    for (stream, kind) in (0..).zip(errors::ALL) {
        let mut rng = Rng(plan_stream(run.seed, stream));
        for round in 0..rounds {
            let Some(planted) = (0..PLACES).find_map(|_| (kind.plant)(run, &mut rng)) else {
                break;
            };
            let name = format!("{}-{}-{round}", run.seed, kind.name);
            try_error(kind, &planted, &name, &mut table)?;
        }
    }
    Ok(table)
}

fn try_error(
    kind: &'static ErrorKind,
    planted: &Planted<'_>,
    name: &str,
    table: &mut Table,
) -> anyhow::Result<()> {
    if let Some(control) = &planted.control {
        let text = control.text();
        let verdict = check(&text)?;
        if verdict.verdict != Conclusion::Valid {
            let file = keep(&format!("{name}-control"), &text)?;
            table.fail(format!("{}: {}", file.display(), verdict.sentence));
            return Ok(());
        }
    }
    let text = planted.draft.text();
    let conclusion = check(&text).map(|verdict| verdict.verdict);
    let fate = match (&conclusion, planted.blind_spot) {
        (Ok(Conclusion::Invalid), _) => Fate::Reported,
        (Ok(Conclusion::Unknown | Conclusion::Stalled), _) => Fate::Suspected,
        (Ok(Conclusion::Valid), Some(blind_spot)) => Fate::Hidden(blind_spot),
        _ => Fate::Survived,
    };
    if fate == Fate::Survived {
        let file = keep(name, &text)?;
        let what = &planted.what;
        table.fail(format!("{}: {what}: {conclusion:?}", file.display()));
    }
    table.count_error(kind.name, fate);
    Ok(())
}

fn check(text: &str) -> anyhow::Result<Verdict> {
    let history = checker_history::read::read_from(text.as_bytes(), "history")?;
    let options = checker_base::Options::default();
    Ok(checker_verdict::check(&history, &options)?)
}

/// Stores a history that got the wrong verdict.
fn keep(name: &str, text: &str) -> std::io::Result<PathBuf> {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("planted");
    std::fs::create_dir_all(&folder)?;
    let file = folder.join(format!("{name}.jsonl"));
    std::fs::write(&file, text)?;
    Ok(file)
}
