//! A full read: fresh consumers read every partition from its first offset until nothing more
//! arrives.
//!
//! The offsets that brokers report are the least that a consumer reads, never its limit: a broker
//! may report a stale high watermark, or a log start offset above records that it still serves, and
//! a record that was never fetched is not lost. So a consumer starts at offset 0, and at the
//! reported start only if that is rejected. It continues past the reported end until a broker
//! signals the end of the partition, and a while longer if acknowledged records are missing. The
//! operation claims `[0, to)` only up to the consumer's position: later records were not proven
//! absent.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use checker_history::observation::THROTTLED_CODE;
use futures_util::future::join_all;
use harness_base::limits::Unmet;
use serde_json::{Map, Value as Json, json};
use tokio::time::Instant;

use super::Clients;
use super::consumers::{POLL, assign, poll_with_foreign};
use super::throttling::Api;
use crate::clients::{OffsetReset, ReadProblem, Received, run_concurrently};
pub use crate::sampler::Ranges;
use crate::sampler::Sampler;
use harness_base::history::{Event, Kind, Process, Value};

/// The most partitions that the error of an incomplete drain lists.
const LISTED_MAX: usize = 3;
/// How often a consumer requests the log start offsets again, after retention has overtaken it.
const CATCH_UPS: u32 = 5;
const LOG_STARTS_WITHIN: Duration = Duration::from_secs(10);
/// Settings by which a broker would hold back the end of a log.
const LINGERING: [&str; 2] = ["fetch.min.bytes", "fetch.wait.max.ms"];
/// A consumer that is throttled and gets nothing new gives up after this time.
const THROTTLED_AT_MOST: Duration = Duration::from_secs(120);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Drained {
    pub records: u64,
    /// Payload bytes read.
    pub bytes: u64,
    /// Partitions that were not read to the end, with the position reached.
    pub short: BTreeMap<i32, i64>,
}

impl Drained {
    fn add(&mut self, other: Drained) {
        self.records += other.records;
        self.bytes += other.bytes;
        self.short.extend(other.short);
    }
}

/// How long a consumer waits without progress.
#[derive(Clone, Copy, Debug)]
pub struct Waits {
    /// Below the reported high watermark, or below an acknowledged record until a broker signals
    /// the end: giving up there makes the read incomplete.
    pub named: Duration,
    /// Elsewhere, while acknowledged records are missing or the end is unconfirmed.
    pub acknowledged: Duration,
}

/// Reads all partitions with `consumers` fresh consumers at once.
///
/// A consumer that retention overtakes goes on at the log start offset that
/// `sampler` records, so that the checker can judge whether the deletion was due.
pub async fn drain_sampled(
    clients: &Clients,
    ranges: &Ranges,
    consumers: u32,
    waits: Waits,
    sampler: Option<&Sampler>,
) -> Drained {
    let mut clients = clients.clone();
    // A drain must see out-of-range errors, whatever the other consumers' reset policy.
    clients.settings.options.reset = OffsetReset::Error;
    clients.settings.wait_for_responses(waits.named);
    let tuning = &mut clients.settings.tuning;
    tuning.retain(|(name, _)| !LINGERING.contains(&name.as_str()));
    let clients = &clients;
    clients.stats.drained.store(0, Ordering::Relaxed);
    let shares = (0..consumers).map(|number| {
        let mut share = ranges.clone();
        share.retain(|partition, _| *partition as u32 % consumers == number);
        share
    });
    let workers = shares
        .filter(|share| !share.is_empty())
        .map(|share| drain_share(clients, share, waits, sampler));
    let mut total = Drained::default();
    for drained in join_all(workers).await {
        total.add(drained);
    }
    total
}

/// A consumer's progress in one partition.
struct Position {
    /// The log start offset and high watermark that the leader reported.
    named: (i64, i64),
    /// All acknowledged offsets are below this.
    acknowledged: i64,
    at: i64,
    /// A broker signalled the end of the partition.
    at_end: bool,
    /// The error at the current position, if any.
    problem: Option<ReadProblem>,
    /// Others write to the partition, so its end may never be signalled.
    is_shared: bool,
}

/// What a consumer still waits for in a partition, in ascending order of importance.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Wanted {
    Nothing,
    Acknowledged,
    Named,
}

