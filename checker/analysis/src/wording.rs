//! Formats the details of a finding as text, and extracts the operations that they name. Details
//! are JSON from a verdict, possibly of another version, so any field may be missing.

use checker_base::text::{clip, duration, in_words, message_value, moment};
use checker_history::random_reads::FETCH_AT;
use serde_json::{Map, Value as Json};

use crate::findings::Role;

/// The operations that a witness names, in the order of the fields.
pub fn points_at(witness: &Json) -> Vec<i64> {
    fn numbers(json: &Json, into: &mut Vec<i64>) {
        match json {
            Json::Number(number) => into.extend(number.as_i64()),
            Json::Array(all) => all.iter().for_each(|one| numbers(one, into)),
            Json::Object(fields) => {
                for name in ["index", "op_index"] {
                    if let Some(json) = fields.get(name) {
                        numbers(json, into);
                    }
                }
            }
            _ => {}
        }
    }
    let mut all = Vec::new();
    for role in Role::ALL {
        if let Some(json) = witness.get(role.name()) {
            numbers(json, &mut all);
        }
    }
    all.dedup();
    all
}

/// Replaces the placeholders of one of our own sentences. The witness's text is never searched for
/// further placeholders.
///
/// | placeholder | replaced by |
/// |---|---|
/// | `{group}` | that field, or `?` |
/// | `{skipped\|messages}` | the first items of that field, or else the text after the bar |
/// | `{waited:duration}` | that many ns, as a duration |
/// | `{txns:few}` | the first items of that list |
/// | `{values:and}` | the two items of that field, with the word between them |
/// | `{message}`, `{operations}` and the like | the phrase of that name, from several fields |
pub(crate) fn fill(witness: &Json, sentence: &str) -> String {
    let mut parts = sentence.split('{');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (placeholder, rest) = part.split_once('}').expect("each placeholder is closed");
        text += &replacement(witness, placeholder);
        text += rest;
    }
    text
}

fn replacement(witness: &Json, placeholder: &str) -> String {
    if let Some((name, fallback)) = placeholder.split_once('|') {
        return some(witness, name, fallback);
    }
    match placeholder.split_once(':') {
        Some((name, "duration")) => witness[name].as_i64().map_or("?".to_owned(), duration),
        Some((name, "few")) => few(&witness[name]),
        Some((name, between)) => pair(witness, name, between),
        None => match placeholder {
            "value" => value(witness),
            "message" => message(witness),
            "operations" => operations_of(witness),
            "micro-op" => micro_op(witness),
            "request" => request(witness),
            "who-read" => who_read(witness).to_owned(),
            "low-watermark" => low_watermark_response(witness),
            "despite-compaction" => despite_compaction(witness),
            name => field(witness, name),
        },
    }
}

/// A field as text, or `?`.
pub(crate) fn field(witness: &Json, name: &str) -> String {
    let text = witness.get(name).map(in_words);
    text.map_or_else(|| "?".to_owned(), |text| clip(&text, 200))
}

pub(crate) fn has(witness: &Json, name: &str) -> bool {
    witness.get(name).is_some_and(|value| !value.is_null())
}

/// The value of the witness's message.
fn value(witness: &Json) -> String {
    let text = witness.get("value").map(message_value);
    text.map_or_else(|| "?".to_owned(), |text| clip(&text, 200))
}

/// Message, partition and offset as far as they are named: `message 3 of t-0 (offset 12)`.
pub(crate) fn message(witness: &Json) -> String {
    let offset = match has(witness, "offset") {
        true => format!(" (offset {})", field(witness, "offset")),
        false => String::new(),
    };
    format!(
        "message {} of {}{offset}",
        value(witness),
        field(witness, "key")
    )
}

/// A further sentence on why compaction does not explain a missing message, if it has a record key.
pub(crate) fn despite_compaction(witness: &Json) -> String {
    let (key, failed) = (
        field(witness, "record-key"),
        field(witness, "failed-successor"),
    );
    match () {
        () if !has(witness, "record-key") => String::new(),
        () if has(witness, "tombstone") => {
            format!(" It is a tombstone for record key {key}, younger than delete.retention.ms.")
        }
        () if has(witness, "failed-successor") => format!(
            " It is the latest value of record key {key}: a later write (operation {failed}) \
             failed or was aborted."
        ),
        () => format!(" It is the latest value of record key {key}."),
    }
}

/// Describes a response whose high watermark is too low.
fn low_watermark_response(witness: &Json) -> String {
    let [asked, op, key] = ["asked", "op", "key"].map(|name| field(witness, name));
    let end = match has(witness, "lso") {
        true => format!("last stable offset {}", field(witness, "lso")),
        false => format!("high watermark {}", field(witness, "high-watermark")),
    };
    format!("ListOffsets on broker {asked} returned {end} for {key} (operation {op})")
}

