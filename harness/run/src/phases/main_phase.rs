//! The main phase, in which clients and nemesis run, and the recovery after it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::{OptionFuture, join};
use harness_base::limits::{Unmet, Wait};
use harness_base::note;
use harness_base::threads::on_thread;
use harness_workload::clients::expect_ready;
use harness_workload::traffic::plan::{Plan, PlanSpec};
use harness_workload::traffic::{Clients, large_batch};
use harness_workload::workloads::{Context, Stage, Workers};
use nemesis_core::Fault;
use serde_json::json;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::faults::Nemesis;
use super::silence::Silences;
use super::{OUTPUT, Run, TICK};
use crate::config::Branch;
use crate::event::Event;
use crate::flags;
use crate::recovery::Due;
use crate::shutdown::Shutdown;

/// The main phase ends this long after its time, however few messages were acknowledged.
const OVERTIME: Duration = Duration::from_secs(60);
/// A run ends early when nothing was acknowledged for this long, and each producer has failed
/// [`FAILED_ROUNDS`] times on average.
const REFUSED_FOR: Duration = Duration::from_secs(5);
const FAILED_ROUNDS: u32 = 3;
/// Once the cluster acknowledges messages, the faults wait no longer than this for the remaining
/// producers. One whose batches are too large for a busy machine may never succeed.
const ALL_PRODUCERS_WITHIN: Duration = Duration::from_secs(60);
/// The check of the recovery waits no longer than this for the stopped clients to end.
const CLIENTS_END_WITHIN: Duration = Duration::from_secs(1);

/// What the producers have achieved while the faults wait for them.
#[derive(Clone, Copy)]
struct FirstSends {
    producers: u32,
    failures: u32,
    has_acknowledgement: bool,
}

impl FirstSends {
    /// Whether it is pointless to wait longer for the producers without an acknowledgement.
    fn is_hopeless_after(self, waited: Duration) -> bool {
        match self.has_acknowledgement {
            true => waited >= ALL_PRODUCERS_WITHIN,
            false => self.failures >= FAILED_ROUNDS * self.producers && waited >= REFUSED_FOR,
        }
    }
}

fn count(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}

impl<'a> Run<'a> {
    pub(super) async fn main_phase(&mut self, workload: &Context) -> anyhow::Result<()> {
        let clients = &workload.clients;
        self.emit(Event::Clients(clients, &self.high_watermarks));
        self.enter("main")?;
        let producers = workload.start_producers()?;
        let consumers = workload.start_consumers()?;
        // A fault proves nothing before the first acknowledgement. Simulated clients have no
        // start-up time, so their clock starts at once.
        if !self.config.is_simulated() && !self.await_first_acks(workload).await {
            workload.dismiss_library();
            workload.producers.abandon();
            workload.consumers.stop();
            self.join(producers, &workload.producers).await;
            self.join(consumers, &workload.consumers).await;
            // An acknowledgement may have arrived while the producers stopped.
            self.nothing_to_read = self.is_fruitless();
            if !self.nothing_to_read {
                self.enter("healed")?;
                self.recover(0).await;
                self.await_end_of_transactions(0).await;
            }
            return Ok(());
        }
        let secondaries = self.await_other_runs().await;
        let start = Instant::now();
        self.reach(Stage::Start, workload).await?;
        let nemesis = self.start_nemesis(clients, start, secondaries);
        let manual = self.start_manual_faults(clients, start);
        let silence = self.await_end_of_main(workload, &nemesis, start).await;
        // The harness's clients must meet every fault, or they cannot tell who is to blame.
        let mut waited = Ok(());
        if let Some(manual) = manual {
            waited = self.reach(Stage::ManualFaults, workload).await;
            self.end_manual_faults(manual).await;
        }
        // A library must show that it works after the faults, so its producers go on.
        if !workload.spec.has_client_library() {
            workload.producers.stop();
        }
        let has_started_brokers = self.end_nemesis(nemesis).await;
        workload.await_library_recovery().await;
        workload.producers.stop();
        waited?;
        self.enter("healed")?;
        let mut due = self.recovery_is_due();
        if let Some(silence) = silence.filter(|_| !has_started_brokers) {
            due.wait = silence;
        }
        let mut has_recovered =
            Box::pin(self.end_producers_and_recover(workload, producers, due)).await?;
        // Processors write only while there is input, so the limit could expire with nobody trying.
        if has_recovered && workload.spec.processors() > 0 {
            has_recovered = self.recover(OUTPUT).await;
        }
        if has_recovered && self.await_end_of_transactions(0).await {
            self.reach(Stage::Recovered, workload).await?;
        }
        workload.consumers.stop();
        self.join(consumers, &workload.consumers).await;
        let stats = &clients.stats;
        let note = json!({
            "seconds": start.elapsed().as_secs_f64(),
            "invoked": count(&stats.invoked),
            "acknowledged": count(&stats.acknowledged),
            "polled": count(&stats.polled),
            "unknown": count(&stats.unknown),
            "failed": count(&stats.failed),
            "corrupt": count(&stats.corrupt),
            "commits": count(&stats.commits),
        });
        self.summary.note("main", note);
        Ok(())
    }

