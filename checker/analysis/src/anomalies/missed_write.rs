//! `missed-write-*`: a transaction read a list without an append that it had to see.
//!
//! Each variant belongs to a consistency model that says which transactions must be visible to a
//! reader. [`crate::list_append::visibility`] finds them, but only under a model that allows the
//! cycle which each of them also forms.

use checker_history::{Outcome, RunKind};
use serde_json::Value as Json;

use crate::definition::{Anomaly, Describe, InLists, ListSearch};
use crate::lookup::lists::reads;
use crate::lookup::{Confirmed, Listed, Lookup, require, text};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "missed-write",
    title: "Missed writes",
    meaning: "A transaction read a list without an append of a transaction that its consistency \
              model requires to be visible, as in a fractured read.",
    cause: "A read is served from a replica or a snapshot that lags behind what its client knows.",
    sketch: "T1 appends to x and y  ·  T2 sees only x",
    rank: 500,
    describe: Describe::As(
        "Operation {op} read list {key} without the element {value} of operation {writer}, \
         although it had to see that append. Each of the operations {txns:few} read from the one \
         before it, or followed it in one process.",
    ),
    lists: Some(InLists {
        under_every_model: None,
        search: ListSearch::Cycles,
        recheck,
    }),
    ..Anomaly::BASE
};

/// Bailis et al.: the reader had already seen another append of the writer.
pub(super) const SEEN_EARLIER: Anomaly = ANOMALY.variant("missed-write-seen-earlier");
/// A fractured read: the reader saw another append of the writer, earlier or later.
pub(super) const SEEN: Anomaly = ANOMALY.variant("missed-write-seen");
/// Cerone, Bernardi and Gotsman: a chain of reads leads from the writer to the reader.
pub(super) const CAUSE: Anomaly = ANOMALY.variant("missed-write-cause");
/// Terry et al.: the writer preceded the reader in its session.
pub(super) const OWN: Anomaly = ANOMALY.variant("missed-write-own");
/// Terry et al.: the reader's session had seen the writer.
pub(super) const READ_BEFORE: Anomaly = ANOMALY.variant("missed-write-read-before");
/// Terry et al.: the reader saw a later transaction of the writer's session.
pub(super) const WRITTEN_BEFORE: Anomaly = ANOMALY.variant("missed-write-written-before");
/// Terry et al.: the reader saw a transaction whose session had seen the writer.
pub(super) const READ_BY_WRITER: Anomaly = ANOMALY.variant("missed-write-read-by-writer");
/// Viotti and Vukolić: a chain of reads and sessions leads from the writer to the reader.
pub(super) const SESSION_CAUSE: Anomaly = ANOMALY.variant("missed-write-session-cause");

/// Confirms the missing element, and that each transaction of the chain read from the one before
/// it, or followed it in its process.
fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let (history, chain) = (raw.history, raw.ops(finding, "txns"));
    let [writer, .., reader] = chain[..] else {
        return Err("a chain leads from the writer to the reader");
    };
    let key = text(finding, "key");
    let element = finding.details.get("value").ok_or("it names an element")?;
    require(
        raw.has(writer, RunKind::Append, key, element),
        "the writer appended it",
    )?;
    let lacks_it = |list: Json| list.as_array().is_some_and(|list| !list.contains(element));
    let has_missed = reader.outcome == Outcome::Ok && reads(raw, reader, key).any(lacks_it);
    require(has_missed, "the reader missed it")?;
    let is_link = |pair: &[&checker_history::Op]| {
        let (earlier, later) = (pair[0], pair[1]);
        let was_read = history.runs_of(earlier, RunKind::Append).any(|run| {
            let appended = history.values().json(history.records(run)[0].value);
            raw.has(
                later,
                RunKind::Read,
                history.keys().name(run.key),
                &appended,
            )
        });
        was_read || earlier.process == later.process && earlier.index < later.index
    };
    require(chain.windows(2).all(is_link), "each knew the one before it")
}
