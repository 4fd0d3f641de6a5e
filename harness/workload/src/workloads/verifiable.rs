//! Programs that speak the JSON lines of Kafka's VerifiableProducer and VerifiableConsumer, in
//! place of the main phase's clients. The recovery probes and the final reads stay the harness's
//! own.
//!
//! Such a program is not told what to do, and reports afterwards. So an operation of the history is
//! a span of its reports, and its invocation may be later than what it did.

mod client;
mod consumer;
mod producer;

use std::io;
use std::time::Duration;

use nemesis_core::Client;

use super::spec::{VERIFIABLE_CONSUMER, VERIFIABLE_PRODUCER};
use super::{Context, Workers, WorkloadSpec};
use crate::clients::expect_ready;
use crate::traffic::{Clients, threads};
use crate::workloads::{PRODUCERS, RATE};
use client::{Launcher, Reports};

/// Before a program that ended is started again.
const BACKOFF: Duration = Duration::from_millis(500);

impl WorkloadSpec {
    /// Whether other programs produce or consume, so that payloads must be in their format.
    pub fn has_verifiable_clients(&self) -> bool {
        let mut flags = [&VERIFIABLE_PRODUCER, &VERIFIABLE_CONSUMER].into_iter();
        flags.any(|flag| self.text(flag).is_some())
    }
}

impl Context {
    /// Starts producer `number` as the program `line`.
    pub(super) fn start_verifiable_producer(
        &self,
        line: &str,
        number: u32,
        started: &mut Workers,
    ) -> io::Result<()> {
        let rate = (self.spec.resolved(&RATE) / f64::from(self.spec.get(&PRODUCERS))).ceil() as u64;
        let producer = producer::Producer::new(rate.max(1));
        let work = move |clients: &Clients, launcher: &Launcher| producer.run(clients, launcher);
        self.start_program(
            &self.producers,
            Client::Producer { number },
            line,
            work,
            started,
        )
    }

    /// Starts member `number` as the program `line`.
    pub(super) fn start_verifiable_consumer(
        &self,
        line: &str,
        number: u32,
        started: &mut Workers,
    ) -> io::Result<()> {
        let (clients, client) = (self.member(&self.consumers), Client::Consumer { number });
        self.start_program(&clients, client, line, consumer::run, started)
    }

    fn start_program(
        &self,
        clients: &Clients,
        client: Client,
        line: &str,
        work: impl Fn(&Clients, &Launcher) -> io::Result<Reports> + Send + Sync + 'static,
        started: &mut Workers,
    ) -> io::Result<()> {
        let clients = self.of_library(clients, client, line)?;
        let library = clients.library_client.clone().expect("it was just set");
        let launcher = Launcher::new(library, self.file(&format!("{client}.properties"))?);
        let thread = threads::spawn(&clients, client, move |clients| {
            while launcher.may_restart(clients, work(clients, &launcher)) {
                if expect_ready(clients.wait(BACKOFF)) {
                    return;
                }
            }
        });
        started.threads.push(thread?);
        Ok(())
    }
}
