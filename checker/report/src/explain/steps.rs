//! Describes a finding step by step.

use checker_analysis::Kind;
use checker_base::text::{clip, in_words, message_value};
use checker_history::{Function, KeyId, Op, Outcome, Record, RunKind};
use serde_json::Value as Json;

use crate::explain::Step;
use crate::explain::operations::Operations;
use crate::explain::passes::polls_of_passes;

/// States why the cycle is a contradiction, and introduces the operations' short names.
pub fn contradiction(kind: Kind, detail: &Json) -> String {
    let cycle = numbers(detail.get("cycle"));
    // The last entry repeats the first.
    let once = &cycle[..cycle.len().saturating_sub(1)];
    let names = once.iter().enumerate();
    let names = names.map(|(at, index)| format!("{} (operation {index})", short(at)));
    format!(
        "{}: {} operations form a cycle, in which each comes before the next and the last before \
         the first: {}.",
        kind.name(),
        once.len(),
        names.collect::<Vec<_>>().join(", ")
    )
}

/// The short name of the n-th operation of a cycle.
pub fn short(at: usize) -> String {
    format!("T{}", at + 1)
}

/// One sentence per edge: "T1 came before T2, because T2 read 3, which T1 sent to orders-0 at
/// offset 7." Then one for each operation of the witness outside the cycle, which observed the
/// order of the writes.
pub fn of_cycle(operations: &Operations, detail: &Json, witness: &[i64]) -> Vec<Step> {
    let Some(steps) = detail.get("steps").and_then(Json::as_array) else {
        return Vec::new();
    };
    let cycle: Vec<i64> = numbers(detail.get("cycle"));
    let count = steps.len();
    let edges = steps.iter().enumerate().filter_map(|(at, step)| {
        let (&a, &b) = (cycle.get(at)?, cycle.get(at + 1)?);
        let (first, second) = (short(at), short((at + 1) % count));
        let because = because(operations, step, (a, &first), (b, &second));
        Some(Step {
            says: format!("{first} came before {second}, because {because}."),
            operations: vec![a, b],
        })
    });
    let about = About::of_cycle(steps);
    let witnesses = witness.iter().filter(|index| !cycle.contains(index));
    let seen = witnesses.map(|&index| Step {
        says: format!(
            "The order of their writes is known from {}{}.",
            operations.name(index),
            did(operations, index, &about)
        ),
        operations: vec![index],
    });
    edges.chain(seen).collect()
}

fn because(operations: &Operations, step: &Json, a: (i64, &str), b: (i64, &str)) -> String {
    let field = |name: &str| step.get(name).map_or_else(String::new, in_words);
    let (key, value, next) = (field("key"), field("value"), field("value'"));
    let lists = step.get("type").is_some() && is_list(operations, a.0);
    let (sent, verb) = if lists {
        ("appended", "appended")
    } else {
        ("sent", "sent")
    };
    let at = |op: i64, value: &str| {
        let offset = operations
            .op(op)
            .and_then(|op| offset(operations, op, &key, value));
        offset.map_or_else(String::new, |offset| format!(" at offset {offset}"))
    };
    match step.get("type").and_then(Json::as_str) {
        Some("wr") => format!(
            "{} read {value}, which {} {sent} to {key}{}",
            b.1,
            a.1,
            // The consumer knows the offset even if the producer never learned it.
            Some(at(b.0, &value))
                .filter(|at| !at.is_empty())
                .unwrap_or_else(|| at(a.0, &value))
        ),
        Some("ww") => format!(
            "{} {verb} {next} to {key}{}, after {value}, which {} {verb}{}",
            b.1,
            at(b.0, &next),
            a.1,
            at(a.0, &value)
        ),
        Some("rw") if value.is_empty() => format!(
            "{} read {key} while it was empty, before {} {verb} {next}",
            a.1, b.1
        ),
        Some("rw") => format!(
            "{} read {key} up to {value} and did not see {next}, which {} {verb}{} next",
            a.1,
            b.1,
            at(b.0, &next)
        ),
        Some("process") => {
            let who = operations
                .op(a.0)
                .map(|op| operations.history.client_name(op));
            format!("{} ran them in that order", who.unwrap_or_default())
        }
        _ => realtime(operations, a, b),
    }
}

fn realtime(operations: &Operations, a: (i64, &str), b: (i64, &str)) -> String {
    let (Some(first), Some(second)) = (operations.op(a.0), operations.op(b.0)) else {
        return format!("{} completed before {} began", a.1, b.1);
    };
    let between = second.invoked.time - first.completed.time;
    let known = first.completed.time >= 0 && second.invoked.time >= 0 && between > 0;
    let lead = match known {
        true => format!("{} before ", checker_base::text::duration(between)),
        false => "before ".to_owned(),
    };
    format!("{} completed {lead}{} began", a.1, b.1)
}

