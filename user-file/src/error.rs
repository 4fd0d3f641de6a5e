//! The one renderer of errors in hand-written files.

use std::fmt;
use std::ops::Range;

/// The most characters that an error quotes of a line.
const EXCERPT: usize = 160;
/// The most characters of an error's message, which may quote a value.
const MESSAGE_MAX: usize = 2_000;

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
    /// The line, unless it may hold a secret.
    shown: Option<String>,
    width: usize,
}

impl SourceError {
    /// An error at a byte range of a file's text.
    pub fn new(file: &str, text: &str, at: Range<usize>, what: impl Into<String>) -> Self {
        let start = at.start.min(text.len());
        let before = text.get(..start).unwrap_or_default();
        let begins = before.rfind('\n').map_or(0, |newline| newline + 1);
        let shown = text[begins..].lines().next().unwrap_or_default();
        let marked = text.get(start..at.end.min(text.len()));
        let marked = marked.and_then(|text| text.lines().next());
        Self {
            file: file.to_owned(),
            line: before.matches('\n').count() + 1,
            column: before[begins..].chars().count() + 1,
            what: what.into(),
            shown: Some(shown.to_owned()),
            width: marked.map_or(1, |text| text.chars().count().max(1)),
        }
    }

    /// For a file whose passwords cannot all be recognised.
    pub fn without_line(self) -> Self {
        self.without_line_if(|_| true)
    }

    pub fn without_line_if(mut self, has_secret: impl FnOnce(&str) -> bool) -> Self {
        self.shown.take_if(|line| has_secret(line));
        self
    }
}

impl fmt::Display for SourceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (file, line, column) = (&self.file, self.line, self.column);
        let what = clip_middle(&self.what, MESSAGE_MAX);
        write!(f, "{file}:{line}:{column}: {what}")?;
        let Some(shown) = &self.shown else {
            return Ok(());
        };
        let gutter = line.to_string().len();
        writeln!(f, "\n{:gutter$} |", "")?;
        let skipped = if column > EXCERPT {
            column - EXCERPT / 4
        } else {
            0
        };
        // A tab counts as one column.
        let rest: String = shown.replace('\t', " ").chars().skip(skipped).collect();
        let cut = if skipped > 0 { "…" } else { "" };
        writeln!(f, "{line} | {cut}{}", clip(&rest, EXCERPT))?;
        let before = " ".repeat(column - 1 - skipped + cut.chars().count());
        let width = self.width.min(EXCERPT - before.len());
        write!(f, "{:gutter$} | {before}{}", "", "^".repeat(width))
    }
}

impl std::error::Error for SourceError {}

/// Truncates text to `most` characters, and adds an ellipsis if it was longer.
pub fn clip(text: &str, most: usize) -> String {
    match text.char_indices().nth(most) {
        Some((cut, _)) => format!("{}…", &text[..cut]),
        None => text.to_owned(),
    }
}

/// Like [`clip`], but keeps the beginning and the end, for names that differ there.
pub fn clip_middle(text: &str, most: usize) -> String {
    let count = text.chars().count();
    if count <= most {
        return text.to_owned();
    }
    let end = most / 2;
    let first: String = text.chars().take(most - end).collect();
    let last: String = text.chars().skip(count - end).collect();
    format!("{first}…{last}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_quotes_only_the_surroundings_of_its_place() {
        let text = &format!("{0}X{0}", "é".repeat(50_000));
        let error = SourceError::new("f", text, 100_000..text.len(), text.as_str()).to_string();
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
}
