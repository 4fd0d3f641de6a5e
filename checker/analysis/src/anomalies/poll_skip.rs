//! `poll-skip`: a consumer skipped messages between two polls.
//!
//! For each process and key, the last message of the last ok operation that read the key, and the
//! first message of the next operation of any type that reads it, are more than one index apart.
//! The messages between them are known to exist: they were read, or acknowledged with an offset.
//! [`fetched`] adds the records that only a fetch has shown.
//! Control records and other gaps have no index, so they cause no skip. See
//! [`crate::evidence::jumps`] for what an assign resets, and [`crate::excuses::rebalances`] for
//! what a subscription excuses.
//!
//! A consumer that seeks to the beginning skips the messages before the first one that it polls. If
//! nobody has polled any of them, `lost-write` reports them instead.

mod fetched;

use checker_history::{RunKind, Value};

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::evidence::jumps::{Jump, Jumps, SKIPPED_MAX};
use crate::excuses::skips::Skip;
use crate::facts::{Dialect, Message};
use crate::findings::{Claim, Details, Findings};
use crate::kind::Kind;
use crate::lookup::logs::jump_holds;
use crate::lookup::{Confirmed, Listed, Lookup};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "poll-skip",
    title: "Skipped messages",
    meaning: "From one poll to the next, a consumer skipped messages that exist.",
    cause: "A size-limited Fetch response dropped a batch, or the consumer's position was moved \
            forward.",
    sketch: "poll 5 6  ·  next poll 9",
    rank: 280,
    describe: Describe::As("On {key}, a consumer skipped {skipped|messages} ({operations})."),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::REBALANCED,
        "a consumer continues where it stopped, except in a rebalance",
        source::JEPSEN_KAFKA,
    ),
    exceptions: &[
        rule(
            Allowed::ONLY_COPY,
            "a consumer's position may be beyond the messages that replaced the lost ones",
            source::KIP_966,
        )
        .under(ProfileId::OneCopy),
        rule(
            Allowed::Subscribed,
            "a consumer continues where it stopped, except in a rebalance",
            source::JEPSEN_KAFKA,
        )
        .under(ProfileId::Jepsen),
    ],
    guarantee: Some(Guarantee::Order),
    tags: &[Tag::Jepsen, Tag::Compaction],
    needs: &[Need::Deliveries],
    counted: Counted::Each(
        "time a consumer skipped messages",
        "times a consumer skipped messages",
    ),
    ..InLogs::found_by(Search::Jumps(find), recheck)
};

/// Reports forward jumps between consecutive polls.
fn find(context: &Context, _: &Jumps, findings: &mut Findings) {
    let facts = context.facts;
    let jumps = context.jumps_across_polls();
    for (jump, rebalance) in jumps.filter(|(jump, _)| jump.delta() > 1) {
        let claim = context.excuses.of_jump_between_polls(jump, rebalance);
        let Some(claim) = claim_of_skip(context, jump, claim) else {
            continue;
        };
        findings.add(Kind::PollSkip, claim, || {
            Details::new(facts.history)
                .key(jump.key)
                .json("delta", jump.delta())
                .skipped(skipped(context, &context.excuses.skip_in(jump)))
                .ops(&[jump.from_op, jump.to_op])
        });
    }
    if facts.dialect == Dialect::Own {
        find_in_first_polls(context, findings);
        fetched::find(context, findings);
    }
}

fn find_in_first_polls(context: &Context, findings: &mut Findings) {
    let excuses = context.excuses;
    for first in &excuses.consumer_starts().first_polls {
        let Some(skip) = excuses.skip_before(first) else {
            continue;
        };
        let claim = excuses.of_first_poll(&skip);
        let is_covered = || !uncompacted(context, &skip).any(Message::read);
        let Some(claim) = claim.filter(|claim| claim.dismissal().is_some() || !is_covered()) else {
            continue;
        };
        findings.add(Kind::PollSkip, claim, || {
            Details::new(context.facts.history)
                .key(skip.key)
                .json("delta", skip.indices.len() + 1)
                .skipped(skipped(context, &skip))
                .ops(&[first.assign.op, first.poll])
        });
    }
}

/// Completes `about` for a forward jump; `None` if another finding covers it.
pub(super) fn claim_of_skip(context: &Context, jump: &Jump, claim: Claim) -> Option<Claim> {
    let skip = context.excuses.skip_in(jump);
    let claim = context.excuses.of_skip(&skip, claim)?;
    let is_own_finding =
        claim.dismissal().is_some() || !context.excuses.is_only_a_loss(jump, &skip);
    is_own_finding.then_some(claim)
}

fn uncompacted<'c>(context: &'c Context, skip: &'c Skip) -> impl Iterator<Item = &'c Message> {
    let messages = &context.facts.key(skip.key).messages;
    let numbers = context.excuses.uncompacted(skip);
    numbers.map(|number| &messages[number as usize])
}

/// The first of the skipped messages that compaction does not explain.
pub(super) fn skipped(context: &Context, skip: &Skip) -> Vec<Value> {
    let messages = uncompacted(context, skip).take(SKIPPED_MAX);
    messages.map(|message| message.value).collect()
}

pub(super) fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    jump_holds(raw, finding, RunKind::Poll, |delta| delta > 1)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn the_second_poll_skips_a_message() {
        let findings = own("
            0 ok send x=1@0 x=2@1 x=3@2
            1 ok poll x:1@0
            1 ok poll x:3@2
        ");
        let found = &findings.get(Kind::PollSkip).expect("found").listed[0].details();
        assert_eq!(
            (&found["delta"], &found["skipped"]),
            (&json!(2), &json!([2]))
        );
        assert_eq!(found["ops"], json!([3, 5]));
    }

    #[test]
    fn gaps_without_messages_and_new_assignments_skip_nothing() {
        let findings = own("
            0 ok send x=1@0 x=2@1 x=3@5
            1 ok poll x:1@0,2@1
            1 ok poll x:3@5
            2 ok poll x:1@0
            2 ok assign y
            2 ok assign x
            2 ok poll x:3@5
        ");
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
    }
}
