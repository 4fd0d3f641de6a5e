//! Hand-written TOML files, and errors that quote the file, line and column.

mod values;

use std::io;
use std::ops::Range;
use std::path::Path;

use crate::secrets;
use serde::de::{DeserializeOwned, IntoDeserializer as _};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use checker_base::suggest::nearest;
pub use user_file::SourceError;
pub use values::{OneOrMany, Scalar, Within, items};

/// What serde calls a type, and what a user does.
const TYPES: [(&str, &str); 11] = [
    ("a sequence", "a list such as [\"a\", \"b\"]"),
    (
        "internally tagged enum Target",
        "a table such as { role = \"controller\" }",
    ),
    ("a map", "a table"),
    ("struct ", "a table"),
    ("a boolean", "true or false"),
    ("a string", "a string in quotes"),
    ("string or table", "a name in quotes"),
    ("f64", "a number"),
    ("u32", "a whole number from 0 up"),
    ("u64", "a whole number from 0 up"),
    ("a nonzero u16", "a port from 1 to 65535"),
];

pub type Parsed<T> = Result<T, SourceError>;

/// Reads a file of settings, and registers its secrets.
pub fn read(path: &Path) -> io::Result<String> {
    let text = user_file::read_text(path, user_file::SETTINGS_MIB_MAX)?;
    match toml::from_str(&text) {
        Ok(document) => secrets::remember_document(&document),
        // The error will quote a line of it.
        Err(_) => _ = secrets::remember_in(&text),
    }
    Ok(text)
}

/// The same for a file with shell scripts, in which a carriage return would be part of a word. An
/// unreadable file is reported at its line 1.
pub fn read_with_scripts(path: &Path) -> Parsed<String> {
    let text = read(path).map_err(|error| {
        let name = &path.display().to_string();
        Text { name, text: "" }.error_at(0..0, format!("cannot be read: {error}"))
    })?;
    Ok(text.replace("\r\n", "\n"))
}

/// A file's text, and its name for error messages.
#[derive(Clone, Copy, Debug)]
pub struct Text<'a> {
    pub name: &'a str,
    pub text: &'a str,
}

