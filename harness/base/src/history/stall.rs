//! Records the observations from which the checker concludes that a run has stalled.

use checker_history::application::APPLICATION_STALLED;
use checker_history::client_library::CLIENT_STALLED;
use checker_history::limits::LIMIT_EXPIRED;
use checker_history::observation::{
    BROKER_UNAVAILABLE, RECOVERED, TESTBED_FAILURE, WRITES_BLOCKED,
};
use serde_json::{Value as Json, json};

use super::{Event, Kind, Process, Recorder, Value};
use crate::limits::{Expired, Unmet};

/// What has made no progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stall {
    /// The cluster, a topic or a group has not recovered.
    Recovery,
    /// A broker has not come back.
    Broker,
    /// No write was acknowledged while one broker was down.
    Failover,
    /// A client of the library under test.
    Client,
    /// The user's application.
    Application,
}

/// What shows that there will be no progress.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Proof {
    #[error(transparent)]
    Expired(#[from] Expired),
    /// A failure that no patience would cure, such as an exit or a malformed response. A timeout is
    /// never one.
    #[error("{0}")]
    Permanent(String),
}

impl Proof {
    /// What the outcome of a wait proves: nothing, if it succeeded or was interrupted.
    pub fn of(outcome: Result<(), Unmet>) -> Option<Self> {
        outcome.err()?.expired().map(Self::Expired)
    }

    /// What is wrong, without the limit.
    pub fn symptom(&self) -> &str {
        match self {
            Self::Expired(expired) => expired.last(),
            Self::Permanent(what) => what,
        }
    }

    /// Replaces the symptom.
    pub fn described(self, symptom: String) -> Self {
        match self {
            Self::Expired(expired) => Self::Expired(expired.described(symptom)),
            Self::Permanent(_) => Self::Permanent(symptom),
        }
    }
}

impl Recorder {
    /// Records a stall, with the further fields of the object `details`.
    pub fn stall(&self, stall: Stall, proof: impl Into<Proof>, mut details: Json) {
        let proof = proof.into();
        if let Proof::Expired(expired) = &proof {
            self.limit_expired(expired);
            if expired.was_starved() {
                return;
            }
        }
        let kind = match stall {
            Stall::Recovery => {
                details["missing"] = json!(proof.symptom());
                let value = Value::Json(details);
                self.record(Event::new(Process::Sampler, Kind::Fail, RECOVERED, value));
                return;
            }
            Stall::Broker => BROKER_UNAVAILABLE,
            Stall::Failover => WRITES_BLOCKED,
            Stall::Client => CLIENT_STALLED,
            Stall::Application => APPLICATION_STALLED,
        };
        self.observe_with(kind, proof.symptom(), details);
    }

    /// Records that a limit has expired, so that the verdict can name it. By itself that fails no
    /// run, unless the test bed was starved.
    pub fn limit_expired(&self, expired: &Expired) {
        let limit = expired.limit();
        if expired.was_starved() {
            let why = format!(
                "the harness, a client or a broker could not run for most of a wait for {limit}, \
                 so it proves nothing that {}; repeat the run on a machine with less load",
                expired.last()
            );
            self.observe(TESTBED_FAILURE, why);
        } else {
            self.observe_with(LIMIT_EXPIRED, expired.last(), limit.named().to_json());
        }
    }
}
