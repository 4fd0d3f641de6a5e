//! The detail of a finding in words, and the operations that it points at. A detail is JSON out of
//! a verdict, perhaps of another version: any field may be missing.

use checker_base::text::{clip, duration, message_value, moment, people};
use serde_json::{Map, Value as Json};

/// Fields that hold indexes of operations.
const OPERATIONS: [&str; 8] = [
    "op", "ops", "txns", "writer", "reader", "max-read", "cycle", "readers",
];

/// The operations that a witness names, in the order of the fields.
#[must_use]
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
    for name in OPERATIONS {
        if let Some(json) = witness.get(name) {
            numbers(json, &mut all);
        }
    }
    all.dedup();
    all
}

/// A field in words, or `?`.
fn field(witness: &Json, name: &str) -> String {
    let text = witness.get(name).map(people);
    text.map_or_else(|| "?".to_owned(), |text| clip(&text, 200))
}

fn has(witness: &Json, name: &str) -> bool {
    witness.get(name).is_some_and(|value| !value.is_null())
}

/// The message that it is about.
fn value(witness: &Json) -> String {
    let text = witness.get("value").map(message_value);
    text.map_or_else(|| "?".to_owned(), |text| clip(&text, 200))
}

/// Message, partition and offset as far as they are named: `message 3 of t-0 (offset 12)`.
fn message(witness: &Json) -> String {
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

/// One witness in one sentence.
#[must_use]
pub fn sentence(name: &str, witness: &Json) -> String {
    let is = |name: &str| field(witness, name);
    let key = is("key");
    let stem = name
        .trim_end_matches("-realtime")
        .trim_end_matches("-process");
    let text = match stem {
        "lost-write" => format!(
            "{} was acknowledged (operation {}) and never read, although operation {} read past \
             its place.",
            message(witness),
            is("writer"),
            is("max-read")
        ),
        "lost-tail" => format!(
            "{} was acknowledged or read, but the log ends at {}.",
            message(witness),
            is("end")
        ),
        "vanished" => format!("{} was there, and {}.", message(witness), gone(witness)),
        "inconsistent-offsets" => format!(
            "Offset {} of {key} holds different messages: {}.",
            is("offset"),
            is("values")
        ),
        "duplicate" => format!(
            "Message {} of {key} stands at {} offsets: {}.",
            value(witness),
            is("count"),
            is("offsets")
        ),
        "G1a" if has(witness, "element") => format!(
            "Operation {} read {}, which operation {} appended before it aborted: {}.",
            is("op"),
            is("element"),
            is("writer"),
            micro_op(witness)
        ),
        "G1a" => format!(
            "Operation {} read {}, which operation {} certainly failed to write.",
            is("reader"),
            message(witness),
            is("writer")
        ),
        "unseen" => return unseen(witness),
        _ => {
            let told = of_order(stem, witness)
                .or_else(|| of_brokers(stem, witness))
                .or_else(|| of_runs(stem, witness))
                .or_else(|| of_groups(stem, witness))
                .or_else(|| of_offsets(stem, witness))
                .or_else(|| of_lists(stem, witness));
            match told {
                Some(text) => text,
                None => return fields(witness),
            }
        }
    };
    capital(&text)
}

/// What shows that a message is not there any more.
fn gone(witness: &Json) -> String {
    let is = |name: &str| field(witness, name);
    if has(witness, "brokers") {
        return format!("no replica holds it any more (brokers {})", is("brokers"));
    }
    "a later complete pass did not return it".to_owned()
}

/// What brokers say of themselves.
fn of_brokers(stem: &str, witness: &Json) -> Option<String> {
    let is = |name: &str| field(witness, name);
    let key = is("key");
    let answered = || {
        format!(
            "broker {} answered (operation {}) that {key} is readable up to {} only",
            is("asked"),
            is("op"),
            is("high-watermark")
        )
    };
    Some(match stem {
        "wrong-log-start" => format!(
            "{} was there, and after that broker {} answered (operation {}) that {key} begins at \
             {}, although nothing was to be deleted.",
            message(witness),
            is("asked"),
            is("op"),
            is("log-start")
        ),
        "stale-watermark" => format!(
            "offset {} was acknowledged (operation {}), and after that {}.",
            is("offset"),
            is("writer"),
            answered()
        ),
        "visible-above-watermark" => format!(
            "offset {} was read (operation {}), and after that {}.",
            is("offset"),
            is("reader"),
            answered()
        ),
        "watermark-regression" => format!(
            "the {} of {key} went back from {} to {} ({}).",
            is("field"),
            is("from"),
            is("to"),
            operations_of(witness)
        ),
        "epoch-regression" => format!(
            "broker {} went back from leader epoch {} of {key} to {} ({}).",
            is("asked"),
            is("from"),
            is("to"),
            operations_of(witness)
        ),
        "dual-leader" => format!(
            "brokers {} claim to lead {key} in one epoch, {} ({}).",
            is("leaders"),
            is("epoch"),
            operations_of(witness)
        ),
        "invalid-offset" => format!(
            "message {} of {key} has an offset that cannot be: {} (operation {}).",
            value(witness),
            is("offset"),
            is("op")
        ),
        _ => return None,
    })
}

/// In which order messages were read and sent.
fn of_order(stem: &str, witness: &Json) -> Option<String> {
    let is = |name: &str| field(witness, name);
    let key = is("key");
    Some(match stem {
        "int-poll-skip" | "poll-skip" => format!(
            "On {key}, a consumer skipped {} ({}).",
            some(witness, "skipped", "messages"),
            operations_of(witness)
        ),
        "int-send-skip" => format!(
            "On {key}, between messages {} of one operation stands {} ({}).",
            pair(witness, "values", "and"),
            some(witness, "skipped", "another one"),
            operations_of(witness)
        ),
        "int-nonmonotonic-poll" | "nonmonotonic-poll" => format!(
            "On {key}, a consumer went from message {} ({}).",
            pair(witness, "values", "to"),
            operations_of(witness)
        ),
        "int-nonmonotonic-send" | "nonmonotonic-send" => format!(
            "On {key}, a producer's messages {} got offsets in the wrong order ({}).",
            pair(witness, "values", "and"),
            operations_of(witness)
        ),
        _ => return None,
    })
}

/// What the run as a whole did, or did not.
fn of_runs(stem: &str, witness: &Json) -> Option<String> {
    let is = |name: &str| field(witness, name);
    let key = is("key");
    Some(match stem {
        "non-unique-write" => format!(
            "message {} of {key} was written {}: the workload broke its own rules.",
            value(witness),
            match has(witness, "count") {
                true => format!("{} times", is("count")),
                false => "more than once".to_owned(),
            }
        ),
        "replica-divergence" => format!(
            "at offset {} of {key}, below their watermarks, brokers {} hold different records: \
             {}, of epochs {} ({}).",
            is("offset"),
            is("brokers"),
            is("values"),
            is("epochs"),
            operations_of(witness)
        ),
        "empty-transaction-graph" => {
            "no operation depends on another one: nothing can be said about their order.".to_owned()
        }
        "not-recovered" => {
            let time = |name: &str| {
                let ns = witness.get(name).and_then(Json::as_i64);
                ns.map_or_else(|| "?".to_owned(), duration)
            };
            let end = match has(witness, "recovered") {
                true => format!(
                    "the first message was acknowledged after {}",
                    time("waited")
                ),
                false => format!("no message was acknowledged for {}", time("waited")),
            };
            format!(
                "after the last fault was healed, {key} was to go on within {}: {end}.",
                time("limit")
            )
        }
        _ => return None,
    })
}

/// What consumers, transactions and members of groups did.
fn of_groups(stem: &str, witness: &Json) -> Option<String> {
    let is = |name: &str| field(witness, name);
    let key = is("key");
    Some(match stem {
        "unwritten-read" if has(witness, "corrupt") => format!(
            "operation {} was given a damaged record of {key} at offset {}: {}.",
            is("reader"),
            is("offset"),
            is("corrupt")
        ),
        "unwritten-read" if has(witness, "reader") => format!(
            "operation {} was given {}, which nobody sent.",
            is("reader"),
            message(witness)
        ),
        "unwritten-read" => format!("{} was read, and nobody wrote it.", message(witness)),
        "precommitted-read" => format!(
            "operation {} polled {}, which it itself sent.",
            is("op"),
            message(witness)
        ),
        "torn-transaction" => format!(
            "of transaction {}, {} can be read, but {} cannot.",
            is("writer"),
            messages(witness, "visible"),
            messages(witness, "missing")
        ),
        "zombie-write" => format!(
            "operation {} sent {} as producer {} with epoch {}, although epoch {} had been \
             granted before (operation {}), and it was read.",
            is("writer"),
            message(witness),
            is("producer"),
            is("epoch"),
            is("granted"),
            is("op")
        ),
        "double-ownership" => format!(
            "in generation {} of group {}, {key} belonged to members {} ({}).",
            is("generation"),
            is("group"),
            is("members"),
            operations_of(witness)
        ),
        "double-consume" => format!(
            "{} was consumed by several committed transactions of group {} ({}).",
            message(witness),
            is("group"),
            operations_of(witness)
        ),
        _ => return None,
    })
}

/// What groups committed, and what topics were set to.
fn of_offsets(stem: &str, witness: &Json) -> Option<String> {
    let is = |name: &str| field(witness, name);
    let key = is("key");
    Some(match stem {
        "zombie-commit" => format!(
            "member {} of group {} committed offset {} of {key} in generation {}, after another \
             member had committed it in generation {} ({}).",
            is("member"),
            is("group"),
            is("offset"),
            is("generation"),
            is("granted"),
            operations_of(witness)
        ),
        "deleted-topic-returned" => format!(
            "topic {} was deleted, and broker {} keeps saying that it is there ({}).",
            is("topic"),
            is("asked"),
            operations_of(witness)
        ),
        "setting-forgotten" => format!(
            "setting {} of topic {} was set to {}, and broker {} keeps saying {} ({}).",
            is("setting"),
            is("topic"),
            is("set"),
            is("asked"),
            is("told"),
            operations_of(witness)
        ),
        "committed-offset-regression" => format!(
            "the offset of group {} for {key} went back from {} to {} ({}).",
            is("group"),
            is("from"),
            match has(witness, "to") {
                true => is("to"),
                false => "none".to_owned(),
            },
            operations_of(witness)
        ),
        "committed-offset-overrun" if has(witness, "writer") => format!(
            "the offset of group {} for {key} is {} (operation {}), although the attempt to commit \
             that had failed (operation {}).",
            is("group"),
            is("offset"),
            is("op"),
            is("writer")
        ),
        "committed-offset-overrun" if has(witness, "committed") => format!(
            "group {} is at offset {} of {key} (operation {}), although nobody tried to commit more \
             than {}: it passes by the message at offset {}.",
            is("group"),
            is("offset"),
            is("op"),
            is("committed"),
            is("passed-by")
        ),
        "committed-offset-overrun" if has(witness, "passed-by") => format!(
            "group {} is at offset {} of {key} (operation {}), although it was never given the \
             message at offset {}.",
            is("group"),
            is("offset"),
            is("op"),
            is("passed-by")
        ),
        "committed-offset-overrun" => format!(
            "group {} committed offset {} of {key} (operation {}), although it had been given \
             nothing above {}.",
            is("group"),
            is("offset"),
            is("op"),
            is("delivered")
        ),
        _ => return None,
    })
}

/// Pairs of partition and message.
fn messages(witness: &Json, name: &str) -> String {
    let pairs = witness.get(name).and_then(Json::as_array);
    let pairs = pairs.into_iter().flatten().take(6);
    let named = pairs.map(|pair| {
        let part = |at: usize| pair.get(at).map_or_else(|| "?".to_owned(), people);
        format!("{} of {}", clip(&part(1), 40), clip(&part(0), 60))
    });
    let named: Vec<String> = named.collect();
    match named.is_empty() {
        true => "nothing".to_owned(),
        false => format!("message {}", named.join(", ")),
    }
}

/// What is wrong with lists, beside cycles.
fn of_lists(stem: &str, witness: &Json) -> Option<String> {
    let is = |name: &str| field(witness, name);
    let key = is("key");
    Some(match stem {
        "lost-update" => {
            let value = match is("value") {
                value if has(witness, "value") && !value.is_empty() => value,
                _ => "nothing".to_owned(),
            };
            format!(
                "transactions {} all read {value} of {key} and then wrote to it: none of them saw \
                 another's update.",
                is("txns")
            )
        }
        "incompatible-order" => format!(
            "reads of {key} contradict each other: neither of {} begins like the other.",
            is("values")
        ),
        "duplicate-elements" => format!(
            "operation {} read {} more than once: {}.",
            is("op"),
            some(witness, "duplicates", "an element"),
            micro_op(witness)
        ),
        "internal" => format!(
            "operation {} contradicts what it did itself: {}, but should have read {}.",
            is("op"),
            micro_op(witness),
            expected(witness)
        ),
        "future-read" => format!(
            "operation {} read {}, which it appended only later: {}.",
            is("op"),
            is("element"),
            micro_op(witness)
        ),
        "G1b" => format!(
            "operation {} read {} as the last element, after which its writer, operation {}, \
             appended more: {}.",
            is("op"),
            is("element"),
            is("writer"),
            micro_op(witness)
        ),
        "dirty-update" => format!(
            "in the list {key} a committed transaction built on what an aborted one had appended: {} \
             ({}).",
            is("values"),
            operations_of(witness)
        ),
        _ => return None,
    })
}

/// What a transaction should have read: of a list whose beginning it could not know, the end.
fn expected(witness: &Json) -> String {
    let list = witness.get("expected").and_then(Json::as_array);
    match list.map(Vec::as_slice) {
        None | Some([]) => "nothing".to_owned(),
        Some([first, end @ ..]) if first == "..." => {
            format!("a list that ends in {}", few(&Json::from(end)))
        }
        Some(all) => few(&Json::from(all)),
    }
}

/// What was read or appended: `it read 1, 2 of x`.
fn micro_op(witness: &Json) -> String {
    let part = |at: usize| witness.get("mop").and_then(|mop| mop.get(at));
    let key = part(1).map_or_else(|| "?".to_owned(), |key| clip(&people(key), 60));
    let what = part(2).map_or_else(String::new, few);
    let what = match what.is_empty() {
        true => "nothing".to_owned(),
        false => clip(&what, 200),
    };
    match part(0).and_then(Json::as_str) {
        Some("append") => format!("it appended {what} to {key}"),
        _ => format!("it read {what} of {key}"),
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

/// A list, or its beginning.
fn few(list: &Json) -> String {
    match list {
        Json::Array(all) if all.len() > 6 => {
            let first: Vec<String> = all.iter().take(5).map(people).collect();
            format!("{} and {} more", first.join(", "), all.len() - 5)
        }
        value => people(value),
    }
}

fn pair(witness: &Json, name: &str, between: &str) -> String {
    match witness
        .get(name)
        .and_then(Json::as_array)
        .map(Vec::as_slice)
    {
        Some([a, b]) => format!("{} {between} {}", people(a), people(b)),
        _ => field(witness, name),
    }
}

fn unseen(witness: &Json) -> String {
    let Some(counts) = witness.get("unseen").and_then(Json::as_object) else {
        return fields(witness);
    };
    let messages = witness.get("messages");
    let parts = counts.iter().take(12).map(|(key, count)| {
        let noun = match count.as_u64() {
            Some(1) => "message",
            _ => "messages",
        };
        let named = match messages.and_then(|messages| messages.get(key)) {
            Some(of_key) => format!(" ({})", few(of_key)),
            None => String::new(),
        };
        format!("{} {noun} of {key}{named}", people(count))
    });
    let parts: Vec<String> = parts.collect();
    format!("Never read: {}.", parts.join(", "))
}

fn fields(witness: &Json) -> String {
    let Some(all) = witness.as_object() else {
        return people(witness);
    };
    let parts: Vec<String> = cells(all)
        .into_iter()
        .map(|(name, value)| format!("{name} {value}"))
        .collect();
    parts.join(" · ")
}

fn capital(text: &str) -> String {
    let mut letters = text.chars();
    match letters.next() {
        Some(first) => first.to_uppercase().chain(letters).collect(),
        None => String::new(),
    }
}

/// Fields that come first, in this order; the others follow as they are.
const FIRST: [&str; 7] = [
    "key", "value", "values", "offset", "offsets", "index", "count",
];

/// Fields shown of one witness.
const FIELDS: usize = 24;

/// The fields of a witness as name and short value.
#[must_use]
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
        _ => clip(&people(value), 160),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn witnesses_are_told_in_words_and_unknown_ones_field_by_field() {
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
