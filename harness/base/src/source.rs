//! Hand-written TOML files, and errors that quote the file, line and column.

use std::ops::Range;
use std::path::Path;
use std::{fmt, io};

use harness_security::secrets;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use checker_base::suggest::nearest;
use checker_base::text::{clip, clip_middle};

/// The most characters that an error quotes of a line.
const EXCERPT: usize = 160;
/// The most characters of an error's message, which may quote a value.
const MESSAGE_MAX: usize = 2_000;
/// Parsing TOML can take a hundred times the file's size in memory.
const FILE_MIB_MAX: u64 = 4;

/// Reads a file in UTF-8, or in UTF-16 as Windows saves it, and registers its secrets.
pub fn read(path: &Path) -> io::Result<String> {
    let text = read_up_to(path, FILE_MIB_MAX)?;
    match toml::from_str(&text) {
        Ok(document) => secrets::remember_document(&document),
        // The error will quote a line of it.
        Err(_) => _ = secrets::remember_in(&text),
    }
    Ok(text)
}

/// Reads a file of data, with another limit on its size.
pub fn read_up_to(path: &Path, limit_mib: u64) -> io::Result<String> {
    let bytes = harness_security::file::read(path, limit_mib)?;
    let utf16 = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = rest.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16(&units).ok()
    };
    let text = match &bytes[..] {
        [0xFF, 0xFE, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => utf16(rest, u16::from_be_bytes),
        // Without a byte order mark: TOML begins with an ASCII character, and has no NUL.
        [1..=127, 0, ..] => utf16(&bytes, u16::from_le_bytes),
        [0, 1..=127, ..] => utf16(&bytes, u16::from_be_bytes),
        _ => String::from_utf8(bytes).ok(),
    };
    let why = "it is neither UTF-8 nor UTF-16; save it as UTF-8";
    let text = text.filter(|text| !text.starts_with('\0'));
    text.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, why))
}

/// A file's text, and its name for error messages.
#[derive(Clone, Copy, Debug)]
pub struct Text<'a> {
    pub name: &'a str,
    pub text: &'a str,
}

/// An error in a file. Displayed as `FILE:LINE:COLUMN: what`, followed by the line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceError {
    pub file: String,
    /// Counted from 1.
    pub line: usize,
    /// In characters, counted from 1.
    pub column: usize,
    /// The problem, and how to fix it.
    pub what: String,
    shown: String,
    width: usize,
}

impl fmt::Display for SourceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (file, line, column) = (&self.file, self.line, self.column);
        let gutter = line.to_string().len();
        writeln!(
            f,
            "{file}:{line}:{column}: {}",
            clip_middle(&self.what, MESSAGE_MAX)
        )?;
        writeln!(f, "{:gutter$} |", "")?;
        let skipped = if column > EXCERPT {
            column - EXCERPT / 4
        } else {
            0
        };
        let rest = String::from_iter(self.shown.chars().skip(skipped));
        let cut = if skipped > 0 { "…" } else { "" };
        writeln!(f, "{line} | {cut}{}", clip(&rest, EXCERPT))?;
        let before = " ".repeat(column - 1 - skipped + cut.chars().count());
        let width = self.width.min(EXCERPT - before.len());
        write!(f, "{:gutter$} | {before}{}", "", "^".repeat(width))
    }
}

impl std::error::Error for SourceError {}

