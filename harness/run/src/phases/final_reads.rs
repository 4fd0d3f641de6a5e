//! The phases after the faults: recovery, a final read of every topic, a restart of all brokers, a
//! second final read, and the audit of the disks.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use harness_base::history::{Proof, Stall};
use harness_base::limits::{Unmet, Wait};
use harness_kafka::kafka::newest;
use harness_workload::clients::Library;
use harness_workload::traffic::Clients;
use harness_workload::traffic::drain::{Ranges, Waits, drain_sampled};
use harness_workload::traffic::plan::Plan;
use harness_workload::workloads::{Context, Stage};
use nemesis_core::FaultKind;
use serde_json::json;
use tokio::time::{Instant, timeout};

use super::Run;
use super::failures::NOT_RECOVERED;
use super::inspection::Occasion;
use crate::audit::{self, Topics};
use crate::config::NO_RESTART;
use crate::event::Event;
use crate::flags;
use crate::flags::VISIBILITY_DELAY;
use crate::recovery::{self, Due, Recovered};
use crate::shutdown::Shutdown;
use crate::testbed::NotReady;

/// During a graceful shutdown, a consumer that receives nothing new for this long gives up.
const SHORT_TIMEOUT: Duration = Duration::from_secs(4);
/// Brokers report their high watermarks within this time, or consumers find the ends themselves.
const OFFSETS_WITHIN: Duration = Duration::from_secs(10);
/// The least part of the visibility limit that each topic gets.
const READABLE_AT_LEAST: Duration = Duration::from_secs(2);
const METADATA_WITHIN: Duration = Duration::from_secs(2);

impl<'a> Run<'a> {
    pub(super) async fn final_reads(&mut self, workload: &Context) -> anyhow::Result<()> {
        if self.is_aborted() || self.nothing_to_read {
            self.inspect(Occasion::BeforeRestart).await;
            return Ok(());
        }
        self.drain("drain", workload).await?;
        self.inspect(Occasion::BeforeRestart).await;
        let restarts = !self.config.get(&NO_RESTART);
        if restarts && self.backend.can_restart() && self.is_healthy() {
            self.session.sharing.await_secondaries().await;
            if self.is_interrupted() {
                return Ok(());
            }
            self.restart().await?;
            if !self.nothing_to_read {
                self.drain("drain-again", workload).await?;
            }
            self.inspect(Occasion::AfterRestart).await;
        }
        Ok(())
    }

    pub(super) fn is_healthy(&self) -> bool {
        let has_failed = self.unavailable || self.nothing_to_read || self.is_ended_by_stall();
        !self.is_interrupted() && !has_failed
    }

    /// Whether a limit has expired that makes the run fail, and it only collects its evidence.
    fn is_ended_by_stall(&self) -> bool {
        let mut violations = self.summary.violations.iter();
        let has_stalled =
            self.has_read_in_vain || violations.any(|violation| violation.name == NOT_RECOVERED);
        self.config.ends_at_stall && has_stalled
    }

    fn has_reassignments(&self) -> bool {
        let mut faults = self.session.schedule.faults.iter();
        faults.any(|it| it.action.kind() == FaultKind::Reassign)
    }