fn is_list(operations: &Operations, op: i64) -> bool {
    let runs = operations.op(op).map(|op| operations.history.runs(op));
    runs.into_iter().flatten().any(|run| run.kind.is_of_lists())
}

/// The offset of a message, according to that operation.
fn offset(operations: &Operations, op: &Op, key: &str, value: &str) -> Option<i64> {
    let history = operations.history;
    let runs = history
        .runs(op)
        .iter()
        .filter(|run| history.keys().name(run.key) == key);
    let mut records = runs.flat_map(|run| history.records(run));
    records
        .find(|record| in_words(&history.values().json(record.value)) == value)
        .and_then(|record| record.offset())
}

/// Detail fields that name operations, each with the phrase for its role.
const ROLES: [(&str, &str); 6] = [
    ("writer", "It was sent by"),
    ("reader", "It was read by"),
    ("max-read", "A consumer read past its offset in"),
    ("op", "It appears in"),
    ("ops", "It appears in"),
    ("txns", "It appears in"),
];

/// One sentence for each operation that the finding names or the witness needs: its process, and
/// what it did to the key. A full read and its polls are one step.
pub fn of_operations(operations: &Operations, detail: &Json, witness: &[i64]) -> Vec<Step> {
    let roles = ROLES.iter().flat_map(|&(field, role)| {
        numbers(detail.get(field))
            .into_iter()
            .map(move |index| (index, field, role))
    });
    let mut named: Vec<(i64, &str)> = Vec::new();
    let commits = |index: i64| {
        let op = operations.op(index);
        op.is_some_and(|op| op.function == Function::CommitOffsets)
    };
    for (index, field, role) in roles {
        let role = match field {
            "writer" if commits(index) => "Its commit was attempted by",
            _ => role,
        };
        if named.iter().all(|&(known, _)| known != index) {
            named.push((index, role));
        }
    }
    // In order of completion.
    named.sort_by_key(|&(index, _)| operations.op(index).map(|op| op.completed.seq));
    let role = match named.is_empty() {
        true => "It appears in",
        false => "It also involves",
    };
    let known: Vec<i64> = named.iter().map(|&(index, _)| index).collect();
    let polls = polls_by_pass(operations, witness);
    let of_pass = |index: &i64| polls.iter().any(|(_, polls)| polls.contains(index));
    let others = witness
        .iter()
        .filter(|index| !known.contains(index) && !of_pass(index));
    named.extend(others.map(|&index| (index, role)));
    let about = About::of(detail);
    let step = |(index, role): (i64, &str)| {
        let polls = polls.iter().find(|(pass, _)| *pass == index);
        let in_polls = match polls.map_or(0, |(_, polls)| polls.len()) {
            0 => String::new(),
            1 => ", in one poll".to_owned(),
            many => format!(", in {many} polls"),
        };
        let did = did(operations, index, &about);
        Step {
            says: format!("{role} {}{did}{in_polls}.", operations.name(index)),
            operations: vec![index],
        }
    };
    named.into_iter().map(step).collect()
}

/// The full reads of a witness, each with its polls.
fn polls_by_pass(operations: &Operations, witness: &[i64]) -> Vec<(i64, Vec<i64>)> {
    let index = |op| operations.history.op(op).index;
    let passes = polls_of_passes(operations.history).into_iter();
    let passes = passes.filter(|(pass, _)| witness.contains(&index(*pass)));
    passes
        .map(|(pass, polls)| (index(pass), polls.into_iter().map(index).collect()))
        .collect()
}

/// The maximum number of keys that a sentence lists, and of messages per key.
const LISTED: usize = 6;

/// The messages or the offset that a finding is about.
struct About {
    /// The keys; empty means all.
    keys: Vec<String>,
    /// The messages, each with its key if only that key counts.
    values: Vec<(Option<String>, String)>,
    offset: Option<i64>,
    /// The finding is about producers or group members, so their identity is included.
    who: bool,
}

impl About {
    fn of(detail: &Json) -> About {
        let fields = ["value", "values", "element", "duplicates", "skipped"];
        let named = fields.iter().filter_map(|field| detail.get(*field));
        let mut values = Vec::new();
        for named in named {
            match named {
                Json::Null => {}
                Json::Array(all) => values.extend(all.iter().map(|one| (None, in_words(one)))),
                one => values.push((None, in_words(one))),
            }
        }
        let mut keys: Vec<String> = detail.get("key").map(in_words).into_iter().collect();
        for pairs in ["visible", "missing"] {
            let pairs = detail.get(pairs).and_then(Json::as_array);
            for pair in pairs.into_iter().flatten() {
                let key = pair.get(0).map(in_words);
                values.extend(pair.get(1).map(|value| (key.clone(), in_words(value))));
                keys.extend(key);
            }
        }
        About {
            keys,
            values,
            offset: detail.get("offset").and_then(Json::as_i64),
            who: ["producer", "generation"]
                .iter()
                .any(|field| detail.get(*field).is_some()),
        }
    }

