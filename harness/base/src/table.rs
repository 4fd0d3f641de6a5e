//! The tables of a hand-written TOML file. Every error has a line, and a misspelt key a suggestion.

use std::ops::Range;
use std::path::Path;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::source::{self, SourceError, Text};
use crate::template::Template;

pub type Value<'a> = Spanned<DeValue<'a>>;
pub type Parsed<T> = Result<T, SourceError>;

/// Reads a file. An unreadable one is reported at its line 1.
pub fn read(path: &Path) -> Parsed<String> {
    source::read(path).map_err(|error| {
        let name = &path.display().to_string();
        Text { name, text: "" }.error_at(0..0, format!("cannot be read: {error}"))
    })
}

/// Without a byte order mark, and without carriage returns, which would become part of scripts.
#[must_use]
pub fn normalised(text: &str) -> String {
    text.trim_start_matches('\u{feff}').replace("\r\n", "\n")
}

/// A table whose keys are known to be valid.
pub struct Table<'a> {
    pub file: Text<'a>,
    pub entries: &'a DeTable<'a>,
    pub at: Range<usize>,
}

impl<'a> Table<'a> {
    /// The keys `at_the_top` belong above the file's first table.
    pub fn new(
        file: Text<'a>,
        entries: &'a DeTable<'a>,
        at: Range<usize>,
        known: &[&str],
        at_the_top: &[&str],
    ) -> Parsed<Self> {
        let Some(key) = entries.keys().find(|it| !known.contains(&&**it.get_ref())) else {
            return Ok(Self { file, entries, at });
        };
        let name: &str = key.get_ref();
        if at_the_top.contains(&name) {
            let why = format!("`{name}` is inside a table here; move it above the first [table]");
            return Err(file.error_at(key.span(), why));
        }
        Err(file.unknown(key.span(), "key", name, known.iter().copied()))
    }

    pub fn get<T>(
        &self,
        key: &str,
        read: impl FnOnce(&'a Value<'a>) -> Parsed<T>,
    ) -> Parsed<Option<T>> {
        self.entries.get(key).map(read).transpose()
    }

    #[must_use]
    pub fn expected(&self, value: &Value<'_>, what: &str) -> SourceError {
        let found = source::type_name(value);
        let why = format!("expected {what}, but this is {found}");
        self.file.error_at(value.span(), why)
    }

    pub fn string(&self, value: &'a Value<'a>) -> Parsed<&'a str> {
        let text = value.get_ref().as_str();
        text.ok_or_else(|| self.expected(value, "a string in quotes"))
    }

    pub fn switch(&self, value: &Value<'_>) -> Parsed<bool> {
        let switch = value.get_ref().as_bool();
        switch.ok_or_else(|| self.expected(value, "true or false"))
    }

    pub fn list(&self, value: &'a Value<'a>, example: &str) -> Parsed<&'a [Value<'a>]> {
        let list = value.get_ref().as_array().map(|list| &list[..]);
        list.ok_or_else(|| self.expected(value, &format!("a list such as {example}")))
    }

    pub fn table(&self, value: &'a Value<'a>, example: &str) -> Parsed<&'a DeTable<'a>> {
        let table = value.get_ref().as_table();
        table.ok_or_else(|| self.expected(value, &format!("a table such as {example}")))
    }

    /// Numbers and switches are accepted too, as in `["--port", 9092]`.
    pub fn template(&self, value: &Value<'_>, variables: &[&str]) -> Parsed<Template> {
        let text = source::word(value).ok_or_else(|| self.expected(value, "a string"))?;
        Template::new(&self.file, &text, value.span(), variables)
    }
}