    /// Begins the recovery limit.
    pub(super) fn recovery_is_due(&self) -> Due<'a> {
        Due {
            since: Instant::now(),
            wait: self.wait(self.limits().recovery()),
        }
    }

    /// Waits until a topic has leaders and full ISRs and accepts writes. Returns whether it does.
    pub(super) async fn recover(&mut self, topic: usize) -> bool {
        self.recover_when(topic, self.recovery_is_due()).await
    }

    /// The same, within a limit that has begun already.
    pub(super) async fn recover_when(&mut self, topic: usize, due: Due<'a>) -> bool {
        // The recovery limit has passed already.
        if self.unavailable || self.is_ended_by_stall() {
            return false;
        }
        let checked = self.check_recovery(topic, due).await;
        self.note_recovery(topic, checked)
    }

    /// The run can do other work meanwhile. The result is for [`Self::note_recovery`].
    pub(super) fn check_recovery(
        &self,
        topic: usize,
        due: Due<'a>,
    ) -> impl Future<Output = (Recovered, Plan)> + use<'a> {
        let mut clients = self.topics[topic].clone();
        if self.config.is_reference_broker() {
            // A new librdkafka producer waits half a second before it requests its producer id.
            clients.settings.library = Library::Own;
        }
        let with_moves = topic == 0 && self.has_reassignments();
        let mut probes = self.probes[topic].clone();
        let testbed = self.testbed;
        let shutdown = &self.session.shutdown;
        Box::pin(async move {
            let found = recovery::wait(&clients, testbed, &mut probes, with_moves, due, shutdown);
            (found.await, probes)
        })
    }

    /// Returns whether the topic has recovered.
    pub(super) fn note_recovery(
        &mut self,
        topic: usize,
        (found, probes): (Recovered, Plan),
    ) -> bool {
        self.probes[topic] = probes;
        let is_gone = i32::try_from(found.unknown.len()) == Ok(self.topics[topic].partitions);
        self.nothing_to_read |= is_gone && self.topics.len() == 1;
        if !found.whole {
            self.emit(Event::NotRecovered(&found.missing));
            let what = format!(
                "{:.0?} after the last fault {}",
                found.after.min(self.limits().recovery().time()),
                found.missing
            );
            self.summary.violated(NOT_RECOVERED, what);
        }
        let seconds = found.after.as_secs_f64();
        let note = json!({"whole": found.whole, "seconds": seconds, "missing": found.missing});
        let list = self.summary.notes.entry("recoveries").or_insert(json!([]));
        if let Some(list) = list.as_array_mut() {
            list.push(note);
        }
        found.whole
    }

    /// Reads every topic from its beginning with new consumers.
    async fn drain(&mut self, phase: &str, workload: &Context) -> anyhow::Result<()> {
        workload.wait_for_foreign_transactions().await?;
        // Nothing is written during the final reads, so all topics share this wait.
        let visibility = self.wait(self.limits().visibility());
        let visibility_delay = self.config.get(&VISIBILITY_DELAY);
        if !visibility_delay.is_zero() {
            tokio::time::sleep(visibility_delay).await;
        }
        self.enter(phase)?;
        let began = Instant::now();
        let (mut records, mut bytes) = (0, 0);
        for topic in 0..self.topics.len() {
            let named = match self.is_interrupted() {
                true => SHORT_TIMEOUT,
                false => self.limits().silence().time(),
            };
            let (sampler, clients) = (self.sampler(topic), self.topics[topic].group());
            let ranges = sampler.ranges(self.time_for_offsets()).await;
            self.emit(Event::Clients(&clients, &self.high_watermarks));
            let left = visibility
                .limit()
                .time()
                .saturating_sub(visibility.elapsed());
            let acknowledged = left.max(READABLE_AT_LEAST).min(named);
            let waits = Waits {
                named,
                acknowledged,
            };
            let consumers = workload.spec.get(&flags::CONSUMERS);
            let limit_ends = Instant::now() + named;
            let read = drain_sampled(&clients, &ranges, consumers, waits, Some(&sampler));
            let abandon = async {
                self.await_reason_to_stop(&clients).await;
                clients.abandon();
                std::future::pending().await
            };
            let drained = tokio::select! {
                biased;
                drained = read => drained,
                never = abandon => never,
            };
            // A tail that is still missing from the high watermarks now is lost, not late.
            let ranges = sampler.ranges(self.time_for_offsets()).await;
            if drained.short.is_empty() {
                record_invisible_tail(&clients, &ranges, &visibility);
            }
            (records, bytes) = (records + drained.records, bytes + drained.bytes);
            if !drained.short.is_empty() {
                let short = Vec::from_iter(drained.short.keys());
                let what = format!("the final read did not reach the end of partitions {short:?}");
                self.emit(Event::Irregular(&what));
                // A read that is refused ends at once.
                self.has_read_in_vain |= Instant::now() >= limit_ends;
                if !self.is_interrupted()
                    && recovery::lacks_partitions(&clients, self.testbed).await
                {
                    self.recover(topic).await;
                }
            }
            if self.is_aborted() {
                break;
            }
        }
        self.session.recorder.flush()?;
        let seconds = began.elapsed().as_secs_f64();
        let note = json!({"records": records, "bytes": bytes, "seconds": seconds});
        self.summary.note(phase, note);
        if self.is_healthy() {
            self.reach(Stage::ReadBack, workload).await?;
        }
        self.restart_exited().await;
        Ok(())
    }

    /// An interrupted run asks each broker only once.
    fn time_for_offsets(&self) -> Duration {
        match self.is_interrupted() {
            true => Duration::ZERO,
            false => OFFSETS_WITHIN,
        }
    }

    /// Returns when the run is aborted, or is interrupted while its final read gets nothing new.
    async fn await_reason_to_stop(&self, consumers: &Clients) {
        let shutdown = &self.session.shutdown;
        shutdown.reached(Shutdown::Graceful).await;
        let records = || consumers.stats.drained.load(Ordering::Relaxed);
        loop {
            let before = records();
            let aborted = timeout(SHORT_TIMEOUT * 2, shutdown.reached(Shutdown::Abort)).await;
            if aborted.is_ok() || records() == before {
                return;
            }
        }
    }

    /// Kills and starts every broker: the first final read may have been served from memory.
    async fn restart(&mut self) -> anyhow::Result<()> {
        self.enter("restart")?;
        let (began, spec) = (Instant::now(), &self.config.workload);
        let nodes = self.backend.cluster().map(|cluster| cluster.nodes());
        self.limits().begin_faults();
        let restarted = self
            .restarting(nodes.unwrap_or_default(), self.backend.restart_all())
            .await;
        self.limits().end_faults();
        restarted??;
        let wait = self.wait_unless_aborted(self.limits().start());
        match recovery::started(self.testbed, &self.topics[0], spec.has_group(), wait).await {
            Ok(()) => {}
            Err(NotReady::Denied(error)) => return Err(error.into()),
            Err(NotReady::Interrupted) => {
                self.nothing_to_read = true;
                return Ok(());
            }
            Err(NotReady::Late { silent, proof }) => {
                let what = format!("after the restart, {}", proof.symptom());
                self.broker_unavailable(silent, proof.described(what)).await;
                self.nothing_to_read = true;
                return Ok(());
            }
        }
        let due = self.recovery_is_due();
        for topic in 0..self.topics.len() {
            self.recover_when(topic, due.clone()).await;
        }
        let seconds = began.elapsed().as_secs_f64();
        self.summary.note("restart-seconds", json!(seconds));
        Ok(())
    }

    /// Requests the ids under which the topics are on disk; `None` if there is to be no audit.
    pub(super) async fn topics_to_audit(&mut self) -> Option<Topics> {
        if self.is_interrupted() || self.backend.cluster().is_none() || !self.audits_disks() {
            return None;
        }
        let (mut topics, brokers) = (Topics::new(), &self.testbed.direct);
        for clients in &self.topics {
            let mut views = brokers.views(Some(&clients.topic), METADATA_WITHIN).await;
            if views.is_empty() {
                // Behind proxies, nothing else has used these connections since the restart.
                views = brokers.views(Some(&clients.topic), METADATA_WITHIN).await;
            }
            let id = views.values().find_map(|view| view.topic_id);
            let replicas = newest(&views)
                .into_iter()
                .map(|(it, view)| (it, view.replicas));
            let topic = audit::Topic {
                name: clients.topic.to_string(),
                replicas: replicas.collect(),
            };
            topics.extend(id.map(|id| (id, topic)));
        }
        Some(topics)
    }

    /// Stops every broker, and records what its disk holds.
    pub(super) async fn audit(&mut self, topics: &Topics) -> anyhow::Result<()> {
        let Some(cluster) = self.backend.cluster() else {
            return Ok(());
        };
        self.enter("audit")?;
        let (began, nodes) = (Instant::now(), cluster.nodes());
        let grace = self.limits().stop().time();
        let stops = join_all(nodes.iter().map(|node| cluster.stop(*node, grace))).await;
        let failed = |error| format!("a broker could not be stopped: {error}");
        let mut failures = Vec::from_iter(stops.into_iter().filter_map(Result::err).map(failed));
        // A real disk can be out of reach for reasons of its own. A simulated one cannot.
        let is_simulated = self.config.is_simulated();
        for failure in failures.iter().filter(|_| is_simulated) {
            self.testbed_failed(failure.clone());
        }
        let reads = nodes.iter().map(|it| self.backend.read_log(*it, topics));
        for (node, read) in nodes.iter().zip(join_all(reads).await) {
            let Err(error) = audit::record(&self.session.recorder, read) else {
                continue;
            };
            if is_simulated {
                // The audit reads as recovery does, so the broker would not start again.
                let what = format!("{node:#} cannot recover its log: {error:#}");
                let recorder = &self.session.recorder;
                recorder.stall(
                    Stall::Broker,
                    Proof::Permanent(what),
                    json!({"broker": node.0}),
                );
            }
            failures.push(format!(
                "the log of {node:#} could not be audited: {error:#}"
            ));
        }
        for failure in &failures {
            self.emit(Event::Irregular(failure));
        }
        let note = json!({"failures": failures, "seconds": began.elapsed().as_secs_f64()});
        self.summary.note("audit", note);
        Ok(())
    }
}

/// Records that the `visibility` limit has expired, if a final read has ended without acknowledged
/// records that no high watermark covers. The checker judges whether they are lost or only unseen.
fn record_invisible_tail(clients: &Clients, ranges: &Ranges, visibility: &Wait<'_>) {
    for (partition, acknowledged_to) in (0..).zip(clients.acknowledged_to()) {
        let high_watermark = ranges.get(&partition).map_or(0, |&(_, end)| end);
        if high_watermark < acknowledged_to {
            let key = clients.key(partition);
            let what = format!("no high watermark of {key} reached offset {acknowledged_to}");
            if let Err(Unmet::Expired(expired)) = visibility.check(what) {
                return clients.recorder.limit_expired(&expired);
            }
        }
    }
}
