//! `harness conform`, which is a run with `--conform`. So it is stored, checked and indexed like
//! any other.

use std::path::{Path, PathBuf};

use clap::Args;
use harness_base::exit::Exit;
use harness_base::flag::{Scope, Settings};
use serde_json::json;

use crate::dry_run::Description;
use crate::options::settings::{Origin, Origins};
use crate::options::{RunOptions, RuntimeName, flags};
use crate::runs;
use crate::search::Accepted;

/// The page of `--compare`.
const PAGE: &str = "conformance.html";

#[derive(Debug, Args)]
pub struct ConformArgs {
    /// Only these areas or cases: fetch, fetch/inside-a-batch or fetch/whole-log/v12.
    #[arg(long, value_name = "CASE,..", value_delimiter = ',', default_value = "all", value_parser = parse_pattern)]
    only: Vec<String>,
    /// A TOML file of failures that are known, and do not make the run invalid.
    #[arg(long, value_name = "FILE")]
    accepted: Option<PathBuf>,
    /// List the cases, and run none.
    #[arg(long)]
    list: bool,
    /// Compare these stored runs on one page, conformance.html in --out, and run no case.
    #[arg(long, value_name = "RUN", num_args = 1.., conflicts_with_all = ["list", "only", "accepted"])]
    compare: Vec<PathBuf>,
    #[command(flatten)]
    flags: ConformFlags,
}

#[derive(Debug)]
struct ConformFlags(Settings);

flags::clap_args!(
    ConformFlags,
    flags::ALL
        .iter()
        .copied()
        .filter(|it| flags::is_of_conform(it)),
    |flag, arg| {
        let arg = arg.help_heading(if flag.scope == Scope::Invocation {
            "Results"
        } else {
            "The cluster"
        });
        match flag.name {
            "driver" => arg.help("The cluster of this driver.toml"),
            "compose" => arg.help("The cluster of this Compose file"),
            "dry-run" => arg.help("Say what the cases would do to the cluster, and run none"),
            _ => arg,
        }
    },
    |it| Ok(Self(it))
);

impl ConformArgs {
    pub fn is_simulated(&self) -> bool {
        self.flags.0.get(&flags::RUNTIME) == RuntimeName::Sim
    }

    /// Why a flag has no effect, given the others.
    pub fn why_unused(&self, flag: &str) -> Option<&'static str> {
        match flag {
            "json" | "dry-run" | "list" | "compare" => None,
            "only" if self.list => None,
            _ if self.list => Some("--list runs no case"),
            "out" => None,
            _ if !self.compare.is_empty() => Some("--compare runs no case"),
            _ => None,
        }
    }
}

fn parse_pattern(text: &str) -> Result<String, String> {
    harness_conform::check_pattern(text.trim()).map(|()| text.trim().to_owned())
}

pub fn main(args: ConformArgs, origins: &Origins) -> Result<Exit, (Exit, String)> {
    let mut run = RunOptions::new(args.flags.0);
    if args.list {
        return Ok(list(&args.only, run.get(&flags::JSON)));
    }
    if !args.compare.is_empty() {
        let out = run.get(&flags::OUT);
        let Some(form) = run.get(&flags::DRY_RUN) else {
            return compare(&args.compare, &out, run.get(&flags::JSON));
        };
        let step = format!("write {}, and touch no cluster", out.join(PAGE).display());
        Description::new("The comparison will", vec![step]).print(form, run.get(&flags::JSON));
        return Ok(Exit::Valid);
    }
    run.set(&flags::CONFORM, args.only.join(","));
    run.drop_inapplicable(|flag| Some(origins.stored(flag).cloned().unwrap_or(Origin::Flag)))
        .map_err(|why| (Exit::Usage, why))?;
    if let Some(path) = &args.accepted {
        run.accepted_cases = Accepted::read(path)
            .map_err(|why| (Exit::BadInput, why))?
            .cases();
    }
    runs::try_main(&run)
}

fn list(patterns: &[String], as_json: bool) -> Exit {
    let is_selected = |name: &str| {
        patterns
            .iter()
            .any(|it| harness_conform::matches(it, name) || harness_conform::matches(name, it))
    };
    let cases = harness_conform::all()
        .map(|it| it.result(None))
        .filter(|it| is_selected(&it.name));
    if as_json {
        let objects = cases.map(
            |it| json!({"name": it.name, "about": it.about, "source": it.source, "api": it.api}),
        );
        to_stdout!("{}", json!(Vec::from_iter(objects)));
        return Exit::Valid;
    }
    for case in cases {
        let versions = if case.api.is_empty() {
            String::new()
        } else {
            format!(", in each version of {}", case.api)
        };
        to_stdout!(
            "{}{versions}\n  {} ({})",
            case.name,
            case.about,
            case.source
        );
    }
    Exit::Valid
}

fn compare(runs: &[PathBuf], out: &Path, as_json: bool) -> Result<Exit, (Exit, String)> {
    let page = out.join(PAGE);
    std::fs::create_dir_all(out).map_err(|error| {
        (
            Exit::Usage,
            format!(
                "{} cannot be created: {error}; give another --out",
                out.display()
            ),
        )
    })?;
    checker_report::conformance::compare(runs, &page)
        .map_err(|error| (Exit::BadInput, error.to_string()))?;
    match as_json {
        true => to_stdout!("{}", json!({"page": page.to_string_lossy()})),
        false => to_stdout!("page: {}", page.display()),
    }
    Ok(Exit::Valid)
}
