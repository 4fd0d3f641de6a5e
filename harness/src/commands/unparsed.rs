//! A command that cannot even be parsed must not leave the green index of an earlier one.

use std::ffi::OsString;
use std::path::PathBuf;

use checker_base::suggest::nearest;
use clap::CommandFactory as _;
use harness_base::exit::Exit;
use harness_base::flag::Settings;
use harness_hunt::index::Publisher;
use harness_options::flags;
use harness_options::settings::{self, RUN, Surroundings};
use harness_run::results::ci::FailOn;

use super::Cli;

/// The commands that publish their results in `--out`.
const PUBLISHING: [&str; 6] = [RUN, "exec", "hunt", "conform", "replay", "test"];

/// Says in the index of the command's folder, if that has one, that the command was refused.
pub fn publish_refusal(arguments: &[OsString], around: &Surroundings, why: &str) {
    let words = arguments.iter().skip(1).take_while(|word| *word != "--");
    let words: Vec<_> = words.map(|word| word.to_string_lossy()).collect();
    let words: Vec<&str> = words.iter().map(AsRef::as_ref).collect();
    let clap = Cli::command();
    let publishes = meant_command(&clap, &words).is_some_and(|name| PUBLISHING.contains(&name));
    let is_dry = words.iter().any(|word| word.starts_with("--dry-run"));
    let is_child = std::env::var_os(settings::NONE).is_some();
    if !publishes || is_dry || is_child {
        return;
    }
    let out = given_folder(&words).or_else(|| stored_folder(&clap, around));
    let out = out.unwrap_or_else(|| Settings::default().get(&flags::OUT));
    if out.join("junit.xml").exists() {
        let name = "unparsed".to_owned();
        let refuse = |_: &_| Err((Exit::Usage, why.to_owned()));
        // The caller has that refusal already.
        let _ = Publisher::around(Some(out), FailOn::default(), name, refuse);
    }
}

fn meant_command<'c>(clap: &'c clap::Command, words: &[&str]) -> Option<&'c str> {
    match words.first() {
        Some(word) if !word.starts_with('-') => {
            nearest(word, clap.get_subcommands().map(clap::Command::get_name))
        }
        _ => Some(RUN),
    }
}

/// clap stops at the first mistake, and `--out` may follow it.
fn given_folder(words: &[&str]) -> Option<PathBuf> {
    let joined = words.iter().find_map(|word| word.strip_prefix("--out="));
    let apart = words.iter().skip_while(|word| **word != "--out").nth(1);
    joined.or(apart.copied()).map(PathBuf::from)
}

fn stored_folder(clap: &clap::Command, around: &Surroundings) -> Option<PathBuf> {
    let sources = around.one_by_one();
    let readable = sources
        .iter()
        .flat_map(|source| settings::layers(clap, source));
    let layers: Vec<_> = readable.flatten().collect();
    let mut all = settings::resolve(clap, RUN, None, &[], &layers);
    all.remove(flags::OUT.name)?.values.pop().map(PathBuf::from)
}