    /// What the steps of a cycle are about.
    fn of_cycle(steps: &[Json]) -> About {
        let key = |step: &Json| step.get("key").map(in_words);
        let named = steps.iter().flat_map(|step| {
            let values = ["value", "value'"].map(|field| step.get(field));
            let values = values.into_iter().flatten();
            values.map(move |value| (key(step), in_words(value)))
        });
        About {
            keys: steps.iter().filter_map(key).collect(),
            values: named.collect(),
            offset: None,
            who: false,
        }
    }

    fn names(&self, key: &str, value: &str) -> bool {
        let mut values = self.values.iter();
        values.any(|(of, known)| known == value && of.as_ref().is_none_or(|of| of == key))
    }

    fn is_of(&self, key: &str) -> bool {
        self.keys.is_empty() || self.keys.iter().any(|known| known == key)
    }
}

/// Describes what an operation did to the relevant keys. Of many messages, lists those nearest to
/// the finding.
fn did(operations: &Operations, index: i64, about: &About) -> String {
    let history = operations.history;
    let Some(op) = operations.op(index) else {
        return String::new();
    };
    let mut actions: Vec<(&str, KeyId, Vec<Record>)> = Vec::new();
    for run in history.runs(op) {
        let name = history.keys().name(run.key);
        if !about.is_of(name) {
            continue;
        }
        let verb = match run.kind {
            RunKind::Send => "sent",
            RunKind::Poll => "polled",
            RunKind::Append => "appended",
            RunKind::Read => "read",
            RunKind::Assign | RunKind::ReadUnknown => continue,
        };
        let records = history.records(run);
        // Merge a batch's per-message micro-ops, but keep separate reads of a list apart.
        let joins = matches!(run.kind, RunKind::Send | RunKind::Poll);
        let known = actions
            .iter_mut()
            .find(|(v, k, _)| (*v, *k) == (verb, run.key));
        match known.filter(|_| joins) {
            Some((.., all)) => all.extend(records),
            None if records.is_empty() && joins => {}
            None => actions.push((verb, run.key, records.to_vec())),
        }
    }
    let keys = actions.len();
    let actions = actions
        .into_iter()
        .take(LISTED)
        .map(|(verb, key, records)| {
            let name = history.keys().name(key);
            let shown = listed(operations, name, &records, about);
            let name = clip(name, 60);
            let messages = if records.len() == 1 {
                "message"
            } else {
                "messages"
            };
            match verb {
                "sent" => format!("sent {messages} {shown} to {name}"),
                "polled" => format!("polled {messages} {shown} from {name}"),
                "appended" => format!("appended {shown} to {name}"),
                _ => format!("{verb} {shown} from {name}"),
            }
        });
    let mut parts: Vec<String> = actions.collect();
    if keys > LISTED {
        parts.push(format!("and likewise for {} more keys", keys - LISTED));
    }
    parts.extend(sampled(operations, index, about));
    parts.extend(held(operations, index, about));
    parts.extend(committed(operations, index, about));
    parts.extend(crate::explain::topics::did(history, op));
    parts.extend(crate::explain::observed::did(history, op));
    if about.who {
        parts.extend(who(operations, op));
    }
    match parts.is_empty() {
        true => String::new(),
        false => format!(": it {}", parts.join("; ")),
    }
}

