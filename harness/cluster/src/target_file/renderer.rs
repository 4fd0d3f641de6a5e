//! Renders the templates of one node, so that each value arrives unchanged or is refused.

use std::cell::Cell;

use harness_base::secrets;
use harness_base::source::SourceError;
use harness_base::template::{NEXT_ARGUMENT, OUTPUT_MIB_MAX, Template, Value};
use harness_kafka::security::harmless::is_number_or_switch;
use serde_json::Value as Json;

use super::model::TargetFile;
use crate::target::Setting;

const SHELLS: [&str; 6] = ["sh", "bash", "dash", "ash", "zsh", "ksh"];

/// How the result of a template is going to be read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Syntax {
    /// As it is.
    Plain,
    /// By a shell.
    Script,
    /// By `java.util.Properties`, so settings and paths are escaped.
    Properties,
}

pub(super) struct Renderer<'a> {
    file: &'a TargetFile,
    settings: &'a [Setting],
    plain_variables: Value,
    escaped_variables: Value,
    rendered_bytes: Cell<usize>,
}

impl<'a> Renderer<'a> {
    pub(super) fn new(
        file: &'a TargetFile,
        settings: &'a [Setting],
        variables: impl Fn(Syntax) -> Json,
    ) -> Self {
        Self {
            file,
            settings,
            plain_variables: Value::from_serialize(variables(Syntax::Plain)),
            escaped_variables: Value::from_serialize(variables(Syntax::Properties)),
            rendered_bytes: Cell::new(0),
        }
    }

    /// Appends arguments to a command line. A template that renders to nothing adds none.
    pub(super) fn extend(
        &self,
        line: &mut Vec<String>,
        templates: &[Template],
    ) -> Result<(), SourceError> {
        for template in templates {
            let syntax = match expects_script(line) {
                true => Syntax::Script,
                false => Syntax::Plain,
            };
            let text = self.render(template, syntax)?;
            let mut written = self.settings_in(template, &text);
            let may_be_secret = |(key, value): &&Setting| {
                secrets::remember_setting(key, value)
                    || secrets::is_confidential(key, value) && !is_number_or_switch(value)
            };
            if let Some((key, _)) = written.find(may_be_secret) {
                let why = harness_base::refusal!(
                    SecretInProcessList,
                    "the value of {key} is a secret or may be one, and every user can read a \
                     command line; pass `settings` in a file, or give a harmless value with \
                     --broker-config"
                );
                return Err(self.file.error_at(&template.at, why));
            }
            if !text.is_empty() || template.source().is_empty() {
                line.extend(text.split(NEXT_ARGUMENT).map(str::to_owned));
            }
        }
        Ok(())
    }

    /// The text of a configuration file.
    pub(super) fn file(&self, name: &str, template: &Template) -> Result<String, SourceError> {
        let syntax = if is_script(name, template) {
            Syntax::Script
        } else if name.to_ascii_lowercase().contains(".properties") {
            return self.text(template, Syntax::Properties);
        } else {
            Syntax::Plain
        };
        let text = self.text(template, syntax)?;
        let has_lines = |value: &str| value.contains(['\n', '\r']);
        if let Some((key, _)) = self
            .settings_in(template, &text)
            .find(|(_, value)| has_lines(value))
        {
            let why = format!(
                "the value of {key} has a line break, which would add a line to {name}; if Java \
                 reads this file, write `settings | lines('{{property}}')`"
            );
            return Err(self.file.error_at(&template.at, why));
        }
        Ok(text)
    }

    /// One string, as opposed to arguments.
    pub(super) fn text(&self, template: &Template, syntax: Syntax) -> Result<String, SourceError> {
        let text = self.render(template, syntax)?;
        if text.contains(NEXT_ARGUMENT) {
            let why = "`arguments` is only for `command`, `entrypoint` and `init`; use `commas` or \
                       `lines`";
            return Err(self.file.error_at(&template.at, why));
        }
        Ok(text)
    }

    fn render(&self, template: &Template, syntax: Syntax) -> Result<String, SourceError> {
        let variables = match syntax {
            Syntax::Properties => &self.escaped_variables,
            Syntax::Plain | Syntax::Script => &self.plain_variables,
        };
        let text = template.render(&self.file.source(), variables, syntax == Syntax::Script)?;
        let total = self.rendered_bytes.get() + text.len();
        self.rendered_bytes.set(total);
        if total > OUTPUT_MIB_MAX << 20 {
            let why = format!(
                "the templates of one node give more than the limit of {OUTPUT_MIB_MAX} MiB; \
                 shorten them"
            );
            return Err(self.file.error_at(&template.at, why));
        }
        Ok(text)
    }

    /// The settings whose values a template has written into `text`.
    fn settings_in(&self, template: &Template, text: &str) -> impl Iterator<Item = &Setting> {
        let settings = self.settings.iter();
        settings
            .filter(move |(_, value)| template.uses("settings") && text.contains(value.as_str()))
    }
}

/// Whether the next argument of this command line is the script of `sh -c`.
fn expects_script(line: &[String]) -> bool {
    // The script is the first word that is neither an option nor the value of `-o`.
    let is_option = |at: &usize| {
        let follows_o = *at > 0 && line[at - 1].starts_with('-') && line[at - 1].ends_with('o');
        line[*at].starts_with(['-', '+']) || follows_o
    };
    let first = (0..line.len()).rev().take_while(is_option).last();
    let (before, options) = line.split_at(first.unwrap_or(line.len()));
    let is_c =
        |word: &String| word.starts_with('-') && !word.starts_with("--") && word.contains('c');
    // A line that begins with `-c` follows an image's entrypoint, which may be a shell.
    options.iter().any(is_c) && before.last().is_none_or(|program| is_shell(program))
}

fn is_shell(program: &str) -> bool {
    SHELLS.contains(&program.rsplit('/').next().unwrap_or_default())
}

/// Whether a file is a shell script, by its name or its first line.
fn is_script(name: &str, template: &Template) -> bool {
    let interpreter = template
        .source()
        .lines()
        .next()
        .and_then(|it| it.strip_prefix("#!"));
    name.ends_with(".sh") || interpreter.is_some_and(|it| it.split_whitespace().any(is_shell))
}
