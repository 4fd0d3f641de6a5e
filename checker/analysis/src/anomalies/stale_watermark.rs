//! `stale-watermark`: a high watermark does not cover a message acknowledged before the request.
//!
//! With `acks=all` a leader acknowledges offset `o` only once its high watermark is above `o`, and
//! every later leader knows at least that much before it responds. So if `o` was acknowledged
//! before a `list-offsets` was invoked, and the response is at most `o`, the broker returned a
//! stale high watermark or acknowledged too early. A response that may come from a deposed leader
//! is excused ([`crate::excuses`]). No time threshold is involved, unless the user has declared
//! a delay after which records become visible.
//!
//! Without transactions the last stable offset is the high watermark (KIP-98), so the same holds
//! for it.

use crate::findings::Role;
use checker_history::{Acks, History, RunKind};
use serde_json::Value as Json;

use super::shared::uncovered::{End, Uncovered, uncovered};
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::evidence::reach::Reached;
use crate::evidence::visibility_delay::VisibilityDelay;
use crate::findings::Findings;
use crate::kind::Kind;
use crate::lookup::logs::uncovered_holds;
use crate::lookup::{Confirmed, Listed, Lookup};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "stale-watermark",
    title: "Stale high watermark",
    meaning: "ListOffsets returned a high watermark that excluded a message already acknowledged \
              with acks=all.",
    cause: "ListOffsets returns a cached high watermark, or the leader acknowledges before it \
            advances the high watermark.",
    sketch: "ack up to 9  ·  high watermark 4",
    rank: 110,
    describe: Describe::As(
        "offset {offset} was acknowledged (operation {writer}), and afterwards {low-watermark}.",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "an acknowledged message is below every later high watermark",
        source::COMMITTED,
    ),
    exceptions: &[
        rule(
            Allowed::Always,
            "the leader acknowledges before the high watermark advances",
            source::ACKS,
        )
        .under(ProfileId::Acks1),
        rule(
            Allowed::Always,
            "there are no acknowledgements",
            source::ACKS,
        )
        .under(ProfileId::AtMostOnce),
        rule(
            Allowed::ONLY_COPY,
            "the log may be truncated to the new leader's log end offset",
            source::KIP_966,
        )
        .under(ProfileId::OneCopy),
    ],
    guarantee: Some(Guarantee::Watermarks),
    tags: &[Tag::Grave],
    needs: &[
        Need::Acknowledgements,
        Need::AcksAll,
        Need::ListOffsets,
        Need::KnownLeader,
    ],
    counted: Counted::Each(
        "high watermark from ListOffsets excluded an acknowledged message",
        "high watermarks from ListOffsets excluded an acknowledged message",
    ),
    ..InLogs::found_by(Search::Reach(find), recheck)
};

/// Finds stale high watermarks. Applies only with `acks=all`.
fn find(context: &Context, reached: &Reached, findings: &mut Findings) {
    if context.facts.acks != Acks::All {
        return;
    }
    let end: End = |sample| sample.high_watermark;
    let delay = VisibilityDelay::of(context.facts.history);
    for response in uncovered(context.watermarks, &reached.acknowledged, end, delay) {
        findings.add(Kind::StaleWatermark, response.claim(context, end), || {
            response.finding(context.facts.history, Role::Writer)
        });
    }
    if has_no_transactions(context.facts.history) {
        find_in_last_stable_offsets(context, reached, delay, findings);
    }
}

/// Others may write transactions to a shared topic, and so may an application.
fn has_no_transactions(history: &History) -> bool {
    let settings = &history.config;
    settings.get("transactions") == Some(&Json::Bool(false))
        && !settings.contains_key("topic")
        && settings.get("exec").is_none_or(Json::is_null)
        && !history.ops().iter().any(|op| op.transactional)
}

