//! Computes the highest offset of each run of records, in one scan of the history.
//!
//! Three analyses need it: `stale-watermark` and `visible-above-watermark`, for what was
//! acknowledged and delivered before a ListOffsets request, and [`crate::realtime_lag`], for what
//! was known to exist when a consumer polled. Records make up most of a history, so they are
//! scanned only once.

use checker_history::{Function, History, Op, OpId, Outcome, Record, RunKind, Sample};

use super::random_reads::Read;
use super::watermarks::{Frontiers, Watermarks};
use crate::definition::Context;
use crate::facts::{Dialect, Facts};
use crate::findings::{About, Details, Finding};
use crate::realtime_lag::{self, Reach, RealtimeLag, WorstLag};

/// Calls `visit` for each operation that carries messages, in order.
pub(crate) fn walk(
    history: &History,
    lag: &mut Option<WorstLag>,
    mut visit: impl FnMut(OpId, &Op, &[Reach]),
) {
    let last = history.last_ops();
    let mut reached = Vec::new();
    for (id, op) in history.iter() {
        if op.function.is_data() {
            reached.clear();
            for run in history.runs(op) {
                let sent = run.kind == RunKind::Send;
                if sent || run.kind == RunKind::Poll {
                    // `NO_OFFSET` is lower than every other offset.
                    let offsets = history.records(run).iter().map(|record| record.offset);
                    reached.push(Reach {
                        key: run.key,
                        sent,
                        offset: offsets.max().filter(|&offset| offset != Record::NO_OFFSET),
                    });
                }
            }
            visit(id, op, &reached);
        }
        if let Some(lag) = lag {
            match op.function {
                Function::Assign | Function::Subscribe => lag.assigned(history, op),
                _ if op.function.is_data() => lag.reached(history, (id, op), &reached),
                _ => {}
            }
            if last[op.process.at()] == id {
                lag.ended(op.process);
            }
        }
    }
}

/// The highest offsets known at the time of each ListOffsets request.
pub(crate) struct Reached {
    /// Acknowledged to producers.
    pub acknowledged: Frontiers,
    /// Delivered to consumers.
    pub delivered: Frontiers,
}

/// Scans the history. Also returns the worst realtime lag.
pub(crate) fn collect(facts: &Facts, watermarks: &Watermarks) -> (Reached, Option<RealtimeLag>) {
    let history = facts.history;
    let mut reached = Reached {
        acknowledged: Frontiers::new(watermarks),
        delivered: Frontiers::new(watermarks),
    };
    let mut lag = None;
    if facts.dialect == Dialect::Own {
        lag = WorstLag::new(history);
        let asked = !history.samples.is_empty();
        walk(history, &mut lag, |id, op, runs| {
            if asked && op.outcome != Outcome::Open {
                reached.note(id, op, runs);
            }
        });
    }
    match lag {
        Some(lag) => (reached, lag.worst()),
        None => (reached, realtime_lag::worst(history, facts.dialect)),
    }
}

impl Reached {
    fn note(&mut self, id: OpId, op: &Op, runs: &[Reach]) {
        // A message with an offset was acknowledged, whatever happened to the rest of its batch. A
        // transactional message is acknowledged only with its whole transaction.
        let alone = op.function == Function::Send && !op.transactional;
        let acknowledged = alone || op.function != Function::Poll && op.outcome == Outcome::Ok;
        for run in runs {
            let known = match run.sent {
                true if acknowledged => &mut self.acknowledged,
                true => continue,
                false => &mut self.delivered,
            };
            if let Some(offset) = run.offset {
                known.advance(run.key, op.completed.seq, offset, id);
            }
        }
    }
}

/// A response in which the high watermark or the last stable offset does not cover an offset that
/// was known before the request.
pub(crate) struct Uncovered<'w> {
    pub sample: &'w Sample,
    /// The response's position among those of its key.
    pub position: usize,
    pub offset: i64,
    pub known_by: OpId,
}

/// The end of the log at one isolation level.
pub(crate) type End = fn(&Sample) -> Option<i64>;

/// Finds all such responses, key by key.
pub(crate) fn uncovered<'w>(
    watermarks: &'w Watermarks,
    known: &Frontiers,
    end: End,
) -> impl Iterator<Item = Uncovered<'w>> {
    watermarks.iter().flat_map(move |(key, responses)| {
        let all = responses.answers.iter().enumerate();
        all.filter_map(move |(position, response)| {
            let sample = &response.sample;
            let (offset, known_by) = known.before(key, response.invoked)?;
            (end(sample)? <= offset).then_some(Uncovered {
                sample,
                position,
                offset,
                known_by,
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
    let (history, watermarks) = (context.facts.history, context.watermarks);
    let returned = reads.filter_map(|read| Some((read, read.highest_record()?)));
    returned.flat_map(move |(read, offset)| {
        let (all, ended) = (
            &watermarks.of(read.key).answers,
            history.op(read.op).completed.seq,
        );
        let later = all.iter().enumerate();
        let later = later.skip(all.partition_point(|it| it.completed < ended));
        let later = later.filter(move |(_, it)| it.invoked > ended && end(&it.sample).is_some());
        let low = later.take_while(move |(_, it)| end(&it.sample) <= Some(offset));
        low.map(move |(position, response)| Uncovered {
            sample: &response.sample,
            position,
            offset,
            known_by: read.op,
        })
    })
}

impl Uncovered<'_> {
    /// What its ruling depends on.
    pub fn about(&self, context: &Context, end: End) -> About {
        let (key, log) = (self.sample.key, context.facts.key(self.sample.key));
        let about = (context.excuses).of_low_response(key, self.position, self.offset, end);
        // A crash explains it only if it took the record.
        let index = log
            .log
            .index_of(self.offset)
            .filter(|it| !log.log.has_conflict(*it));
        let writer = index.and_then(|index| log.at_index(index).writer());
        let sent = writer.map_or(0, |it| context.facts.history.op(it).invoked.seq);
        about.between(sent, about.missed)
    }

    /// The details of a finding; `role` is the field name for the operation that knew the offset.
    pub fn details<'h>(&self, history: &'h History, role: &str) -> Details<'h> {
        let (mut details, known_by) = (Details::new(history), history.op(self.known_by));
        if !known_by.function.is_data() {
            details = details.json("request", history.function_name(known_by));
        }
        details
            .key(self.sample.key)
            .json("offset", self.offset)
            .json("epoch", self.sample.epoch)
            .json("asked", self.sample.asked)
            .op(role, Some(self.known_by))
            .op("op", Some(self.sample.op))
    }

    /// The finding for a high watermark.
    pub fn finding(&self, history: &History, role: &str) -> Finding {
        let details = self.details(history, role);
        (details.json("high-watermark", self.sample.high_watermark)).finish()
    }
}
