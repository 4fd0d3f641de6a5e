//! `wrong-out-of-range`: a leader responded with OFFSET_OUT_OF_RANGE for an offset within its log.
//!
//! The offset is at most a high watermark that this leader, or an earlier one, had reported before
//! the request, and cannot have been [removed](crate::excuses::removal). The broker is known to
//! have been the leader by the request's leader epoch, or by its responses on either side. There is
//! one finding for each key and leader.

use std::collections::BTreeSet;

use super::shared::read_witnesses::EXCEPTIONS;
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search};
use crate::facts::random_reads::Read;
use crate::findings::{Claim, Details, Findings};
use crate::kind::Kind;
use crate::lookup::logs::samples;
use crate::lookup::reads::raw_read;
use crate::lookup::{Confirmed, Listed, Lookup, require};
use crate::need::Need;
use crate::promise::{Allowed, rule};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "wrong-out-of-range",
    title: "Retained offset out of range",
    meaning: "A leader responded with OFFSET_OUT_OF_RANGE for an offset between its log start \
              offset and its high watermark. Consumers then skip or repeat records.",
    cause: "A new leader serves fetches before it knows its older or remote segments.",
    sketch: "log from 0 to 9  ·  fetch 4: out of range",
    rank: 293,
    describe: Describe::As(
        "a fetch from offset {offset} of {key} got OFFSET_OUT_OF_RANGE, although the high \
         watermark had reached {high-watermark} and nothing there was due for deletion \
         (Fetch{request}).",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "only an offset outside the log is out of range",
        "Kafka protocol guide, error OFFSET_OUT_OF_RANGE; KIP-392",
    ),
    exceptions: EXCEPTIONS,
    counted: Counted::Each(
        "leader called a retained offset out of range",
        "leaders called a retained offset out of range",
    ),
    needs: &[Need::Fetches],
    ..InLogs::found_by(Search::Alone(find), recheck)
};

const ERROR: &str = "OFFSET_OUT_OF_RANGE";

fn find(context: &Context, findings: &mut Findings) {
    let history = context.facts.history;
    let is_refused = |fetch: &&Read| {
        let error = history
            .detail(history.op(fetch.op))
            .and_then(|it| it.error.as_ref());
        error.is_some_and(|it| it["code"] == ERROR)
    };
    let mut reported = BTreeSet::new();
    for fetch in context
        .facts
        .random_reads()
        .fetches
        .iter()
        .filter(is_refused)
    {
        let op = history.op(fetch.op);
        let offset = fetch.value.at;
        let Some(term) = context.serving_term(fetch) else {
            continue;
        };
        let responses = context.watermarks.of(fetch.key);
        let mut earlier = responses
            .answers
            .iter()
            .take_while(|it| it.completed < op.invoked.seq);
        let Some(committed) = earlier.find(|it| {
            it.term.is_some_and(|it| it <= term) && it.sample.high_watermark >= Some(offset)
        }) else {
            continue;
        };
        // A log start offset that is too high is a finding of its own.
        let next = responses.next_with_log_start(term, op.completed.seq);
        let reported_start = next.and_then(|it| it.sample.log_start).unwrap_or(0);
        let start = context.removal_for(fetch).bound().max(reported_start);
        if offset < start || !reported.insert((fetch.key, term)) {
            continue;
        }
        let claim = Claim::from(fetch.key).between(committed.invoked, op.completed.seq);
        findings.add(Kind::WrongOutOfRange, claim, || {
            Details::new(history)
                .key(fetch.key)
                .offset(offset)
                .high_watermark(committed.sample.high_watermark)
                .asked(fetch.value.asked)
                .json("version", fetch.value.version)
                .ops(&[committed.sample.op])
                .op(Some(fetch.op))
        });
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let op = raw.op(finding, "op").ok_or("it names a fetch")?;
    let error = raw.history.error(op);
    require(
        error.is_some_and(|it| it["code"] == ERROR),
        "it was out of range",
    )?;
    let response = raw.ops(finding, "ops").pop().ok_or("it names a response")?;
    let offset = raw_read(raw, Some(op))?.at;
    let mut reported = samples(raw, response, finding);
    require(
        response.precedes(op) && reported.any(|it| it.high_watermark >= Some(offset)),
        "a high watermark had reached that offset",
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::own;

    #[test]
    fn only_a_reported_log_start_shows_that_an_expired_record_was_retained() {
        let value = json!({"key": "x", "at": 1, "asked": 1, "epoch": 0});
        let invoked = json!({"process": 2, "type": "invoke", "f": "fetch-at", "value": value});
        let refused = json!({"process": 2, "type": "fail", "f": "fetch-at", "value": value,
            "error": {"code": ERROR}});
        for (retention, start, found) in [
            ("1", "", 0),
            ("1", "start=2", 0),
            ("1", "start=1", 1),
            ("-1", "", 1),
            // This response is reported as `wrong-log-start` instead.
            ("-1", "start=2", 0),
        ] {
            let config = json!({"process": "sampler", "type": "ok", "f": "config",
                "value": {"topic-config": {"retention.ms": retention}}});
            let findings = own(&format!(
                "
                {config}
                0 ok send x=1@0 x=2@1
                1 ok poll x:1@0,2@1
                sample x hw=2 start=0 epoch=0 leader=1 asked=1
                {invoked}
                {refused}
                sample x hw=2 epoch=0 leader=1 asked=1
                sample x hw=2 {start} epoch=0 leader=1 asked=1"
            ));
            let total = findings.total(Kind::WrongOutOfRange);
            assert_eq!(total, found, "{retention} {start}");
        }
    }
}