    /// Returns whether the cluster has recovered. A broker that does not respond holds its clients
    /// up, and must gain no time by that.
    async fn end_producers_and_recover(
        &mut self,
        workload: &Context,
        producers: Workers,
        due: Due<'a>,
    ) -> anyhow::Result<bool> {
        let check = (!self.unavailable).then(|| self.check_recovery(0, due.clone()));
        let mut ending = Box::pin(async {
            self.join(producers, &workload.producers).await;
            self.reach(Stage::Stop, workload).await
        });
        let (ended, checked) = match timeout(CLIENTS_END_WITHIN, &mut ending).await {
            Ok(ended) => (ended, None),
            Err(_) => join(&mut ending, OptionFuture::from(check)).await,
        };
        drop(ending);
        ended?;
        Ok(match checked {
            // The final reads need a cluster that is still whole after the clients' last requests.
            Some(checked) => self.note_recovery(0, checked) && self.recover(0).await,
            None => self.recover_when(0, due).await,
        })
    }

    /// Whether no message was acknowledged, so that faults and final reads could prove nothing.
    fn is_fruitless(&self) -> bool {
        let none = |clients: &Clients| count(&clients.stats.acknowledged) == 0;
        self.topics.iter().all(none) && !self.is_interrupted()
    }

    /// Waits until every producer has had an acknowledgement. Returns false if none had any, or if
    /// a client of the library under test does not work.
    async fn await_first_acks(&self, workload: &Context) -> bool {
        let clients = &workload.clients;
        let wait = self.wait(self.limits().start());
        let spec = &self.config.workload;
        let all = spec.get(&flags::PRODUCERS) + spec.get(&flags::TRICKLES);
        let begun = || clients.stats.begun.load(Ordering::Relaxed);
        while begun() < all && !workload.is_ready_for_library() && !self.is_interrupted() {
            let sends = FirstSends {
                producers: all,
                failures: clients.failed_sends.load(Ordering::Relaxed),
                has_acknowledgement: !self.is_fruitless(),
            };
            if sends.is_hopeless_after(wait.elapsed()) || wait.is_over() {
                let begun = begun();
                let what = format!(
                    "only {begun} of {all} producers have received an acknowledgement so far"
                );
                self.emit(Event::Irregular(&what));
                if let Err(Unmet::Expired(expired)) = wait.check(what) {
                    let note = format!("Before the first fault, {expired}.");
                    self.record_note(note::Kind::FailureDetail, note);
                }
                break;
            }
            sleep(TICK / 2).await;
        }
        !self.is_fruitless() && workload.await_library_start().await
    }

