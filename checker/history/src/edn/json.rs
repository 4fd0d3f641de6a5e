//! Converts losslessly between Jepsen's operation maps and the events of history-format.md.
//!
//! Fields that history-format.md defines are translated by meaning: names of fields, types,
//! functions and micro-ops are keywords in EDN and strings in JSON, and maps by Kafka key have
//! integer or string keys. Everything else is kept as it is. Forms that JSON cannot represent
//! become marked strings: `~:name` for a keyword, and `~#` followed by the EDN text for any other
//! form. A string that itself looks like one of these is written as `~#"..."`.
//!
//! Jepsen's clients use lists and vectors interchangeably (`:rebalance-log` is a list, `:value` may
//! be one), and Clojure considers them equal. So either is accepted wherever history-format.md has
//! a list.

use serde_json::{Map, Number, Value as Json};

use super::Edn;
use super::parse::Parser;

/// The fields that come first when an event is written as EDN.
const FIRST: [&str; 6] = ["index", "time", "type", "process", "f", "value"];

/// Converts an operation map to an event; `None` if it is not a map.
pub fn event(op: &Edn) -> Option<Json> {
    let entries = match op {
        Edn::Map(entries) => entries,
        Edn::Tagged(_, form) => return event(form),
        _ => return None,
    };
    let function = op.get("f").filter(|name| **name != Edn::Nil);
    let function = function.map(name_to_json);
    let mut event = Map::new();
    // Elle's own histories do not name their operations: each is a transaction over lists.
    let unnamed = function.is_none() && op.get("value").is_some_and(is_over_lists);
    let function = match &function {
        Some(name) => name.as_str().unwrap_or(""),
        None if unnamed => {
            event.insert("f".to_owned(), Json::from("txn"));
            "txn"
        }
        None => "",
    };
    for (key, value) in entries {
        let field = spell_key(key);
        if unnamed && field == "f" {
            continue;
        }
        let value = match field.as_str() {
            "type" | "f" | "process" => name_to_json(value),
            "value" => value_to_json(function, value),
            "rebalance-log" => listed_to_json(value),
            _ => to_json(value),
        };
        event.insert(field, value);
    }
    Some(Json::Object(event))
}

/// Whether a value is a list of list-append micro-ops, or of register micro-ops, which are rejected
/// later with a specific error.
fn is_over_lists(value: &Edn) -> bool {
    let (Edn::Vector(ops) | Edn::List(ops)) = value else {
        return false;
    };
    let of_lists = |op: &Edn| match op {
        Edn::Vector(parts) | Edn::List(parts) => {
            let known = ["append", "r", "w"].map(Edn::keyword);
            parts.first().is_some_and(|name| known.contains(name))
        }
        _ => false,
    };
    !ops.is_empty() && ops.iter().all(of_lists)
}

/// Converts an event to an operation map; `None` if it is not an object.
pub fn op(event: &Json) -> Option<Edn> {
    let event = event.as_object()?;
    let function = event.get("f").and_then(Json::as_str).unwrap_or("");
    let first = FIRST.iter().filter_map(|name| event.get_key_value(*name));
    let others = event
        .iter()
        .filter(|(name, _)| !FIRST.contains(&name.as_str()));
    let entries = first.chain(others).map(|(field, value)| {
        let value = match field.as_str() {
            "type" | "f" | "process" => name_to_edn(value),
            "value" => value_to_edn(function, value),
            _ => to_edn(value),
        };
        (read(StringRole::Field, field), value)
    });
    Some(Edn::Map(entries.collect()))
}

/// Converts a function's value, with special handling for micro-ops and maps by Kafka key.
fn value_to_json(function: &str, value: &Edn) -> Json {
    match (function, value) {
        ("send" | "poll" | "txn", Edn::Vector(ops) | Edn::List(ops)) => {
            ops.iter().map(micro_op_to_json).collect()
        }
        ("assign" | "subscribe", _) => keys_to_json(value),
        ("drain" | "audit" | "list-offsets", Edn::Map(_)) => by_key_to_json(value),
        ("commit-offsets" | "fetch-offsets", Edn::Map(entries)) => {
            let entries = entries.iter().map(|(key, value)| {
                let name = spell_key(key);
                let value = match name.as_str() {
                    "offsets" => by_key_to_json(value),
                    _ => to_json(value),
                };
                (name, value)
            });
            Json::Object(entries.collect())
        }
        _ => to_json(value),
    }
}

