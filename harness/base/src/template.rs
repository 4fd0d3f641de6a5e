//! The strings of target files and application files, which are Jinja templates.
//!
//! Values stay text: a result is never rendered again or split at spaces, and a value that a shell
//! would interpret is refused in a shell script.

mod limits;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::LazyLock;

pub use limits::{fits, fits_once, on_large_stack};
pub use minijinja::Value;
use minijinja::{Environment, Error, ErrorKind, UndefinedBehavior};

use crate::source::{Scalar, SourceError, Text};

/// Separates the results of the `arguments` filter. No argument, path or variable can contain it.
pub const NEXT_ARGUMENT: char = '\0';

/// The most that the templates of one node, or of one input, may give together.
pub const OUTPUT_MIB_MAX: usize = 8;

/// The filters that format each item of a list, and what they put between items.
const LIST_FILTERS: [(&str, char); 3] = [
    ("commas", ','),
    ("lines", '\n'),
    ("arguments", NEXT_ARGUMENT),
];

#[derive(Clone, Debug)]
pub struct Template {
    source: String,
    /// The string's place in the file, with its quotes.
    pub at: Range<usize>,
    variables: BTreeSet<String>,
}

impl Template {
    /// Checks the syntax, and that it reads only `known` variables.
    pub fn new(
        file: &Text<'_>,
        source: &str,
        at: Range<usize>,
        known: &[&str],
    ) -> Result<Self, SourceError> {
        let mut template = Self {
            source: source.to_owned(),
            at,
            variables: BTreeSet::new(),
        };
        if source.contains(NEXT_ARGUMENT) {
            return Err(file.error_at(template.at, "a string cannot contain a NUL character"));
        }
        let jinja = environment(false);
        let names = template.limited(file, &Value::UNDEFINED, || {
            Ok(jinja.template_from_str(source)?.undeclared_variables(false))
        })?;
        let names = names.map_err(|error: Error| template.error(file, &error))?;
        template.variables = names.into_iter().collect();
        let is_known =
            |name: &str| known.contains(&name) || jinja.globals().any(|(global, _)| global == name);
        if let Some(name) = template.variables.iter().find(|name| !is_known(name)) {
            return Err(file.unknown(
                template.locate(file, name),
                "variable",
                name,
                known.iter().copied(),
            ));
        }
        // The syntax of Compose and of shells, which would silently stay as it is.
        let braced = known.iter().map(|name| format!("{{{name}}}"));
        let mut braced = braced.filter(|word| !source.contains("{{") && source.contains(word));
        match braced.find(|word| !source.contains(&format!("${word}"))) {
            Some(word) => Err(file.error_at(
                template.locate(file, &word),
                format!("a variable has two braces on each side: `{{{word}}}`"),
            )),
            None => Ok(template),
        }
    }

    /// Numbers and switches are accepted too, as in `["--port", 9092]`.
    pub fn of(file: &Text<'_>, value: &Scalar, known: &[&str]) -> Result<Self, SourceError> {
        Self::new(file, &file.word(value)?, value.span(), known)
    }

    pub fn source(&self) -> &str {
        &self.source
    }

    pub fn uses(&self, variable: &str) -> bool {
        self.variables.contains(variable)
    }

    /// With `is_script`, the result is going to be run by a shell.
    pub fn render(
        &self,
        file: &Text<'_>,
        variables: &Value,
        is_script: bool,
    ) -> Result<String, SourceError> {
        self.limited(file, variables, || {
            self.render_again(file, variables, is_script)
        })?
    }

    /// Renders without the limits, which cost a process. Call it [`on_large_stack`], in work that
    /// [`fits`] them.
    pub fn render_again(
        &self,
        file: &Text<'_>,
        variables: &Value,
        is_script: bool,
    ) -> Result<String, SourceError> {
        let rendered = environment(is_script).render_str(&self.source, variables);
        rendered.map_err(|error| match error.kind() {
            ErrorKind::UndefinedError => self.undefined(file, variables, &error),
            _ => self.error(file, &error),
        })
    }