/// Who got a record, without an article.
fn who_read(witness: &Json) -> &'static str {
    match witness["request"].as_str() {
        Some(FETCH_AT) => "fetch returned",
        Some(_) => "search by time returned",
        None => "consumer polled",
    }
}

/// What follows the name of an API: ` v12 to broker 2, read_committed, byte limit 100, operation 7`
fn request(witness: &Json) -> String {
    let part = |before: &str, name: &str, after: &str| match has(witness, name) {
        true => format!("{before}{}{after}", field(witness, name)),
        false => String::new(),
    };
    [
        part(" v", "version", ""),
        part(" to broker ", "asked", ""),
        part(", ", "isolation", ""),
        part(", byte limit ", "max-bytes", ""),
        part(", operation ", "op", ""),
    ]
    .concat()
}

/// Describes a read or append: `it read 1, 2 of x`.
fn micro_op(witness: &Json) -> String {
    let part = |at: usize| witness.get("mop").and_then(|mop| mop.get(at));
    let key = part(1).map_or_else(|| "?".to_owned(), |key| clip(&in_words(key), 60));
    let what = part(2).map_or_else(String::new, few);
    let what = match what.is_empty() {
        true => "nothing".to_owned(),
        false => clip(&what, 200),
    };
    match part(0).and_then(Json::as_str) {
        Some("append") => format!("it appended {what} to {key}"),
        _ => format!("it read {what} from {key}"),
    }
}

/// `operation 3`, or `operations 3, 5`.
fn operations_of(witness: &Json) -> String {
    let all = points_at(witness);
    let few: Vec<String> = all.iter().take(12).map(i64::to_string).collect();
    let noun = match few.len() {
        1 => "operation",
        _ => "operations",
    };
    format!("{noun} {}", few.join(", "))
}

fn some(witness: &Json, name: &str, fallback: &str) -> String {
    match witness.get(name) {
        Some(value) if !value.is_null() => few(value),
        _ => fallback.to_owned(),
    }
}

/// Formats a list, truncating a long one.
pub(crate) fn few(list: &Json) -> String {
    match list {
        Json::Array(all) if all.len() > 6 => {
            let first: Vec<String> = all.iter().take(5).map(in_words).collect();
            format!("{} and {} more", first.join(", "), all.len() - 5)
        }
        value => in_words(value),
    }
}

fn pair(witness: &Json, name: &str, between: &str) -> String {
    match witness
        .get(name)
        .and_then(Json::as_array)
        .map(Vec::as_slice)
    {
        Some([a, b]) => format!("{} {between} {}", in_words(a), in_words(b)),
        _ => field(witness, name),
    }
}

pub(crate) fn fields(witness: &Json) -> String {
    let Some(all) = witness.as_object() else {
        return in_words(witness);
    };
    let parts: Vec<String> = cells(all)
        .into_iter()
        .map(|(name, value)| format!("{name} {value}"))
        .collect();
    parts.join(" · ")
}

/// Fields that come first, in this order; the others follow as they are.
const FIRST: [&str; 7] = [
    "key", "value", "values", "offset", "offsets", "index", "count",
];

/// The maximum number of fields shown per witness.
const FIELDS: usize = 24;

/// The fields of a witness as name and short value.
pub fn cells(witness: &Map<String, Json>) -> Vec<(String, String)> {
    let first = FIRST.iter().filter_map(|name| witness.get_key_value(*name));
    let rest = witness
        .iter()
        .filter(|(name, _)| !FIRST.contains(&name.as_str()));
    first
        .chain(rest)
        .filter(|(_, value)| !value.is_null())
        .take(FIELDS)
        .map(|(name, value)| (name.clone(), short(name, value)))
        .collect()
}

fn short(name: &str, value: &Json) -> String {
    match (name, value.as_i64()) {
        ("time", Some(ns)) => moment(ns),
        ("lag", Some(ns)) => duration(ns),
        _ => clip(&in_words(value), 160),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::anomalies::sentence;
    use serde_json::json;

    #[test]
    fn witnesses_are_described_in_words_and_unknown_ones_field_by_field() {
        let lost = json!({"key": "t-0", "value": 3, "index": 2, "max-read-index": 5,
            "writer": 7, "max-read": 19});
        let text = sentence("lost-write", &lost);
        assert!(text.starts_with("Message 3 of t-0 was acknowledged (operation 7)"));
        assert_eq!(points_at(&lost), [7, 19]);
        let odd = json!({"zeta": 1, "key": "k"});
        assert_eq!(sentence("never-heard-of", &odd), "key k · zeta 1");
    }

    #[test]
    fn operations_are_found_in_lists_and_objects() {
        let cycle = json!({"cycle": [4, 9, 4], "op": {"op_index": 2}});
        assert_eq!(points_at(&cycle), [2, 4, 9, 4]);
    }
}
