//! Repeatedly replaces a producer with a new instance while the old one keeps sending, as a paused
//! process does when it resumes.
//!
//! The successor has the same producer id and the next epoch (KIP-360). Once one of its writes is
//! acknowledged, the predecessor is fenced, and all its writes must be rejected.

use std::time::Duration;

use async_trait::async_trait;
use harness_base::history::{Event, Kind, Process, Proof, Value};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::sleep;

use super::{Activity, Context, Stage};
use crate::clients::Outgoing;
use crate::clients::own::OwnProducer;
use crate::traffic::plan::Plan;
use crate::traffic::{Clients, producers};

const PAUSE: Duration = Duration::from_millis(700);

/// `--zombies`.
#[derive(Default)]
pub(super) struct Zombies(Option<(watch::Sender<bool>, tokio::task::JoinHandle<()>)>);

#[async_trait]
impl Activity for Zombies {
    async fn at(&mut self, stage: Stage, context: &Context) -> anyhow::Result<Option<Proof>> {
        if stage == Stage::Setup {
            let clients = context.clients.clone();
            let spec = context.spec.plan_spec(context.seed, clients.partitions);
            let (plan, (stop, stopped)) =
                (Plan::new(&spec, spec.writers - 2), watch::channel(false));
            self.0 = Some((stop, tokio::spawn(run(clients, plan, stopped))));
        } else if let Some((stop, task)) = self.0.take_if(|_| stage == Stage::Finish) {
            stop.send_replace(true);
            task.await?;
        }
        Ok(None)
    }
}

async fn run(clients: Clients, mut plan: Plan, mut stopped: watch::Receiver<bool>) {
    let mut old: Option<OwnProducer> = None;
    loop {
        let pause = sleep(PAUSE);
        tokio::select! {
            biased;
            // An error means that the sender was dropped.
            _ = stopped.wait_for(|stop| *stop) => return,
            () = pause => {}
        }
        let mut predecessor = match old.take() {
            Some(old) => old,
            None => OwnProducer::new(&clients.settings),
        };
        if send(&clients, &mut predecessor, &plan.one_each()).await != Kind::Ok {
            continue;
        }
        let Some(mut successor) = predecessor.successor() else {
            continue;
        };
        // Only an acknowledged write of the successor guarantees that the predecessor is fenced.
        if send(&clients, &mut successor, &plan.one_each()).await == Kind::Ok {
            send(&clients, &mut predecessor, &plan.one_each()).await;
            old = Some(successor);
        }
    }
}

/// Sends a batch as a new process, and records it with the producer's id and epoch.
async fn send(clients: &Clients, producer: &mut OwnProducer, batch: &[Outgoing]) -> Kind {
    let process = clients.new_process();
    if producer.identity().is_none() && !producer.introduce(&clients.topic).await {
        return Kind::Fail;
    }
    let value = Value::Sending(clients.topic.clone(), producers::invoked(clients, batch));
    let event = event_of(producer, process, Kind::Invoke, value);
    let event = producers::with_record_keys(clients, batch, event);
    clients.recorder.record(event);
    let never = || false;
    let sending = producer.send_batch(&clients.topic, clients.run, batch, &never);
    let outcome = sending.await;
    let sent = producers::concluded(clients, batch, &outcome);
    let value = Value::Sent(clients.topic.clone(), sent);
    let event = event_of(producer, process, outcome.kind, value);
    let errors = outcome.errors.to_json();
    clients.recorder.record(event.with_error(errors));
    outcome.kind
}

fn event_of(producer: &OwnProducer, process: Process, kind: Kind, value: Value) -> Event {
    let mut event = Event::new(process, kind, "send", value);
    if let Some(pair) = producer.identity() {
        event.beside.insert("producer".to_owned(), json!(pair));
    }
    event
}
