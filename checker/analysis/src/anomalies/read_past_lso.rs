//! `read-past-lso`: a read_committed consumer got a record at or above the last stable offset.
//!
//! The last stable offset never decreases. So one that was requested after a record was delivered,
//! and does not cover it, shows that a transaction before or at that record was still open
//! (KIP-98). A record that the high watermark does not cover either is `visible-above-watermark`,
//! and the same responses are excused as there.

use crate::findings::Role;

use super::shared::uncovered::{End, uncovered, uncovered_reads};
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search};
use crate::evidence::reach::Reached;
use crate::evidence::visibility_delay::VisibilityDelay;
use crate::findings::Findings;
use crate::kind::Kind;
use crate::lookup::logs::samples;
use crate::lookup::reads::has_returned;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "read-past-lso",
    title: "Reads past the last stable offset",
    meaning: "A read_committed consumer polled a message at or above the last stable offset that \
              ListOffsets returned later.",
    cause: "Fetch responses are bounded by the high watermark, whatever the isolation level.",
    sketch: "read 9  ·  last stable offset 7",
    rank: 135,
    describe: Describe::As(
        "a read_committed {who-read} offset {offset} of {key} (operation {reader}), and \
         afterwards ListOffsets returned last stable offset {lso} (operation {op}).",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "read_committed consumers see only messages below the last stable offset",
        source::KIP_98,
    ),
    exceptions: &[rule(
        Allowed::ONLY_COPY,
        "the next leader may lack the transaction's marker",
        source::KIP_966,
    )
    .under(ProfileId::OneCopy)],
    guarantee: Some(Guarantee::TransactionsAndGroups),
    needs: &[
        Need::Transactions,
        Need::ReadCommitted,
        Need::ListOffsets,
        Need::LastStableOffset,
        Need::KnownLeader,
    ],
    counted: Counted::Each(
        "read_committed poll went past the last stable offset",
        "read_committed polls went past the last stable offset",
    ),
    ..InLogs::found_by(Search::Reach(find), recheck)
};

/// Reports one finding per read and key, for the first response that shows it.
fn find(context: &Context, reached: &Reached, findings: &mut Findings) {
    let history = context.facts.history;
    let end: End = |sample| sample.last_stable;
    let delay = VisibilityDelay::between_brokers(history);
    let polled = uncovered(context.watermarks, &reached.delivered, end, delay);
    let polled = polled.take_while(|_| !history.reads_uncommitted());
    let reads = context.facts.random_reads().of_records();
    let fetched = uncovered_reads(context, reads.filter(|it| it.value.read_committed), end);
    let fetched =
        fetched.filter(|response| delay.has_passed(response.known_by, response.sample.op));
    let mut reported = None;
    for response in polled.chain(fetched) {
        let sample = response.sample;
        let read = (response.sample.key, response.known_by);
        let is_above_watermark = sample
            .high_watermark
            .is_some_and(|it| it <= response.offset);
        if is_above_watermark || reported == Some(read) {
            continue;
        }
        let claim = response.claim(context, end);
        reported = claim.dismissal().is_none().then_some(read).or(reported);
        findings.add(Kind::ReadPastLso, claim, || {
            let details = response.details(history, Role::Reader);
            details.lso(sample.last_stable)
        });
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let reader = raw.op(finding, "reader").ok_or("a consumer polled")?;
    let request = raw.op(finding, "op").ok_or("ListOffsets was sent")?;
    require(reader.precedes(request), "the poll came first")?;
    let (offset, stable) = (integer(finding, "offset"), integer(finding, "lso"));
    require(
        has_returned(raw, reader, finding, offset),
        "the poll returned that offset",
    )?;
    let mut returned = samples(raw, request, finding);
    require(
        stable <= offset && returned.any(|sample| sample.last_stable == stable),
        "the last stable offset does not cover it",
    )
}
