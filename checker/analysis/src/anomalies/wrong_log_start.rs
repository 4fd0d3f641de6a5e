//! `wrong-log-start`: a broker reports a log start offset above a message that should not have been
//! deleted.
//!
//! The message was acknowledged, or returned by an ok poll, before the log start offset was
//! requested. Consumers that start there skip it. The response does not show whether the message
//! can still be fetched. It is lost only if consumers request it and do not receive it, which
//! [`super::vanished`] and related anomalies cover. There is one finding per key, for the first
//! message that cannot have been [removed](crate::excuses::removal) by then.

use checker_history::{OpId, Outcome, Sample};
use serde_json::Value as Json;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search};
use crate::evidence::full_reads::FullReads;
use crate::evidence::presence::{known_since, proven_at};
use crate::excuses::Ruling;
use crate::excuses::removal::Removal;
use crate::facts::Message;
use crate::findings::losses::ProvenLosses;
use crate::findings::{Details, Findings, Repeats};
use crate::kind::Kind;
use crate::lookup::logs::samples;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, rule, source};
use crate::timeline::watermarks::ListOffsetsResponse;
use crate::wording::{fill, has};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "wrong-log-start",
    title: "Log start offset too high",
    meaning: "ListOffsets returned a log start offset beyond a message that should not have been \
              deleted. Consumers that start from the beginning skip that message.",
    cause: "The log start offset is reported before the log is loaded, or the oldest segments were \
            lost.",
    sketch: "ack at 0  ·  log start offset 460",
    rank: 100,
    describe: Describe::By(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "only retention and DeleteRecords advance the log start offset",
        source::DELETION,
    ),
    guarantee: Some(Guarantee::Watermarks),
    needs: &[
        Need::Acknowledgements,
        Need::ListOffsets,
        Need::LogStart,
        Need::KnownRetention,
    ],
    counted: Counted::Each(
        "log start offset skipped retained messages",
        "log start offsets skipped retained messages",
    ),
    ..InLogs::found_by(Search::Messages(find), recheck)
};

/// Finds log start offsets that are too high, ignoring messages already proven lost.
fn find(context: &Context, _: &FullReads, losses: &mut ProvenLosses, findings: &mut Findings) {
    let (facts, watermarks) = (context.facts, context.watermarks);
    let history = facts.history;
    for key in &facts.keys {
        let responses = watermarks.of(key.key);
        let Some(highest) = responses.log_start.filter(|&start| start > 0) else {
            continue;
        };
        let mut removal: Option<Removal> = None;
        let mut repeats = Repeats::of(Kind::WrongLogStart);
        let mut first: Option<(i64, &Message, &ListOffsetsResponse)> = None;
        for (number, message) in (0..).zip(&key.messages) {
            let offset = proven_at(facts, key, (number, message));
            let offset = offset.filter(|&it| it < highest && !losses.holds(key.key, number));
            let since = known_since(facts, message);
            let response = offset.and_then(|it| responses.begins_above(it, since));
            let Some((offset, response)) = offset.zip(response) else {
                continue;
            };
            removal.take_if(|it| it.at.seq != response.completed);
            let removal = removal.get_or_insert_with(|| {
                (context.excuses).removal_shown_by(key.key, response.sample.op, highest)
            });
            if repeats.counts(findings, removal.excuse(message, offset)) {
                continue;
            }
            let claim = context.excuses.of_message(key.key, message);
            let ruling = removal.of_message(number, Some(offset));
            let claim = claim.missed(response.completed).dismissed(ruling);
            if let Some(ruling @ Ruling::NotJudged(_)) = ruling {
                losses.unproven(key.key, number, ruling);
            }
            let is_lowest = first.is_none_or(|(lowest, ..)| offset < lowest);
            if !findings.dismisses(Kind::WrongLogStart, claim) && is_lowest {
                first = Some((offset, message, response));
            }
        }
        repeats.flush(findings);
        let Some((offset, message, response)) = first else {
            continue;
        };
        findings.add(Kind::WrongLogStart, key.key, || {
            let retention = context.excuses.retention(key.key, response.completed);
            let mut details = Details::new(history);
            if let Some(limit) = retention.and_then(|limits| limits.time) {
                let sent = message
                    .writer()
                    .map_or(-1, |it| history.op(it).invoked.time);
                let now = history.op(response.sample.op).completed.time;
                details = details.json("age", now - sent).json("retention", limit);
            }
            if let Some(bytes) = retention.and_then(|limits| limits.bytes) {
                details = details.json("retention-bytes", bytes);
            }
            if let Some(before) = responses.requested_below(response.completed) {
                details = details.json("requested", before);
            }
            details
                .key(key.key)
                .value(message.value)
                .offset(offset)
                .json("log-start", response.sample.log_start)
                .json("epoch", response.sample.epoch)
                .asked(response.sample.asked)
                .writer(message.writer())
                .reader(message.first_reader())
                .op(Some(response.sample.op))
        });
    }
}