/// Describes the producer or group member behind an operation.
fn who(operations: &Operations, op: &Op) -> Option<String> {
    let detail = operations.history.detail(op)?;
    let text = |name: &str, text: &Option<String>| {
        let text = text.as_ref().map(|text| clip(text, 40));
        text.map(|text| format!("{name} {text}"))
    };
    let parts = [
        detail
            .producer
            .map(|(id, epoch)| format!("producer id {id} with epoch {epoch}")),
        text("member", &detail.member),
        detail.generation.map(|n| format!("generation {n}")),
        text("group", &detail.group),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    (!parts.is_empty()).then(|| format!("acted as {}", parts.join(", ")))
}

fn listed(operations: &Operations, key: &str, records: &[Record], about: &About) -> String {
    if records.is_empty() {
        return "nothing".to_owned();
    }
    let values = operations.history.values();
    let value = |record: &Record| clip(&message_value(&values.json(record.value)), 60);
    let named = |record: &Record| about.names(key, &in_words(&values.json(record.value)));
    let there = |record: &Record| about.offset.is_some() && record.offset() == about.offset;
    let place = records.iter().position(there);
    let place = place.or_else(|| records.iter().position(named));
    let last = records.len().saturating_sub(LISTED);
    let first = place.unwrap_or(0).saturating_sub(LISTED / 2).min(last);
    let shown = records.iter().skip(first).take(LISTED);
    let shown = shown.map(|record| match record.offset() {
        Some(offset) => format!("{} at offset {offset}", value(record)),
        None => value(record),
    });
    let mut shown: Vec<String> = shown.collect();
    if last > 0 {
        shown.push(format!("and {last} more"));
    }
    shown.join(", ")
}

/// Describes what an audited replica holds at the finding's offset.
fn held(operations: &Operations, index: i64, about: &About) -> Vec<String> {
    let history = operations.history;
    let audits = history.audits.iter().filter(|audit| {
        about.is_of(history.keys().name(audit.key)) && history.op(audit.op).index == index
    });
    let held = audits.map(|audit| {
        let value = |value| in_words(&history.values().json(value));
        let mut records = audit.records.iter();
        let asked = records.find(|record| {
            let key = history.keys().name(audit.key);
            Some(record.offset) == about.offset || about.names(key, &value(record.value))
        });
        let what = match (asked, about.offset) {
            (Some(record), _) => {
                let description = history.describe_record(record);
                let description = clip(&description, 68);
                let origin = match record.epoch {
                    ..0 => String::new(),
                    epoch => format!(", from leader epoch {epoch}"),
                };
                format!("holds {description} at offset {}{origin}", record.offset)
            }
            (None, Some(offset)) => format!("holds nothing at offset {offset}"),
            (None, None) => format!("holds {} messages", audit.records.len()),
        };
        format!("found that broker {} {what}", audit.broker)
    });
    held.take(LISTED).collect()
}

/// Describes the offsets that an operation committed, tried to commit, or fetched.
fn committed(operations: &Operations, index: i64, about: &About) -> Vec<String> {
    let history = operations.history;
    let Some(op) = operations.op(index) else {
        return Vec::new();
    };
    let verb = match (op.function, op.outcome) {
        (Function::FetchOffsets, _) => "fetched committed",
        (_, Outcome::Ok) => "committed",
        (_, Outcome::Fail) => "failed to commit",
        _ => "may have committed",
    };
    let entry = history.group_offsets.iter();
    let entry = entry.filter(|entry| history.op(entry.op).index == index);
    let entry = entry.flat_map(|entry| {
        let offsets = entry.offsets.iter();
        offsets.map(|&(key, offset)| (entry.group.as_str(), key, offset))
    });
    // Offsets committed as part of a transaction.
    let sent = history.detail(op).map(|detail| detail.offsets_to_commit());
    let sent = sent.into_iter().flatten();
    let all = entry.chain(sent.map(|(group, key, offset)| (group, key, Some(offset))));
    let of_key = all.filter(|&(_, key, _)| about.is_of(history.keys().name(key)));
    let says = of_key.map(|(group, key, offset)| {
        let offset = offset.map_or_else(|| "none".to_owned(), |offset| offset.to_string());
        let key = history.keys().name(key);
        format!(
            "{verb} offset {offset} of {key} for group {}",
            clip(group, 40)
        )
    });
    says.take(LISTED).collect()
}

/// Describes the result of a sample or a full read.
fn sampled(operations: &Operations, index: i64, about: &About) -> Vec<String> {
    let history = operations.history;
    let of_key = |id, of: checker_history::KeyId| {
        let op: &Op = history.op(id);
        op.index == index && about.is_of(history.keys().name(of))
    };
    let samples = history
        .samples
        .iter()
        .filter(|sample| of_key(sample.op, sample.key));
    let responses = samples.map(|sample| {
        let number = |name: &str, of: Option<i64>| of.map(|n| format!("{name} {n}"));
        let fields = [
            number(
                "log start offset",
                sample.log_start.filter(|&start| start > 0),
            ),
            number("high watermark", sample.high_watermark),
            number("last stable offset", sample.last_stable),
            number("leader", sample.leader.filter(|&leader| leader >= 0)),
            number("leader epoch", sample.epoch),
        ];
        let fields: Vec<_> = fields.into_iter().flatten().collect();
        let who = sample
            .asked
            .map_or_else(String::new, |broker| format!(" from broker {broker}"));
        format!("got a ListOffsets response{who} with {}", fields.join(", "))
    });
    let passes = history
        .drains
        .iter()
        .filter(|drain| of_key(drain.op, drain.key));
    let passes = passes.map(|drain| {
        format!(
            "made a final read from offset {} to {}",
            drain.from, drain.to
        )
    });
    responses.chain(passes).take(LISTED).collect()
}

/// The numbers in a field: one, or a list.
pub fn numbers(field: Option<&Json>) -> Vec<i64> {
    match field {
        Some(Json::Array(all)) => all.iter().filter_map(Json::as_i64).collect(),
        Some(one) => one.as_i64().into_iter().collect(),
        None => Vec::new(),
    }
}