impl Position {
    /// The offset that a complete read reaches. In a shared partition, another application's open
    /// transaction may hide whatever follows the run's last record.
    fn required_end(&self) -> i64 {
        match self.is_shared {
            true => self.named.1.min(self.acknowledged),
            false => self.named.1,
        }
    }

    fn is_short(&self) -> bool {
        self.at < self.required_end()
    }

    /// Whether it stopped below the required end, or below an acknowledged record without
    /// the broker signalling the end or a fatal error.
    fn is_incomplete(&self) -> bool {
        self.is_short() || (self.at < self.acknowledged && !self.at_end && !self.is_refused())
    }

    fn is_refused(&self) -> bool {
        self.problem.as_ref().is_some_and(|problem| problem.ends)
    }

    /// Whether it went out of range with records left.
    fn is_overtaken(&self) -> bool {
        let problem = self.problem.as_ref();
        problem.is_some_and(|it| it.code == "_AUTO_OFFSET_RESET")
            && (self.is_short() || self.at < self.acknowledged)
    }

    /// Whether only foreign records can follow.
    fn is_past_the_run(&self) -> bool {
        self.is_shared && self.at > self.named.1 && self.at >= self.acknowledged
    }

    fn wanted(&self) -> Wanted {
        if self.is_refused() || self.is_past_the_run() {
            Wanted::Nothing
        } else if self.is_incomplete() {
            Wanted::Named
        } else if !self.at_end || self.at < self.acknowledged {
            Wanted::Acknowledged
        } else {
            Wanted::Nothing
        }
    }
}

async fn drain_share(
    clients: &Clients,
    ranges: Ranges,
    waits: Waits,
    sampler: Option<&Sampler>,
) -> Drained {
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
                at: clients.start_of(partition),
                at_end: false,
                problem: None,
                is_shared: clients.shared.is_some(),
            };
            (partition, position)
        })
        .collect();
    let (mut drained, mut catch_ups) = (Drained::default(), 0..CATCH_UPS);
    let throttled = loop {
        let own = clients.clone();
        let work = async move {
            let throttled = read(&own, process, &mut positions, waits, &mut drained).await;
            (positions, drained, throttled)
        };
        let library = clients.settings.library;
        let result = run_concurrently(library, "drain", Box::pin(work)).await;
        let throttled;
        (positions, drained, throttled) = result;
        let mut problems = positions.values().flat_map(|position| &position.problem);
        if problems.any(ReadProblem::is_crash) {
            // The operation stays open, so it proves no record absent.
            return Drained::default();
        }
        if begin_where_named(&mut positions) {
            continue;
        }
        match sampler
            .filter(|_| positions.values().any(Position::is_overtaken))
            .zip(catch_ups.next())
        {
            Some((sampler, _)) => {
                follow_log_start(&mut positions, &sampler.ranges(LOG_STARTS_WITHIN).await)
            }
            None => break throttled,
        }
    };
    for (partition, position) in &positions {
        if position.is_incomplete() {
            drained.short.insert(*partition, position.at);
        }
    }
    record_end(clients, process, &positions, throttled);
    drained
}

/// Moves positions that were rejected below the reported log start offset to that offset. Returns
/// whether any moved.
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

/// Lets overtaken positions try again, at the current log start offset if that is higher.
fn follow_log_start(positions: &mut BTreeMap<i32, Position>, ranges: &Ranges) {
    for (partition, position) in positions.iter_mut().filter(|it| it.1.is_overtaken()) {
        position.at = position.at.max(ranges.get(partition).map_or(0, |it| it.0));
        position.problem = None;
    }
}