    /// Waits until the faults are over, the time is up and enough messages are acknowledged, or
    /// until there is no hope of that. If producers have been waiting since the last fault or
    /// later, it returns the recovery limit that has run since then.
    async fn await_end_of_main(
        &mut self,
        workload: &Context,
        nemesis: &Nemesis,
        start: Instant,
    ) -> Option<Wait<'a>> {
        let clients = &workload.clients;
        let spec = &self.config.workload;
        // Without this allowance a broker that is slow to start would never see the last faults.
        let per_fault = self.backend.cluster().map(|cluster| {
            cluster
                .healing_limit()
                .max(cluster.time_limits().start.time)
        });
        let faults = u32::try_from(self.session.schedule.faults.len()).unwrap_or(u32::MAX);
        let healing = per_fault.unwrap_or_default().saturating_mul(faults);
        // `--time` does not cover the triggers and the faults of chains.
        let chained = |fault: &Fault| {
            let mut chains = self.config.chains.iter();
            let (chain, timing) = chains.find_map(|it| Some((it, it.timing(fault.id)?)))?;
            Some(chain.timeout_ms * 3 + timing.wait_ms + fault.for_ms)
        };
        let chained_ms = self
            .session
            .schedule
            .faults
            .iter()
            .filter_map(chained)
            .sum();
        let healing = healing + Duration::from_millis(chained_ms);
        let mut known = 0;
        let mut next_acknowledgement = self.wait(self.limits().recovery());
        let mut silences = Silences::default();
        let application = self
            .activities
            .iter()
            .find_map(|activity| activity.application());
        let faults_end_with_schedule =
            self.config.has_only_scheduled_faults() && !self.config.keeps_short_timeouts();
        // The outages of a library or an application may be longer than the recovery limit.
        let has_own_clients = !spec.has_client_library() && application.is_none();
        let may_end_faults =
            self.config.ends_at_stall && self.session.sharing.is_primary() && has_own_clients;
        // No trigger, planned outage or check of a failover may be cut short.
        let failover = self.limits().failover().map(|limit| limit.time());
        let planned_ms = self.session.schedule.faults.iter().map(|it| it.for_ms);
        let longest_fault = Duration::from_millis(planned_ms.max().unwrap_or(0));
        let allowance =
            failover.unwrap_or_default() + self.longest_wait_for_a_trigger().max(longest_fault);
        let stall_limit = self.limits().recovery().after(allowance);
        let mut stall = may_end_faults.then(|| self.wait(stall_limit));
        let mut branch = self.config.branch;
        let due = |branch: &Branch| start + Duration::from_millis(branch.at_ms);
        loop {
            if let Some(branch) = branch.take_if(|it| due(it) <= Instant::now()) {
                self.backend.reseed(branch.seed);
                if branch.heals {
                    nemesis.stop();
                }
            }
            let (acknowledged, healed) = (count(&clients.stats.acknowledged), nemesis.is_over());
            if let Some(stall) = stall.as_mut().filter(|_| acknowledged > known) {
                stall.restart();
            }
            let is_waiting = !healed && count(&clients.stats.invoked) > acknowledged;
            if let Some(stall) = stall.take_if(|stall| is_waiting && stall.is_over()) {
                let seconds = stall.limit().time().as_secs();
                let note = format!(
                    "The faults ended early, because nothing was acknowledged for {seconds} s."
                );
                self.record_note(note::Kind::FailureDetail, note);
                nemesis.stop();
            }
            if acknowledged > known || !healed {
                known = acknowledged;
                next_acknowledgement.restart();
            }
            // The checker counts the recovery limit from here on.
            if healed && faults_end_with_schedule {
                self.limits().end_faults();
                // Without faults, the members' churn is all that the main phase tests.
                if faults > 0 {
                    clients.end_disturbances();
                }
            }
            let is_due = start.elapsed() >= spec.get(&flags::TIME);
            // With no send outstanding, silence only means that the rate is low.
            let invoked = count(&clients.stats.invoked);
            let outstanding = invoked > acknowledged;
            nemesis.check_failover(&self.session.recorder, invoked, acknowledged);
            // Without a schedule, the user may be injecting faults that nobody has announced.
            let must_recover = healed && faults_end_with_schedule && faults > 0 && has_own_clients;
            if must_recover {
                let fresh = self.wait(self.limits().recovery());
                silences.update(clients.stats.unanswered(), &fresh);
            }
            let silence = silences.longest(&next_acknowledgement);
            let is_overdue = outstanding && !self.is_interrupted() && silence.is_over();
            let is_topic_silent = next_acknowledgement.is_over();
            if is_overdue && must_recover && !(is_due && is_topic_silent) {
                // The clients may be idle or stuck, so only a check shows who is to blame.
                let mut due = self.recovery_is_due();
                due.wait = silence;
                if !self.recover_when(0, due).await {
                    return None;
                }
                next_acknowledgement.restart();
                silences.clear();
            } else if is_overdue && is_due {
                let seconds = next_acknowledgement.limit().time().as_secs();
                let what =
                    format!("nothing was acknowledged for {seconds} s; ending the main phase");
                self.emit(Event::Irregular(&what));
                return must_recover.then_some(next_acknowledgement);
            }
            let awaited = application
                .as_ref()
                .map(|application| application.time_awaited());
            let overtime = OVERTIME + awaited.unwrap_or_default();
            let latest =
                spec.get(&flags::TIME) + overtime + if healed { Duration::ZERO } else { healing };
            if is_due && healed && acknowledged >= spec.resolved(&flags::MESSAGES)
                || start.elapsed() >= latest
                // A fault that is cut short may not have had its effect.
                || self.activities.iter().any(|it| it.ends_main_phase()) && nemesis.is_idle()
                || workload.has_library_failed() && nemesis.is_idle()
                || self.is_interrupted()
                || self.session.recorder.failure().is_some()
            {
                let silence = silences.longest(&next_acknowledgement);
                return (must_recover && outstanding).then_some(silence);
            }
            // A task or timer of its own would change the run before the branch.
            let next = Instant::now() + TICK;
            sleep_until(branch.as_ref().map_or(next, |it| next.min(due(it)))).await;
        }
    }

    /// Waits for stopped clients. A shutdown abandons their outstanding operations.
    async fn join(&mut self, workers: Workers, clients: &Clients) {
        if let Some(slots) = &clients.slots {
            slots.resume_all();
        }
        let abandon = async {
            self.session.shutdown.reached(Shutdown::Graceful).await;
            clients.abandon();
            std::future::pending().await
        };
        let panics = tokio::select! {
            biased;
            panics = workers.join() => panics,
            never = abandon => never,
        };
        if panics > 0 {
            self.testbed_failed(format!("{panics} client threads panicked"));
        }
    }

    /// The main phase of `large-batch`: one batch into each topic, read at once.
    pub(super) async fn large_batches(&mut self, workload: &Context) -> anyhow::Result<()> {
        self.enter("main")?;
        let nemesis = self.start_nemesis(&workload.clients, Instant::now(), Vec::new());
        let without_faults = self.session.schedule.faults.is_empty();
        let mut results = Vec::new();
        for (number, clients) in self.topics.iter().cloned().enumerate() {
            if self.is_interrupted() || number > 0 && without_faults && self.is_fruitless() {
                break;
            }
            self.emit(Event::Clients(&clients, &self.high_watermarks));
            let spec = PlanSpec {
                batch: usize::try_from(workload.spec.resolved(&flags::MESSAGES))
                    .unwrap_or(usize::MAX),
                ..self.plan_spec(number, clients.partitions)
            };
            let silence = self.limits().silence().time();
            let result = on_thread("large-batch", move || {
                let plan = &mut Plan::new(&spec, 0);
                expect_ready(large_batch::run_once(&clients, plan, silence))
            });
            let result = result.await;
            self.emit(Event::LargeBatch(&result));
            results.push(result);
        }
        self.summary.note("large-batch", json!(results));
        self.end_nemesis(nemesis).await;
        self.nothing_to_read |= without_faults && self.is_fruitless();
        if !self.nothing_to_read {
            self.enter("healed")?;
            self.recover(0).await;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_unlucky_producer_delays_the_faults_by_a_minute_and_a_slow_cluster_by_its_limit() {
        let slow_cluster = FirstSends {
            producers: 4,
            failures: 2,
            has_acknowledgement: false,
        };
        assert!(!slow_cluster.is_hopeless_after(Duration::from_secs(1_000)));

        let unlucky_producer = FirstSends {
            failures: 100,
            has_acknowledgement: true,
            ..slow_cluster
        };
        assert!(!unlucky_producer.is_hopeless_after(Duration::from_secs(59)));
        assert!(unlucky_producer.is_hopeless_after(Duration::from_secs(60)));
    }
}
