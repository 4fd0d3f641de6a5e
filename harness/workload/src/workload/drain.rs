//! A complete pass: fresh consumers read every partition from its first offset until nothing more
//! comes.
//!
//! What brokers say of a log's start and end is where a reader looks at least, never where it
//! stops: a broker may name an end that lags, or a start behind records that it still serves, and
//! what nobody asked for is not lost. So a reader begins at offset 0, at the named start only where
//! it is refused, and goes on behind the named end until a broker answers that there is no more,
//! and a while longer where something was acknowledged that it has not met. A drain's operation
//! claims `[0, to)` only as far as the reader's position went: what lies behind it was not proven
//! absent.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use checker::history::observation::THROTTLED_CODE;
use futures_util::future::join_all;
use serde_json::{Map, Value as Json, json};
use tokio::time::Instant;

use super::Clients;
use super::consumers::{POLL, assign, poll};
use super::throttling::Api;
use crate::clients::{Library, OffsetReset, ReadProblem, Received, beside};
use harness_base::history::{Event, Kind, Process, Value};

/// Partitions that were not read to their ends of which an operation tells.
const TOLD: usize = 3;
/// librdkafka's offset for wherever a log starts now.
const LOG_START: i64 = rdkafka::bindings::RD_KAFKA_OFFSET_BEGINNING as i64;
/// How often a consumer goes on there, in one partition, when retention has overtaken it.
const CATCH_UPS: u32 = 5;
/// Settings by which a broker would hold back the end of a log.
const LINGERING: [&str; 2] = ["fetch.min.bytes", "fetch.wait.max.ms"];
/// A consumer that is throttled and gets nothing new gives up after this time.
const THROTTLED_AT_MOST: Duration = Duration::from_secs(120);

/// Where each partition begins and ends, as its leader says.
pub type Ranges = BTreeMap<i32, (i64, i64)>;

/// What came of a drain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Drained {
    /// Records read.
    pub records: u64,
    /// Payload bytes read.
    pub bytes: u64,
    /// Partitions whose end was not reached, with the position that was.
    pub short: BTreeMap<i32, i64>,
}

impl Drained {
    fn add(&mut self, other: Drained) {
        self.records += other.records;
        self.bytes += other.bytes;
        self.short.extend(other.short);
    }
}

/// How long a consumer waits that gets nothing new.
#[derive(Clone, Copy, Debug)]
pub struct Waits {
    /// Before an end that a leader names.
    pub named: Duration,
    /// At the end of what there is, where something behind it was acknowledged.
    pub acknowledged: Duration,
}

/// Reads all partitions with `consumers` fresh consumers at once.
pub async fn drain(clients: &Clients, ranges: &Ranges, consumers: u32, waits: Waits) -> Drained {
    let mut clients = clients.clone();
    // It is told where its position is refused, whatever other readers do then.
    clients.settings.manners.reset = OffsetReset::Error;
    let tuning = &mut clients.settings.tuning;
    tuning.retain(|(name, _)| !LINGERING.contains(&name.as_str()));
    let clients = &clients;
    clients.stats.drained.store(0, Ordering::Relaxed);
    let shares = (0..consumers).map(|number| {
        let mine = |partition: &i32| *partition as u32 % consumers == number;
        let share: Ranges = ranges
            .iter()
            .filter(|(partition, _)| mine(partition))
            .map(|(partition, range)| (*partition, *range))
            .collect();
        share
    });
    let workers = shares.filter(|share| !share.is_empty()).map(|share| {
        let (library, clients) = (clients.settings.library, clients.clone());
        let work = async move { drain_share(&clients, &share, waits).await };
        beside(library, "drain", work)
    });
    let mut total = Drained::default();
    for drained in join_all(workers).await {
        total.add(drained);
    }
    total
}

/// How far a reader has come in a partition.
struct Position {
    /// Where its leader says that it begins and ends.
    named: (i64, i64),
    /// Everything that was acknowledged lies before it.
    acknowledged: i64,
    at: i64,
    /// A broker said that there is nothing more.
    at_end: bool,
    /// What was met there and not passed since.
    problem: Option<ReadProblem>,
    /// How often it was overtaken by the log start.
    overtaken: u32,
    /// The next reader begins at the log start, which may be above `at`.
    from_log_start: bool,
}

