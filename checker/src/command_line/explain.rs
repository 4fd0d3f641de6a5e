//! The commands `explain` and `trace`. The harness offers the first as well.

use std::io::{BufWriter, Write as _};
use std::path::Path;

use anyhow::Context as _;
use checker_base::text::capitalised;
use checker_base::{CheckError, Options};
use checker_draw::{Scene, Theme, png, svg};
use checker_history::read::{Format, STDIN, copy, jsonl_to_edn};
use checker_report::explain::{Name, explain_path, trace_path};
use checker_report::{overwrite, stored};
use checker_verdict::{Verdict, check_path};
use serde_json::json;

use super::files::{convert_to, into_file, unwritable};
use super::{Explain, Shown, Trace, print};

/// Two screens.
const LINES_MAX: usize = 60;
/// In place of a finding, this asks for the messages that were not read back.
const MISSING: &str = "missing";

impl Explain {
    /// Writes the files that were asked for, and returns the text to print.
    pub fn run(&self) -> anyhow::Result<String> {
        self.shown.refuse_overwriting(&self.path)?;
        if let Some(witness) = &self.witness {
            overwrite::refuse(witness, &[&self.path])?;
        }
        let witness = self.witness.as_ref();
        let witness = witness.map(|path| Ok((path, convert_to(path, Format::JsonLines)?)));
        let witness: Option<(_, Format)> = witness.transpose().map_err(|e: CheckError| e)?;
        let options = stored::options(&self.path, self.by.options())?;
        let (story, name) = match self.finding.as_str() {
            MISSING => return self.missing(&check_path(&self.path, &options)?),
            "" => {
                let mut verdict = check_again(&self.path, &options)?;
                checker_report::add_quotes(&mut verdict, &self.path);
                if verdict.anomalies.is_empty() && !verdict.missing.is_empty() {
                    return self.missing(&verdict);
                }
                first_incident(&verdict, self.all)?
            }
            name => (String::new(), name.parse()?),
        };
        let result = explain_path(&self.path, &options, &name)?;
        draw(&self.shown, &result.picture)?;
        if let Some((path, format)) = witness {
            into_file(path, |out| {
                let mut text = Vec::new();
                let written = result.part.write_to(&mut text);
                written.map_err(|error| unwritable(path, &error))?;
                let mut out = BufWriter::new(out);
                match format {
                    Format::JsonLines => copy(&text[..], "the witness", &mut out)?,
                    Format::Edn => jsonl_to_edn(&text[..], "the witness", &mut out)?,
                };
                out.flush().map_err(|error| unwritable(path, &error))?;
                Ok(true)
            })?;
        }
        let text = if self.shown.json {
            serde_json::to_string(&result).context("an explanation is JSON")? + "\n"
        } else if self.all {
            story + &print::explanation(&result)
        } else {
            let room = LINES_MAX.saturating_sub(story.lines().count());
            story + &abridged(&print::explanation(&result), room)
        };
        Ok(text)
    }

    /// The messages that were not read back, each group with its reason.
    fn missing(&self, verdict: &Verdict) -> anyhow::Result<String> {
        if self.witness.is_some() || self.shown.svg.is_some() || self.shown.png.is_some() {
            let why = "--witness, --svg and --png need a finding, such as lost-write/1; \
                       `checker trace` draws a missing message";
            return Err(CheckError::Usage(why.to_owned()).into());
        }
        if self.shown.json {
            let json = json!({"messages": verdict.messages, "missing": verdict.missing});
            return Ok(format!("{json}\n"));
        }
        let account = verdict.messages.map(|it| capitalised(&it.clause()) + ".\n");
        let shown = if self.all { usize::MAX } else { LINES_MAX / 2 };
        Ok(account.unwrap_or_default() + &print::missing(&verdict.missing, shown))
    }
}

impl Trace {
    /// Writes the files that were asked for, and returns the text to print.
    pub fn run(&self) -> anyhow::Result<String> {
        let options = stored::options(&self.path, self.by.options())?;
        self.shown.refuse_overwriting(&self.path)?;
        let result = trace_path(&self.path, &options, &self.key, &self.value)?;
        draw(&self.shown, &result.picture)?;
        let text = if self.shown.json {
            serde_json::to_string(&result).context("a story is JSON")? + "\n"
        } else {
            print::trace(&result)
        };
        Ok(text)
    }
}

impl Shown {
    fn refuse_overwriting(&self, input: &Path) -> Result<(), CheckError> {
        let mut pictures = self.svg.iter().chain(&self.png);
        pictures.try_for_each(|picture| overwrite::refuse(picture, &[input]))
    }
}

/// Leaves out the middle of the longest lists, which are indented, until the text fits.
fn abridged(text: &str, room: usize) -> String {
    let lines = Vec::from_iter(text.lines());
    let lists = || lines.chunk_by(|a, b| a.starts_with(' ') && b.starts_with(' '));
    let fits = |most: &usize| lists().map(|it| it.len().min(*most)).sum::<usize>() <= room;
    let most = (3..=room).rfind(fits).unwrap_or(3);
    let shortened = |list: &[&str]| {
        if list.len() <= most {
            return list.join("\n") + "\n";
        }
        let (from, to) = (most / 2, list.len() - (most - 1) / 2);
        let (head, tail) = (list[..from].join("\n"), list[to..].join("\n"));
        format!(
            "{head}\n  … {} more lines: --all prints them\n{tail}\n",
            to - from
        )
    };
    lists().map(shortened).collect()
}

fn draw(shown: &Shown, picture: &Scene) -> anyhow::Result<()> {
    if let Some(path) = &shown.svg {
        std::fs::write(path, svg::document(picture, Theme::Light))
            .map_err(|error| unwritable(path, &error))?;
    }
    if let Some(path) = &shown.png {
        png::write(picture, Theme::Light, path).map_err(|error| unwritable(path, &error))?;
    }
    Ok(())
}

/// Checks a history that is then read once more.
fn check_again(path: &Path, options: &Options) -> Result<Verdict, CheckError> {
    if path == Path::new(STDIN) {
        let why = "standard input can be read only once: name a finding, such as lost-write/1";
        return Err(CheckError::Usage(why.to_owned()));
    }
    check_path(path, options)
}

/// The incidents as text, and the finding that the first of them rests on.
fn first_incident(verdict: &Verdict, all: bool) -> Result<(String, Name), CheckError> {
    let of_incident = verdict.incidents.iter().flat_map(|it| &it.findings).next();
    let first = of_incident.map(String::as_str);
    let first = first.or(print::by_severity(&verdict.anomalies).first().copied());
    let nothing = || {
        CheckError::Usage(format!(
            "there is no finding to explain. {}",
            verdict.sentence
        ))
    };
    let name = first.ok_or_else(nothing)?.parse()?;
    let in_full = if all {
        usize::MAX
    } else {
        print::INCIDENTS_SHOWN
    };
    Ok((print::incidents(verdict, in_full) + "\n", name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_middle_of_a_long_list_is_left_out() {
        let text = "Steps:\n  1\n  2\n  3\n  4\n  5\n  6\nOperations:\n  a\n  b\n";
        assert_eq!(abridged(text, 10), text);
        assert_eq!(
            abridged(text, 8),
            "Steps:\n  1\n  2\n  … 3 more lines: --all prints them\n  6\nOperations:\n  a\n  b\n"
        );
    }
}
