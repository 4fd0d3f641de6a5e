//! The time limits of a run, and the one way to wait for something within them.
//!
//! A [`Limit`] comes only from [`Limits`], and an [`Expired`] only from a [`Wait`] for one. The
//! recorder wants an `Expired` before it records a stall. So no private timeout can accuse the
//! system under test.

mod requests;
pub mod values;
mod wait;

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

pub use checker_history::limits::{LimitKind, NamedLimit};
use serde_json::Value as Json;

use crate::threads::lock;
pub use requests::RequestTimer;
use requests::Requests;
pub use values::Given;
pub use wait::{Expired, InterruptCheck, Limit, Unmet, Wait};

/// The limits of a run, and what its connections have learnt about the cluster. Clones share all
/// of that. The default has the limits of a run without flags.
#[derive(Clone, Debug, Default)]
pub struct Limits(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    given: Given,
    /// The response time that the limits allow for. It is fixed before the history records them.
    response_time: Duration,
    requests: Requests,
}

impl State {
    fn limit(&self, kind: LimitKind) -> Limit {
        let time = self.given.time(kind, self.response_time);
        Limit::new(NamedLimit::new(kind, time), self.given.is_real_time)
    }
}

impl Limits {
    /// The limits of a run whose faults have yet to begin.
    pub fn new(given: Given) -> Self {
        let limits = Self::default();
        limits.begin_run(given);
        limits
    }

    /// Starts over, for the next run on a cluster whose connections hold these limits.
    pub fn begin_run(&self, given: Given) {
        let mut state = self.state();
        state.given = Given {
            start_of_cluster: state.given.start_of_cluster,
            ..given
        };
        state.response_time = Duration::ZERO;
        state.requests.begin_run();
    }

    /// Lengthens the limits to fit the response times so far.
    pub fn allow_for_response_times(&self) {
        let mut state = self.state();
        state.response_time = state.requests.response_time();
    }

    /// Lengthens the default start limit to what the cluster's runtime says that a start may take.
    pub fn allow_for_start(&self, time: Duration) {
        self.state().given.start_of_cluster = time;
    }

    pub fn response(&self) -> Limit {
        self.state().limit(LimitKind::Response)
    }

    pub fn silence(&self) -> Limit {
        self.state().limit(LimitKind::Silence)
    }

    pub fn visibility(&self) -> Limit {
        self.state().limit(LimitKind::Visibility)
    }

    pub fn recovery(&self) -> Limit {
        self.state().limit(LimitKind::Recovery)
    }

    pub fn start(&self) -> Limit {
        self.state().limit(LimitKind::Start)
    }

    pub fn stop(&self) -> Limit {
        self.state().limit(LimitKind::Stop)
    }

    pub fn exit(&self) -> Limit {
        self.state().limit(LimitKind::Exit)
    }

    /// Returns `None` if failovers are not to be timed.
    pub fn failover(&self) -> Option<Limit> {
        let limit = self.state().limit(LimitKind::Failover);
        (!limit.time().is_zero()).then_some(limit)
    }

    /// The least timeout for a client that cannot change it when the faults begin or end.
    pub fn least_client_timeout(&self) -> Duration {
        let state = self.state();
        let measured = state.response_time * requests::HEADROOM;
        state.given.response.unwrap_or(measured)
    }

    /// The seconds of each limit by its name, for the history.
    pub fn to_json(&self) -> Json {
        let state = self.state();
        let seconds = |kind: &LimitKind| (kind.name(), state.limit(*kind).time().as_secs_f64());
        LimitKind::ALL.iter().map(seconds).collect()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }
}
