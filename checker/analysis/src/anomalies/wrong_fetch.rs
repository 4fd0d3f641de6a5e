//! `wrong-fetch`: a fetch returned a record that is not the one at its offset.
//!
//! Each record is held to what a poll of it would be. It is wrong if
//! * it differs from what was sent, or had not been sent to that partition;
//! * it does not follow the record before it in the response;
//! * its send failed, or it was aborted and the fetch was read_committed;
//! * another message was polled, acknowledged with acks=all, or fetched at its offset;
//! * it is known at another offset, and nothing excuses a duplicate;
//! * an earlier fetch returned it with another timestamp;
//! * or a later final read passed its offset, and no consumer ever polled it.
//!
//! What a poll returned too is left to the anomalies of polls.

use crate::findings::Role;
use checker_history::{Acks, OpId};
use serde_json::Value as Json;

use super::shared::read_witnesses::EXCEPTIONS;
use super::vanished::removal_for;
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search};
use crate::evidence::full_reads::FullReads;
use crate::excuses::Lost;
use crate::facts::random_reads::Read;
use crate::facts::{Message, NONE};
use crate::findings::Findings;
use crate::findings::losses::ProvenLosses;
use crate::kind::Kind;
use crate::lookup::reads::raw_read;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, rule, source};
use crate::wording::fill;

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "wrong-fetch",
    title: "Wrong record in a fetch",
    meaning: "A fetch returned a record that was changed, was aborted, or belongs at another \
              offset.",
    cause: "Old records are read by different code than recent records, or a fetch that begins \
            inside a batch or a transaction is handled wrongly.",
    sketch: "poll 5: A  ·  fetch 5: B",
    rank: 95,
    describe: Describe::By(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "every fetch of an offset returns the same record",
        source::DESIGN,
    ),
    exceptions: EXCEPTIONS,
    counted: Counted::Each(
        "fetch returned a wrong record",
        "fetches returned a wrong record",
    ),
    needs: &[Need::Fetches],
    ..InLogs::found_by(Search::Messages(find), recheck)
};

/// How a fetched record is wrong.
struct Flaw {
    /// What the fetch returned, as the object of a sentence.
    difference: String,
    /// The field and the operation that show it.
    shown_by: Option<(Role, OpId)>,
    /// No log can ever have had that record there.
    is_invented: bool,
}

impl Flaw {
    fn new(difference: String) -> Self {
        Self {
            difference,
            shown_by: None,
            is_invented: false,
        }
    }

    fn invented(difference: String) -> Self {
        Self {
            is_invented: true,
            ..Self::new(difference)
        }
    }

    fn shown_by(self, role: Role, op: Option<OpId>) -> Self {
        let shown_by = op.map(|op| (role, op));
        Self { shown_by, ..self }
    }
}

/// One record of a fetch.
struct Fetched<'a, 'h> {
    context: &'a Context<'h>,
    fetch: &'a Read,
    offset: i64,
    json: &'a Json,
    timestamp: i64,
    /// The offset of the record before it in the response.
    previous: Option<i64>,
}

fn find(context: &Context, full_reads: &FullReads, _: &mut ProvenLosses, findings: &mut Findings) {
    let fetches = context.facts.random_reads().fetches.iter();
    for fetch in fetches.filter(|it| it.is_ok) {
        let mut previous = None;
        let flawed = fetch
            .value
            .records
            .iter()
            .find_map(|(offset, json, timestamp, _)| {
                let record = Fetched {
                    context,
                    fetch,
                    offset: *offset,
                    json,
                    timestamp: *timestamp,
                    previous: previous.replace(*offset),
                };
                record.flaw(full_reads).map(|flaw| (record, flaw))
            });
        let Some((record, flaw)) = flawed else {
            continue;
        };
        let mut claim = context.claim_of_read(fetch, record.offset);
        if flaw.is_invented {
            claim.lost = Lost::Middle;
        }
        findings.add(Kind::WrongFetch, claim, || {
            let mut details = context.read_details(fetch, record.offset);
            if let Some(why) = record.json["corrupt"].as_str() {
                details = details.corrupt(why.to_owned());
            }
            details = match flaw.shown_by {
                Some((role, op)) => details.named(role, [op]),
                None => details,
            };
            let details = details.json("fetched", record.json.clone());
            details.json("difference", flaw.difference)
        });
    }
}

impl Fetched<'_, '_> {
    fn flaw(&self, full_reads: &FullReads) -> Option<Flaw> {
        let facts = self.context.facts;
        let json = self.json;
        let key = facts.key(self.fetch.key);
        if let Some(why) = json["corrupt"].as_str() {
            return Some(Flaw::invented(format!("a changed record: {why}")));
        }
        if let Some(previous) = self.previous.filter(|it| *it >= self.offset) {
            return Some(Flaw::invented(format!(
                "message {json}, after offset {previous}"
            )));
        }
        if json.is_null() {
            return None;
        }
        let value = facts.history.values().find(json);
        let Some(number) = value.and_then(|value| key.find(value)) else {
            return self.unsent();
        };
        let message = &key.messages[number as usize];
        if message.read()
            && key
                .log
                .index_of(self.offset)
                .is_some_and(|it| it == message.index)
        {
            return self.other_timestamp(message);
        }
        self.not_written(message)
            .or_else(|| self.other_message(message))
            .or_else(|| self.other_offset(message))
            .or_else(|| self.never_polled(full_reads, number, message))
    }

