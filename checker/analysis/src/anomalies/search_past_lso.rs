//! `search-past-lso`: a read_committed search by time returned an offset at or above the last
//! stable offset.
//!
//! Such a ListOffsets request sees only records below the last stable offset (KIP-98), which never
//! decreases. So the last stable offset that the same broker returns next must be above the result.
//! An offset that the high watermark does not cover either says nothing about transactions. There
//! is one finding for each key and last stable offset.

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search};
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::lookup::logs::samples;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "search-past-lso",
    title: "Searches past the last stable offset",
    meaning: "A read_committed search by time returned an offset at or above the last stable \
              offset.",
    cause: "ListOffsets searches up to the high watermark, whatever the isolation level.",
    sketch: "found 9  ·  last stable offset 7",
    rank: 136,
    describe: Describe::As(
        "a read_committed search by time returned offset {offset} of {key}, and the same broker \
         then returned last stable offset {lso} (operation {op}).",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a read_committed search by time finds only messages below the last stable offset",
        source::KIP_98,
    ),
    guarantee: Some(Guarantee::TransactionsAndGroups),
    needs: &[
        Need::Transactions,
        Need::LastStableOffset,
        Need::SearchesByTime,
    ],
    counted: Counted::Each(
        "search by time went past the last stable offset",
        "searches by time went past the last stable offset",
    ),
    ..InLogs::found_by(Search::Alone(find), recheck)
};

fn find(context: &Context, findings: &mut Findings) {
    let history = context.facts.history;
    for (key, responses) in context.watermarks.iter() {
        let mut reported = None;
        for sample in responses.answers.iter().map(|response| &response.sample) {
            let Some((stable, end)) = sample.last_stable.zip(sample.high_watermark) else {
                continue;
            };
            let found = history.found_by_time(sample);
            let found = found.filter(|offset| (stable..end).contains(offset));
            if found.is_none() || reported == Some(stable) {
                continue;
            }
            reported = Some(stable);
            findings.add(Kind::SearchPastLso, key, || {
                Details::new(history)
                    .key(key)
                    .offset(found)
                    .lso(stable)
                    .asked(sample.asked)
                    .op(Some(sample.op))
            });
        }
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let request = raw.op(finding, "op").ok_or("ListOffsets was sent")?;
    let (offset, stable) = (integer(finding, "offset"), integer(finding, "lso"));
    let mut returned = samples(raw, request, finding);
    require(
        returned.any(|it| raw.history.found_by_time(it) == offset && it.last_stable == stable),
        "it returned that offset and that last stable offset",
    )?;
    require(stable <= offset, "the last stable offset does not cover it")
}
