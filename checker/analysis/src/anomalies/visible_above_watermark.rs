//! `visible-above-watermark`: a consumer received a record at or above the high watermark.
//!
//! Consumers see only records below the high watermark, at every `acks` level. So a record
//! delivered at or above a high watermark that was *requested after* the delivery was exposed
//! before it was safe, or has since been lost. As in [`super::stale_watermark`], a response that
//! may come from a deposed leader is excused. If reported high watermarks lag
//! ([`crate::evidence::reported_watermarks`]), the responses are at fault, not the deliveries.

use crate::findings::Role;
use checker_history::RunKind;

use super::shared::uncovered::{End, uncovered, uncovered_reads};
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search};
use crate::evidence::reach::Reached;
use crate::evidence::visibility_delay::VisibilityDelay;
use crate::findings::Findings;
use crate::kind::Kind;
use crate::lookup::logs::uncovered_holds;
use crate::lookup::{Confirmed, Listed, Lookup};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "visible-above-watermark",
    title: "Reads above the high watermark",
    meaning: "A consumer polled a message at or above the high watermark that ListOffsets returned \
              later.",
    cause: "Fetch responses are bounded by the log end offset instead of the high watermark.",
    sketch: "read 9  ·  high watermark 7",
    rank: 130,
    describe: Describe::As(
        "a {who-read} offset {offset} (operation {reader}), and afterwards {low-watermark}.",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "consumers see only messages below the high watermark",
        source::DESIGN,
    ),
    exceptions: &[rule(
        Allowed::ONLY_COPY,
        "the log may be truncated to the new leader's log end offset",
        source::KIP_966,
    )
    .under(ProfileId::OneCopy)],
    guarantee: Some(Guarantee::Watermarks),
    needs: &[Need::Deliveries, Need::ListOffsets, Need::KnownLeader],
    counted: Counted::Each(
        "time a consumer read above the high watermark",
        "times a consumer read above the high watermark",
    ),
    ..InLogs::found_by(Search::Reach(find), recheck)
};

/// Finds records that polls, fetches or searches returned above the high watermark.
fn find(context: &Context, reached: &Reached, findings: &mut Findings) {
    let end: End = |sample| sample.high_watermark;
    let delay = VisibilityDelay::between_brokers(context.facts.history);
    let polled = uncovered(context.watermarks, &reached.delivered, end, delay);
    let fetched = uncovered_reads(context, context.facts.random_reads().of_records(), end);
    let fetched =
        fetched.filter(|response| delay.has_passed(response.known_by, response.sample.op));
    // A lag within a declared delay is no finding, so it must not hide one.
    let may_lag = VisibilityDelay::of(context.facts.history).is_declared();
    let mut reported = None;
    for response in polled.chain(fetched) {
        let claim = response.claim(context, end);
        if findings.dismisses(Kind::VisibleAboveWatermark, claim)
            || !may_lag && context.ends.lag(claim.key)
        {
            continue;
        }
        let is_poll = context
            .facts
            .history
            .op(response.known_by)
            .function
            .is_data();
        if is_poll || reported.replace(response.known_by) != Some(response.known_by) {
            findings.add(Kind::VisibleAboveWatermark, claim, || {
                response.finding(context.facts.history, Role::Reader)
            });
        }
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    uncovered_holds(raw, finding, "reader", RunKind::Poll)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn read_first_and_not_covered_later() {
        let findings = own("
            0 info send x=1
            1 ok poll x:1@0
            sample x hw=0 epoch=2 asked=1
        ");
        let found = &findings
            .get(Kind::VisibleAboveWatermark)
            .expect("found")
            .listed[0]
            .details();
        assert_eq!(
            (&found["offset"], &found["high-watermark"]),
            (&json!(0), &json!(0))
        );
        assert_eq!((&found["reader"], &found["op"]), (&json!(3), &json!(5)));
    }

    #[test]
    fn a_lagging_watermark_proves_nothing_about_deliveries() {
        let findings = own("
            0 ok send x=1@0 x=2@1
            1 ok poll x:1@0,2@1
            sample x hw=1 epoch=2 asked=1
            2 ok poll x:1@0,2@1
        ");
        assert_eq!(names(&findings), ["stale-watermark"]);
    }

    #[test]
    fn requested_before_the_delivery_or_from_an_older_epoch() {
        let findings = own("
            0 ok send x=1@0
            1> poll
            sample x hw=1 epoch=3 asked=2
            1< ok poll x:1@0
            sample x hw=0 epoch=2 asked=1
        ");
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
    }
}