    fn unsent(&self) -> Option<Flaw> {
        let history = self.context.facts.history;
        // Others write to an existing topic too, and some clients report a send only afterwards.
        let may_be_unreported = history.has_late_invocations() && history.cut_off();
        let is_complete = !history.config.contains_key("topic") && !may_be_unreported;
        let difference = format!(
            "message {}, which was not sent to that partition",
            self.json
        );
        is_complete.then(|| Flaw::invented(difference))
    }

    fn not_written(&self, message: &Message) -> Option<Flaw> {
        let facts = self.context.facts;
        let json = self.json;
        let id = message
            .writer()
            .filter(|_| message.sends == 1 && !message.read())?;
        let writer = facts.history.op(id);
        let fetch = facts.history.op(self.fetch.op);
        let is_hidden = self.fetch.value.read_committed || !writer.transactional;
        let difference = if message.failed() && is_hidden && !facts.is_excused(id) {
            format!("message {json}, which was aborted or refused")
        } else if fetch.precedes(writer) && !facts.history.has_late_invocations() {
            format!("message {json}, which was sent only later")
        } else {
            return None;
        };
        Some(Flaw::new(difference).shown_by(Role::Writer, Some(id)))
    }

    fn other_message(&self, message: &Message) -> Option<Flaw> {
        let facts = self.context.facts;
        let json = self.json;
        let key = facts.key(self.fetch.key);
        let values = facts.history.values();
        let index = key.log.index_of(self.offset);
        let known = index
            .filter(|it| !key.log.has_conflict(*it))
            .map(|it| key.at_index(it));
        if let Some(other) = known.filter(|it| it.value != message.value) {
            let is_committed = other.acknowledged() && facts.acks == Acks::All;
            let value = values.json(other.value);
            if other.read() && self.context.committed_at(key.key, self.offset).is_some() {
                return Some(Flaw::new(format!(
                    "message {json}, where consumers polled {value}"
                )));
            } else if is_committed && key.first(other) == key.last(other) {
                let flaw = Flaw::new(format!("message {json}, where {value} was acknowledged"));
                return Some(flaw.shown_by(Role::Writer, other.writer()));
            }
        }
        let first = facts.random_reads().at(key.key, self.offset)?;
        (first.value != message.value).then(|| {
            let value = values.json(first.value);
            let flaw = Flaw::new(format!(
                "message {json}, where a fetch had returned {value}"
            ));
            flaw.shown_by(Role::Ops, Some(first.op))
        })
    }

    fn other_offset(&self, message: &Message) -> Option<Flaw> {
        let context = self.context;
        let facts = self.context.facts;
        let key = facts.key(self.fetch.key);
        let index =
            Some(key.first(message)).filter(|it| *it != NONE && *it == key.last(message))?;
        let known = key.log.offsets.at(index);
        if known == self.offset || message.sends != 1 {
            return None;
        }
        let offsets = [known.min(self.offset), known.max(self.offset)];
        let duplicate = (context.excuses).of_duplicate(key.key, message, &offsets);
        let difference = format!("message {}, which is at offset {known}", self.json);
        (duplicate.reason().is_none())
            .then(|| Flaw::new(difference).shown_by(Role::Writer, message.writer()))
    }

    /// The loss of an acknowledged message is reported as such.
    fn never_polled(&self, full_reads: &FullReads, number: u32, message: &Message) -> Option<Flaw> {
        let history = self.context.facts.history;
        let writer = history.op(message.writer()?);
        let may_be_aborted = writer.transactional && !self.fetch.value.read_committed;
        if message.read() || message.acknowledged() || message.failed() || may_be_aborted {
            return None;
        }
        let fetched = history.op(self.fetch.op).completed.seq;
        let missed = full_reads.of(self.fetch.key).iter().find(|it| {
            let removal = || removal_for(self.context, it).of_message(number, Some(self.offset));
            fetched < it.invoked
                && (it.drain.from..it.drain.to).contains(&self.offset)
                && removal().is_none()
        })?;
        let difference = format!(
            "message {}, which a later final read did not find",
            self.json
        );
        Some(Flaw::new(difference).shown_by(Role::Ops, Some(missed.drain.op)))
    }

    fn other_timestamp(&self, message: &Message) -> Option<Flaw> {
        self.context.committed_at(self.fetch.key, self.offset)?;
        let first = (self.context.facts.random_reads()).at(self.fetch.key, self.offset)?;
        (first.value == message.value && first.timestamp != self.timestamp).then(|| {
            let now = self.timestamp;
            let before = first.timestamp;
            let flaw = Flaw::new(format!("the timestamp {now}, which had been {before}"));
            flaw.shown_by(Role::Ops, Some(first.op))
        })
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let records = raw_read(raw, raw.op(finding, "op"))?.records;
    let named = (integer(finding, "offset"), finding.details.get("fetched"));
    require(
        records.iter().any(|it| (Some(it.0), Some(&it.1)) == named),
        "it returned that record",
    )
}

fn describe(witness: &Json) -> String {
    let start = "at offset {offset} of {key}, a fetch from offset {requested} returned";
    let difference = witness["difference"].as_str().unwrap_or("?");
    let end = fill(witness, "(Fetch{request}).");
    format!("{} {difference} {end}", fill(witness, start))
}
