//! `harness conform`, which is a run with `--conform`. So it is stored, checked and indexed like
//! any other.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use checker_history::conformance::CaseResult;
use checker_report::{overwrite, stored};
use checker_verdict::Verdict;
use clap::{Arg, Args};
use harness_base::exit::Exit;
use harness_base::flag::{Definition, Scope, Settings};
use serde_json::json;

use crate::dry_run::Description;
use crate::runs;
use harness_options::settings::{Origin, Origins};
use harness_options::{RunOptions, RuntimeName, flags};

/// The page of `--compare`.
const PAGE: &str = "conformance.html";

pub const EXAMPLES: &str = "\
Examples:
  harness conform --target my.toml                  # start your broker, and run every case
  harness conform --bootstrap 127.0.0.1:9092        # the same on a running cluster
  harness conform --target my.toml --only fetch     # one area, or one case
  harness conform --target my.toml --accepted known.toml  # fail only for new failures
  harness conform --target my.toml --baseline RUN   # fail only if a case is worse than in RUN";

pub const FOOTER: &str = "\
These are the common flags; --help lists all flags and exit codes.
Exit codes: 0 no case fails, 1 one fails, 2 inconclusive, 3 vacuous, 4 stalled, 5 infrastructure.";

pub const EXIT_CODES: &str = "\
Exit codes:
   0  no case fails, or each failure is accepted; cases may differ harmlessly or be unsupported
   1  a case fails, so a client would get lost, wrong or stuck data, or is worse than in --baseline
   2  inconclusive: the cases were interrupted
   3  vacuous: no case ran, or more were skipped than ran
   4  stalled: no case fails, but a broker exited or stopped responding
   5  infrastructure: the test bed failed, or the cluster's rights or settings rule the cases out
  64  usage: the command line is wrong
  65  bad input: a file is malformed
  70  internal error: a bug in the harness";

/// The flags of `run` that `-h` shows.
const COMMON: [&str; 11] = [
    "target",
    "runtime",
    "bootstrap",
    "compose",
    "kubernetes",
    "selector",
    "driver",
    "client-config-file",
    "dry-run",
    "json",
    "out",
];

#[derive(Debug, Args)]
pub struct ConformArgs {
    /// Only these areas or cases: fetch, fetch/inside-a-batch or fetch/whole-log/v12.
    #[arg(long, value_name = "CASE,..", value_delimiter = ',', default_value = "all", value_parser = parse_pattern)]
    only: Vec<String>,
    /// A TOML file of failures that are known, and do not make the run invalid.
    #[arg(long, value_name = "FILE")]
    accepted: Option<PathBuf>,
    /// The folder of an earlier run. Its failures are accepted, and a case that ends worse than in
    /// that run makes this run invalid.
    #[arg(long, value_name = "RUN")]
    baseline: Option<PathBuf>,
    /// List the cases, and run none.
    #[arg(long)]
    list: bool,
    /// Compare these stored runs on one page, conformance.html in --out, and run no case.
    #[arg(long, value_name = "RUN", num_args = 1.., conflicts_with_all = ["list", "only", "accepted", "baseline"])]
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
    arrange,
    |settings| Ok(Self(settings))
);

/// Adapts the help of a flag of `run` to the conformance cases.
fn arrange(flag: &Definition, arg: Arg) -> Arg {
    let heading = match flag.scope {
        Scope::Invocation => "Results",
        _ => "The cluster",
    };
    let arg = arg.help_heading(heading);
    let arg = arg.hide_short_help(!COMMON.contains(&flag.name));
    let full_help = arg.get_help().cloned().unwrap_or_default();
    match (flag.name, flag.brief) {
        ("driver", _) => arg.help("The cluster of this driver.toml"),
        ("compose", _) => arg.help("The cluster of this Compose file"),
        ("response-limit", _) => {
            arg.help(flag.help_with_unit("The time for a response, and for a change to show"))
        }
        ("recovery-limit", _) => {
            arg.help(flag.help_with_unit("The time from which the other limits follow by default"))
        }
        ("dry-run", _) => arg.help("Say what the cases would do to the cluster, and run none"),
        (_, Some(brief)) => arg.help(brief).long_help(full_help),
        (_, None) => arg,
    }
}

impl ConformArgs {
    pub fn is_simulated(&self) -> bool {
        self.flags.0.get(&flags::RUNTIME) == RuntimeName::Sim
    }

    /// The flags of its cluster, unless it runs no case.
    pub fn cluster(&self) -> Option<&Settings> {
        (!self.list && self.compare.is_empty()).then_some(&self.flags.0)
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
        let runs = Vec::from_iter(args.compare.iter().map(PathBuf::as_path));
        overwrite::refuse(&out.join(PAGE), &runs).map_err(|why| (Exit::Usage, why.to_string()))?;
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
    run.accepted_cases = crate::accepted::read(args.accepted.as_deref())?.cases();
    if let Some(folder) = &args.baseline {
        run.baseline = read_baseline(folder).map_err(|why| (Exit::BadInput, why))?;
    }
    runs::main(&run)
}

/// `folder` may also be the `verdict.json` of a run, which is small enough to be committed.
fn read_baseline(folder: &Path) -> Result<Vec<CaseResult>, String> {
    let unusable = |why: &dyn Display| {
        format!(
            "--baseline {}: {why}; give the folder of a run of `harness conform`, or its \
             verdict.json",
            folder.display()
        )
    };
    let verdict = match folder.is_dir() {
        true => stored::verdict(folder).map(Some),
        false => stored::json(folder),
    };
    let verdict = verdict.map_err(|error| unusable(&error))?;
    let verdict: Verdict = verdict.ok_or_else(|| unusable(&"there is no such file"))?;
    if verdict.cases.is_empty() {
        return Err(unusable(&"it has no conformance cases"));
    }
    Ok(verdict.cases)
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
