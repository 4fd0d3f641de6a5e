//! `incomplete-read`: messages that were read before could not be read again.
//!
//! A `drain` gave up with an error before it reached them. That does not prove that they are lost,
//! but a recovered cluster must serve them. Messages that were never read are `unseen`. There is
//! one finding per key, for the first such message.

use super::vanished::removal_for;
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::evidence::full_reads::{FullRead, FullReads};
use crate::evidence::presence::proven_at;
use crate::findings::losses::ProvenLosses;
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "incomplete-read",
    title: "Incomplete final reads",
    meaning: "A final read gave up before it reached messages that had been polled earlier.",
    cause: "Fetch requests fail, or return nothing, or return batches with a wrong CRC.",
    sketch: "read 5 6 7  ·  later only 5",
    rank: 632,
    describe: Describe::As(
        "{message} was polled (operation {reader}), but a final read gave up at offset {reached} \
         (operation {op}).",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a message that was polled once can be polled again",
        "this checker: stalled, not invalid",
    ),
    exceptions: &[rule(
        Allowed::ONLY_COPY,
        "the message may be lost under these settings",
        source::KIP_966,
    )
    .under(ProfileId::OneCopy)],
    guarantee: Some(Guarantee::Durability),
    tags: &[Tag::Liveness],
    needs: &[Need::Deliveries, Need::FullRead],
    counted: Counted::Each(
        "partition could not be read again",
        "partitions could not be read again",
    ),
    ..InLogs::found_by(Search::Messages(find), recheck)
};

fn find(
    context: &Context,
    full_reads: &FullReads,
    losses: &mut ProvenLosses,
    findings: &mut Findings,
) {
    let (facts, history) = (context.facts, context.facts.history);
    let gave_up = |full_read: &&FullRead| {
        let detail = history.detail(history.op(full_read.drain.op));
        detail.is_some_and(|detail| detail.error.is_some())
    };
    for key in &facts.keys {
        let responses = context.watermarks.of(key.key);
        let first_unreached = |full_read: &FullRead| {
            // Only a reported log start offset excuses a consumer that received nothing.
            let shown = responses
                .log_start
                .max(responses.requested_below(full_read.completed));
            let deleted = removal_for(context, full_read)
                .bound()
                .min(shown.unwrap_or(0));
            let from = full_read.drain.to.max(deleted);
            let unreached = (0..).zip(&key.messages).filter_map(|(number, message)| {
                let offset = proven_at(facts, key, (number, message))?;
                let open = offset >= from
                    && message.read_ok()
                    && full_reads.proven_at(key.key, number) < full_read.invoked
                    && !full_read.returned(number)
                    && !full_read.may_lack(facts, number)
                    && !losses.holds(key.key, number);
                open.then_some((offset, message))
            });
            let (offset, message) = unreached.min_by_key(|&(offset, _)| offset)?;
            Some((full_read.drain, offset, message))
        };
        let mut incomplete = full_reads.of(key.key).iter().filter(gave_up);
        let Some((drain, offset, message)) = incomplete.find_map(first_unreached) else {
            continue;
        };
        let claim = context.excuses.of_message(key.key, message);
        let claim = claim.missed(history.op(drain.op).completed.seq);
        findings.add(Kind::IncompleteRead, claim, || {
            Details::new(history)
                .key(key.key)
                .value(message.value)
                .offset(offset)
                .json("reached", drain.to)
                .reader(message.first_reader())
                .op(Some(drain.op))
        });
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let op = raw.op(finding, "op").ok_or("it names a final read")?;
    let (offset, reached) = (integer(finding, "offset"), integer(finding, "reached"));
    let mut drains = raw.history.drains.iter();
    let ended_there = drains.any(|drain| {
        raw.history.op(drain.op).index == op.index
            && Some(drain.key) == finding.key
            && Some(drain.to) == reached
    });
    require(
        ended_there && reached <= offset,
        "the final read ended before it",
    )?;
    let mut polls = raw.message(finding)?.polls.iter();
    require(
        polls.any(|&(_, at)| at == offset),
        "it was read at that offset",
    )
}