    fn limited<T: Send>(
        &self,
        file: &Text<'_>,
        variables: &Value,
        work: impl Fn() -> T + Sync,
    ) -> Result<T, SourceError> {
        if !self.source.contains('{') {
            return Ok(work());
        }
        let read = Vec::from_iter(self.variables.iter().map(|it| variables.get_attr(it).ok()));
        let input = (&self.source, variables.is_undefined(), read);
        limits::within(input, work).map_err(|why| file.error_at(self.at.clone(), why))
    }

    /// Names the member that is missing, such as `ports.clent`.
    fn undefined(&self, file: &Text<'_>, variables: &Value, error: &Error) -> SourceError {
        let jinja = environment(false);
        let paths = jinja.template_from_str(&self.source);
        let paths = paths.map(|it| BTreeSet::from_iter(it.undeclared_variables(true)));
        let line = self.line_of(error);
        for path in paths.iter().flatten().filter(|path| line.contains(*path)) {
            let mut words = path.split('.');
            let (Some(parent), Some(name)) = (words.next(), words.next()) else {
                continue;
            };
            let value = variables.get_attr(parent).unwrap_or_default();
            if value.get_attr(name).is_ok_and(|it| !it.is_undefined()) {
                continue;
            }
            let at = self.locate(file, path);
            let known = value.try_iter().into_iter().flatten();
            let known = Vec::from_iter(known.filter_map(|key| key.as_str().map(str::to_owned)));
            return match parent {
                "env" => file.error_at(at, format!("the environment variable {name} is not set")),
                _ if known.is_empty() => file.error_at(at, format!("`{parent}` has no `{name}`")),
                _ => {
                    let kind = format!("name after `{parent}.`:");
                    file.unknown(at, &kind, name, known.iter().map(String::as_str))
                }
            };
        }
        self.error(file, error)
    }

    fn error(&self, file: &Text<'_>, error: &Error) -> SourceError {
        let mut what = match error.detail() {
            Some(detail) if error.kind() == ErrorKind::InvalidOperation => detail.to_owned(),
            Some(detail) => format!("{}: {detail}", error.kind()),
            None => error.kind().to_string(),
        };
        match error.kind() {
            ErrorKind::UnknownFilter if self.uses_lists() => {
                what += "; lists are formatted by `commas`, `lines` and `arguments`";
            }
            ErrorKind::UndefinedError if self.uses_lists() => {
                what += "; `services.NAME`, `brokers`, `peers` and `data_dirs` are lists that \
                         count from 0, as in `services.NAME[0].ip`";
            }
            ErrorKind::SyntaxError => what += "; a variable is written `{{ id }}`",
            _ => {}
        }
        file.error_at(self.locate(file, self.line_of(error).trim()), what)
    }

    fn uses_lists(&self) -> bool {
        let lists = ["services", "brokers", "peers", "data_dirs", "settings"];
        lists.iter().any(|it| self.uses(it))
    }

    fn line_of(&self, error: &Error) -> &str {
        let number = error.line().unwrap_or(1).saturating_sub(1);
        self.source.lines().nth(number).unwrap_or_default()
    }

    /// The place of some of this template's text. Escapes can hide it; then it is the whole string.
    fn locate(&self, file: &Text<'_>, part: &str) -> Range<usize> {
        let written = file.text.get(self.at.clone()).unwrap_or_default();
        let is_word = |c: char| c.is_alphanumeric() || c == '_';
        let mut found = written.match_indices(part).map(|(at, _)| at).filter(|at| {
            !written[..*at].ends_with(is_word) && !written[at + part.len()..].starts_with(is_word)
        });
        // Prefer a place inside a tag to the same word in plain text.
        let in_tag = |at: &usize| written[..*at].rfind('{') > written[..*at].rfind('}');
        match found.clone().take(100).find(in_tag).or(found.next()) {
            Some(at) if !part.is_empty() => self.at.start + at..self.at.start + at + part.len(),
            _ => self.at.clone(),
        }
    }
}

fn environment(is_script: bool) -> &'static Environment<'static> {
    static FOR_SCRIPTS: LazyLock<Environment<'_>> = LazyLock::new(|| new_environment(true));
    static FOR_TEXT: LazyLock<Environment<'_>> = LazyLock::new(|| new_environment(false));
    if is_script { &FOR_SCRIPTS } else { &FOR_TEXT }
}

