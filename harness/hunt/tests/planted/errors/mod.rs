//! The kinds of error. Each draws one place in a run, and plants nothing if it does not fit there,
//! or if Kafka's rules and the truth allow the changed observation.

mod aggregates;
mod codes;
mod losses;
mod offsets;
mod order;
mod outcomes;
mod state;

use harness_base::rng::Rng;
use rand::Rng as _;
use rand::seq::IndexedRandom as _;

use crate::blind_spots::BlindSpot;
use crate::draft::Draft;
use crate::history::{Message, Outcome, Read, Record, Source};
use crate::runs::Run;

pub struct Planted<'r> {
    pub draft: Draft<'r>,
    /// What was changed, for someone who has to trace a survivor.
    pub what: String,
    /// Set if no client could tell this error from correct behaviour.
    pub blind_spot: Option<BlindSpot>,
    /// The same history without the error, if that is not the run's own. It must be valid.
    pub control: Option<Draft<'r>>,
}

impl<'r> Planted<'r> {
    fn new(draft: Draft<'r>, what: String) -> Self {
        Self {
            draft,
            what,
            blind_spot: None,
            control: None,
        }
    }

    fn hidden_by(self, blind_spot: Option<BlindSpot>) -> Self {
        Self { blind_spot, ..self }
    }
}

type Plant = for<'r> fn(&'r Run, &mut Rng) -> Option<Planted<'r>>;

pub struct ErrorKind {
    pub name: &'static str,
    pub plant: Plant,
}

const fn kind(name: &'static str, plant: Plant) -> ErrorKind {
    ErrorKind { name, plant }
}

pub const ALL: &[ErrorKind] = &[
    kind("lost-record", losses::lose_everywhere),
    kind("lost-in-the-last-restart", losses::lose_in_last_restart),
    kind("overwritten-record", losses::overwrite),
    kind("skipped-by-a-poll", losses::skip_in_poll),
    kind("skipped-by-a-fetch", losses::skip_in_fetch),
    kind("polled-twice", order::repeat_in_poll),
    kind("stored-twice", order::store_twice),
    kind("reordered-poll", order::reorder_poll),
    kind("reordered-batch", order::reorder_batch),
    kind("overtaken-send", order::overtake),
    kind("aborted-record-returns", outcomes::show_aborted_record),
    kind("deleted-record-returns", outcomes::show_deleted_record),
    kind("deleted-key-returns", outcomes::show_deleted_key),
    kind("success-reported-as-failure", outcomes::fail_success),
    kind("abort-reported-as-commit", outcomes::commit_abort),
    kind("wrong-acknowledged-offset", offsets::shift_acknowledgement),
    kind("wrong-polled-offset", offsets::shift_polled_record),
    kind("stale-commit", offsets::return_stale_commit),
    kind("invented-commit", offsets::invent_commit),
    kind("stale-watermark", offsets::lower_watermark),
    kind("premature-watermark", offsets::raise_watermark),
    kind("wrong-aggregate", aggregates::miscount),
    kind("error-that-kafka-never-sends", codes::send_foreign_code),
    kind("error-without-its-cause", codes::send_code_without_cause),
    kind("reused-producer-id", state::reuse_producer_id),
    kind("offset-expires-early", offsets::expire_commit),
    kind(
        "transactional-id-expires-early",
        state::expire_transactional_id,
    ),
    kind("unreadable-replica", state::break_replica),
];

fn pick<'a, T>(rng: &mut Rng, values: &'a [T]) -> Option<&'a T> {
    values.choose(&mut rng.0)
}

/// A number from 1 to `most`, of any order of magnitude.
fn up_to(rng: &mut Rng, most: usize) -> usize {
    rng.log_uniform(1, most as u64) as usize
}

fn position_below(rng: &mut Rng, length: usize) -> usize {
    rng.0.random_range(0..length)
}

/// A successful read. Polls that begin a consumer's reading are few, but have the most excuses, so
/// a third of the draws looks for one.
fn some_read<'r>(run: &'r Run, rng: &mut Rng, source: Source) -> Option<&'r Read> {
    let history = &run.history;
    let is_fit =
        |read: &&Read| read.source == source && history.completion_of(&read.op)["type"] == "ok";
    let mut reads: Vec<&Read> = history.reads.iter().filter(is_fit).collect();
    if source == Source::Poll && rng.percent(33) {
        let some = rng.some(&reads, 50..=50);
        reads = some;
        reads.retain(|poll| history.poll_before(poll).is_none());
    }
    pick(rng, &reads).copied()
}

/// An acknowledged message that was polled, and so is in the true log.
struct Stored<'r> {
    message: &'r Message,
    record: Record,
    reads: Vec<&'r Read>,
}

impl<'r> Stored<'r> {
    fn of(run: &'r Run, message: &'r Message) -> Option<Self> {
        let record = Record {
            offset: message.offset?,
            value: Some(message.value),
        };
        let reads = run.history.reads_with(&message.key, record);
        let is_polled = reads.iter().any(|read| read.source == Source::Poll);
        (message.outcome == Outcome::Ok && is_polled).then_some(Self {
            message,
            record,
            reads,
        })
    }

    fn some(run: &'r Run, rng: &mut Rng) -> Option<Self> {
        Self::of(run, pick(rng, &run.history.messages)?)
    }

    /// The record that follows this one by `distance` offsets.
    fn after(&self, run: &'r Run, distance: usize) -> Option<Self> {
        let offset = Some(self.record.offset + distance as i64);
        let messages = run.history.messages_of(&self.message.key);
        messages
            .filter(|message| message.offset == offset)
            .find_map(|message| Self::of(run, message))
    }

    fn key(&self) -> &'r str {
        &self.message.key
    }
}
