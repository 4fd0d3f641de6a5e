//! How our own clients behave, where real ones differ from each other; and what they were told
//! that no broker may tell a client that keeps the protocol.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use harness_base::history::Recorder;

/// What a reader does when its position is out of the log's range (`auto.offset.reset`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OffsetReset {
    /// It ends.
    #[default]
    Error,
    /// It goes on at the log's start.
    Earliest,
    /// It goes on at the log's end.
    Latest,
}

/// The behaviour of our own clients; librdkafka's is its configuration's.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Manners {
    /// A producer's request without an answer for so long is given up, with its connection, and
    /// sent again (`socket.timeout.ms`).
    pub answer_within: Duration,
    /// Record batches of one partition on their way at once
    /// (`max.in.flight.requests.per.connection`).
    pub pipeline: usize,
    /// See [`OffsetReset`].
    pub reset: OffsetReset,
    /// A reader now and then forgets its offset, and finds it again by the next record's time.
    pub seeks_by_time: bool,
    /// How long a fetch may wait for records (`fetch.wait.max.ms`).
    pub fetch_wait: Duration,
    /// Where they say what broke the protocol.
    #[serde(skip)]
    pub breaches: Breaches,
}

impl Default for Manners {
    fn default() -> Self {
        Self {
            answer_within: Duration::from_millis(4000),
            pipeline: 1,
            reset: OffsetReset::Error,
            seeks_by_time: false,
            fetch_wait: Duration::from_millis(200),
            breaches: Breaches::default(),
        }
    }
}

/// Something that a client was told, and that no correct broker says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Breach {
    /// Its name, beside those of anomalies.
    pub name: &'static str,
    /// What happened.
    pub what: String,
}

/// All breaches that the clients of a run met. Cheap to clone; all clones are one list.
#[derive(Clone, Default)]
pub struct Breaches {
    list: Arc<Mutex<Vec<Breach>>>,
    recorder: Option<Recorder>,
}

impl std::fmt::Debug for Breaches {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Breaches").field(&self.list).finish()
    }
}

impl Breaches {
    /// A list whose entries are also recorded as observations.
    pub fn recorded_by(recorder: Recorder) -> Self {
        Self {
            list: Arc::default(),
            recorder: Some(recorder),
        }
    }

    /// Notes one.
    pub fn note(&self, name: &'static str, what: String) {
        if let Some(recorder) = &self.recorder {
            recorder.observe(name, &what);
        }
        self.list().push(Breach { name, what });
    }

    /// Those that were noted so far, in order; the list is empty afterwards.
    #[must_use]
    pub fn take(&self) -> Vec<Breach> {
        std::mem::take(&mut *self.list())
    }

    fn list(&self) -> MutexGuard<'_, Vec<Breach>> {
        self.list.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
