//! Explains findings and traces messages from a history file. If the file does not fit into memory,
//! only the relevant key is read.

use std::path::Path;

use checker_base::text::in_words;
use checker_base::{CheckError, Options};
use checker_history::History;
use checker_history::read::{STDIN, read_part};
use checker_history::select::Selection;
use checker_verdict::{Verdict, bound, check, check_path};
use rustc_hash::FxHashSet;
use serde_json::{Map, Value as Json};

use crate::explain::{Explanation, Name, Trace, explain, trace};

/// Like [`explain`], for a history file.
///
/// # Errors
/// As [`explain`], and read errors. Also [`CheckError::Usage`] if the file does not fit into memory
/// ([`Options::memory`]) and the finding is not about one key that does.
pub fn explain_path(
    path: &Path,
    options: &Options,
    name: &Name,
) -> Result<Explanation, CheckError> {
    if let Some(history) = whole(path, options)? {
        return explain(&history, options, name);
    }
    let number = usize::try_from(name.number).unwrap_or(usize::MAX);
    let options = options
        .clone()
        .with_limit(options.limit.max(number))
        .with_stories(0);
    let verdict = check_path(path, &options)?;
    let what = name.kind.name();
    let details = listed(&verdict, what);
    let Some(detail) = details.get(number - 1) else {
        let total = verdict.totals.get(what).copied().unwrap_or(0);
        return Err(CheckError::Usage(format!(
            "the history does not fit into memory, and its parts show {total} {what}"
        )));
    };
    let key = detail.get("key").map(in_words);
    let key = key.ok_or_else(|| too_large(&format!("this {what} spans several keys")))?;
    let history = of_key(path, &options, &key)?;
    // The finding has a different number within its key.
    let alone = check(&history, &options)?;
    let at = listed(&alone, what).iter().position(|one| one == detail);
    let at = at.ok_or_else(|| too_large(&format!("key {key} alone does not show this {what}")))?;
    let name_there = Name {
        kind: name.kind,
        number: at as u64 + 1,
    };
    let mut explanation = explain(&history, &options, &name_there)?;
    explanation.number = name.number;
    explanation.total = verdict
        .totals
        .get(what)
        .copied()
        .unwrap_or(explanation.total);
    Ok(explanation)
}

/// Like [`trace`], for a history file.
///
/// # Errors
/// As [`trace`], and read errors. Also [`CheckError::Usage`] if not even the message's key fits
/// into memory.
pub fn trace_path(
    path: &Path,
    options: &Options,
    key: &str,
    value: &str,
) -> Result<Trace, CheckError> {
    let history = match whole(path, options)? {
        Some(history) => history,
        None => of_key(path, options, key)?,
    };
    trace(&history, options, key, value)
}

/// The history, if it fits into memory.
fn whole(path: &Path, options: &Options) -> Result<Option<History>, CheckError> {
    let (history, selection) = read_part(path, Selection::new(bound(options), None))?;
    if !selection.whole() && path == Path::new(STDIN) {
        return Err(too_large("standard input cannot be read again: use a file"));
    }
    Ok(selection.whole().then_some(history))
}

/// Reads only one key's history.
fn of_key(path: &Path, options: &Options, key: &str) -> Result<History, CheckError> {
    let wanted = FxHashSet::from_iter([key.to_owned()]);
    let (history, selection) = read_part(path, Selection::new(bound(options), Some(wanted)))?;
    if selection.too_large.is_empty() {
        Ok(history)
    } else {
        Err(too_large(&format!(
            "key {key} alone does not fit into memory either"
        )))
    }
}

fn too_large(why: &str) -> CheckError {
    CheckError::Usage(format!(
        "the history does not fit into memory (--memory, or what is available), and {why}"
    ))
}

/// A verdict's findings of one type, in the order in which they are numbered.
fn listed<'v>(verdict: &'v Verdict, name: &str) -> Vec<&'v Json> {
    let of = |found: &'v Map<String, Json>| found.get(name).and_then(Json::as_array);
    let all = [&verdict.anomalies, &verdict.allowed].into_iter();
    all.filter_map(of).flatten().collect()
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;
    use checker_simulate::{Injection, Plan, generate};

    #[test]
    fn what_does_not_fit_is_explained_by_its_key() {
        let lost = Injection::ALL.iter().find(|one| one.name() == "lost-write");
        let plan = Plan {
            operations: 4000,
            partitions: 6,
            inject: vec![(*lost.expect("it exists"), 0.002)],
            ..Plan::default()
        };
        let mut text = Vec::new();
        generate(&plan, &mut text).expect("writing to memory cannot fail");
        let mut file = tempfile::NamedTempFile::new().expect("a file");
        file.write_all(&text).expect("a disk");
        let path = file.path();
        let whole = read_part(path, Selection::default()).expect("readable").0;
        let tight =
            Options::default().with_memory(checker_history::select::bytes(&whole) as u64 / 3);
        assert!(super::whole(path, &tight).expect("readable").is_none());
        let name: Name = "lost-write/2".parse().expect("a name");
        let explanation = explain_path(path, &tight, &name).expect("it is about one key");
        let total = check(&whole, &Options::default())
            .expect("a verdict")
            .totals["lost-write"];
        assert_eq!((explanation.number, explanation.total), (2, total));
        // The finding has the same explanation in the whole history.
        let same = (1..=total).find_map(|number| {
            let name = Name {
                number,
                ..name.clone()
            };
            let explanation_there =
                explain(&whole, &Options::default(), &name).expect("it is there");
            (explanation_there.detail == explanation.detail).then_some(explanation_there)
        });
        let same = same.expect("the whole shows it too");
        assert_eq!(
            (same.sentence, same.witness),
            (explanation.sentence, explanation.witness)
        );
        let (key, value) = (
            in_words(&explanation.detail["key"]),
            explanation.detail["value"].to_string(),
        );
        let story = trace_path(path, &tight, &key, &value).expect("it was sent");
        let known = trace(&whole, &Options::default(), &key, &value).expect("it was sent");
        assert_eq!(story.story.sentence, known.story.sentence);
        let beyond = explain_path(path, &tight, &"lost-write/999".parse().expect("a name"));
        assert_eq!(beyond.expect_err("there are fewer").exit_code(), 64);
    }
}