impl<'a> Text<'a> {
    /// The whole file, for a format whose keys are not fixed.
    pub fn parse(&self) -> Result<DeTable<'a>, SourceError> {
        let table = DeTable::parse(self.text).map(Spanned::into_inner);
        table.map_err(|error| {
            let what = format!("invalid TOML: {}", error.message().trim());
            self.error_at(error.span().unwrap_or(0..0), what)
        })
    }

    /// The whole file. An unknown key gets a suggestion.
    pub fn deserialize<T: DeserializeOwned>(&self) -> Parsed<T> {
        let whole = Spanned::new(0..0, DeValue::Table(self.parse()?));
        let is_key_of_file = |key: &str| {
            let tried = toml::from_str::<T>(&format!("{key:?} = 0")).err();
            tried.is_none_or(|error| !error.message().starts_with("unknown field"))
        };
        let read = T::deserialize(whole.into_deserializer());
        read.map_err(|error| self.reworded(&error, 0..0, is_key_of_file))
    }

    /// One part of the result of [`Text::parse`].
    pub fn deserialize_part<T: DeserializeOwned>(&self, part: &Spanned<DeValue<'_>>) -> Parsed<T> {
        let read = T::deserialize(part.clone().into_deserializer());
        read.map_err(|error| self.reworded(&error, part.span(), |_| false))
    }

    /// `whole` is the place of what was being read.
    fn reworded(
        &self,
        error: &toml::de::Error,
        whole: Range<usize>,
        is_at_top: impl Fn(&str) -> bool,
    ) -> SourceError {
        let (at, message) = (error.span().unwrap_or(whole), error.message());
        let mut quoted = message.split('`').skip(1).step_by(2);
        let name = quoted.next().unwrap_or_default();
        let what = if message.starts_with("unknown field") {
            if nearest(name, quoted.clone()).is_some() || !is_at_top(name) {
                return self.unknown(at, "key", name, quoted);
            }
            format!("`{name}` is inside a table here; move it above the first [table]")
        } else if message.starts_with("unknown variant") {
            return self.unknown(at, "value", name, quoted);
        } else if message.starts_with("missing field") {
            format!("this table needs a `{name}`")
        } else if let Some(list) = self.header_of_list(&at, message) {
            format!("this is a list of tables; write [[{list}]] above each")
        } else if let Some((_, expected)) = message.rsplit_once(", expected ") {
            let known = TYPES.iter().find(|(name, _)| expected.starts_with(name));
            format!("expected {}", known.map_or(expected, |(_, words)| words))
        } else {
            message.to_owned()
        };
        self.error_at(at, what)
    }

    /// The name in a header `[name]` that stands where a list was expected.
    fn header_of_list(&self, at: &Range<usize>, message: &str) -> Option<&str> {
        let (header, _) = self
            .text
            .get(at.start..)?
            .strip_prefix('[')?
            .split_once(']')?;
        (message == "invalid type: map, expected a sequence").then_some(header)
    }

    /// A string, a number or a switch as text. A fraction keeps its spelling, as in `3.10`.
    pub fn word(&self, value: &Scalar) -> Parsed<String> {
        let why = match value.get_ref() {
            toml::Value::String(text) => return Ok(text.clone()),
            toml::Value::Float(_) => return Ok(self.text[value.span()].replace('_', "")),
            plain @ (toml::Value::Integer(_) | toml::Value::Boolean(_)) => {
                return Ok(plain.to_string());
            }
            toml::Value::Table(_) => "a name with a dot needs quotes: \"a.b\" = ...",
            _ => "expected a string in quotes",
        };
        Err(self.error_at(value.span(), why))
    }

    /// An error at a byte range.
    pub fn error_at(&self, at: Range<usize>, what: impl Into<String>) -> SourceError {
        let error = SourceError::new(self.name, self.text, at, what);
        // In a malformed line, nobody knows where a secret ends.
        error.without_line_if(|line| secrets::publishable(line) != line)
    }

    /// The line on which a byte range starts, counted from 1.
    pub fn line(&self, at: &Range<usize>) -> usize {
        let before = self.text.get(..at.start).unwrap_or_default();
        before.matches('\n').count() + 1
    }

    /// An error for a name that is not among `known`, with a suggestion.
    pub fn unknown<'n>(
        &self,
        at: Range<usize>,
        kind: &str,
        name: &str,
        known: impl IntoIterator<Item = &'n str>,
    ) -> SourceError {
        let known: Vec<&str> = known.into_iter().collect();
        let hint = match nearest(name, known.iter().copied()) {
            Some(near) => format!("did you mean `{near}`?"),
            None => format!("expected one of {}", known.join(", ")),
        };
        self.error_at(at, format!("unknown {kind} `{name}`; {hint}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_shown_with_its_line_and_column() {
        let text = Text {
            name: "harness.toml",
            text: "# first\nsize = \"1..2\"\nmesages = 5\n",
        };
        let table = text.parse().expect("it is TOML");
        let (key, _) = table.get_key_value("mesages").expect("it is there");
        let error = text.unknown(key.span(), "setting", "mesages", ["messages", "size"]);
        assert_eq!((error.line, error.column), (3, 1));
        let shown = "harness.toml:3:1: unknown setting `mesages`; did you mean `messages`?\n  \
                     |\n3 | mesages = 5\n  | ^^^^^^^";
        assert_eq!(error.to_string(), shown);
    }

    #[test]
    fn a_table_in_place_of_a_list_is_told_its_header() {
        let text = Text {
            name: "x",
            text: "[node]\nid = 1\n",
        };
        type Lists = std::collections::BTreeMap<String, Vec<toml::Value>>;
        let error = text.deserialize::<Lists>().expect_err("it is no list");
        assert!(error.what.contains("write [[node]]"), "{error}");
    }

    #[test]
    fn a_line_with_a_secret_is_not_quoted() {
        let text = "ADMIN_PASSWORD = \"Hunter2\"Tail9\"";
        secrets::remember_in(text);
        let error = Text { name: "x", text }
            .parse()
            .expect_err("a quote too many");
        assert!(!error.to_string().contains("Tail9"), "{error}");
    }

    #[test]
    fn a_syntax_error_has_its_position() {
        let text = Text {
            name: "x",
            text: "a = 1\nb = = 2\n",
        };
        let error = text.parse().expect_err("it is none");
        assert_eq!((error.line, error.column), (2, 5));
    }

    #[test]
    fn characters_are_counted_and_not_bytes() {
        let text = Text {
            name: "x",
            text: "\"\u{e9}\u{e9}\" = [",
        };
        let error = text.error_at(9..10, "here");
        assert_eq!(error.column, 8);
    }
}
