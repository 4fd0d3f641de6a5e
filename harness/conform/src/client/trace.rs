//! What has happened in one case.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use serde_json::Value as Json;
use tokio::time::Instant;

use super::exchanges::{Evidence, Exchanges, Recorded};
use super::problem::Problem;

/// Kafka throttles for no longer than its quota window, which is 11 s by default.
const THROTTLE_MAX: Duration = Duration::from_secs(15);
/// Shorter waits do not explain a timeout.
const THROTTLE_THAT_MATTERS: Duration = Duration::from_secs(1);

/// What has happened in one case.
#[derive(Default)]
pub(super) struct Trace {
    exchanges: Rc<Exchanges>,
    /// The first one. It does not end the case, which may still fail.
    pub difference: Option<Problem>,
    /// The shared topics whose creation it has.
    fixtures: BTreeSet<String>,
    /// The sum of the waits that brokers have asked for.
    throttled_for: Duration,
    /// The wait that a broker has asked for, and that the client has not yet begun.
    throttle: Duration,
    #[cfg(test)]
    pub alteration: Option<crate::tests::alterations::Alteration>,
}

impl Trace {
    /// Records a request, and returns its number.
    pub fn add(&self, mut exchange: Recorded) -> usize {
        let mut all = self.exchanges.all.borrow_mut();
        exchange.overlaps = all.iter().any(|earlier| earlier.received.is_none());
        all.push(exchange);
        all.len() - 1
    }

    /// Notes whether further requests were sent while this one was waiting, as its response may
    /// depend on them.
    pub fn end_wait(&self, number: usize) {
        let mut all = self.exchanges.all.borrow_mut();
        let is_followed = number + 1 < all.len();
        all[number].overlaps |= is_followed;
    }

    pub fn complete(&self, number: usize, response: Json) {
        let exchange = &mut self.exchanges.all.borrow_mut()[number];
        exchange.response = response;
        exchange.received = Some(Instant::now());
    }

    pub fn request(&self, number: usize) -> Json {
        self.exchanges.all.borrow()[number].request.clone()
    }

    pub fn all(&self) -> Vec<Recorded> {
        self.exchanges.all.borrow().clone()
    }

    /// Adds the exchanges that have made a shared topic, unless it has them.
    pub fn adopt(&mut self, topic: &str, exchanges: &[Recorded]) {
        if self.fixtures.insert(topic.to_owned()) {
            self.exchanges.all.borrow_mut().extend_from_slice(exchanges);
        }
    }

    pub(crate) fn note_timing(&self) {
        self.exchanges.depend_on_time.set(true);
    }

    pub fn throttle(&mut self, milliseconds: u64) {
        self.throttle = Duration::from_millis(milliseconds).min(THROTTLE_MAX);
        self.throttled_for += self.throttle;
    }

    /// Whether a quota can explain that the case ran out of time.
    pub(crate) fn was_held_up(&self) -> bool {
        self.throttled_for >= THROTTLE_THAT_MATTERS
    }

    pub(crate) fn take_throttle(&mut self) -> Duration {
        std::mem::take(&mut self.throttle)
    }

    pub(crate) fn evidence_up_to(&self, last: usize) -> Evidence {
        Evidence {
            exchanges: self.exchanges.clone(),
            last,
        }
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::ApiKey::{Heartbeat, JoinGroup};

    use super::{Json, Recorded, Trace};

    #[test]
    fn a_request_overlaps_one_that_is_sent_while_it_waits() {
        let trace = Trace::default();
        let send = |api| trace.add(Recorded::new((api, 0), Json::Null, None, ""));
        let join = send(JoinGroup);
        trace.end_wait(join);
        assert!(!trace.all()[join].overlaps);
        send(Heartbeat);
        trace.end_wait(join);
        assert!(trace.all()[join].overlaps);
    }

    #[test]
    fn a_short_throttle_explains_no_timeout() {
        let mut trace = Trace::default();
        trace.throttle(999);
        assert!(!trace.was_held_up());
        trace.throttle(1);
        assert!(trace.was_held_up());
    }
}
