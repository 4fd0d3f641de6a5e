//! Shared code for the anomalies of [`super::random_reads`]: which messages a read must find.
//!
//! A witness was polled, and so committed. It has one offset, which no other message ever had, so
//! every replica whose high watermark covers that offset holds it, even a deposed leader.

use std::ops::Range;

use checker_history::random_reads::RandomRead;
use checker_history::{KeyId, Op};
use serde_json::Value as Json;

use super::random_reads::{Fetched, Read};
use crate::definition::Context;
use crate::facts::Message;
use crate::findings::{Details, Finding};
use crate::lookup::{Claim, Lookup, claim, integer};
use crate::promise::{Allowed, ProfileId, Rule, rule, source};
use crate::wording::{field, has};

pub const EXCEPTIONS: &[(ProfileId, Rule)] = &[rule(
    Allowed::LeaderChanged,
    "messages that were committed before the loss are replaced after it",
    source::KIP_966,
)
.under(ProfileId::OneCopy)];

impl<'h> Context<'h> {
    /// The witness at an offset, with its number.
    pub(crate) fn committed_at(&self, key: KeyId, offset: i64) -> Option<(u32, &'h Message)> {
        let key = self.facts.key(key);
        let index = key.log.index_of(offset)?;
        let message = key.at_index(index);
        let is_settled = !key.log.has_conflict(index) && key.first(message) == key.last(message);
        let is_committed = message.read() && !message.failed() && message.writer().is_some();
        (is_settled && is_committed).then(|| (key.log.order[index as usize], message))
    }

    /// The offset below which records may have been deleted when a read completed.
    pub(crate) fn log_start_at(&self, read: &Read) -> i64 {
        let completed = self.facts.history.op(read.op).completed;
        (self.watermarks.of(read.key).deleted_below(completed.seq)).unwrap_or(0)
    }

    /// The witness at an offset, unless it may have been removed when the read completed.
    fn retained_at(&self, read: &Read, offset: i64) -> Option<&'h Message> {
        let (number, message) = self.committed_at(read.key, offset)?;
        let completed = self.facts.history.op(read.op).completed;
        let is_compacted = (self.facts.compaction()).may_have_removed(read.key, number, completed);
        (!is_compacted && offset >= self.log_start_at(read)).then_some(message)
    }

    /// Such witnesses within some offsets.
    pub(crate) fn retained(
        &self,
        read: &Read,
        within: Range<i64>,
    ) -> impl Iterator<Item = (i64, &'h Message)> {
        let offsets = &self.facts.key(read.key).log.offsets;
        let first = offsets.after(within.start.max(self.log_start_at(read)).saturating_sub(1));
        std::iter::successors(first, |it| offsets.after(*it))
            .take_while(move |it| *it < within.end)
            .filter_map(|it| Some((it, self.retained_at(read, it)?)))
    }

    /// Whether a fetched record is such a witness.
    pub(crate) fn is_retained(&self, read: &Read, record: &Fetched) -> bool {
        self.retained_at(read, record.offset)
            .is_some_and(|it| it.value == record.value)
    }

    /// The details of a read, and of the witness at `offset`, if there is one.
    pub(crate) fn read_details(&self, read: &Read, offset: i64) -> Details<'h> {
        let mut details = Details::new(self.facts.history).key(read.key);
        if let Some((_, message)) = self.committed_at(read.key, offset) {
            details = details
                .value(message.value)
                .op("reader", message.first_reader());
        }
        let isolation = if read.value.read_committed {
            "read_committed"
        } else {
            "read_uncommitted"
        };
        details
            .json("offset", offset)
            .json("requested", read.value.at)
            .json("returned", read.value.offset)
            .json("asked", read.value.asked)
            .json("version", read.value.version)
            .json("isolation", isolation)
            .json("max-bytes", read.value.max_bytes)
            .op("op", Some(read.op))
    }
}

/// The request and the result of an operation, for a recheck.
pub fn raw_read(raw: &Lookup, op: Option<&Op>) -> Result<RandomRead, &'static str> {
    let value = op.and_then(|op| raw.history.detail(op)?.other.get("value"));
    value.and_then(RandomRead::of).ok_or("it names a read")
}

/// The offset, timestamp and leader epoch of a finding's witness, in the fetch that it names.
pub fn raw_record(raw: &Lookup, finding: &Finding) -> Result<(i64, i64, i64), &'static str> {
    let records = raw_read(raw, raw.ops(finding, "ops").pop())?.records;
    let record = records
        .iter()
        .find(|it| Some(it.0) == integer(finding, "offset"));
    record
        .map(|it| (it.0, it.2, it.3))
        .ok_or("a fetch returned that offset")
}

/// Confirms that the finding's message was polled at its offset.
pub fn was_polled(raw: &Lookup, finding: &Finding) -> Claim {
    let mut polls = raw.message(finding)?.polls.iter();
    claim(
        polls.any(|it| it.1 == integer(finding, "offset")),
        "it was polled there",
    )
}

/// `Fetch v12 to broker 2, read_committed, byte limit 100, operation 7`
pub fn request(api: &str, witness: &Json) -> String {
    let part = |before: &str, name: &str, after: &str| match has(witness, name) {
        true => format!("{before}{}{after}", field(witness, name)),
        false => String::new(),
    };
    [
        api.to_owned(),
        part(" v", "version", ""),
        part(" to broker ", "asked", ""),
        part(", ", "isolation", ""),
        part(", byte limit ", "max-bytes", ""),
        part(", operation ", "op", ""),
    ]
    .concat()
}
