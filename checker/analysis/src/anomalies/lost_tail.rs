//! `lost-tail`: the log ends at or before a message that was acknowledged or read, and consumers no
//! longer receive it.
//!
//! A message that no consumer tried to fetch is not lost. Nor is one that was delivered since the
//! last full read began, whatever the high watermark. If reported high watermarks lag
//! ([`crate::evidence::reported_watermarks`]), a consumer must have polled past the last record and
//! received nothing.
//!
//! The end of the log is the high watermark that the leader with the highest epoch reports after
//! the key's last full read, when writes have stopped. Of several such responses the highest
//! counts. A history without a full read of the key was cut short, and proves nothing. If all
//! brokers restarted and that epoch was never seen again, later responses do not come from deposed
//! leaders: the logs have lost the epoch, and their highest epoch counts. Earlier reads of the
//! message do not matter, which distinguishes a lost tail from a slow one. If acknowledgements do
//! not wait for the high watermark, it may lag behind writes made during and after that full read.
//! It may lag behind any of them if the cluster did not recover, because it stands still while the
//! ISR is below `min.insync.replicas` (KIP-966).

use std::cell::LazyCell;

use checker_history::{Acks, KeyId, OpId, Outcome};

use super::lost_write;
use super::shared::observed;
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::evidence::full_reads::{FullRead, FullReads, UNPROVEN};
use crate::evidence::survivors::Survivors;
use crate::facts::{Message, NONE};
use crate::findings::losses::ProvenLosses;
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::lookup::logs::samples;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, rule, source};
use crate::timeline::watermarks::{ListOffsetsResponse, Watermarks};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "lost-tail",
    title: "Lost tails",
    meaning: "The log ends before a message that was acknowledged or polled, so its tail was \
              truncated.",
    cause: "The end of the log was dropped in a restart or a failover.",
    sketch: "ack … 7 8 9  ·  log ends at 7",
    rank: 30,
    describe: Describe::As(
        "{message} was acknowledged or polled, but the log ends at offset {end}.",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "the log never ends before an acknowledged or polled message",
        source::DESIGN,
    ),
    exceptions: lost_write::EXCEPTIONS,
    guarantee: Some(Guarantee::Durability),
    tags: &[Tag::Loss],
    needs: &[
        Need::Acknowledgements,
        Need::FullRead,
        Need::ListOffsets,
        Need::KnownLeader,
    ],
    counted: Counted::Each(
        "acknowledged message was lost",
        "acknowledged messages were lost",
    ),
    ..InLogs::found_by(Search::Messages(find), recheck)
};

/// Finds messages beyond the end of their log.
fn find(
    context: &Context,
    full_reads: &FullReads,
    losses: &mut ProvenLosses,
    findings: &mut Findings,
) {
    let (facts, watermarks, ends) = (context.facts, context.watermarks, context.ends);
    let has_not_recovered = observed::failed_recoveries(facts.history).next().is_some();
    let may_be_uncommitted = facts.acks != Acks::All && has_not_recovered;
    let has_any_lag = LazyCell::new(|| facts.keys.iter().any(|key| ends.lag(key.key)));
    for key in &facts.keys {
        let final_end = final_end(key.key, full_reads, watermarks);
        let Some(((response, end), full_read)) = final_end.zip(last_full_read(key.key, full_reads))
        else {
            continue;
        };
        let survivors = Survivors::new(facts, key, watermarks.of(key.key), full_reads.of(key.key));
        let was_read = key.messages.iter().any(Message::read);
        for (number, message) in key.messages.iter().enumerate() {
            let number = number as u32;
            let first = key.first(message);
            if first == NONE || full_reads.proven_at(key.key, number) == UNPROVEN {
                continue;
            }
            let offset = key.log.offsets.at(first);
            let latest = match facts.acks {
                Acks::All => response.invoked,
                Acks::Leader | Acks::Nobody => full_read.invoked,
            };
            if offset < end || full_reads.proven_at(key.key, number) > latest {
                continue;
            }
            let was_covered = watermarks.of(key.key).highest_watermark > Some(offset);
            if may_be_uncommitted && !was_covered && !message.read() {
                continue;
            }
            // A read that gave up below the reported end never asked for what lies beyond it.
            let detail = facts.history.detail(facts.history.op(full_read.drain.op));
            let gave_up = detail.is_some_and(|it| it.error.is_some()) && full_read.drain.to < end;
            // Only a read can show a lag, so an unreadable partition is judged by the others.
            let is_unreadable = gave_up && !was_read;
            let may_lag = ends.lag(key.key) || is_unreadable && !was_covered && *has_any_lag;
            let was_fetched = full_read.asked_on && !gave_up || !may_lag;
            if !was_fetched || ends.delivered_since(full_read.invoked, key.key, number) {
                continue;
            }
            // The log start offset takes a request of its own, which may fail alone.
            let sample = response.sample;
            let excuses = context.excuses;
            let removal = match sample.log_start {
                Some(start) => excuses.removal_shown_by(key.key, sample.op, start),
                None => excuses.removal(key.key, facts.history.op(sample.op).completed),
            };
            let may_be_deleted = sample.log_start.is_none_or(|start| offset < start);
            let deleted = may_be_deleted.then(|| removal.of_deleted(message, offset));
            let has_reset = removal.deleted_below() > full_read.drain.from;
            let may_be_skipped = || context.excuses.of_reset().filter(|_| has_reset);
            let claim = context.excuses.of_message(key.key, message);
            let claim = match deleted.flatten().or_else(may_be_skipped) {
                Some(ruling) => claim.at(offset).dismissed(Some(ruling)),
                None => context.excuses.of_lost(claim),
            };
            let claim = claim.missed(response.completed);
            let claim = excuses.beside_survivors(claim, number, &survivors);
            let ruling = findings.add(Kind::LostTail, claim, || {
                Details::new(facts.history)
                    .key(key.key)
                    .value(message.value)
                    .offset(offset)
                    .json("end", end)
                    .json("epoch", response.sample.epoch)
                    .writer(message.writer())
                    .reader(message.first_reader())
                    .op(Some(response.sample.op))
            });
            losses.missed(&claim, number, ruling);
        }
    }
}