fn value_to_edn(function: &str, value: &Json) -> Edn {
    match (function, value) {
        ("send" | "poll" | "txn", Json::Array(ops)) => {
            Edn::Vector(ops.iter().map(micro_op_to_edn).collect())
        }
        ("assign" | "subscribe", _) => keys_to_edn(value),
        ("drain" | "audit" | "list-offsets", Json::Object(_)) => by_key_to_edn(value),
        ("commit-offsets" | "fetch-offsets", Json::Object(entries)) => {
            let entries = entries.iter().map(|(name, value)| {
                let value = match name.as_str() {
                    "offsets" => by_key_to_edn(value),
                    _ => to_edn(value),
                };
                (read(StringRole::Field, name), value)
            });
            Edn::Map(entries.collect())
        }
        _ => to_edn(value),
    }
}

/// Which argument of a micro-op is a map by Kafka key.
fn map_at(name: &str) -> usize {
    match name {
        "poll" => 1,
        "offsets" => 2,
        _ => usize::MAX,
    }
}

fn micro_op_to_json(op: &Edn) -> Json {
    let (Edn::Vector(parts) | Edn::List(parts)) = op else {
        return to_json(op);
    };
    let name = parts.first().map(name_to_json);
    let map = map_at(name.as_ref().and_then(Json::as_str).unwrap_or(""));
    let parts = parts.iter().enumerate().map(|(at, part)| match at {
        0 => name_to_json(part),
        at if at == map => by_key_to_json(part),
        1 => key_to_json(part),
        _ => listed_to_json(part),
    });
    parts.collect()
}

fn micro_op_to_edn(op: &Json) -> Edn {
    let Json::Array(parts) = op else {
        return to_edn(op);
    };
    let map = map_at(parts.first().and_then(Json::as_str).unwrap_or(""));
    let parts = parts.iter().enumerate().map(|(at, part)| match at {
        0 => name_to_edn(part),
        at if at == map => by_key_to_edn(part),
        1 => key_to_edn(part),
        _ => to_edn(part),
    });
    Edn::Vector(parts.collect())
}

/// A Kafka key outside of a map. A string of digits is marked, or it would come back as a number.
fn key_to_json(key: &Edn) -> Json {
    let json = listed_to_json(key);
    match key {
        Edn::Text(_) if key_to_edn(&json) != *key => Json::String(format!("~#{key}")),
        _ => json,
    }
}

/// Key 7 and key "7" are one key in history-format.md, but two in Jepsen. Map keys convert to
/// numbers, so keys elsewhere must too.
fn key_to_edn(key: &Json) -> Edn {
    let Json::String(text) = key else {
        return to_edn(key);
    };
    if let Some(integer) = integer(text) {
        return Edn::Int(integer);
    }
    let marked = text.strip_prefix("~#");
    match marked.and_then(|form| Parser::new(form.as_bytes()).form().ok()) {
        Some(string @ Edn::Text(_)) if key_to_json(&string) == *key => string,
        _ => to_edn(key),
    }
}

fn keys_to_json(keys: &Edn) -> Json {
    match keys {
        Edn::Vector(keys) | Edn::List(keys) => keys.iter().map(key_to_json).collect(),
        other => listed_to_json(other),
    }
}

fn keys_to_edn(keys: &Json) -> Edn {
    match keys {
        Json::Array(keys) => Edn::Vector(keys.iter().map(key_to_edn).collect()),
        other => to_edn(other),
    }
}

fn by_key_to_json(map: &Edn) -> Json {
    let Edn::Map(entries) = map else {
        return to_json(map);
    };
    let entries = entries.iter().map(|(key, value)| {
        let key = spell(StringRole::Key, key).unwrap_or_else(|| format!("~#{key}"));
        (key, listed_to_json(value))
    });
    Json::Object(entries.collect())
}

fn by_key_to_edn(map: &Json) -> Edn {
    let Json::Object(entries) = map else {
        return to_edn(map);
    };
    let entries = entries.iter();
    Edn::Map(
        entries
            .map(|(key, value)| (read(StringRole::Key, key), to_edn(value)))
            .collect(),
    )
}

/// The position of a string, which determines its meaning.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StringRole {
    /// Names of types, functions, processes and micro-ops: keywords.
    Name,
    /// Names of fields: keywords.
    Field,
    /// Kafka keys: integers and strings.
    Key,
    /// Anywhere else.
    Value,
}

/// The JSON string for a form in that role; `None` if JSON has a native representation.
fn spell(place: StringRole, form: &Edn) -> Option<String> {
    match (place, form) {
        (StringRole::Name | StringRole::Field, Edn::Keyword(name)) if is_name(name) => {
            Some(name.clone())
        }
        (StringRole::Value | StringRole::Key, Edn::Keyword(name)) if is_name(name) => {
            Some(format!("~:{name}"))
        }
        (StringRole::Key, Edn::Int(integer)) => Some(integer.to_string()),
        (_, Edn::Text(text)) if read(place, text) == *form => Some(text.clone()),
        (StringRole::Name | StringRole::Value, form) if is_plain(form) => None,
        _ => Some(format!("~#{form}")),
    }
}

