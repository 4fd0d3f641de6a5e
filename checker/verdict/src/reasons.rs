//! The causes behind a verdict, as far as the history shows them. These clauses follow the count of
//! findings in the verdict's sentence.

use std::collections::{BTreeMap, BTreeSet};

use checker_analysis::definition::Tag;
use checker_analysis::facts::{Facts, KeyFacts, Message, NONE};
use checker_analysis::{Evidence, Findings, Kind};
use checker_base::text::{clip, duration, in_words, moment};
use checker_history::observation::{RECOVERED, THROTTLED, THROTTLED_CODE};
use checker_history::{Function, History, Op, Outcome};
use serde_json::Value as Json;

use crate::phrase::grouped;

/// The maximum number of characters quoted from a client's or the test bed's message.
const QUOTED: usize = 300;
/// Throttling for less than this in total does not explain a stall.
const THROTTLING_THAT_EXPLAINS_MS: i64 = 5_000;

/// `1 message`, or `1,200 messages`. Unlike the report's thin space, a comma makes no second word.
pub(super) fn plural(count: u64, one: &str, many: &str) -> String {
    format!("{} {}", grouped(count), if count == 1 { one } else { many })
}

/// The cause of message loss, if it is evident.
pub(super) fn of_loss(facts: &Facts, findings: &Findings, evidence: &Evidence) -> Option<String> {
    if findings.get(Kind::LostPartition).is_some() {
        let mut recoveries = facts.history.observed(RECOVERED);
        let gone = recoveries.find(|one| one.value.get("unknown-partitions").is_some());
        return Some(match gone {
            Some(recovery) => clip(recovery.message(), QUOTED),
            None => "their partitions no longer exist".to_owned(),
        });
    }
    Kind::tagged(Tag::Loss).find_map(|kind| findings.get(kind))?;
    let lost = |key: &KeyFacts, number, _: &Message| evidence.claims.holds(key.key, number);
    let passed = below_log_start(facts, lost);
    (passed > 0).then(|| {
        let them = match passed == evidence.claims.len() as u64 {
            true => "them".to_owned(),
            false => format!("{} of them", grouped(passed)),
        };
        format!("the log start offset moved past {them}, but no deletion explains their loss")
    })
}

/// Counts the chosen messages below their log start offset.
fn below_log_start(facts: &Facts, chosen: impl Fn(&KeyFacts, u32, &Message) -> bool) -> u64 {
    let of_key = |key: &KeyFacts| {
        let Some(start @ 1..) = facts.timeline.watermarks.of(key.key).log_start else {
            return 0;
        };
        let messages = (0..).zip(&key.messages);
        let below = messages.filter(|&(number, message)| {
            let last = key.last(message);
            last != NONE && key.log.offsets.at(last) < start && chosen(key, number, message)
        });
        below.count() as u64
    };
    facts.keys.iter().map(of_key).sum()
}

/// The cause of a stall, quoted from the client or observer that saw it.
pub(super) fn of_stall(facts: &Facts, findings: &Findings) -> Option<String> {
    let observed = |kind: Kind| {
        let first = findings.get(kind)?.listed.first()?;
        Some(clip(first.message.as_ref()?, QUOTED))
    };
    let unread = [Kind::Unseen, Kind::IncompleteRead].map(|kind| findings.get(kind));
    let of_consumers = || {
        unread.iter().flatten().next()?;
        let history = facts.history;
        // librdkafka skips a corrupt batch, and can then be out of range. That hides the cause.
        let is_reset = |op: &Op| {
            history
                .error(op)
                .is_some_and(|it| it["code"] == "_AUTO_OFFSET_RESET")
        };
        let of_polls = |with_resets: bool| {
            most_frequent_error(history, "consumer", |op| {
                op.function == Function::Poll && (with_resets || !is_reset(op))
            })
        };
        open_transaction(facts)
            .or_else(|| of_polls(false))
            .or_else(|| {
                let mut passes = history.drains.iter().map(|pass| history.op(pass.op));
                let error = passes.find_map(|op| history.error(op))?;
                Some(clip(error.get("message")?.as_str()?, QUOTED))
            })
            .or_else(|| of_polls(true))
    };
    observed(Kind::BrokerUnavailable)
        .or_else(|| observed(Kind::BrokerExit))
        .or_else(|| observed(Kind::NotWhole))
        .or_else(|| observed(Kind::ClientStalled))
        .or_else(of_consumers)
        .or_else(|| observed(Kind::WritesBlocked))
        .or_else(|| of_failed_sends(facts.history))
}

