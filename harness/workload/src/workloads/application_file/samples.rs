//! Splits a file of samples into values, each exactly as it is written there.

use std::path::Path;

use harness_base::source::{Parsed, Text};

use super::ids::{IdPlace, Part};
use super::json_spans;

/// The items of a JSON list, or one JSON object, or else the lines.
pub(super) fn parse(path: &Path, text: &str, id: Option<&IdPlace>) -> Parsed<Vec<String>> {
    let id = id.filter(|id| id.part == Part::Value);
    let mut samples = match json_spans::find(text, "").map(|whole| &text[whole]) {
        Some(list) if list.starts_with('[') => json_spans::items(list),
        Some(object) if object.starts_with('{') => vec![object],
        _ => text
            .lines()
            .filter(|line| !line.trim().is_empty())
            .collect(),
    };
    if has_header(path, &samples, id) {
        samples.remove(0);
    }
    for (number, sample) in (1..).zip(&samples) {
        if id.is_some_and(|id| id.renumber(sample, 1).is_none()) {
            let start = text.find(sample).unwrap_or(0);
            let why = format!(
                "sample {number} has no id where `id` in [input] expects one; correct one of them"
            );
            let name = &path.display().to_string();
            return Err(Text { name, text }.error_at(start..start + sample.len(), why));
        }
    }
    Ok(samples.into_iter().map(str::to_owned).collect())
}

/// The first line of a table names its columns if it has no digit where the second has an id.
fn has_header(path: &Path, lines: &[&str], id: Option<&IdPlace>) -> bool {
    let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
    let has_digit = |line: &str| {
        let text = id.map_or(line.to_owned(), |id| id.find_in(line.as_bytes()).concat());
        text.bytes().any(|byte| byte.is_ascii_digit())
    };
    let is_table = extension == "csv" || extension == "tsv";
    is_table && matches!(lines, [first, second, ..] if !has_digit(first) && has_digit(second))
}
