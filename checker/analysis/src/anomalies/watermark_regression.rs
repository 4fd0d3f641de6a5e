//! `watermark-regression`: a high watermark or last stable offset went back.
//!
//! A response is lower than one that arrived before its request, although its leader epoch is at
//! least as high. A leader's high watermark never decreases within its epoch, and a new leader does
//! not respond until its own has reached the start of its epoch. A follower's high watermark lags.
//! For responses without an epoch, see [`crate::evidence::terms`].
//!
//! The last stable offset is at most the high watermark, so it bounds later high watermarks too.
//! Within one sample it may be the higher, because they come from two requests.

use crate::findings::End;
use checker_history::{KeyId, Sample};
use serde_json::Value as Json;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search};
use crate::evidence::visibility_delay::VisibilityDelay;
use crate::excuses::{Excuse, Ruling};
use crate::facts::Facts;
use crate::findings::{Claim, Details, Findings};
use crate::kind::Kind;
use crate::lookup::logs::regression_holds;
use crate::lookup::{Confirmed, Listed, Lookup, text};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};
use crate::timeline::watermarks::{KeyResponses, ListOffsetsResponse};
use crate::wording::{fill, has};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "watermark-regression",
    title: "High watermark decreased",
    meaning: "The high watermark or the last stable offset decreased, in the same or a later \
              leader epoch.",
    cause: "The high watermark was reset in a failover or restart, was read from a stale copy, or \
            had advanced before the ISR had the messages.",
    sketch: "high watermark 9  ·  later 4",
    rank: 120,
    describe: Describe::By(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "the high watermark never decreases, even across leader changes",
        source::KIP_207,
    ),
    exceptions: &[rule(
        Allowed::ONLY_COPY,
        "the log may be truncated to the new leader's log end offset",
        source::KIP_966,
    )
    .under(ProfileId::OneCopy)],
    guarantee: Some(Guarantee::Watermarks),
    needs: &[Need::ListOffsets, Need::KnownLeader],
    counted: Counted::Each(
        "time the high watermark decreased",
        "times the high watermark decreased",
    ),
    ..InLogs::found_by(Search::Alone(find), recheck)
};

type Select = fn(&Sample) -> Option<i64>;
/// An end, the least value that a sample proves for it, and its reported value.
type Field = (End, Select, Select);

const FIELDS: [Field; 2] = [
    (
        End::HighWatermark,
        |it| it.high_watermark.max(it.last_stable),
        |it| it.high_watermark,
    ),
    (End::Lso, |it| it.last_stable, |it| it.last_stable),
];

/// Finds watermarks that went back.
fn find(context: &Context, findings: &mut Findings) {
    let (facts, watermarks) = (context.facts, context.watermarks);
    let delay = VisibilityDelay::between_brokers(facts.history);
    for (key, responses) in watermarks.iter() {
        for field in FIELDS {
            let mut highest = Highest::default();
            responses.after_settled(|response, settled| {
                let due = settled.partition_point(|earlier| {
                    delay.has_passed(earlier.sample.op, response.sample.op)
                });
                let (due, recent) = settled.split_at(due.max(highest.seen));
                highest.take_in(due, field);
                let earlier = highest.above(response, field);
                let earlier = earlier.or_else(|| higher_of_same_broker(recent, response, field));
                let Some(earlier) = earlier.filter(|_| !response.is_of_follower()) else {
                    return;
                };
                let stable = match field.0 {
                    End::Lso => unless_log_start(responses, (earlier, response), settled),
                    _ => Some(earlier),
                };
                let excuse = Excuse::StableLogStart.because([Some(earlier.sample.op.into())]);
                let dismissal = stable.is_none().then_some(Ruling::Excused(excuse));
                let earlier = stable.unwrap_or(earlier);
                let mut claim = Claim::from(key).between(earlier.invoked, response.completed);
                claim.loss.committed_in = earlier.sample.epoch;
                claim.loss.missed_in = response.sample.epoch;
                findings.add(
                    Kind::WatermarkRegression,
                    claim.dismissed(dismissal),
                    || detail(facts, key, field, earlier, response),
                );
            });
        }
    }
}

/// A declared delay lets a broker lag behind another, but not behind itself.
fn higher_of_same_broker<'a>(
    recent: &[&'a ListOffsetsResponse],
    response: &ListOffsetsResponse,
    (_, proven, reported): Field,
) -> Option<&'a ListOffsetsResponse> {
    let offset = reported(&response.sample)?;
    recent.iter().copied().rfind(|earlier| {
        earlier.sample.asked == response.sample.asked && proven(&earlier.sample) > Some(offset)
    })
}

/// When the start of an open transaction is deleted, Kafka reports the log start offset as
/// the last stable one (`UnifiedLog.maybeIncrementFirstUnstableOffset`), and the next leader's log
/// may start lower. The last response with a stable record in its log counts instead.
fn unless_log_start<'a>(
    responses: &KeyResponses,
    (earlier, later): (&'a ListOffsetsResponse, &ListOffsetsResponse),
    settled: &[&'a ListOffsetsResponse],
) -> Option<&'a ListOffsetsResponse> {
    // A sample's log start offset is requested first, so a deletion may show only in the next.
    let is_log_start = |it: &ListOffsetsResponse| {
        let rest = &responses.answers[responses
            .answers
            .partition_point(|one| one.completed < it.completed)..];
        let mut two = rest.iter().filter(|one| one.term == it.term).take(2);
        it.term < later.term && two.any(|one| one.sample.log_start == it.sample.last_stable)
    };
    if !is_log_start(earlier) {
        return Some(earlier);
    }
    let mut settled = settled
        .iter()
        .copied()
        .filter(|it| it.term.is_some() && it.term <= later.term);
    settled
        .rfind(|it| !is_log_start(it))
        .filter(|it| it.sample.last_stable > later.sample.last_stable)
}