fn new_environment(is_script: bool) -> Environment<'static> {
    let mut jinja = Environment::new();
    // `{% if env.DEBUG %}` is allowed, but printing an undefined value is an error.
    jinja.set_undefined_behavior(UndefinedBehavior::SemiStrict);
    jinja.set_keep_trailing_newline(true);
    jinja.set_trim_blocks(true);
    for (name, separator) in LIST_FILTERS {
        jinja.add_filter(name, move |list: Value, pattern: &str| {
            if list.is_undefined() {
                return Err(Error::from(ErrorKind::UndefinedError));
            }
            let items = list.try_iter()?.map(|item| fill(pattern, &item));
            let items: Vec<String> = items.collect::<Result<_, _>>()?;
            Ok(items.join(&separator.to_string()))
        });
    }
    jinja.add_filter("env_arguments", env_arguments);
    jinja.set_formatter(move |out, state, value| {
        let is_plain = |c: char| c.is_alphanumeric() || "_.,:/@=+%-".contains(c);
        if is_script && !value.to_string().chars().all(is_plain) {
            let why = "the shell would interpret a value in this script; pass the value in `env` \
                       or as a further argument, and quote it in the script";
            return Err(Error::new(ErrorKind::InvalidOperation, why));
        }
        minijinja::escape_formatter(out, state, value)
    });
    jinja
}

/// Turns each setting into an argument for the program `env`. The variables are named as the images
/// of Apache Kafka and Confluent expect, so `a.b-c_d` becomes `A_B___C__D` after the prefix.
fn env_arguments(settings: Value, prefix: &str) -> Result<String, Error> {
    if settings.is_undefined() {
        return Err(Error::from(ErrorKind::UndefinedError));
    }
    let mut arguments = Vec::new();
    for setting in settings.try_iter()? {
        let (key, value) = (fill("{key}", &setting)?, fill("{value}", &setting)?);
        let name = key.replace('_', "__").replace('-', "___").replace('.', "_");
        arguments.push(format!("{prefix}{}={value}", name.to_ascii_uppercase()));
    }
    Ok(arguments.join(&NEXT_ARGUMENT.to_string()))
}

/// Replaces each `{member}` in `pattern` with that member of `item`. Other braces stay.
fn fill(pattern: &str, item: &Value) -> Result<String, Error> {
    let mut pieces = pattern.split('{');
    let mut filled = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let is_name = |name: &str| !name.is_empty() && name.chars().all(char::is_alphabetic);
        let Some((name, rest)) = piece.split_once('}').filter(|(name, _)| is_name(name)) else {
            filled += &format!("{{{piece}");
            continue;
        };
        let value = item.get_attr(name)?;
        if value.is_undefined() {
            let known = item.try_iter()?.map(|key| format!("{{{key}}}"));
            let known = Vec::from_iter(known).join(", ");
            let why = format!("the items of this list have no {{{name}}}, but {known}");
            return Err(Error::new(ErrorKind::InvalidOperation, why));
        }
        filled += &format!("{value}{rest}");
    }
    Ok(filled)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn as_env_arguments(settings: serde_json::Value) -> String {
        let variables = Value::from_serialize(json!({"settings": settings}));
        let source = "{{ settings | env_arguments('KAFKA_') }}";
        environment(false).render_str(source, variables).unwrap()
    }

    #[test]
    fn settings_become_the_variables_of_the_official_images() {
        let rendered = as_env_arguments(json!([
            {"key": "log.cleaner.backoff.ms", "value": "200"},
            {"key": "a.b-c_d", "value": "x.y z"},
        ]));
        let arguments = Vec::from_iter(rendered.split(NEXT_ARGUMENT));
        let expected = ["KAFKA_LOG_CLEANER_BACKOFF_MS=200", "KAFKA_A_B___C__D=x.y z"];
        assert_eq!(arguments, expected);
        assert_eq!(as_env_arguments(json!([])), "");
    }
}
