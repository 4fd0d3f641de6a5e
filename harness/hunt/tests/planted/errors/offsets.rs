//! Wrong offsets: of a record, of a group's commit, and of a partition's watermarks.

use harness_base::rng::Rng;
use serde_json::json;

use super::{Planted, Stored, pick, some_read, up_to};
use crate::blind_spots::{self, BlindSpot};
use crate::draft::Draft;
use crate::history::{GroupOffset, History, Outcome, Record, Sample, Source};
use crate::runs::Run;
use crate::truth::{Leader, Time};

/// The most by which an offset is wrong.
const FARTHEST: usize = 1_000;

/// The age of a stale response: from 1 ms to 10 s.
fn some_age(rng: &mut Rng) -> Time {
    up_to(rng, 10_000) as Time * 1_000_000
}

pub fn shift_acknowledgement<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let stored = Stored::some(run, rng)?;
    let shift = up_to(rng, FARTHEST) as i64 * rng.pick(&[-1, 1]);
    let offset = Some(stored.record.offset + shift).filter(|offset| *offset >= 0)?;
    let mut draft = Draft::of(&run.history);
    draft.acknowledge_at(stored.message, offset);
    let send = &stored.message.op;
    let (line, right) = (send.completion, stored.record.offset);
    let what = format!("event {line} acknowledges offset {offset} instead of {right}");
    let is_hidden = blind_spots::may_have_retried(&run.history, send, stored.key());
    Some(Planted::new(draft, what).hidden_by(BlindSpot::UnseenRetry.when(is_hidden)))
}

/// A poll's records keep their order, but its last records have higher offsets.
pub fn shift_polled_record<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let poll = some_read(run, rng, Source::Poll)?;
    let first = poll.records.len() - up_to(rng, poll.records.len());
    let shift = up_to(rng, FARTHEST) as i64;
    let mut draft = Draft::of(&run.history);
    for (json, record) in draft
        .records(poll)
        .iter_mut()
        .zip(&poll.records)
        .skip(first)
    {
        json[0] = json!(record.offset + shift);
    }
    let (line, from) = (poll.op.completion, poll.records[first].offset);
    let what = format!("event {line} adds {shift} to the offsets from {from} on");
    let may_have_copies = |record: &Record| {
        let message = run.history.message_of(&poll.key, *record);
        message.is_some_and(|sent| blind_spots::may_have_retried(&run.history, &sent.op, &poll.key))
    };
    let is_hidden = poll.records[first..].iter().all(may_have_copies);
    Some(Planted::new(draft, what).hidden_by(BlindSpot::UnseenRetry.when(is_hidden)))
}

pub fn return_stale_commit<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let fetched = pick(rng, &run.history.fetched_offsets)?;
    let commits = run.truth.commits.get(&fetched.group)?.get(&fetched.key)?;
    let then = fetched.op.span.start() - some_age(rng);
    let stale = commits.before(then).next().copied().flatten();
    change_fetched_offset(run, fetched, stale)
}

pub fn expire_commit<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let fetched = pick(rng, &run.history.fetched_offsets)?;
    change_fetched_offset(run, fetched, None)
}

pub fn invent_commit<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let fetched = pick(rng, &run.history.fetched_offsets)?;
    let invented = fetched.offset.unwrap_or(0) + up_to(rng, FARTHEST) as i64;
    change_fetched_offset(run, fetched, Some(invented))
}

fn change_fetched_offset<'r>(
    run: &'r Run,
    fetched: &GroupOffset,
    offset: Option<i64>,
) -> Option<Planted<'r>> {
    let commits = run.truth.commits.get(&fetched.group)?.get(&fetched.key)?;
    let span = &fetched.op.span;
    let at_first = commits.before(*span.start()).next().copied().flatten();
    let was_true = offset == at_first || commits.within(span).any(|held| *held == offset);
    let retention = run.history.lifetime("offsets-retention-minutes", 60_000);
    let is_recent = |commit: &GroupOffset| {
        (&commit.group, &commit.key, commit.outcome) == (&fetched.group, &fetched.key, Outcome::Ok)
            && commit.op.precedes(&fetched.op)
            && Some(span.end() - commit.op.span.start()) < retention
            && !run
                .history
                .has_fault_during("clock", &commit.op.until(&fetched.op))
    };
    let may_expire = retention.is_some() && !run.history.commits.iter().any(is_recent);
    if was_true || offset == fetched.offset || offset.is_none() && may_expire {
        return None;
    }
    let mut draft = Draft::of(&run.history);
    let line = fetched.op.completion;
    draft.event(line)["value"]["offsets"][&fetched.key] = json!(offset);
    let (key, right) = (&fetched.key, fetched.offset);
    let what = format!("event {line} fetches {offset:?} instead of {right:?} for {key}");
    let blind_spot = blind_spots::explain_fetched_offset(run, fetched, offset);
    Some(Planted::new(draft, what).hidden_by(blind_spot))
}

/// In ascending order of their offsets.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd)]
enum Watermark {
    LogStart,
    LastStable,
    High,
}

impl Watermark {
    const ALL: [Self; 3] = [Self::LogStart, Self::LastStable, Self::High];

