//! `visible-above-watermark`: a consumer was given a record that the watermark does not cover.
//!
//! Consumers see only what lies below the high watermark, at every level of acknowledgement. So a
//! record delivered at an offset at or above a high watermark which was *asked for after* that
//! delivery was shown before it was safe, or has been lost since. Excused as in
//! [`crate::stale_watermark`]: an answer that may come from a deposed leader. And where the ends
//! that brokers name lag ([`crate::named_ends`]), that is what is wrong, and not what readers were
//! shown.

use checker_history::{Op, OpId};

use crate::facts::Facts;
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::named_ends::NamedEnds;
use crate::reach::Reach;
use crate::watermarks::{Frontiers, Watermarks};

/// Finds records shown above the watermark.
pub(super) fn find(
    facts: &Facts,
    (watermarks, ends): (&Watermarks, &NamedEnds),
    delivered: &Frontiers,
    findings: &mut Findings,
) {
    for (key, answers) in watermarks.iter() {
        for (position, answer) in answers.answers.iter().enumerate() {
            let Some(watermark) = answer.sample.high_watermark else {
                continue;
            };
            let Some((offset, reader)) = delivered.before(key, answer.invoked) else {
                continue;
            };
            if watermark > offset || !answers.speaks_for_leader(position, offset) {
                continue;
            }
            if ends.lag(key) {
                break;
            }
            findings.add(Kind::VisibleAboveWatermark, key, || {
                Details::new(facts.history)
                    .key(key)
                    .json("offset", offset)
                    .json("high-watermark", watermark)
                    .json("epoch", answer.sample.epoch)
                    .json("asked", answer.sample.asked)
                    .op("reader", Some(reader))
                    .op("op", Some(answer.sample.op))
                    .finish()
            });
        }
    }
}

/// Takes what an operation was given.
pub(super) fn note(known: &mut Frontiers, id: OpId, op: &Op, runs: &[Reach]) {
    for run in runs.iter().filter(|run| !run.sent) {
        if let Some(offset) = run.offset {
            known.advance(run.key, op.completed.seq, offset, id);
        }
    }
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
            .details;
        assert_eq!(
            (&found["offset"], &found["high-watermark"]),
            (&json!(0), &json!(0))
        );
        assert_eq!((&found["reader"], &found["op"]), (&json!(3), &json!(5)));
    }

    #[test]
    fn an_end_that_lags_tells_nothing_of_readers() {
        let findings = own("
            0 ok send x=1@0 x=2@1
            1 ok poll x:1@0,2@1
            sample x hw=1 epoch=2 asked=1
            2 ok poll x:1@0,2@1
        ");
        assert_eq!(names(&findings), ["stale-watermark"]);
    }

    #[test]
    fn asked_before_the_delivery_or_of_an_older_epoch() {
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
