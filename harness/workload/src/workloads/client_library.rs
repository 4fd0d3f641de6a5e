//! A client library under test: which clients of a run are its own, and the waits for them before
//! and after the faults. librdkafka writes and reads every partition beside them, which shows
//! whether the cluster works.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use checker_history::client_library::{CLUSTER_WORKED, USES_COORDINATOR};
use harness_base::history::{Proof, Stall};
use harness_base::limits::{Expired, Limit, Unmet, Wait};
use harness_base::program::Program;
use harness_base::starvation;
use harness_base::threads::lock;
use nemesis_core::Client;
use serde_json::json;
use tokio::time::sleep;

use super::{CLIENT_COMMAND, Context, GROUP_CHURN, SubVia, VERIFIABLE_CONSUMER};
use crate::clients::Features;
use crate::clients::library_client::{LibraryClient, StartNotice};
use crate::traffic::{Clients, committed};
use crate::workloads::{CONSUMERS, MEMBERS, SUB_VIA, TRANSACTIONS, TRICKLES};

const AGAIN: Duration = Duration::from_millis(100);
/// A client that does not start is described by its silence, if that has lasted this long.
const NOTICEABLE_SILENCE: Duration = Duration::from_secs(6);
/// With so many errors in a row, a client is not merely slow to start.
const ERRORS_AT_START: u32 = 5;

impl Context {
    /// A copy of `clients` for one client that the program `command` runs.
    pub(super) fn of_library(
        &self,
        clients: &Clients,
        name: Client,
        command: &str,
    ) -> io::Result<Clients> {
        let client = Arc::new(LibraryClient::new(
            name,
            Program::new(command, &self.file(&format!("{name}.log"))?)?,
            self.spec.library_features().unwrap_or_else(Features::all),
            self.limits().clone(),
            clients.recorder.clone(),
            self.interrupted.clone(),
        ));
        lock(&self.library_clients).push(client.clone());
        Ok(clients.run_by(client))
    }

    /// The clients that must succeed. A verifiable consumer reports nothing without partitions.
    fn watched_clients(&self, all_have_partitions: bool) -> Vec<Arc<LibraryClient>> {
        let has_adapter = self.spec.text(&CLIENT_COMMAND).is_some();
        let watches_all = has_adapter || all_have_partitions;
        let mut clients = lock(&self.library_clients).clone();
        clients.retain(|client| watches_all || matches!(client.name, Client::Producer { .. }));
        clients
    }

    /// Whether a client of the library has failed, which decides the verdict.
    pub fn has_library_failed(&self) -> bool {
        let clients = lock(&self.library_clients);
        clients.iter().any(|client| client.is_dismissed())
    }

    /// Ends the library's clients, whatever they are doing.
    pub fn dismiss_library(&self) {
        let clients = lock(&self.library_clients);
        clients.iter().for_each(|client| client.dismiss());
    }

    /// Waits until each client of the library has succeeded once, and returns whether all have. The
    /// cluster must have acknowledged a message.
    pub async fn await_library_start(&self) -> bool {
        // The brokers may delay a group's first rebalance.
        let all_have_partitions = false;
        for client in self.watched_clients(all_have_partitions) {
            let mut start = self.wait(self.limits().start());
            let mut response = self.wait(self.limits().response());
            let mut notice = StartNotice::default();
            while !client.health().has_worked() {
                if self.has_library_failed() || self.is_interrupted() {
                    return false;
                }
                sleep(AGAIN).await;
                // The wait for an announcement has its own limit.
                if !client.has_started() {
                    start.restart();
                    response.restart();
                    continue;
                }
                notice.print_if_due(&start, &format!("the first success of {}", client.name));
                let errors = client.health().errors_in_a_row();
                if errors == 0 {
                    response.restart();
                }
                let wait = if errors < ERRORS_AT_START {
                    &start
                } else {
                    &response
                };
                let symptom = client.health().symptom(NOTICEABLE_SILENCE);
                let advice = match errors {
                    0 => " (each line must be ended and flushed)",
                    _ => "",
                };
                if let Err(unmet) = wait.check(format!("{symptom}, before any fault{advice}")) {
                    client.report_mistake(&unmet.to_string());
                }
            }
        }
        !self.has_library_failed()
    }