    fn field(self) -> &'static str {
        match self {
            Self::LogStart => "log-start",
            Self::LastStable => "lso",
            Self::High => "high-watermark",
        }
    }

    fn in_sample(self, sample: &Sample) -> Option<i64> {
        match self {
            Self::LogStart => sample.log_start,
            Self::LastStable => sample.lso,
            Self::High => sample.high_watermark,
        }
    }

    fn in_truth(self, state: &Leader) -> i64 {
        match self {
            Self::LogStart => state.log_start,
            Self::LastStable => state.lso,
            Self::High => state.high_watermark,
        }
    }
}

/// Changes one watermark of a sample, and moves the others only as far as their order demands.
fn change_sample<'r>(
    history: &'r History,
    sample: &Sample,
    watermark: Watermark,
    offset: i64,
) -> Planted<'r> {
    let mut draft = Draft::of(history);
    let line = sample.op.completion;
    let reported = &mut draft.event(line)["value"][&sample.key];
    reported[watermark.field()] = json!(offset);
    for other in Watermark::ALL {
        let Some(value) = other.in_sample(sample) else {
            continue;
        };
        if other < watermark && value > offset || other > watermark && value < offset {
            reported[other.field()] = json!(offset);
        }
    }
    let (field, key, right) = (watermark.field(), &sample.key, watermark.in_sample(sample));
    let what = format!("event {line} has {field} {offset} instead of {right:?} for {key}");
    Planted::new(draft, what)
}

/// A leader reports a watermark as it was some time ago.
pub fn lower_watermark<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let history = &run.history;
    let sample = pick(rng, &history.samples)?;
    let watermark = rng.pick(&Watermark::ALL);
    let then = sample.op.span.start() - some_age(rng);
    let earlier = run.truth.leaders.get(&sample.key)?.before(then).next()?;
    let stale = watermark.in_truth(earlier);
    let states = (run.truth).states(&sample.key, Some(sample.broker), &sample.op.span);
    let least = states.iter().map(|state| watermark.in_truth(state)).min()?;
    if stale >= least.min(watermark.in_sample(sample)?) {
        return None;
    }

    let later: Vec<&Sample> = (history.samples_of(&sample.key))
        .filter(|other| sample.op.precedes(&other.op))
        .collect();
    let mut until_successor = later.iter().take_while(|other| other.epoch <= sample.epoch);
    let leads_on = until_successor.any(|other| other.epoch == sample.epoch);
    let blind_spot = match is_witnessed_above(history, sample, watermark, stale) {
        true => BlindSpot::LastResponseOfLeader.when(!leads_on && !later.is_empty()),
        false => Some(BlindSpot::UnwitnessedOffset),
    };
    Some(change_sample(history, sample, watermark, stale).hidden_by(blind_spot))
}

/// Whether some client had learnt, before this request, that the watermark is above `offset`.
fn is_witnessed_above(
    history: &History,
    sample: &Sample,
    watermark: Watermark,
    offset: i64,
) -> bool {
    let key = &sample.key;
    let mut samples = history
        .samples_of(key)
        .filter(|other| other.op.precedes(&sample.op));
    if watermark == Watermark::LogStart {
        return samples.any(|other| other.epoch == sample.epoch && other.log_start > Some(offset));
    }
    let is_reported = samples.any(|other| watermark.in_sample(other) > Some(offset));

    let is_isolated = history.setting("isolation") == "read_committed";
    let mut polls = (history.reads_of(key))
        .filter(|read| read.source == Source::Poll && read.op.precedes(&sample.op));
    let is_polled = (watermark == Watermark::High || is_isolated)
        && polls.any(|poll| poll.last().offset >= offset);

    let acknowledges_commits = history.setting("acks") == "all";
    let has_transactions = history.setting("transactions") == true;
    let mut acknowledged = (history.messages_of(key))
        .filter(|sent| sent.outcome == Outcome::Ok && sent.op.precedes(&sample.op));
    let is_acknowledged = acknowledges_commits
        && (watermark == Watermark::High || !has_transactions)
        && acknowledged.any(|sent| sent.offset >= Some(offset));
    is_reported || is_polled || is_acknowledged
}

/// A leader reports a watermark that it has not reached.
pub fn raise_watermark<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let history = &run.history;
    let sample = pick(rng, &history.samples)?;
    let watermark = rng.pick(&Watermark::ALL);
    let states = (run.truth).states(&sample.key, Some(sample.broker), &sample.op.span);
    let most = states.iter().map(|state| watermark.in_truth(state)).max()?;
    let premature = most.max(watermark.in_sample(sample)?) + up_to(rng, FARTHEST) as i64;

    let key = &sample.key;
    let is_lower = |offset: Option<i64>| offset.is_some_and(|offset| offset < premature);
    let mut later_samples = history
        .samples_of(key)
        .filter(|other| sample.op.precedes(&other.op));
    let is_taken_back = later_samples
        .any(|other| other.epoch == sample.epoch && is_lower(watermark.in_sample(other)));
    let mut later_sends = history
        .messages_of(key)
        .filter(|sent| sample.op.precedes(&sent.op));
    let is_sent_later =
        later_sends.any(|sent| sent.outcome == Outcome::Ok && is_lower(sent.offset));
    let is_hidden = !is_taken_back && !is_sent_later;
    let planted = change_sample(history, sample, watermark, premature);
    Some(planted.hidden_by(BlindSpot::UnwitnessedOffset.when(is_hidden)))
}