/// What a reader waits for in a partition, the least first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Wanted {
    Nothing,
    Acknowledged,
    Named,
}

impl Position {
    fn is_short(&self) -> bool {
        self.at < self.named.1
    }

    /// Neither the end that its leader names nor an acknowledged record was reached, and no broker
    /// said that there is nothing more.
    fn is_incomplete(&self) -> bool {
        self.is_short() || (self.at < self.acknowledged && !self.at_end && !self.is_refused())
    }

    fn is_refused(&self) -> bool {
        self.problem.as_ref().is_some_and(|problem| problem.ends)
    }

    fn wanted(&self) -> Wanted {
        if self.is_refused() {
            Wanted::Nothing
        } else if self.is_short() {
            Wanted::Named
        } else if !self.at_end || self.at < self.acknowledged {
            Wanted::Acknowledged
        } else {
            Wanted::Nothing
        }
    }
}

async fn drain_share(clients: &Clients, ranges: &Ranges, waits: Waits) -> Drained {
    let process = clients.new_process();
    clients.record(process, Kind::Invoke, "drain", Value::Json(Json::Null));
    let acknowledged = clients.acknowledged_to();
    let mut positions: BTreeMap<i32, Position> = ranges
        .iter()
        .map(|(&partition, &named)| {
            let acknowledged = usize::try_from(partition)
                .ok()
                .and_then(|at| acknowledged.get(at));
            let position = Position {
                named,
                acknowledged: acknowledged.copied().unwrap_or(0),
                at: 0,
                at_end: false,
                problem: None,
                overtaken: 0,
                from_log_start: false,
            };
            (partition, position)
        })
        .collect();
    let mut drained = Drained::default();
    let mut throttled = read(clients, process, &mut positions, waits, &mut drained).await;
    let follows = clients.settings.library == Library::Librdkafka;
    while begin_where_named(&mut positions) || follows && follow_log_start(&mut positions) {
        throttled = read(clients, process, &mut positions, waits, &mut drained).await;
    }
    for (partition, position) in &positions {
        if position.is_incomplete() {
            drained.short.insert(*partition, position.at);
        }
    }
    record_end(clients, process, &positions, throttled);
    drained
}

/// Moves readers that were refused before the named start of a log to that start; whether any was.
fn begin_where_named(positions: &mut BTreeMap<i32, Position>) -> bool {
    let refused = positions
        .values_mut()
        .filter(|position| position.is_refused() && position.at < position.named.0);
    let mut any = false;
    for position in refused {
        position.at = position.named.0;
        position.problem = None;
        any = true;
    }
    any
}

/// Moves readers whose offset went out of range before the named end to wherever the log starts
/// now; whether any was. Retention may overtake a reader. The checker judges whether it was due.
fn follow_log_start(positions: &mut BTreeMap<i32, Position>) -> bool {
    let mut any = false;
    for position in positions.values_mut() {
        let problem = position.problem.as_ref();
        let out_of_range = problem.is_some_and(|it| it.code == "_AUTO_OFFSET_RESET");
        if out_of_range && position.is_short() && position.overtaken < CATCH_UPS {
            position.overtaken += 1;
            position.from_log_start = true;
            position.problem = None;
            any = true;
        }
    }
    any
}