/// The form that a string represents in that role. A string that only resembles a marked form stays
/// a string.
fn read(place: StringRole, text: &str) -> Edn {
    let candidate = match place {
        StringRole::Name | StringRole::Field if is_name(text) => Some(Edn::keyword(text)),
        StringRole::Key if integer(text).is_some() => integer(text).map(Edn::Int),
        StringRole::Name | StringRole::Field | StringRole::Key | StringRole::Value => {
            match (text.strip_prefix("~:"), text.strip_prefix("~#")) {
                (Some(name), _) if is_name(name) => Some(Edn::keyword(name)),
                (_, Some(form)) => Parser::new(form.as_bytes()).form().ok(),
                _ => None,
            }
        }
    };
    // Accept only forms that are written back the same way, so that the string round-trips.
    candidate
        .filter(|form| spell(place, form).as_deref() == Some(text))
        .unwrap_or_else(|| Edn::Text(text.to_owned()))
}

fn spell_key(key: &Edn) -> String {
    spell(StringRole::Field, key).unwrap_or_else(|| format!("~#{key}"))
}

fn name_to_json(name: &Edn) -> Json {
    spell(StringRole::Name, name).map_or_else(|| to_json(name), Json::from)
}

fn name_to_edn(name: &Json) -> Edn {
    match name {
        Json::String(text) => read(StringRole::Name, text),
        other => to_edn(other),
    }
}

/// Parses an integer in its canonical spelling.
fn integer(text: &str) -> Option<i64> {
    let integer = text.parse::<i64>().ok();
    integer.filter(|integer| integer.to_string() == text)
}

/// Whether the text is a valid keyword name.
fn is_name(text: &str) -> bool {
    let fits = |letter: char| letter.is_ascii_alphanumeric() || "*+!_?<>=.-/'$%&|".contains(letter);
    !text.is_empty() && text.chars().all(fits)
}

/// Whether JSON can represent the form without a mark.
fn is_plain(form: &Edn) -> bool {
    match form {
        Edn::Nil | Edn::Bool(_) | Edn::Int(_) | Edn::Vector(_) | Edn::Map(_) => true,
        Edn::Float(float) => whole(*float).is_some(),
        Edn::Word(word) => large(word).is_some(),
        _ => false,
    }
}

/// A float that JSON can represent: neither infinite nor NaN.
fn whole(float: f64) -> Option<Number> {
    Number::from_f64(float)
}

/// An integer beyond 63 bits that JSON can hold.
fn large(word: &str) -> Option<u64> {
    let large = word.strip_suffix('N')?.parse::<u64>().ok()?;
    (large > i64::MAX as u64 && format!("{large}N") == word).then_some(large)
}

fn to_json(form: &Edn) -> Json {
    if let Some(text) = spell(StringRole::Value, form) {
        return Json::String(text);
    }
    match form {
        Edn::Bool(truth) => Json::Bool(*truth),
        Edn::Int(integer) => Json::from(*integer),
        Edn::Float(float) => whole(*float).map_or(Json::Null, Json::Number),
        Edn::Word(word) => large(word).map_or(Json::Null, Json::from),
        Edn::Vector(forms) => forms.iter().map(to_json).collect(),
        Edn::Map(entries) => {
            let entries = entries.iter();
            Json::Object(
                entries
                    .map(|(key, value)| (spell_key(key), to_json(value)))
                    .collect(),
            )
        }
        _ => Json::Null,
    }
}

/// Like [`to_json`], for places where history-format.md has lists: lists count as vectors, at any
/// depth.
fn listed_to_json(form: &Edn) -> Json {
    match form {
        Edn::Vector(forms) | Edn::List(forms) => forms.iter().map(listed_to_json).collect(),
        Edn::Map(entries) => {
            let entries = entries.iter();
            let pair = |(key, value): &(Edn, Edn)| (spell_key(key), listed_to_json(value));
            Json::Object(entries.map(pair).collect())
        }
        _ => to_json(form),
    }
}

fn to_edn(json: &Json) -> Edn {
    match json {
        Json::Null => Edn::Nil,
        Json::Bool(truth) => Edn::Bool(*truth),
        Json::Number(number) => match (number.as_i64(), number.as_u64()) {
            (Some(integer), _) => Edn::Int(integer),
            (None, Some(large)) => Edn::Word(format!("{large}N")),
            (None, None) => number.as_f64().map_or(Edn::Nil, Edn::Float),
        },
        Json::String(text) => read(StringRole::Value, text),
        Json::Array(items) => Edn::Vector(items.iter().map(to_edn).collect()),
        Json::Object(entries) => {
            let entries = entries.iter();
            let pair =
                |(key, value): (&String, &Json)| (read(StringRole::Field, key), to_edn(value));
            Edn::Map(entries.map(pair).collect())
        }
    }
}
