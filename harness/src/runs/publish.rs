//! Hands the results of a command to the [`Publisher`], which gives the exit code.

use std::path::Path;
use std::sync::Arc;

use checker_report::digest::Digest;
use checker_verdict::Conclusion;
use harness_base::exit::Exit;
use harness_base::flag::Settings;
use harness_base::folder::Folder;
use harness_base::output;
use harness_hunt::Refusal;
use harness_hunt::index::{Publisher, Results};
use harness_kafka::secure::concealed;
use harness_options::{flags, settings};
use harness_run::Outcome;
use harness_run::results::stored::series::Ending;
use harness_run::results::stored::{Run, RunFile, Setup, Setups};
use serde_json::json;

/// Does the `work` of a command with these flags, and returns its exit code.
pub fn around(
    given: &Settings,
    work: impl FnOnce(&Arc<Publisher>) -> Result<Results, Refusal>,
) -> Result<Exit, Refusal> {
    // A parent harness publishes all of its runs together.
    let is_child = std::env::var_os(settings::NONE).is_some();
    let writes = !is_child && given.get(&flags::DRY_RUN).is_none();
    let out = writes.then(|| given.get(&flags::OUT));
    let fail_on = given.get(&flags::FAIL_ON).unwrap_or_default();
    Publisher::around(out, fail_on, name_of_command(given), work)
}

/// It outlasts entering namespaces, which starts the program again, and differs between shards.
pub fn name_of_command(given: &Settings) -> String {
    let words = std::env::args_os().skip(1);
    // An application's command may have a password, which even a checksum helps to guess.
    let words = words.take_while(|word| word != "--" && word != "--exec");
    let words = Vec::from_iter(words.map(|word| concealed::word(&word.to_string_lossy())));
    let shard = given.get(&flags::SHARD);
    let shard = shard.map(|flag| flag.resolve(|name| std::env::var(name).ok()));
    let checksum = crc32c::crc32c(format!("{words:?}{shard:?}").as_bytes());
    format!("unfinished-{checksum:08x}")
}

/// The results of a command that has stored one run in `folder`.
pub fn one(folder: &Path) -> Results {
    match Run::read(folder, &mut Setups::default()) {
        Some(run) => Results::new(vec![run], Ending::Finished),
        None => failure(&format!("{} is gone", folder.display())),
    }
}

/// The results of a command that has no run to show for its failure.
pub fn failure(why: &str) -> Results {
    Results::new(Vec::new(), cut_short_by(why))
}

pub fn cut_short_by(why: &str) -> Ending {
    let sentence = format!("A command did not finish: {why}");
    Ending::cut_short(Conclusion::Infrastructure, &sentence)
}

/// Summarizes a run from memory.
pub fn run_of(outcome: &Outcome, file: &RunFile, folder: Option<&Folder>) -> Run {
    let name = folder.map(Folder::name).unwrap_or_default();
    let history = outcome.history.as_ref().map(|history| &history.parsed);
    Run {
        digest: Digest::of(&name, &json!(file), Some(&outcome.verdict), history),
        sort: Setup::new(outcome.summary.setup.clone().unwrap_or_default()),
        sample: true,
        slight: !outcome.summary.is_substantial(),
        own_incidents: None,
        folder: folder.map(|folder| folder.path().to_owned()),
    }
}

/// Tells the verdict of a run that could not be stored, and the command that repeats it.
pub fn announce_unstored(outcome: &Outcome, file: &RunFile, error: &anyhow::Error) {
    to_stderr!("{}", outcome.verdict.headline());
    to_stderr!("replay: {}", file.command.as_deref().unwrap_or_default());
    output::report_unwritten(format!("the run cannot be stored: {error:#}"));
}