/// Reads until nothing more is wanted or comes. Returns whether it gave up because of throttling.
async fn read(
    clients: &Clients,
    process: Process,
    positions: &mut BTreeMap<i32, Position>,
    waits: Waits,
    drained: &mut Drained,
) -> bool {
    let left = positions
        .iter_mut()
        .filter(|(_, position)| position.wanted() != Wanted::Nothing);
    let from: Vec<(i32, i64)> = left
        .map(|(partition, position)| {
            position.at_end = false;
            match std::mem::take(&mut position.from_log_start) {
                true => (*partition, LOG_START),
                false => (*partition, position.at),
            }
        })
        .collect();
    let Some(mut reader) = assign(clients, process, &from) else {
        return false;
    };
    let mut last_progress = Instant::now();
    loop {
        let wanted = positions.values().map(Position::wanted).max();
        let patience = match wanted.unwrap_or(Wanted::Nothing) {
            Wanted::Nothing => return false,
            Wanted::Acknowledged => waits.acknowledged,
            Wanted::Named => waits.named,
        };
        let throttled_until = clients.throttling.until(Api::Fetch, last_progress);
        if throttled_until.unwrap_or(last_progress).elapsed() > patience || clients.abandoned() {
            return false;
        }
        if throttled_until.is_some() && last_progress.elapsed() > THROTTLED_AT_MOST {
            return true;
        }
        let received = poll(clients, process, &mut reader, POLL).await;
        drained.records += received.records.len() as u64;
        drained.bytes += received.bytes;
        let count = received.records.len() as u64;
        clients.stats.drained.fetch_add(count, Ordering::Relaxed);
        if advance(positions, &received) {
            last_progress = Instant::now();
        }
        note_problems(positions, &received);
    }
}

/// Keeps what was met in each partition; the other partitions are read on.
fn note_problems(positions: &mut BTreeMap<i32, Position>, received: &Received) {
    for problem in &received.problems {
        let concerns = |partition: &i32| problem.partition.is_none_or(|one| one == *partition);
        for (_, position) in positions.iter_mut().filter(|(one, _)| concerns(one)) {
            match &mut position.problem {
                // One that ended the reading is the reason for ever.
                Some(known) if known.ends => {}
                // librdkafka skips corrupt batches, until its offset is out of range.
                Some(known) if known.code == "_BAD_MSG" => known.ends = problem.ends,
                other => *other = Some(problem.clone()),
            }
        }
    }
}

/// Moves positions behind what was received; returns whether any moved.
fn advance(positions: &mut BTreeMap<i32, Position>, received: &Received) -> bool {
    let mut moved = false;
    let behind_records = received
        .records
        .iter()
        .map(|record| (record.partition, record.offset + 1, false));
    // An end tells that nothing readable lies before it, holes included.
    let at_ends = received.ends.iter().map(|&(p, end)| (p, end, true));
    for (partition, next, at_end) in behind_records.chain(at_ends) {
        let Some(position) = positions.get_mut(&partition) else {
            continue;
        };
        if next > position.at {
            position.at = next;
            position.at_end = false;
            position.problem = None;
            moved = true;
        }
        position.at_end |= at_end && next == position.at;
    }
    moved
}

/// How far a partition was read, and why no further.
fn shortfall(partition: i32, position: &Position) -> String {
    let (at, to) = match position.is_short() {
        true => (position.at, position.named.1),
        false => (position.at, position.acknowledged),
    };
    let why = match &position.problem {
        Some(problem) => format!("{} ({})", problem.message, problem.code),
        None => "nothing more came".to_owned(),
    };
    format!("partition {partition} was read up to offset {at} of {to}: {why}")
}

fn record_end(
    clients: &Clients,
    process: Process,
    positions: &BTreeMap<i32, Position>,
    throttled: bool,
) {
    let ranges: Map<String, Json> = positions
        .iter()
        .map(|(partition, position)| (clients.key(*partition), json!([0, position.at])))
        .collect();
    let short = positions.iter().filter(|(_, at)| at.is_incomplete());
    let short: Vec<String> = short.map(|(one, at)| shortfall(*one, at)).collect();
    let error = (!short.is_empty()).then(|| {
        let mut message = short[..short.len().min(TOLD)].join("; ");
        if short.len() > TOLD {
            message += &format!("; and {} more partitions", short.len() - TOLD);
        }
        let code = if throttled { THROTTLED_CODE } else { "_SHORT" };
        json!({"code": code, "message": message})
    });
    let event = Event::new(
        process,
        Kind::Ok,
        "drain",
        Value::Json(Json::Object(ranges)),
    );
    clients.recorder.record(event.with_error(error));
}