fn find_in_last_stable_offsets(
    context: &Context,
    reached: &Reached,
    delay: VisibilityDelay,
    findings: &mut Findings,
) {
    let end: End = |sample| sample.last_stable.filter(|offset| *offset >= 0);
    let responses = uncovered(context.watermarks, &reached.acknowledged, end, delay);
    let has_right_high_watermark =
        |response: &Uncovered| response.sample.high_watermark > Some(response.offset);
    for response in responses.filter(has_right_high_watermark) {
        findings.add(Kind::StaleWatermark, response.claim(context, end), || {
            let details = response.details(context.facts.history, Role::Writer);
            let details = details.high_watermark(response.sample.high_watermark);
            let details = details.lso(response.sample.last_stable);
            details.field(crate::findings::End::Lso)
        });
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    uncovered_holds(raw, finding, "writer", RunKind::Send)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn the_watermark_lags_behind_an_acknowledgement() {
        let findings = own("
            0 ok send x=1@0 x=2@1
            sample x hw=1 epoch=0 asked=1
            sample x hw=2 epoch=0 asked=1
            1 ok poll x:1@0,2@1
        ");
        let found = &findings.get(Kind::StaleWatermark).expect("found").listed[0].details();
        assert_eq!(
            (&found["offset"], &found["high-watermark"]),
            (&json!(1), &json!(1))
        );
        assert_eq!((&found["writer"], &found["op"]), (&json!(1), &json!(3)));
        assert_eq!(findings.total(Kind::StaleWatermark), 1);
    }

    #[test]
    fn a_deposed_leader_is_excused() {
        for samples in [
            "sample x hw=2 epoch=1 asked=2\nsample x hw=0 epoch=0 asked=1",
            "sample x hw=0 epoch=0 asked=1\nsample x hw=2 epoch=1 asked=2",
            "sample x hw=0 epoch=0 asked=1\nsample x hw=0 epoch=0 asked=1\nsample x hw=2 epoch=1 asked=2",
        ] {
            let findings = own(&format!(
                "0 ok send x=1@0 x=2@1\n{samples}\n1 ok poll x:1@0,2@1"
            ));
            assert!(names(&findings).is_empty(), "{samples}");
        }
    }

    #[test]
    fn a_response_in_flight_proves_nothing() {
        let findings = own(r#"
            {"process":"sampler","type":"invoke","f":"list-offsets","value":null}
            0 ok send x=1@0
            {"process":"sampler","type":"ok","f":"list-offsets","value":{"x":{"high-watermark":0,"epoch":0,"asked":1}}}
            0> send x=2
            sample x hw=1 epoch=0 asked=1
            0< ok send x=2@1
            1 ok poll x:1@0,2@1
        "#);
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
    }

    #[test]
    fn a_declared_delay_allows_a_lag_up_to_its_bound_although_writes_go_on() {
        let stale_after = |milliseconds: i64| {
            let at = |ms: i64, mut event: Json| {
                event["time"] = json!(ms * 1_000_000);
                event.to_string()
            };
            let send = |ms, offset: i64| {
                let event =
                    |kind, value| json!({"process": 0, "type": kind, "f": "send", "value": value});
                let invoked = at(ms, event("invoke", json!([["send", "x", offset]])));
                invoked + "\n" + &at(ms, event("ok", json!([["send", "x", [offset, offset]]])))
            };
            let sample = |ms| {
                let event = |kind, value| json!({"process": "sampler", "type": kind, "f": "list-offsets", "value": value});
                let offsets = json!({"x": {"high-watermark": 0, "epoch": 0, "asked": 1}});
                at(ms, event("invoke", Json::Null)) + "\n" + &at(ms, event("ok", offsets))
            };
            let config = json!({"process": "sampler", "type": "ok", "f": "config",
                "value": {"visibility-delay": 500}});
            let events = [
                at(0, config),
                send(1, 0),
                sample(2),
                send(400, 1),
                sample(1 + milliseconds),
            ];
            own(&events.join("\n")).total(Kind::StaleWatermark)
        };
        assert_eq!(stale_after(500), 0);
        assert_eq!(stale_after(501), 1);
    }

    #[test]
    fn without_leaders_every_broker_must_know_an_acknowledged_message() {
        let history =
            "0 ok send x=1@0\nsample x hw=1 epoch=1 asked=2\nsample x hw=0 epoch=0 asked=1";
        assert_eq!(own(history).total(Kind::StaleWatermark), 0);
        let config =
            r#"{"process":"sampler","type":"ok","f":"config","value":{"leaderless":true}}"#;
        let findings = own(&format!("{config}\n{history}"));
        assert_eq!(findings.total(Kind::StaleWatermark), 1);
    }

    #[test]
    fn acks_1_promises_nothing() {
        let findings = own(r#"
            {"process":"sampler","type":"ok","f":"config","value":{"acks":"1"}}
            0 ok send x=1@0
            sample x hw=0 epoch=0 asked=1
            1 ok poll x:1@0
        "#);
        assert_eq!(findings.total(Kind::StaleWatermark), 0);
    }
}