/// Confirms that the message was known before a response put the log start offset above it.
fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let seen = raw.message(finding)?;
    let offset = integer(finding, "offset").ok_or("it had an offset")?;
    let op = raw.op(finding, "op").ok_or("ListOffsets was sent")?;
    let all = || seen.sends.iter().chain(&seen.polls);
    // The acknowledgement may have had no offset.
    let known = |&(id, at): &(OpId, Option<i64>)| {
        let by = raw.history.op(id);
        by.precedes(op) && (at == Some(offset) || at.is_none() && by.outcome == Outcome::Ok)
    };
    require(all().any(known), "it was there before")?;
    require(all().any(|&(_, at)| at == Some(offset)), "it stood there")?;
    let above = |sample: &Sample| sample.log_start.is_some_and(|start| start > offset);
    require(
        samples(raw, op, finding).any(above),
        "the log start offset is beyond it",
    )
}

fn describe(witness: &Json) -> String {
    let start = "{message} was in the log, and afterwards ListOffsets on broker {asked} (operation \
                 {op}) returned log start offset {log-start} for {key}, although";
    let although = if has(witness, "age") && has(witness, "retention") {
        "the message was {age:duration} old and retention.ms is {retention:duration}."
    } else if has(witness, "requested") {
        "DeleteRecords covered only offsets below {requested}."
    } else if has(witness, "retention-bytes") {
        "the rest of the log was smaller than retention.bytes ({retention-bytes})."
    } else {
        "nothing should have been deleted."
    };
    fill(witness, &[start, although].join(" "))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::forbidden;
    use crate::testing::{names, own};

    fn script(settings: &str, full_read: &str) -> Findings<'static> {
        own(&format!(
            r#"{{"process":"sampler","type":"ok","f":"config","value":{settings}}}
            0 ok send x=1@0 x=2@1
            1 ok poll x:1@0,2@1
            sample x start=0 hw=2 epoch=1 asked=1
            sample x start=1 hw=2 epoch=2 asked=2
            2> drain
            {full_read}"#
        ))
    }

    #[test]
    fn the_log_start_offset_rises_without_deletion() {
        let settings = r#"{"topic-config":{}}"#;
        // A consumer that starts there never fetches the earlier records; one that does may get
        // them.
        for full_read in [
            "2 ok poll x:2@1\n2< ok drain x=1..2",
            "2 ok poll x:1@0,2@1\n2< ok drain x=0..2",
        ] {
            let findings = script(settings, full_read);
            assert_eq!(names(&findings), ["wrong-log-start"]);
            let found = &findings.get(Kind::WrongLogStart).expect("found").listed;
            assert_eq!(found.len(), 1);
            let found = &found[0].details();
            assert_eq!(
                (&found["value"], &found["log-start"]),
                (&json!(1), &json!(1))
            );
        }
        let asked_for = script(settings, "2 ok poll x:2@1\n2< ok drain x=0..2");
        assert_eq!(names(&asked_for), ["vanished"]);
    }

    #[test]
    fn an_acknowledgement_without_an_offset_proves_existence() {
        let history = checker_history::script::script(
            r#"{"process":"sampler","type":"ok","f":"config","value":{"topic-config":{}}}
            0 ok send x=1 x=2
            sample x start=1 hw=2 epoch=2 asked=2
            1 ok poll x:1@0,2@1"#,
        );
        assert!(forbidden(&history).contains(&"wrong-log-start"));
    }

    /// Messages at offsets 0 to 2, then `deletion`, and a log that starts at `start`.
    fn after_deletion(deletion: &str, start: usize, from: usize) -> Findings<'static> {
        let read = ["1@0", "2@1", "3@2"][start..].join(",");
        own(&format!(
            r#"{{"process":"sampler","type":"ok","f":"config","value":{{"topic-config":{{}}}}}}
            0 ok send x=1@0 x=2@1 x=3@2
            {deletion}
            sample x start={start} hw=3 epoch=1 asked=1
            2> drain
            2 ok poll x:{read}
            2< ok drain x={from}..3"#
        ))
    }

    fn deletion(types: &[&str], key: &str, before: i64) -> String {
        let value = json!({"key": key, "before": before});
        let event = |it| json!({"process": 7, "type": it, "f": "delete-records", "value": value});
        Vec::from_iter(types.iter().map(|it| event(it).to_string())).join("\n")
    }

    #[test]
    fn a_request_excuses_exactly_the_records_below_its_offset() {
        for types in [&["invoke", "ok"][..], &["invoke", "info"], &["invoke"]] {
            let deletion = deletion(types, "x", 1);
            // It need not take effect, unless it was acknowledged.
            for start in [0, 1] {
                let findings = after_deletion(&deletion, start, 0);
                let is_back = start == 0 && types.contains(&"ok");
                assert_eq!(
                    names(&findings),
                    is_back.then_some("log-start-regression").as_slice()
                );
            }
            let lost = after_deletion(&deletion, 2, 0);
            assert_eq!(names(&lost), ["vanished"]);
            assert_eq!(lost.total(Kind::Vanished), 1);
            let skipped = after_deletion(&deletion, 2, 2);
            let found = &skipped.get(Kind::WrongLogStart).expect("found").listed[0].details();
            assert_eq!(
                (&found["offset"], &found["requested"]),
                (&json!(1), &json!(1))
            );
        }
    }

    #[test]
    fn a_request_that_failed_or_was_for_another_key_excuses_nothing() {
        let failed = deletion(&["invoke", "fail"], "x", 1);
        for deletion in [failed, deletion(&["invoke", "ok"], "y", 1)] {
            assert_eq!(names(&after_deletion(&deletion, 1, 0)), ["vanished"]);
        }
    }

    #[test]
    fn a_request_does_not_excuse_an_earlier_log_start_offset() {
        let request = deletion(&["invoke", "ok"], "x", 1);
        let late = format!("sample x start=1 hw=3 epoch=1 asked=1\n{request}");
        let found = names(&after_deletion(&late, 1, 0));
        assert_eq!(found, ["wrong-log-start", "unseen"]);
    }

    #[test]
    fn a_request_without_an_offset_excuses_any_log_start_offset() {
        let vague = r#"{"process":7,"type":"ok","f":"delete-records","value":"x"}"#;
        assert!(names(&after_deletion(vague, 2, 0)).is_empty());
    }

    #[test]
    fn deletion_excuses_any_log_start_offset() {
        for settings in ["{}", r#"{"topic-config":{"retention.ms":0}}"#] {
            let findings = script(settings, "2 ok poll x:2@1\n2< ok drain x=1..2");
            assert!(names(&findings).is_empty(), "{:?}", names(&findings));
        }
    }

    #[test]
    fn retention_bytes_leaves_at_least_that_much() {
        // A record takes up to 300 bytes, so two must stay.
        let found = |pending: &str, start: u8| {
            let settings = json!({"topic-config": {"retention.bytes": 600}, "size": [100, 100]});
            names(&own(&format!(
                r#"{{"process":"sampler","type":"ok","f":"config","value":{settings}}}
                0 ok send x=1@0 x=2@1 x=3@2
                1 ok poll x:1@0,2@1,3@2
                {pending}
                sample x start={start} hw=3 epoch=1 asked=1
                0 ok send x=4@3 x=5@4
                1 ok poll x:4@3,5@4"#
            )))
        };
        assert_eq!(found("", 1), [""; 0]);
        assert_eq!(found("", 2), ["wrong-log-start"]);
        assert_eq!(found("2 info send x=9", 2), [""; 0]);
        assert_eq!(found("2 info send x=9", 3), ["wrong-log-start"]);
    }
}