/// The highest response so far per epoch. Only responses above those of all earlier epochs are
/// kept, so offsets grow with epochs, and the last entry up to an epoch is the highest.
#[derive(Default)]
struct Highest<'a> {
    seen: usize,
    by_epoch: Vec<(i64, i64, &'a ListOffsetsResponse)>,
}

impl<'a> Highest<'a> {
    /// The number of entries for this epoch or an earlier one. Most responses have the latest
    /// epoch.
    fn up_to(&self, epoch: i64) -> usize {
        match self.by_epoch.last() {
            Some(&(latest, ..)) if latest > epoch => {
                self.by_epoch.partition_point(|&(known, ..)| known <= epoch)
            }
            _ => self.by_epoch.len(),
        }
    }

    fn take_in(&mut self, settled: &[&'a ListOffsetsResponse], (_, field, _): Field) {
        for &response in &settled[self.seen..] {
            let (Some(epoch), Some(offset)) = (response.term, field(&response.sample)) else {
                continue;
            };
            let mut at = self.up_to(epoch);
            match self.by_epoch[..at].last() {
                Some(&(_, highest, _)) if highest >= offset => continue,
                Some(&(known, ..)) if known == epoch => at -= 1,
                _ => {}
            }
            let passed = self.by_epoch[at..]
                .iter()
                .take_while(|&&(_, highest, _)| highest <= offset)
                .count();
            let new = [(epoch, offset, response)];
            self.by_epoch.splice(at..at + passed, new);
        }
        self.seen = settled.len();
    }

    /// The highest response of the same or an earlier epoch, if it is above this one.
    fn above(
        &self,
        response: &ListOffsetsResponse,
        (_, _, field): Field,
    ) -> Option<&'a ListOffsetsResponse> {
        let (epoch, offset) = (response.term?, field(&response.sample)?);
        let &(_, highest, earlier) = self.by_epoch[..self.up_to(epoch)].last()?;
        (highest > offset).then_some(earlier)
    }
}

fn detail(
    facts: &Facts,
    key: KeyId,
    (name, proven, field): Field,
    earlier: &ListOffsetsResponse,
    later: &ListOffsetsResponse,
) -> crate::findings::Finding {
    let mut details = Details::new(facts.history);
    if proven(&earlier.sample) != field(&earlier.sample) {
        details = details.json("from-field", "lso");
    }
    details
        .key(key)
        .field(name)
        .from(proven(&earlier.sample))
        .to(field(&later.sample))
        .epochs([earlier.sample.epoch, later.sample.epoch])
        .asked_in_turn([earlier.sample.asked, later.sample.asked])
        .ops(&[earlier.sample.op, later.sample.op])
        .finish()
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let (_, proven, field) = FIELDS[usize::from(text(finding, "field") == "lso")];
    regression_holds(raw, finding, [proven, field])
}

fn describe(witness: &Json) -> String {
    let sentence = if has(witness, "from-field") {
        "the high watermark of {key} was {to}, after its last stable offset had been {from} \
         ({operations})."
    } else if witness["field"] == "lso" {
        "the last stable offset of {key} decreased from {from} to {to} ({operations})."
    } else {
        "the high watermark of {key} decreased from {from} to {to} ({operations})."
    };
    fill(witness, sentence)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn the_new_leader_knows_less() {
        let findings = own("
            sample x hw=9 lso=9 epoch=3 asked=1
            sample x hw=7 lso=9 epoch=4 asked=2
        ");
        let found = &findings
            .get(Kind::WatermarkRegression)
            .expect("found")
            .listed;
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].details()["field"], json!("high-watermark"));
        assert_eq!(
            (&found[0].details()["from"], &found[0].details()["to"]),
            (&json!(9), &json!(7))
        );
        assert_eq!(found[0].details()["epochs"], json!([3, 4]));
    }

    #[test]
    fn a_deposed_leader_and_a_response_in_flight_may_be_lower() {
        let findings = own(r#"
            {"process":"sampler","type":"invoke","f":"list-offsets","value":null}
            {"process":5,"type":"invoke","f":"list-offsets","value":null}
            {"process":5,"type":"ok","f":"list-offsets","value":{"x":{"high-watermark":9,"epoch":4,"asked":2}}}
            {"process":"sampler","type":"ok","f":"list-offsets","value":{"x":{"high-watermark":8,"epoch":4,"asked":2}}}
            sample x hw=5 epoch=3 asked=1
            sample x hw=9 epoch=4 asked=2
        "#);
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
    }

    #[test]
    fn a_last_stable_offset_bounds_later_high_watermarks_but_not_its_own() {
        let found = |later: u8| {
            crate::testing::forbidden(&checker_history::script::script(&format!(
                "sample x hw=5 lso=9 epoch=3 asked=1\nsample x hw={later} lso=9 epoch=3 asked=1"
            )))
        };
        assert_eq!(found(9), [""; 0]);
        assert_eq!(found(8), ["watermark-regression"]);
    }
}
