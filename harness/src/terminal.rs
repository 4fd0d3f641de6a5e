//! The terminal's width, and tables that fit into it.

use std::io::IsTerminal as _;

/// The width of output that goes to a file or a pipe.
const WIDTH_IN_FILES: usize = 100;
/// The last column of a table is never narrower, however narrow the terminal is.
const LAST_COLUMN_MIN: usize = 20;

pub fn width() -> Option<usize> {
    let size = crossterm::terminal::window_size().ok()?;
    // A pseudo-terminal has no size until somebody sets one.
    Some(usize::from(size.columns)).filter(|columns| *columns > 0)
}

/// The width to fill on standard output.
pub fn stdout_width() -> usize {
    let of_terminal = std::io::stdout().is_terminal().then(width);
    of_terminal.flatten().unwrap_or(WIDTH_IN_FILES)
}

/// Lays rows out in columns under a header. The last column is wrapped to fit into `width`.
pub fn table(header: &[&str], rows: &[Vec<String>], width: usize) -> String {
    let header = Vec::from_iter(header.iter().map(|name| (*name).to_owned()));
    let all = || std::iter::once(&header).chain(rows);
    let widest = |column: usize| all().map(|row| row[column].chars().count()).max();
    let widths = Vec::from_iter((0..header.len() - 1).map(|at| widest(at).unwrap_or(0) + 2));
    let indent: usize = widths.iter().sum();
    let room = width.saturating_sub(indent).max(LAST_COLUMN_MIN);
    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(&widths);
        let head: String = cells.map(|(cell, &it)| format!("{cell:it$}")).collect();
        head + &wrap(&row[widths.len()], room).join(&format!("\n{:indent$}", ""))
    };
    Vec::from_iter(all().map(line)).join("\n")
}

/// Breaks text at spaces and newlines. A word that is wider than a line gets its own.
pub fn wrap(text: &str, width: usize) -> Vec<String> {
    let fits = |line: &str| line.chars().count() <= width;
    let paragraphs = text.lines().map(|it| checker_base::text::wrap(it, fits));
    paragraphs.flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_column_wraps_under_itself() {
        let row = ["kill", "one two three four five six\nseven"].map(str::to_owned);
        let expected = [
            "FAULT  EFFECT",
            "kill   one two three four five",
            "       six",
            "       seven",
        ];
        let table = table(&["FAULT", "EFFECT"], &[row.into()], 30);
        assert_eq!(table, expected.join("\n"));
    }
}