    /// Waits until each client of the library has succeeded after the faults, and reports those
    /// that do not. The producers must still be running.
    pub async fn await_library_recovery(&self) {
        let limit = self.limits().recovery();
        let usual_wait = self.wait(limit);
        let wait_with_session = self.wait(self.limit_of_groups());
        let starved_before = starvation::total();
        let mut cluster = ClusterProgress::from_now(self, limit);
        let mut waiting = self.watched_clients(self.assigns_to_every_member());
        for client in &waiting {
            let mut health = client.health();
            health.needs_assignment =
                matches!(client.name, Client::Consumer { .. }) && self.assigns_to_every_member();
            health.faults_ended(cluster.ends.clone());
        }
        while !waiting.is_empty() && !self.has_library_failed() && !self.is_interrupted() {
            sleep(AGAIN).await;
            for client in waiting.extract_if(.., |client| !client.health().owes_success()) {
                client.limit_silence(limit.after(self.clients.settings.delivery_timeout));
            }
            let has_had_time = cluster.has_left_time(&self.clients, limit.time());
            let starved = starvation::total().saturating_sub(starved_before);
            for client in &waiting {
                let wait = match client.health().needs_assignment {
                    true => &wait_with_session,
                    false => &usual_wait,
                };
                let symptom = client.health().symptom(limit.time() / 2);
                let Err(Unmet::Expired(expired)) = wait.check(symptom) else {
                    continue;
                };
                // Its progress and its starts postpone the limit.
                let in_vain = client.health().time_without_progress();
                let is_overdue = has_had_time && in_vain >= wait.limit().time() + starved;
                if is_overdue || expired.was_starved() {
                    client.report_stall(expired, cluster.is_working(limit.time()));
                }
            }
            if self.clients.recorder.failure().is_some() {
                break;
            }
        }
        for client in waiting {
            client.dismiss();
        }
    }

    /// Whether each member gets a partition once the sessions of killed members have expired.
    fn assigns_to_every_member(&self) -> bool {
        let spec = &self.spec;
        let members = match spec.get(&SUB_VIA) {
            SubVia::Subscribe => spec.get(&CONSUMERS) + spec.resolved(&MEMBERS),
            SubVia::Assign => spec.resolved(&MEMBERS),
        };
        members <= self.clients.partitions.unsigned_abs() && !spec.get(&GROUP_CHURN)
    }

    /// Reports a group that makes no progress as a stall of the library, if its members are the
    /// library's and its coordinator responds. Otherwise it returns the proof, for the cluster.
    pub(super) async fn attribute_stall(&self, group: &Clients, expired: Expired) -> Option<Proof> {
        let mut programs = [&CLIENT_COMMAND, &VERIFIABLE_CONSUMER].into_iter();
        let is_of_library = programs.any(|flag| self.spec.text(flag).is_some());
        if !is_of_library || committed::peek(group).await.is_err() {
            return Some(expired.into());
        }
        let details = json!({CLUSTER_WORKED: true, USES_COORDINATOR: true});
        group.recorder.stall(Stall::Client, expired, details);
        None
    }

    /// Whether the run has a library, and its cluster has begun to acknowledge messages.
    pub fn is_ready_for_library(&self) -> bool {
        let begun = self.clients.stats.begun.load(Ordering::Relaxed);
        self.spec.has_client_library() && begun >= self.spec.get(&TRICKLES).max(1)
    }
}

/// Watches for a new record to be written to and read from every partition.
struct ClusterProgress<'a> {
    ends: Vec<i64>,
    /// By partition, when a new record was last read.
    advanced_at: Vec<Option<Instant>>,
    /// One recovery limit for the cluster, and then one for the library.
    wait: Wait<'a>,
    works_since: Option<Instant>,
}

impl<'a> ClusterProgress<'a> {
    fn from_now(context: &'a Context, recovery: Limit) -> Self {
        let spec = &context.spec;
        let mut limit = recovery.after(recovery.time());
        if spec.get(&TRANSACTIONS) {
            // An open transaction holds back every consumer.
            limit = limit.after(spec.transaction_timeout());
        }
        Self {
            ends: context.clients.seen_to(),
            advanced_at: vec![None; context.clients.partitions as usize],
            wait: context.wait(limit),
            works_since: None,
        }
    }

    /// Whether every partition has had a new record in the second half of the time `limit`.
    fn is_working(&self, limit: Duration) -> bool {
        let is_recent = |at: Instant| at.elapsed() < limit / 2;
        self.advanced_at.iter().all(|at| at.is_some_and(is_recent))
    }

    /// Whether the cluster has worked for the time `limit`, or is not expected to any more.
    fn has_left_time(&mut self, clients: &Clients, limit: Duration) -> bool {
        let now = Instant::now();
        for (partition, seen) in clients.seen_to().into_iter().enumerate() {
            if seen > std::mem::replace(&mut self.ends[partition], seen) {
                self.advanced_at[partition] = Some(now);
            }
        }
        if !self.is_working(limit) {
            self.works_since = None;
            return self.wait.is_over();
        }
        now >= *self.works_since.get_or_insert(now) + limit
    }
}
