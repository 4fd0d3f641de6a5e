//! The phases after the faults: recovery, complete passes, and a restart of every broker between
//! them.

use std::time::Duration;

use serde_json::json;
use tokio::time::Instant;

use super::interrupt::Patience;
use super::phases::{DRAIN_PATIENCE, Run};
use super::recovery;
use super::site::NotReady;
use harness_workload::clients::Library;
use harness_workload::sampler::Sampler;
use harness_workload::workload::drain::{Drained, Waits, drain};
use harness_workload::workload::{committed, topics};

const DRAIN_PATIENCE_INTERRUPTED: Duration = Duration::from_secs(4);
/// Brokers say within this time how long their logs are, or readers find out.
pub(super) const RANGES_WITHIN: Duration = Duration::from_secs(10);
/// What was acknowledged can be read so long after clients were stopped, or it is late.
const READABLE_WITHIN: Duration = Duration::from_secs(10);
/// The least that a reader waits for it.
const READABLE_LEAST: Duration = Duration::from_secs(2);

/// How long readers wait in a phase that began then. Nothing is written in it: what is not readable
/// for a while is waited for once, and not once for each topic.
pub(super) fn waits(named: Duration, began: Instant) -> Waits {
    let left = READABLE_WITHIN.saturating_sub(began.elapsed());
    Waits {
        named,
        acknowledged: left.max(READABLE_LEAST).min(named),
    }
}

impl Run<'_> {
    pub(super) fn sampler(&self, topic: usize) -> Sampler {
        let clients = &self.topics[topic];
        Sampler {
            brokers: self.site.brokers.clone(),
            recorder: self.recorder.clone(),
            topic: clients.topic.clone(),
            partitions: clients.partitions,
            ends: self.board.ends.clone(),
        }
    }

    /// Waits until the cluster is whole again, as long as the user does.
    pub(super) async fn recover(&mut self, topic: usize) {
        // The recovery limit has already passed.
        if self.failures.unavailable {
            return;
        }
        let interrupts = self.interrupts.clone();
        let limit = match self.patience() {
            Patience::Whole => self.args.recovery_limit,
            _ => self.args.recovery_limit.min(DRAIN_PATIENCE_INTERRUPTED * 2),
        };
        let mut clients = self.topics[topic].clone();
        if self.args.is_our_broker() {
            // A new producer of librdkafka waits half a second before it asks for its id.
            clients.settings.library = Library::Own;
        }
        let limit = recovery::Limit {
            time: limit,
            is_full: limit == self.args.recovery_limit,
        };
        let recovered =
            recovery::wait(&clients, self.site, &mut self.probes[topic], limit, &|| {
                interrupts.patience() == Patience::None
            })
            .await;
        let gone = i32::try_from(recovered.unknown.len()) == Ok(clients.partitions);
        self.nothing_to_read |= gone && self.topics.len() == 1;
        if !recovered.whole {
            to_stderr!("not recovered: {}", recovered.missing);
        }
        let note = json!({"whole": recovered.whole, "seconds": recovered.after.as_secs_f64(),
            "missing": recovered.missing});
        let entry = self.notes.entry("recoveries").or_insert_with(|| json!([]));
        if let Some(list) = entry.as_array_mut() {
            list.push(note);
        }
    }

    /// Reads every topic with fresh consumers, as far as there is something.
    pub(super) async fn drain_all(&mut self, phase: &str) -> anyhow::Result<()> {
        self.enter(phase)?;
        let began = Instant::now();
        let patience = if self.hurried() {
            DRAIN_PATIENCE_INTERRUPTED
        } else {
            DRAIN_PATIENCE
        };
        let mut total = Drained::default();
        for topic in 0..self.topics.len() {
            let sampler = self.sampler(topic);
            let clients = self.topics[topic].group();
            let ranges = sampler.ranges(RANGES_WITHIN).await;
            self.board.counters(&clients);
            let consumers = self.args.consumers;
            let waits = waits(patience, began);
            let drained = drain(&clients, &ranges, consumers, waits).await;
            // Ends asked after the pass: a tail that is gone by then is lost, not late.
            sampler.ranges(RANGES_WITHIN).await;
            total.records += drained.records;
            total.bytes += drained.bytes;
            if !drained.short.is_empty() {
                let short = Vec::from_iter(drained.short.keys());
                to_stderr!("{phase}: partitions {short:?} could not be read to their ends");
                if !self.hurried() && recovery::lacks_partitions(&clients, self.site).await {
                    self.recover(topic).await;
                }
            }
            if self.patience() == Patience::None {
                break;
            }
        }
        self.recorder.flush()?;
        let note = json!({"records": total.records, "bytes": total.bytes,
            "seconds": began.elapsed().as_secs_f64()});
        self.note(phase, note);
        self.read_back().await;
        Ok(())
    }

    /// Asks for what the cluster keeps beside messages: the group's offsets, and changes of topics.
    async fn read_back(&mut self) {
        if self.hurried() || self.failures.unavailable || self.nothing_to_read {
            return;
        }
        let (clients, began) = (&self.topics[0], Instant::now());
        let mut unanswered = Vec::new();
        if self.args.has_group() {
            let over = || self.hurried() || began.elapsed() >= self.args.recovery_limit;
            unanswered.extend(committed::read_back(clients, &over).await.err());
        }
        unanswered.extend(
            topics::inspect(clients, &self.site.brokers, &self.changed)
                .await
                .err(),
        );
        for missing in unanswered.iter().filter(|_| !self.hurried()) {
            self.recorder.not_recovered(missing);
        }
    }

    /// Kill -9 of every broker, and a start: what was read once may have come from memory.
    pub(super) async fn restart(&mut self) -> anyhow::Result<()> {
        let Some(runtime) = self.site.runtime.clone() else {
            return Ok(());
        };
        self.enter("restart")?;
        let began = Instant::now();
        runtime.restart_all().await?;
        let limit = recovery::start_limit(self.args, runtime.as_ref());
        let group = self.args.has_group();
        match recovery::started(self.site, &self.topics[0], group, limit).await {
            Ok(()) => {}
            Err(NotReady::Denied(error)) => return Err(error.into()),
            Err(NotReady::Late { silent, what }) => {
                let what = format!("after the restart, {what}");
                self.broker_unavailable(silent, what).await;
                self.nothing_to_read = true;
                return Ok(());
            }
        }
        for topic in 0..self.topics.len() {
            self.recover(topic).await;
        }
        self.note("restart-seconds", json!(began.elapsed().as_secs_f64()));
        Ok(())
    }
}
