//! `harness bundle`: one small archive with all that a broker's authors need for a bug report.

mod broker_settings;
mod excerpts;
mod text;

use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use checker::command_line::Explain;
use checker_history::conformance::by_symptom;
use checker_report::conformance::{script, script_path};
use checker_report::digest::transcript;
use checker_report::stored::{self, EarlierCheck};
use checker_report::{broker_log, overwrite};
use checker_verdict::Verdict;
use clap::{Args, Parser};
use flate2::Compression;
use flate2::write::GzEncoder;
use harness_base::exit::Exit;
use harness_base::program;
use harness_base::secrets;
use serde_json::{Value as Json, json};

use broker_settings::BrokerSettings;
use excerpts::redacted;
use harness_hunt::investigation::{SHRUNK, ShrinkFile};

/// Packs a failed run into one small archive for a bug report: a ready text, the witness, the
/// picture, the shrunk schedule, the settings, and the brokers' logs around the incident.
#[derive(Debug, Args)]
pub(crate) struct BundleArgs {
    /// The folder of a run that failed.
    #[arg(value_name = "RUN", default_value = "results/latest")]
    dir: PathBuf,
    /// Where to write the archive [default: RUN/bug-report.tar.gz].
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// The run's server.properties, whose values are masked in the logs [default: the path that the
    /// run used].
    #[arg(long, value_name = "FILE")]
    broker_config_file: Option<PathBuf>,
    /// One JSON object on standard output.
    #[arg(long)]
    json: bool,
}

/// The name of the archive, and of the folder in it.
const NAME: &str = "bug-report";

/// The files of the archive, by name.
type Files = Vec<(String, Vec<u8>)>;

pub(crate) fn main(args: &BundleArgs) -> Result<(), (Exit, String)> {
    let (dir, shown) = (&args.dir, args.dir.display());
    let shrunk = ShrinkFile::read(dir).map_err(|error| (Exit::BadInput, error.to_string()))?;
    let shrunk = shrunk.filter(|_| dir.join(SHRUNK).is_dir());
    let smallest = shrunk.as_ref().map_or(dir.clone(), |_| dir.join(SHRUNK));
    let mut verdict = failed_verdict(&smallest)?;
    // A quote may end in the middle of a secret, which is then no longer recognised.
    for incident in &mut verdict.incidents {
        incident.log_lines.clear();
    }
    let output = args.output.clone();
    let output = output.unwrap_or_else(|| dir.join(format!("{NAME}.tar.gz")));
    let run = stored::json(&smallest.join("run.json"));
    let run: Json = run
        .map_err(|error| (Exit::BadInput, error.to_string()))?
        .unwrap_or_default();
    let of_brokers = BrokerSettings::of(&run, args.broker_config_file.as_deref());
    let inputs = Vec::from_iter(
        [dir, &smallest]
            .map(PathBuf::as_path)
            .into_iter()
            .chain(of_brokers.path()),
    );
    overwrite::refuse(&output, &inputs).map_err(|why| (Exit::Usage, why.to_string()))?;
    let files = collect(&smallest, &verdict, shrunk.as_ref(), run, &of_brokers);
    let files = files.map_err(|error| (Exit::BadInput, format!("{shown}: {error:#}")))?;
    let unwritable = |error| {
        let why = format!(
            "{} cannot be written: {error}; give another --output",
            output.display()
        );
        (Exit::Usage, why)
    };
    let bytes = archive(&files).map_err(unwritable)?;
    let mut file = std::fs::File::create(&output).map_err(unwritable)?;
    if let Err(error) = file.write_all(&bytes) {
        // Half an archive could be sent off as if it were whole.
        if output.is_file() {
            let _ = std::fs::remove_file(&output);
        }
        return Err(unwritable(error));
    }
    let names = Vec::from_iter(files.iter().map(|(name, _)| name.as_str()));
    if args.json {
        let object = json!({"bundle": output, "bytes": bytes.len(), "files": names});
        to_stdout!("{object}");
        return Ok(());
    }
    let kilobytes = bytes.len().div_ceil(1_000);
    to_stdout!(
        "bundle: {} ({kilobytes} kB)\n  {}",
        output.display(),
        names.join(" ")
    );
    if shrunk.is_none() && !verdict.faults.is_empty() && names.contains(&"schedule.toml") {
        let harness = harness_base::invocation::program_name();
        let shown = program::quoted(&shown.to_string());
        to_stdout!(
            "It has the whole schedule. For a small schedule, first run: {harness} shrink {shown}"
        );
    }
    to_stdout!("Add the broker's version, and any file that README.md says it lacks.");
    to_stdout!(
        "Masked: what is named like a secret, and the values of --broker-config-file that are not \
         known to be harmless. The logs may have other secrets, host names and addresses; read \
         them before you send it."
    );
    Ok(())
}

fn failed_verdict(dir: &Path) -> Result<Verdict, (Exit, String)> {
    let unusable = |error| {
        let why = format!("{error}; give the folder of a run (results/latest)");
        (Exit::BadInput, why)
    };
    let verdict = stored::verdict(dir).map_err(unusable)?;
    let earlier = EarlierCheck::read(dir).map_err(unusable)?;
    if let Some(difference) = earlier.and_then(|earlier| earlier.difference(&verdict)) {
        warning!(StoredVerdictDiffers, "{difference}");
    }
    match verdict.incidents.is_empty() {
        true => Err((
            Exit::Usage,
            format!("there is no bug to report. {}", verdict.sentence),
        )),
        false => Ok(verdict),
    }
}

