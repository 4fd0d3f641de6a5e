//! A folder for a run whose test bed broke before it had one, or that died without a verdict: a
//! build server that finds no `junit.xml` shows nothing, and an index would count one run less.

use std::path::Path;

use checker::Verdict;
use clap::ValueEnum as _;
use serde_json::json;

use super::config::config;
use super::{repeat, verdict};
use crate::args::RunArgs;
use harness_base::history;

/// Adds the failure to the folder's history, and stores the checker's verdict on that.
pub fn store(dir: &Path, args: &RunArgs, seed: u64, why: &str) -> anyhow::Result<Verdict> {
    let mut config = config(args, seed, None, 0);
    let runtime = args.runtime().to_possible_value().expect("none is hidden");
    config["runtime"] = json!(runtime.get_name());
    let history = dir.join("history.jsonl");
    history::append_failure(&history, &config, why)?;
    let verdict = verdict::check(&history)?;
    std::fs::write(
        dir.join("verdict.json"),
        serde_json::to_string_pretty(&verdict)?,
    )?;
    if !dir.join("run.json").exists() {
        let run = json!({
            "command": repeat::replay_command(args, seed, &dir.to_string_lossy()),
            "flags": repeat::flags(args, seed),
            "seed": seed,
            "config": config,
            "broken": [why],
        });
        std::fs::write(dir.join("run.json"), format!("{run:#}\n"))?;
    }
    checker::report::render(dir)?;
    Ok(verdict)
}
