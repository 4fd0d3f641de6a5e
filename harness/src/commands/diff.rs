//! `harness diff`: writes a page that compares two runs, and prints the differences.

use std::path::PathBuf;

use checker_base::text::visible;
use checker_report::{diff, overwrite};
use clap::Args;
use serde_json::json;

use harness_base::exit::Exit;

/// Flags of `harness diff`.
#[derive(Clone, Debug, Args)]
pub struct DiffArgs {
    /// A run's folder.
    pub a: PathBuf,
    /// Another run's folder.
    pub b: PathBuf,
    /// Where the page is written [default: diff.html in B].
    #[arg(short, long, value_name = "FILE")]
    pub output: Option<PathBuf>,
    /// Print JSON on standard output.
    #[arg(long)]
    pub json: bool,
}

/// Exits with 0 regardless of the runs' verdicts.
pub fn diff(args: &DiffArgs) -> Result<Exit, (Exit, String)> {
    let page = args
        .output
        .clone()
        .unwrap_or_else(|| args.b.join("diff.html"));
    let refused = overwrite::refuse(&page, &[&args.a, &args.b]);
    refused.map_err(|error| (Exit::Usage, error.to_string()))?;
    let found = diff::render(&args.a, &args.b, &page);
    let found = found.map_err(|error| (Exit::BadInput, error.to_string()))?;
    if args.json {
        let mut object = json!(found);
        object["page"] = json!(page.to_string_lossy());
        to_stdout!("{object}");
        return Ok(Exit::Valid);
    }
    to_stdout!("A: {}", visible(&found.a.sentence));
    to_stdout!("B: {}", visible(&found.b.sentence));
    to_stdout!("{}", found.histories);
    let rows = [&found.settings, &found.anomalies, &found.figures];
    for row in rows.into_iter().flatten().filter(|row| row.a != row.b) {
        let line = format!("  {}: {} → {}  {}", row.name, row.a, row.b, row.change);
        to_stdout!("{}", visible(line.trim_end()));
    }
    to_stdout!("page: {}", page.display());
    Ok(Exit::Valid)
}