fn collect(
    dir: &Path,
    verdict: &Verdict,
    shrunk: Option<&ShrinkFile>,
    mut run: Json,
    of_brokers: &BrokerSettings,
) -> anyhow::Result<Files> {
    if let Some(settings) = run.get_mut("config") {
        of_brokers.mask(settings);
    }
    // Earlier releases stored the secrets in commands.
    let commands = text::PROGRAMS.map(|name| run["config"][name].as_str());
    for command in commands.into_iter().flatten() {
        secrets::remember_words(&program::words(command).unwrap_or_default());
    }

    let mut files = Files::new();
    if let Ok(mut schedule) = harness_base::source::read(&dir.join("schedule.toml")) {
        // Whoever runs it must get the files of their own checkout.
        if let Some(checkout) = run["directory"].as_str().filter(|path| path.len() > 1) {
            schedule = schedule.replace(&format!("{checkout}/"), "./");
        }
        files.push(("schedule.toml".to_owned(), schedule.into_bytes()));
    }
    let place_of_logs = files.len();
    let settings = json!({"settings": run["config"], "environment": run["environment"]});
    let settings = format!("{:#}\n", excerpts::without_secrets(settings));
    files.push(("settings.json".to_owned(), settings.into_bytes()));
    let failures = Vec::from_iter(verdict.cases.iter().filter(|case| case.is_failure()));
    if failures.is_empty() {
        files.extend(explained(dir, verdict, of_brokers)?);
        files.extend(excerpts::of_requests(dir, &verdict.incidents[0])?);
    }
    for (name, bytes) in &mut files {
        match name.rsplit('.').next() {
            Some("png") => {}
            Some("json" | "jsonl") => secrets::mask_json(bytes),
            _ => *bytes = secrets::publishable(&String::from_utf8_lossy(bytes)).into_bytes(),
        }
    }

    // Only the remaining files quote brokers. A value such as `offset` would garble the others.
    for warning in of_brokers.remember() {
        harness_base::warning!(MaskedElsewhere, "{warning}");
    }
    let masked = |text: &str| redacted(&secrets::hidden(text)).into_bytes();
    files.splice(place_of_logs..place_of_logs, logs(dir, verdict, &run)?);
    if !failures.is_empty() {
        let ranked = by_symptom(failures).concat();
        let transcripts = Vec::from_iter(ranked.iter().map(|case| transcript(case)));
        files.push(("cases.txt".to_owned(), masked(&transcripts.join("\n"))));
        for case in ranked {
            let text = script(case).map(|text| secrets::hidden(&text));
            files.extend(text.map(|text| (script_path(case), text.into_bytes())));
        }
    }
    let names = Vec::from_iter(files.iter().map(|(name, _)| name.as_str()));
    let text = masked(&text::report(verdict, &run, shrunk, &names));
    files.insert(0, ("README.md".to_owned(), text));
    Ok(files)
}

/// The logs around the first incident.
fn logs(dir: &Path, verdict: &Verdict, run: &Json) -> anyhow::Result<Files> {
    let start = broker_log::started(run);
    let mut files = Files::new();
    for (name, excerpt) in excerpts::of_logs(dir, &verdict.incidents[0], start)? {
        let name = match name == excerpts::APPLICATION_LOG {
            true => name,
            false => format!("brokers/{name}"),
        };
        files.push((name, excerpt.into_bytes()));
    }
    Ok(files)
}

/// The pictures, and the explanation of the first finding with its witness.
fn explained(dir: &Path, verdict: &Verdict, of_brokers: &BrokerSettings) -> anyhow::Result<Files> {
    #[derive(Parser)]
    struct Flags {
        #[command(flatten)]
        explain: Explain,
    }
    let scratch = tempfile::tempdir().context("no temporary folder")?;
    let path = |name: &str| scratch.path().join(name);
    let mut explain = Flags::try_parse_from(["explain", "."])?.explain;
    dir.clone_into(&mut explain.path);
    explain.all = true;
    explain.finding = verdict.incidents[0]
        .findings
        .first()
        .cloned()
        .unwrap_or_default();
    (explain.witness, explain.shown.png) = (Some(path("witness.jsonl")), Some(path("finding.png")));
    let text = explain.run()?;
    let history = checker_history::read::read_path(dir)?;
    checker_report::draw_incident(verdict, &history, &path("incident.png"))?;
    checker_report::draw_requests(verdict, &path("requests.png"))?;
    let mut files = vec![("finding.txt".to_owned(), redacted(&text).into_bytes())];
    // The picture of the finding quotes the same messages as the text, and cannot be masked.
    let of_finding = (redacted(&text) == text).then_some("finding.png");
    for name in ["incident.png", "requests.png"]
        .into_iter()
        .chain(of_finding)
    {
        files.extend(std::fs::read(path(name)).map(|bytes| (name.to_owned(), bytes)));
    }
    let witness = std::fs::read_to_string(path("witness.jsonl"))?;
    let event = |line| {
        let mut event: Json = serde_json::from_str(line)?;
        if let Some(settings) = event.get_mut("value") {
            of_brokers.mask(settings);
        }
        Ok(format!("{}\n", excerpts::without_secrets(event)))
    };
    let witness: anyhow::Result<String> = witness.lines().map(event).collect();
    files.push(("witness.jsonl".to_owned(), witness?.into_bytes()));
    Ok(files)
}

fn archive(files: &Files) -> std::io::Result<Vec<u8>> {
    let mut tar = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    let now = jiff::Timestamp::now().as_second().unsigned_abs();
    for (name, bytes) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        header.set_mode(0o644);
        header.set_mtime(now);
        tar.append_data(&mut header, format!("{NAME}/{name}"), &bytes[..])?;
    }
    tar.into_inner()?.finish()
}
