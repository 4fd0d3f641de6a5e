//! Client errors, by operation and code.

use std::collections::BTreeMap;

use checker_history::{History, Outcome};
use serde_json::Value as Json;

use super::{Bins, ended};

/// The occurrences of one error code for one kind of operation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ErrorRow {
    /// The operation: `send`, `poll`, ...
    pub function: String,
    /// The code.
    pub code: String,
    /// Operations that certainly failed with it.
    pub fail: u64,
    /// Operations that may have happened.
    pub info: u64,
    /// Operations that succeeded despite the error.
    pub ok: u64,
    /// The first and the last time, in ns.
    pub first: i64,
    /// See `first`.
    pub last: i64,
    /// A sample error message.
    pub message: String,
}

/// The maximum number of codes listed. The others are summed into a last row.
const MOST: usize = 60;

/// Counts errors, the most frequent first.
pub fn errors(history: &History, bins: &Bins) -> Vec<ErrorRow> {
    let mut rows: BTreeMap<(String, String), ErrorRow> = BTreeMap::new();
    for op in history.ops() {
        let Some(error) = history.error(op) else {
            continue;
        };
        let function = history.function_name(op).to_owned();
        let (code, message) = code(error);
        let time = ended(op, bins.end);
        let key = (function.clone(), code.clone());
        let row = rows.entry(key).or_insert_with(|| ErrorRow {
            function,
            code,
            first: time,
            message,
            ..ErrorRow::default()
        });
        row.last = row.last.max(time);
        row.first = row.first.min(time);
        match op.outcome {
            Outcome::Ok => row.ok += 1,
            Outcome::Fail => row.fail += 1,
            Outcome::Info | Outcome::Open => row.info += 1,
        }
    }
    let mut rows: Vec<ErrorRow> = rows.into_values().collect();
    rows.sort_by_key(|row| std::cmp::Reverse(row.fail + row.info + row.ok));
    if rows.len() > MOST {
        let rest = rows.split_off(MOST);
        let sum = |of: fn(&ErrorRow) -> u64| rest.iter().map(of).sum();
        rows.push(ErrorRow {
            function: "all".to_owned(),
            code: format!("{} more codes", rest.len()),
            fail: sum(|row| row.fail),
            info: sum(|row| row.info),
            ok: sum(|row| row.ok),
            first: rest.iter().map(|row| row.first).min().unwrap_or(0),
            last: rest.iter().map(|row| row.last).max().unwrap_or(0),
            message: String::new(),
        });
    }
    rows
}

/// Code and message of an error, whatever its shape.
fn code(error: &Json) -> (String, String) {
    let short = |json: &Json| -> String {
        let text = json
            .as_str()
            .map_or_else(|| json.to_string(), str::to_owned);
        text.chars().take(200).collect()
    };
    match error {
        Json::Object(fields) => {
            let message = fields.get("message").map_or_else(String::new, short);
            match fields.get("code").or_else(|| fields.get("type")) {
                Some(code) => (short(code), message),
                None => (short(error), message),
            }
        }
        Json::Array(parts) => (
            parts.first().map_or_else(String::new, short),
            parts.get(1).map_or_else(String::new, short),
        ),
        other => (short(other), String::new()),
    }
}
