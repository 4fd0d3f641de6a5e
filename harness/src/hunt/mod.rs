//! The commands `hunt`, `shrink` and `cause`: their flags and their output. [`harness_hunt`] does
//! the work.
//!
//! * `args`, `help`: their flags; `setup`: from those to a hunt; `dry_run`: what it may do
//! * `progress`: their events on the terminal; `summary`: the result of a hunt
//! * `coverage`: what it has covered
//! * `stored_failure`: `shrink` and `cause`; `replay`: whether a stored finding shows again
//! * `regression`: `test`; `bisect`: `replay --bisect`

mod args;
mod bisect;
mod coverage;
mod dry_run;
pub(crate) mod help;
mod progress;
pub(crate) mod regression;
mod replay;
mod setup;
mod stored_failure;
mod summary;

use std::path::Path;
use std::sync::Arc;

use harness_base::exit::Exit;
use harness_base::flag::Settings;
use harness_hunt::hunt::{self, OnRecord, Outcome, Setup, Summary};
use harness_hunt::index::{Publisher, Results};
use harness_hunt::{Event, Observer, Refusal};
use harness_options::flags;
use harness_options::settings::Origins;

use crate::runs::publish;

pub(crate) use args::DURATIONS;
pub use args::{HuntArgs, HuntFlags, OnRunArgs, Repetition};
pub(crate) use progress::shown_time;
pub(crate) use replay::replay;
pub(crate) use setup::refuse_flags_of_single_runs;
pub use stored_failure::quiet_shrink;
pub(crate) use stored_failure::{cause, shrink, smallest_failure, stored_options};

/// `harness hunt`. `job` has all the flags that it shares with `run`. `adapt` makes a pod's
/// hunt a part of its Job's.
pub(crate) fn main(
    args: &HuntArgs,
    job: &Settings,
    origins: &Origins,
    adapt: fn(&mut Setup) -> Result<(), Refusal>,
) -> Result<Exit, Refusal> {
    publish::around(job, |publisher| {
        let mut setup = setup::of(args, job.clone(), origins)?;
        adapt(&mut setup)?;
        let as_json = job.get(&flags::JSON);
        if let Some(form) = job.get(&flags::DRY_RUN) {
            dry_run::describe(setup)?.print(form, as_json);
            return Ok(Results::none());
        }
        let observer = progress::of_hunt(args.time);
        Ok(conclude(run(setup, observer, publisher)?, as_json))
    })
}

/// Prints the result of a hunt.
pub(crate) fn conclude(outcome: Outcome, as_json: bool) -> Results {
    let summary = &outcome.summary;
    match as_json {
        true => to_stdout!("{}", serde_json::json!(summary)),
        false => to_stdout_raw!("{}", summary::Text(summary)),
    }
    Results::new(outcome.runs, summary.ending())
}

/// Hunts on the cluster of `settings`, and prints no progress.
pub fn quiet_hunt(args: &HuntArgs, settings: Settings) -> Result<Summary, Refusal> {
    let setup = setup::of(args, settings, &Origins::default())?;
    let out = setup.out.clone();
    let summary = hunt::run(setup, progress::quiet(), Box::new(|_, _| {}))?.summary;
    store_coverage(&summary, &out, &unique_name(summary.seed));
    harness_hunt::index::refresh(&out);
    Ok(summary)
}

/// Hunts, and keeps the index current.
fn run(setup: Setup, shown: Observer, publisher: &Arc<Publisher>) -> Result<Outcome, Refusal> {
    let name = unique_name(setup.choices.first_seed);
    let out = setup.out.clone();
    // The launcher has the index of a divided hunt.
    let has_index = setup.worker.is_none();
    let observer: Observer = {
        let publisher = publisher.clone();
        Arc::new(move |event| {
            if matches!(event, Event::HuntBegan { .. }) {
                publisher.hand_over_to_record();
            }
            shown(event);
        })
    };
    let on_record: OnRecord = {
        let publisher = publisher.clone();
        let out = out.clone();
        let name = name.clone();
        Box::new(move |summary, is_news| {
            if has_index && (is_news || publisher.is_refresh_due()) {
                store_coverage(summary, &out, &name);
                publisher.refresh();
            }
        })
    };
    let mut outcome = hunt::run(setup, observer, on_record)?;
    store_coverage(&outcome.summary, &out, &name);
    outcome.summary.index = out.join("index.html");
    Ok(outcome)
}

fn unique_name(seed: u64) -> String {
    let now = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%S%.6fZ");
    format!("{now}-{seed}")
}

/// Stores what the index shows of a hunt besides its runs. No other hunt has its `name`.
pub(crate) fn store_coverage(summary: &Summary, out: &Path, name: &str) {
    coverage::store(summary, summary::findings(summary), out, name);
}
