//! A correct broker that is slow to respond to one API.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use harness_base::threads::lock;
use kafka_protocol::messages::ApiKey;

use crate::wire::frame::RequestHead;

/// The delay of an API's responses, which can change during a run. Clones share it.
#[derive(Clone, Debug)]
pub struct Latency {
    api: ApiKey,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    delay: Duration,
    delayed_responses: u64,
}

impl Latency {
    /// No response is delayed until [`Latency::set`] is called.
    pub fn of(api: ApiKey) -> Self {
        let state = Arc::default();
        Self { api, state }
    }

    pub fn set(&self, delay: Duration) {
        lock(&self.state).delay = delay;
    }

    pub fn delayed_responses(&self) -> u64 {
        lock(&self.state).delayed_responses
    }

    pub(super) fn of_response(&self, head: RequestHead) -> Duration {
        let mut state = lock(&self.state);
        if head.api() != Some(self.api) || state.delay.is_zero() {
            return Duration::ZERO;
        }
        state.delayed_responses += 1;
        state.delay
    }
}
