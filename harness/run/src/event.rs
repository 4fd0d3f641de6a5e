//! What a run reports while it goes on. Events are for display; the evidence is in the history.

use std::sync::Arc;

use harness_base::folder::Folder;
use harness_base::notice::{Notice, Sink};
use harness_cluster::artifacts::Artifacts;
use harness_workload::sampler::Ends;
use harness_workload::traffic::Clients;
use harness_workload::traffic::large_batch::LargeBatch;
use nemesis_core::Step;
use nemesis_core::executor::ExecutedFault;

use crate::shutdown::Shutdown;

/// Receives the events of a run, from any of its threads. It should return quickly.
pub type Observer = Arc<dyn Fn(Event<'_>) + Send + Sync>;

/// Passes notices on as events.
pub fn sink_for(observer: Observer) -> Sink {
    Arc::new(move |notice| match notice {
        Notice::Message(text) => observer(Event::Notice(text)),
        Notice::Alarm(anomaly) => observer(Event::Alarm(anomaly)),
    })
}

/// Something that happened in a run.
#[derive(Clone, Copy)]
pub enum Event<'a> {
    /// A real run has its folder, and is about to start or join its cluster.
    Started {
        folder: &'a Folder,
        runtime: &'a str,
        /// Why this runtime was chosen, or which driver controls the cluster.
        reason: Option<&'a str>,
        /// The program of the reference broker, if that is under test.
        broker: Option<&'a Artifacts>,
    },
    /// The cluster is up, and these are its `bootstrap.servers`.
    Ready(&'a str),
    /// The run is over, and the cluster stays up at these addresses until a signal.
    StaysUp(&'a str),
    /// A phase begins.
    Phase(&'a str),
    /// These clients are now at work. Their counters, and the sampled high watermarks, stay live.
    Clients(&'a Clients, &'a Ends),
    /// A fault was applied, verified, healed or skipped.
    Fault(&'a Step),
    /// The nemesis is done, and these are the faults as it executed them.
    FaultsEnded(&'a [ExecutedFault]),
    /// One repetition of the `large-batch` workload is done.
    LargeBatch(&'a LargeBatch),
    /// A signal has asked for this kind of shutdown.
    Interrupted(Shutdown),
    /// `fail_fast` stops the run because of this violation.
    FailFast(&'a str),
    /// A broker has exited or is unavailable. The history has the same observation.
    BrokerFailed(&'a str),
    /// The cluster did not recover in time, and this is what it lacks.
    NotRecovered(&'a str),
    /// Another irregularity that the run loop met, and that the verdict will account for.
    Irregular(&'a str),
    /// A message from a driver, a client or the online checker.
    Notice(&'a str),
    /// The online checker has found this anomaly.
    Alarm(&'a str),
    /// The history is complete, and is being checked. These failures of the test bed are in it.
    Checking(&'a [String]),
}