fn last_full_read(key: KeyId, full_reads: &FullReads) -> Option<&FullRead> {
    full_reads
        .of(key)
        .iter()
        .max_by_key(|full_read| full_read.completed)
}

/// The high watermark after the last full read, and the response that reports it.
pub fn final_end<'w>(
    key: KeyId,
    full_reads: &FullReads,
    watermarks: &'w Watermarks,
) -> Option<(&'w ListOffsetsResponse, i64)> {
    let last_full_read = last_full_read(key, full_reads)?.completed;
    let responses = watermarks.of(key);
    let mut highest = responses.highest_term?;
    let forgotten = responses.restarted.is_some_and(|restart| {
        let mut since = responses
            .answers
            .iter()
            .filter(|response| response.invoked > restart);
        restart < last_full_read && since.all(|response| response.term != Some(highest))
    });
    if forgotten {
        let after = responses
            .answers
            .iter()
            .filter(|response| response.invoked > last_full_read);
        highest = after.filter_map(|response| response.term).max()?;
    }
    responses
        .answers
        .iter()
        .filter(|response| response.invoked > last_full_read && response.term == Some(highest))
        .filter(|response| !response.is_of_follower())
        .filter_map(|response| response.sample.high_watermark.map(|end| (response, end)))
        .max_by_key(|&(response, end)| (end, response.sample.log_start.is_some()))
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let seen = raw.message(finding)?;
    let read_ok = |&(id, _): &(_, _)| raw.history.op(id).outcome == Outcome::Ok;
    let (offset, end) = (integer(finding, "offset"), integer(finding, "end"));
    require(offset.is_some() && end <= offset, "the end is not above it")?;
    let op = raw.op(finding, "op").ok_or("ListOffsets was sent")?;
    let reported = samples(raw, op, finding).any(|sample| sample.high_watermark == end);
    require(reported, "the response says so")?;
    let later = |&(id, _): &(OpId, _)| op.precedes(raw.history.op(id));
    let mut delivered = seen.polls.iter().filter(|poll| read_ok(poll));
    require(!delivered.any(later), "no consumer polled it after that")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn the_log_ends_too_early() {
        let findings = own("
            0 ok send x=1@0 x=2@1 x=3@2
            9 ok poll x:1@0,2@1
            1> drain
            1 ok poll x:1@0
            1< ok drain x=0..1
            sample x hw=1 epoch=7 asked=2
        ");
        let found = &findings.get(Kind::LostTail).expect("found").listed;
        assert_eq!(found.len(), 2, "one was read before, one never");
        assert_eq!(
            (&found[0].details()["value"], &found[0].details()["end"]),
            (&json!(2), &json!(1))
        );
        assert_eq!(found[1].details()["value"], json!(3));
        assert_eq!(findings.total(Kind::Unseen), 0);
    }

    #[test]
    fn a_delivered_message_is_not_lost_whatever_the_watermark() {
        let findings = own("
            0 ok send x=1@0 x=2@1
            sample x hw=1 epoch=0 asked=1
            1> drain
            1 ok poll x:1@0,2@1
            1< ok drain x=0..1
            sample x hw=1 epoch=0 asked=1
        ");
        assert_eq!(names(&findings), ["stale-watermark"]);
    }

    #[test]
    fn with_lagging_watermarks_a_consumer_must_poll_past_the_end() {
        for (asks, found) in [("", "unseen"), ("1 ok poll x:", "lost-tail")] {
            let findings = own(&format!(
                "
                0 ok send x=1@0 x=2@1
                sample x hw=1 epoch=0 asked=1
                2 ok poll x:1@0,2@1
                0 ok send x=3@2
                1> drain
                1 ok poll x:1@0,2@1
                {asks}
                1< ok drain x=0..2
                sample x hw=2 epoch=0 asked=1
            "
            ));
            assert!(names(&findings).contains(&found), "{:?}", names(&findings));
            assert_eq!(names(&findings).len(), 2, "{:?}", names(&findings));
        }
    }

    #[test]
    fn with_lagging_watermarks_a_read_that_gave_up_must_have_reached_the_end() {
        for (polled, to, lost) in [("", 0, 0), ("1 ok poll x:1@0", 1, 1)] {
            let findings = own(&format!(
                r#"
                0 ok send x=1@0 x=2@1
                sample x hw=1 epoch=0 asked=1
                2 ok poll x:1@0,2@1
                1> drain
                {polled}
                1 ok poll x:
                {{"process":1,"type":"ok","f":"drain","value":{{"x":[0,{to}]}},"error":{{"code":"_SHORT"}}}}
                sample x hw=1 epoch=0 asked=1
            "#
            ));
            assert_eq!(findings.total(Kind::LostTail), lost);
        }
    }

    #[test]
    fn an_unreadable_partition_proves_no_loss_if_the_watermarks_of_others_lag() {
        for (other_watermark, earlier_watermark, poll, lost) in [
            (1, 1, "", 0),
            (2, 1, "", 1),
            (1, 2, "", 1),
            (1, 1, "3 ok poll x:1@0", 1),
        ] {
            let findings = own(&format!(
                r#"
                0 ok send x=1@0 x=2@1 y=3@0 y=4@1
                sample x hw={earlier_watermark} epoch=0 asked=1
                sample y hw={other_watermark} epoch=0 asked=1
                2 ok poll y:3@0,4@1
                {poll}
                1> drain
                1 ok poll x:
                {{"process":1,"type":"ok","f":"drain","value":{{"x":[0,0]}},"error":{{"code":"_SHORT"}}}}
                sample x hw=1 epoch=0 asked=1
            "#
            ));
            assert_eq!(findings.total(Kind::LostTail), lost);
            assert_eq!(findings.total(Kind::Unseen) == 2, lost == 0);
        }
    }

    #[test]
    fn a_log_that_is_empty_after_the_restart_has_forgotten_its_epochs() {
        let findings = own(r#"
            0 ok send x=1@0 x=2@1
            sample x hw=2 epoch=3 asked=1
            1> drain
            1 ok poll x:1@0,2@1
            1< ok drain x=0..2
            {"process":"sampler","type":"ok","f":"phase","value":"restart"}
            2> drain
            2< ok drain x=0..0
            sample x hw=0 epoch=0 asked=1
        "#);
        assert_eq!(findings.total(Kind::LostTail), 2);
    }

    #[test]
    fn slow_is_not_lost() {
        // No full read completed; then a deposed leader responds; then the current one.
        for samples in [
            "",
            "sample x hw=1 epoch=6 asked=1\n            sample x hw=3 epoch=7 asked=2",
        ] {
            let findings = own(&format!(
                "
            0 ok send x=1@0 x=2@1 x=3@2
            1> drain
            1 ok poll x:1@0
            1< {}
            {samples}
            ",
                if samples.is_empty() {
                    "info drain"
                } else {
                    "ok drain x=0..1"
                }
            ));
            assert_eq!(names(&findings), ["unseen"], "{samples}");
        }
    }

    /// Counts the lost messages when the last full read skips offset 1, and `responses` follow it.
    fn lost_with_retention(retention_ms: &str, responses: &str) -> u64 {
        let config = json!({"process": "sampler", "type": "ok", "f": "config",
            "value": {"topic-config": {"retention.ms": retention_ms}}});
        let findings = own(&format!(
            "
            {config}
            0 ok send x=1@0 x=2@1 x=3@2
            1 ok poll x:1@0,2@1,3@2
            sample x hw=1 start=0 epoch=1 leader=1 asked=1
            2> drain
            2 ok poll x:3@2
            2 ok poll
            2< ok drain x=0..3
            {responses}"
        ));
        findings.total(Kind::LostTail)
    }

    #[test]
    fn a_message_that_retention_has_deleted_is_no_lost_tail() {
        for (start, lost) in [(1, 1), (2, 0)] {
            let response = format!("sample x hw=1 start={start} epoch=1 leader=1 asked=1");
            assert_eq!(lost_with_retention("1", &response), lost, "{start}");
        }
    }

    #[test]
    fn a_last_response_without_a_log_start_does_not_undo_a_deletion() {
        for (retention, start, lost) in [("1", 2, 0), ("1", 1, 1), ("-1", 2, 1)] {
            let responses = format!(
                "sample x hw=1 start={start} epoch=1 leader=1 asked=1
                sample x hw=1 epoch=1 leader=1 asked=1"
            );
            let found = lost_with_retention(retention, &responses);
            assert_eq!(found, lost, "{retention} {start}");
        }
    }

    #[test]
    fn without_its_own_log_start_the_final_response_depends_on_a_later_one() {
        for (retention, start, lost) in [
            ("1", "start=2", 0),
            ("1", "start=0", 1),
            ("1", "", 0),
            ("-1", "", 1),
        ] {
            let responses = format!(
                "sample x hw=1 epoch=1 leader=1 asked=1
                sample x hw=0 {start} epoch=1 leader=1 asked=1"
            );
            let found = lost_with_retention(retention, &responses);
            assert_eq!(found, lost, "{retention} {start}");
        }
    }
}