impl<'a> Text<'a> {
    pub fn parse(&self) -> Result<DeTable<'a>, SourceError> {
        match DeTable::parse(self.text) {
            Ok(table) => Ok(table.into_inner()),
            Err(error) => {
                let at = error.span().unwrap_or(0..0);
                Err(self.error_at(at, format!("invalid TOML: {}", error.message().trim())))
            }
        }
    }

    /// An error at a byte range.
    #[must_use]
    pub fn error_at(&self, at: Range<usize>, what: impl Into<String>) -> SourceError {
        let start = at.start.min(self.text.len());
        let before = self.text.get(..start).unwrap_or_default();
        let begins = before.rfind('\n').map_or(0, |newline| newline + 1);
        let shown = self.text.get(begins..).unwrap_or_default();
        let shown = shown.lines().next().unwrap_or_default();
        let column = before[begins..].chars().count() + 1;
        let marked = self.text.get(start..at.end.min(self.text.len()));
        let marked = marked.and_then(|text| text.lines().next());
        SourceError {
            file: self.name.to_owned(),
            line: before.matches('\n').count() + 1,
            column,
            what: what.into(),
            // A tab counts as one column.
            shown: secrets::publishable(shown).replace('\t', " "),
            width: marked.map_or(1, |text| text.chars().count().max(1)),
        }
    }

    /// The line on which a byte range starts, counted from 1.
    #[must_use]
    pub fn line(&self, at: &Range<usize>) -> usize {
        let before = self.text.get(..at.start).unwrap_or_default();
        before.matches('\n').count() + 1
    }

    /// An error for a name that is not among `known`, with a suggestion.
    #[must_use]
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

/// A scalar as a command-line argument; `None` for arrays, tables and dates.
#[must_use]
pub fn word(value: &Spanned<DeValue<'_>>) -> Option<String> {
    match value.get_ref() {
        DeValue::String(text) => Some(text.to_string()),
        // Kept as written, minus underscores: the flag's own parser reads the number.
        DeValue::Integer(number) if number.radix() == 10 => Some(number.as_str().replace('_', "")),
        DeValue::Integer(number) => {
            let digits = number.as_str();
            let read = i64::from_str_radix(digits, number.radix()).ok()?;
            Some(read.to_string())
        }
        DeValue::Float(number) => Some(number.as_str().replace('_', "")),
        DeValue::Boolean(yes) => Some(yes.to_string()),
        DeValue::Datetime(_) | DeValue::Array(_) | DeValue::Table(_) => None,
    }
}

/// The type of a value, for error messages.
#[must_use]
pub fn type_name(value: &Spanned<DeValue<'_>>) -> &'static str {
    match value.get_ref() {
        DeValue::String(_) => "a string",
        DeValue::Integer(_) => "a number",
        DeValue::Float(_) => "a fraction",
        DeValue::Boolean(_) => "true or false",
        DeValue::Datetime(_) => "a date",
        DeValue::Array(_) => "a list",
        DeValue::Table(_) => "a table",
    }
}

#[doc(hidden)]
#[deprecated = "renamed to the name that it stands for"]
pub use {SourceError as Mistake, type_name as sort};
impl Text<'_> {
    #[doc(hidden)]
    #[deprecated = "renamed to `error_at`"]
    pub fn mistake(&self, at: Range<usize>, what: impl Into<String>) -> SourceError {
        self.error_at(at, what)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_quotes_only_the_surroundings_of_its_place() {
        let text = &format!("{0}X{0}", "é".repeat(50_000));
        let error = Text { name: "f", text }
            .error_at(100_000..text.len(), text.as_str())
            .to_string();
        let lines = Vec::from_iter(error.lines());
        let column = |line: usize, mark| {
            lines[line]
                .chars()
                .position(|it| it == mark)
                .expect("shown")
        };
        assert_eq!(column(2, 'X'), column(3, '^'));
        assert!(error.len() < 5_000, "{}", error.len());
    }

    #[test]
    fn utf_16_is_read_and_another_encoding_is_named() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let saved = |bytes: Vec<u8>| {
            std::fs::write(file.path(), bytes).unwrap();
            read(file.path()).map_err(|error| error.to_string())
        };
        let text = "seed = 7 # Größe\r\n";
        for mark in ["", "\u{feff}"] {
            for unit in [u16::to_le_bytes, u16::to_be_bytes] {
                let bytes = format!("{mark}{text}")
                    .encode_utf16()
                    .flat_map(unit)
                    .collect();
                assert_eq!(saved(bytes).as_deref(), Ok(text));
            }
        }
        assert!(
            saved(b"# Gr\xf6\xdfe".to_vec())
                .unwrap_err()
                .contains("save it as UTF-8")
        );
    }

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
