//! Options of our own clients, where real clients differ from each other, and the protocol
//! violations that they observe in brokers' responses.

use std::path::PathBuf;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use harness_base::history::Recorder;
use harness_base::limits::Limits;
use harness_base::record::Described;
use harness_base::threads::lock;

/// What a consumer does when its offset is out of range (`auto.offset.reset`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OffsetReset {
    /// The consumer fails.
    #[default]
    Error,
    /// It continues at the log start offset.
    Earliest,
    /// It continues at the high watermark.
    Latest,
}

/// Options of our own clients. `pipeline` and `records` apply to librdkafka too.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClientOptions {
    /// After this long without a response, a producer reconnects and retries (`socket.timeout.ms`).
    pub answer_within: Duration,
    /// Record batches in flight per partition (`max.in.flight.requests.per.connection`).
    pub pipeline: usize,
    pub reset: OffsetReset,
    /// A consumer now and then forgets its offset, and seeks to the next record's timestamp.
    pub seeks_by_time: bool,
    /// How long a fetch may wait for records (`fetch.wait.max.ms`).
    pub fetch_wait: Duration,
    /// Each client sends its requests to a broker of its own choice, whichever Metadata names.
    #[serde(default)]
    pub uses_any_broker: bool,
    /// Counts such clients of one run, so that they begin with different brokers.
    #[serde(skip)]
    pub first_turn: Arc<AtomicUsize>,
    /// Where the clients report protocol violations.
    #[serde(skip)]
    pub breaches: ProtocolViolations,
    /// The records to send and to expect, unless they are the harness's own.
    #[serde(skip)]
    pub records: Option<Arc<dyn Described>>,
    /// The limits of the run. A client in a subprocess does not have them.
    #[serde(skip)]
    pub limits: Limits,
    /// The harness's executable, whose command `client` runs librdkafka.
    #[serde(skip)]
    pub program: PathBuf,
    /// Records pass between the harness and that process as they are. Otherwise the process makes
    /// and verifies them, which spares both sides their encoding.
    pub forwards_records: bool,
    /// The least time that librdkafka waits for a response.
    #[serde(default, skip_serializing_if = "Duration::is_zero")]
    pub least_timeout: Duration,
    /// The least time between two of librdkafka's periodic Metadata requests. If they came faster
    /// than their responses, they would hold up every other request.
    #[serde(default, skip_serializing_if = "Duration::is_zero")]
    pub least_refresh_interval: Duration,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            answer_within: Duration::from_millis(4000),
            pipeline: 1,
            reset: OffsetReset::Error,
            seeks_by_time: false,
            fetch_wait: Duration::from_millis(200),
            uses_any_broker: false,
            first_turn: Arc::default(),
            breaches: ProtocolViolations::default(),
            program: "/proc/self/exe".into(),
            forwards_records: false,
            records: None,
            limits: Limits::default(),
            least_timeout: Duration::ZERO,
            least_refresh_interval: Duration::ZERO,
        }
    }
}

/// A response that no correct broker sends to a correct client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProtocolViolation {
    /// Its name, in the same namespace as anomalies.
    pub name: &'static str,
    pub what: String,
}

/// The protocol violations that a run's clients observed. Clones share the list.
#[derive(Clone, Default)]
pub struct ProtocolViolations {
    list: Arc<Mutex<Vec<ProtocolViolation>>>,
    recorder: Option<Recorder>,
}

impl std::fmt::Debug for ProtocolViolations {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Breaches").field(&self.list).finish()
    }
}

impl ProtocolViolations {
    /// A list whose entries are also recorded as observations.
    pub fn recorded_by(recorder: Recorder) -> Self {
        Self {
            list: Arc::default(),
            recorder: Some(recorder),
        }
    }

    pub fn note(&self, name: &'static str, what: String) {
        self.note_with(name, what, serde_json::json!({}));
    }

    /// Like [`Self::note`], with further fields for the observation.
    pub fn note_with(&self, name: &'static str, what: String, fields: serde_json::Value) {
        self.observe(name, &what, fields);
        self.list().push(ProtocolViolation { name, what });
    }

    /// Only records an observation, for a response that the history may yet justify.
    pub(crate) fn observe(&self, kind: &str, message: &str, fields: serde_json::Value) {
        if let Some(recorder) = &self.recorder {
            recorder.observe_with(kind, message, fields);
        }
    }

    pub fn has_any(&self) -> bool {
        !self.list().is_empty()
    }

    /// Removes and returns the violations so far, in order.
    pub fn take(&self) -> Vec<ProtocolViolation> {
        std::mem::take(&mut *self.list())
    }

    fn list(&self) -> MutexGuard<'_, Vec<ProtocolViolation>> {
        lock(&self.list)
    }
}