/// Reports a last stable offset that still hides acknowledged messages at the end of the run.
fn open_transaction(facts: &Facts) -> Option<String> {
    let history = facts.history;
    facts.keys.iter().find_map(|key| {
        let all = facts.timeline.watermarks.of(key.key).answers.iter().rev();
        let newest_first = all.filter(|response| !response.is_of_follower());
        let last = newest_first.clone().next()?.sample;
        let (stable, end) = last.last_stable.zip(last.high_watermark)?;
        let held_back = |message: &Message| {
            let first = key.first(message);
            message.acknowledged() && first != NONE && key.log.offsets.at(first) >= stable
        };
        if stable >= end || history.reads_uncommitted() || !key.messages.iter().any(held_back) {
            return None;
        }
        let same = newest_first.take_while(|response| response.sample.last_stable == Some(stable));
        let time = |op| history.op(op).completed.time;
        let since = time(same.last()?.sample.op);
        let stayed = match time(last.op) - since {
            lasted if lasted > 0 && since >= 0 => {
                format!("stayed at {stable} from {} on", moment(since))
            }
            _ => format!("is {stable}"),
        };
        Some(format!(
            "the last stable offset of {} {stayed}, below the high watermark {end}, so an open \
             transaction blocks read_committed consumers",
            clip(history.keys().name(key.key), QUOTED)
        ))
    })
}

/// The most frequent error of producers.
pub(super) fn of_failed_sends(history: &History) -> Option<String> {
    most_frequent_error(history, "producer", |op| {
        matches!(op.function, Function::Send | Function::Txn) && op.outcome != Outcome::Ok
    })
}

/// The most frequent error of any client.
pub(super) fn of_failed_operations(history: &History) -> Option<String> {
    most_frequent_error(history, "client", |op| {
        let attaches = matches!(op.function, Function::Assign | Function::Subscribe);
        (op.function.is_data() || attaches) && op.outcome != Outcome::Ok
    })
}

fn most_frequent_error(
    history: &History,
    whose: &str,
    chosen: impl Fn(&Op) -> bool,
) -> Option<String> {
    // Most operations share their detail, so each error is formatted once.
    let mut by_detail: BTreeMap<u32, (u64, &Json)> = BTreeMap::new();
    let ops = history.ops().iter();
    for op in ops.filter(|op| chosen(op) && !history.aborted_on_purpose(op)) {
        if let Some(error) = history.error(op) {
            by_detail.entry(op.detail).or_insert((0, error)).0 += 1;
        }
    }
    let mut by_text: BTreeMap<String, u64> = BTreeMap::new();
    for (count, error) in by_detail.into_values() {
        let text = |field: &str| error.get(field).and_then(Json::as_str);
        let text = match (text("code"), text("message")) {
            (Some(code), Some(message)) => format!("{code}: {message}"),
            (Some(one), None) | (None, Some(one)) => one.to_owned(),
            (None, None) => in_words(error),
        };
        *by_text.entry(text).or_default() += count;
    }
    let (text, count) = by_text.into_iter().max_by_key(|&(_, count)| count)?;
    Some(format!(
        "the most frequent {whose} error, in {}, was {}",
        plural(count, "operation", "operations"),
        clip(text.trim_end_matches('.'), QUOTED)
    ))
}

/// Reports that brokers throttled the clients, if they did.
pub(super) fn throttling(history: &History) -> Option<String> {
    let all = || history.observed(THROTTLED);
    let apis: BTreeSet<&str> = all().filter_map(|one| one.value["api"].as_str()).collect();
    let longest = all().filter_map(|one| one.value["throttle-time-ms"].as_i64());
    Some(format!(
        "the cluster throttled {} requests for up to {}, because of a quota",
        Vec::from_iter(apis).join(" and "),
        duration(longest.max()?.saturating_mul(1_000_000))
    ))
}

/// Whether a quota explains all findings of that kind, so that they are not the broker's fault.
pub(super) fn is_throttled(history: &History, kind: Kind) -> bool {
    let for_long = |api: &str, since: u32| {
        let all = history.observed(THROTTLED);
        let all = all.filter(|one| one.value["api"] == api && one.op.completed.seq > since);
        let times = all.filter_map(|one| one.value["throttle-time-ms"].as_i64());
        times.fold(0, i64::saturating_add) >= THROTTLING_THAT_EXPLAINS_MS
    };
    match kind {
        Kind::Unseen if history.drains.is_empty() => for_long("Fetch", 0),
        Kind::Unseen | Kind::IncompleteRead => {
            let passes = history.drains.iter().map(|pass| history.op(pass.op));
            let mut errors = passes.filter_map(|op| history.error(op)).peekable();
            errors.peek().is_some()
                && errors.all(|error| error["code"] == THROTTLED_CODE)
                && for_long("Fetch", 0)
        }
        Kind::NotWhole => {
            let all = history.observed(RECOVERED);
            let mut failed = all.filter(|one| one.op.outcome == Outcome::Fail);
            failed.all(|one| one.value["throttled"] == true) && for_long("Produce", 0)
        }
        Kind::WritesBlocked => for_long("Produce", 0),
        Kind::NotRecovered => for_long("Produce", history.nemesis.last().map_or(0, |it| it.at.seq)),
        _ => false,
    }
}