/// Reads until nothing is missing or progress stops. Returns whether it gave up due to throttling.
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
            (*partition, position.at)
        })
        .collect();
    let Some(mut reader) = assign(clients, process, &from) else {
        return false;
    };
    reader.await_slow_responses();
    let mut last_progress = Instant::now();
    let is_abandoned = || clients.abandoned();
    let mut wait = clients.limits().silence().wait(&is_abandoned);
    loop {
        let wanted = positions.values().map(Position::wanted).max();
        let timeout = match wanted.unwrap_or(Wanted::Nothing) {
            Wanted::Nothing => return false,
            Wanted::Acknowledged => waits.acknowledged,
            Wanted::Named => waits.named,
        };
        let throttled_until = clients.throttling.until(Api::Fetch, last_progress);
        let unthrottled_for = throttled_until.unwrap_or(last_progress).elapsed();
        let is_due = wait.elapsed() > timeout || wait.is_over();
        if is_due && unthrottled_for > timeout || clients.abandoned() {
            if wanted == Some(Wanted::Named)
                && let Err(Unmet::Expired(expired)) = wait.check("a final read got no new record")
            {
                clients.recorder.limit_expired(&expired);
            }
            for (partition, position) in positions.iter_mut().filter(|it| it.1.problem.is_none()) {
                position.problem = reader.retried_problem(*partition);
            }
            return false;
        }
        if throttled_until.is_some() && last_progress.elapsed() > THROTTLED_AT_MOST {
            return true;
        }
        let received = poll_with_foreign(clients, process, &mut reader, POLL).await;
        drained.records += received.records.len() as u64;
        drained.bytes += received.bytes;
        let count = received.records.len() as u64;
        clients.stats.drained.fetch_add(count, Ordering::Relaxed);
        if advance(positions, &received) {
            last_progress = Instant::now();
            wait.restart();
        }
        note_problems(positions, &received);
    }
}

/// Stores each partition's error; the other partitions continue.
fn note_problems(positions: &mut BTreeMap<i32, Position>, received: &Received) {
    for problem in &received.problems {
        let concerns = |partition: &i32| problem.partition.is_none_or(|one| one == *partition);
        for (_, position) in positions.iter_mut().filter(|(one, _)| concerns(one)) {
            match &mut position.problem {
                // A fatal error is never replaced.
                Some(known) if known.ends => {}
                // librdkafka skips corrupt batches, until its offset is out of range.
                Some(known) if known.code == "_BAD_MSG" => known.ends = problem.ends,
                other => *other = Some(problem.clone()),
            }
        }
    }
}

/// Advances positions past what was received, and returns whether any moved.
fn advance(positions: &mut BTreeMap<i32, Position>, received: &Received) -> bool {
    let mut moved = false;
    let behind_records = received
        .records
        .iter()
        .map(|record| (record.partition, record.offset + 1, false));
    // An end-of-partition event means that nothing readable is left below it, even in gaps.
    let at_ends = received.ends.iter().map(|&(p, end)| (p, end, true));
    for (partition, next, at_end) in behind_records.chain(at_ends) {
        let Some(position) = positions.get_mut(&partition) else {
            continue;
        };
        if next > position.at {
            moved |= !position.is_past_the_run();
            position.at = next;
            position.at_end = false;
            position.problem = None;
        }
        position.at_end |= at_end && next == position.at;
    }
    moved
}

/// How far a partition was read, and why no further.
fn shortfall(partition: i32, position: &Position) -> String {
    let (at, to) = match position.is_short() {
        true => (position.at, position.required_end()),
        false => (position.at, position.acknowledged),
    };
    let why = match &position.problem {
        Some(problem) => format!("{} ({})", problem.message, problem.code),
        None => "no more records arrived".to_owned(),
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
        .map(|(partition, position)| {
            (
                clients.key(*partition),
                json!([clients.start_of(*partition), position.at]),
            )
        })
        .collect();
    let short = positions.iter().filter(|(_, at)| at.is_incomplete());
    let short: Vec<String> = short.map(|(one, at)| shortfall(*one, at)).collect();
    let error = (!short.is_empty()).then(|| {
        let mut message = short[..short.len().min(LISTED_MAX)].join("; ");
        if short.len() > LISTED_MAX {
            message += &format!("; and {} more partitions", short.len() - LISTED_MAX);
        }
        let code = if throttled { THROTTLED_CODE } else { "_SHORT" };
        json!({"code": code, "message": message})
    });
    let event = Event::new(process, Kind::Ok, "drain", Value::Json(ranges.into()));
    clients.recorder.record(event.with_error(error));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_partition_need_only_be_read_past_the_last_acknowledged_record() {
        let position = |at, is_shared| Position {
            named: (0, 20),
            acknowledged: 10,
            at,
            at_end: true,
            problem: None,
            is_shared,
        };
        assert!(!position(10, true).is_incomplete());
        assert!(position(10, true).wanted() == Wanted::Nothing);
        assert!(position(9, true).is_incomplete());
        assert!(position(10, false).is_incomplete());
    }
}
