//! The ListOffsets responses that do not cover a record which was known before their request.

use crate::findings::Role;
use checker_history::{History, OpId, Sample};

use crate::definition::Context;
use crate::evidence::visibility_delay::VisibilityDelay;
use crate::excuses::{Grounds, Lost};
use crate::facts::random_reads::Read;
use crate::findings::{Claim, Details, Finding};
use crate::timeline::watermarks::{Frontiers, Watermarks};

/// A response in which the high watermark or the last stable offset does not cover an offset that
/// was known before the request.
pub(crate) struct Uncovered<'w> {
    pub sample: &'w Sample,
    /// The response's position among those of its key.
    pub position: usize,
    pub offset: i64,
    pub known_by: OpId,
    /// The uncovered offset that was known first, and an event by which it was known.
    first_known: (i64, u32),
}

/// The end of the log at one isolation level.
pub(crate) type End = fn(&Sample) -> Option<i64>;

/// Finds all such responses, key by key. An offset counts once the delay has passed.
pub(crate) fn uncovered<'w>(
    watermarks: &'w Watermarks,
    known: &Frontiers,
    end: End,
    delay: VisibilityDelay,
) -> impl Iterator<Item = Uncovered<'w>> {
    watermarks.iter().flat_map(move |(key, responses)| {
        let all = responses.answers.iter().enumerate();
        all.filter_map(move |(position, response)| {
            let sample = &response.sample;
            let (offset, known_by) =
                known.before(key, response.invoked, |op| delay.has_passed(op, sample.op))?;
            let end = end(sample).filter(|&end| end <= offset)?;
            Some(Uncovered {
                sample,
                position,
                offset,
                known_by,
                first_known: known.first_from(key, end)?,
            })
        })
    })
}

/// The same for the highest record that each of these fetches and searches returned, up to the
/// first response that covers it.
pub(crate) fn uncovered_reads<'w>(
    context: &Context<'w>,
    reads: impl Iterator<Item = &'w Read>,
    end: End,
) -> impl Iterator<Item = Uncovered<'w>> {
    let history = context.facts.history;
    let watermarks = context.watermarks;
    let returned = reads.filter_map(|read| Some((read, read.highest_record()?)));
    returned.flat_map(move |(read, offset)| {
        let all = &watermarks.of(read.key).answers;
        let ended = history.op(read.op).completed.seq;
        let later = all.iter().enumerate();
        let later = later.skip(all.partition_point(|response| response.completed < ended));
        let later = later.filter(move |(_, it)| it.invoked > ended && end(&it.sample).is_some());
        let low = later.take_while(move |(_, it)| end(&it.sample) <= Some(offset));
        low.map(move |(position, response)| Uncovered {
            sample: &response.sample,
            position,
            offset,
            known_by: read.op,
            first_known: (offset, ended),
        })
    })
}

impl Uncovered<'_> {
    /// What its ruling depends on.
    pub fn claim(&self, context: &Context, end: End) -> Claim {
        let key = self.sample.key;
        let log = context.facts.key(self.sample.key);
        let excuses = context.excuses;
        let mut claim = excuses.of_low_response(key, self.position, self.offset, end);
        let mut offset = self.offset;
        let (first_offset, known_since) = self.first_known;
        if claim.dismissal().is_some() && excuses.misses_own_record(key, self.position, known_since)
        {
            claim = claim.on(Grounds::None);
            offset = first_offset;
        }
        // A crash explains it only if it took the record.
        let index = log
            .log
            .index_of(offset)
            .filter(|index| !log.log.has_conflict(*index));
        let writer = index.and_then(|index| log.at_index(index).writer());
        let sent = writer.map_or(0, |writer| context.facts.history.op(writer).invoked.seq);
        if claim.dismissal().is_none() {
            claim.loss.missed_in = self.sample.epoch;
            if excuses.keeps_excluded_record(key, self.position, end, context.ends) {
                claim.lost = Lost::Middle;
            }
        }
        claim.between(sent, claim.missed)
    }

    /// The details of a finding; `role` is that of the operation that knew the offset.
    pub fn details<'h>(&self, history: &'h History, role: Role) -> Details<'h> {
        let mut details = Details::new(history);
        let known_by = history.op(self.known_by);
        if !known_by.function.is_data() {
            details = details.json("request", history.function_name(known_by));
        }
        details
            .key(self.sample.key)
            .offset(self.offset)
            .json("epoch", self.sample.epoch)
            .asked(self.sample.asked)
            .named(role, [self.known_by])
            .op(Some(self.sample.op))
    }

    /// The finding for a high watermark.
    pub fn finding(&self, history: &History, role: Role) -> Finding {
        let details = self.details(history, role);
        (details.high_watermark(self.sample.high_watermark)).finish()
    }
}
