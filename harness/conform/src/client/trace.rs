//! The requests and responses of one case, and the part of them that documents a problem.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use checker_base::text::clip;
use checker_history::conformance::{CaseResult, Exchange, Status};
use kafka_protocol::messages::ApiKey;
use serde_json::Value as Json;
use tokio::time::Instant;

use super::problem::Problem;
use super::{Suite, To, script};

/// How much of the exchanges a history keeps.
struct Extent {
    exchanges: usize,
    characters: usize,
    elements: usize,
}

const EXCERPT: Extent = Extent {
    exchanges: 6,
    characters: 600,
    elements: 8,
};
/// Only a broker that misbehaves grossly reaches these limits.
const TRANSCRIPT: Extent = Extent {
    exchanges: 500,
    characters: 20_000,
    elements: 100,
};
/// Kafka throttles for no longer than its quota window, which is 11 s by default.
const THROTTLE_MAX: Duration = Duration::from_secs(15);
/// A tenth of a case's shortest time limit. Shorter waits do not explain a timeout.
const THROTTLE_THAT_MATTERS: Duration = Duration::from_secs(1);

/// One request, and its response if there was one.
#[derive(Clone, Debug)]
pub struct Recorded {
    pub api: ApiKey,
    pub version: i16,
    pub request: Json,
    /// Its bytes in hexadecimal if it is malformed.
    pub response: Json,
    /// `None` if the case has used a connection of its own.
    pub route: Option<To>,
    /// An earlier request was still waiting for its response.
    pub overlaps: bool,
    address: String,
    sent: Instant,
    received: Option<Instant>,
}

impl Recorded {
    pub fn new(
        (api, version): (ApiKey, i16),
        request: Json,
        route: Option<To>,
        address: &str,
    ) -> Self {
        Self {
            api,
            version,
            request,
            response: Json::Null,
            route,
            overlaps: false,
            address: address.to_owned(),
            sent: Instant::now(),
            received: None,
        }
    }
}

#[derive(Debug, Default)]
struct Exchanges {
    all: RefCell<Vec<Recorded>>,
    depend_on_time: Cell<bool>,
}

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
    pub alteration: Option<crate::alterations::Alteration>,
}

/// The exchanges of a case, up to the one that shows a problem.
#[derive(Clone, Debug)]
pub struct Evidence {
    exchanges: Rc<Exchanges>,
    last: usize,
}

impl Trace {
    /// Records a request, and returns its number.
    pub fn add(&self, mut exchange: Recorded) -> usize {
        let mut all = self.exchanges.all.borrow_mut();
        exchange.overlaps = all.iter().any(|earlier| earlier.received.is_none());
        all.push(exchange);
        all.len() - 1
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

    pub fn note_timing(&self) {
        self.exchanges.depend_on_time.set(true);
    }

    pub fn throttle(&mut self, milliseconds: u64) {
        self.throttle = Duration::from_millis(milliseconds).min(THROTTLE_MAX);
        self.throttled_for += self.throttle;
    }

    /// Whether a quota can explain that the case ran out of time.
    pub fn was_held_up(&self) -> bool {
        self.throttled_for >= THROTTLE_THAT_MATTERS
    }

    pub fn take_throttle(&mut self) -> Duration {
        std::mem::take(&mut self.throttle)
    }

    pub fn evidence_up_to(&self, last: usize) -> Evidence {
        Evidence {
            exchanges: self.exchanges.clone(),
            last,
        }
    }
}

impl Suite {
    /// Gives a result its exchanges. A failure also gets a script, or else its whole transcript.
    pub fn document(&self, problem: &Problem, result: &mut CaseResult) {
        let Some(evidence) = &problem.evidence else {
            return;
        };
        let all = evidence.exchanges.all.borrow();
        let shown = &all[..=evidence.last];
        let mut extent = &EXCERPT;
        if problem.status == Status::Fails {
            let reproduction = if self.cluster.brokers.is_secured() {
                Err("the cluster needs TLS or SASL")
            } else if evidence.exchanges.depend_on_time.get() {
                Err("the case depends on timing")
            } else {
                script::reproduction(self, shown, &problem.check)
            };
            match reproduction {
                Ok(reproduction) => result.reproduction = reproduction,
                Err(why) => {
                    why.clone_into(&mut result.why_no_script);
                    extent = &TRANSCRIPT;
                }
            }
        }
        result.exchanges = extent.of(shown);
    }
}

impl Extent {
    fn of(&self, exchanges: &[Recorded]) -> Vec<Exchange> {
        let Some(start) = exchanges.iter().map(|exchange| exchange.sent).min() else {
            return Vec::new();
        };
        let quote = |recorded: &Recorded| {
            let times = [recorded.sent].into_iter().chain(recorded.received);
            let mut exchange = Exchange::default();
            exchange.api = format!("{:?} v{}", recorded.api, recorded.version);
            exchange.request = self.abridged(&recorded.request);
            exchange.response = self.abridged(&recorded.response);
            exchange.broker.clone_from(&recorded.address);
            exchange.ms = times
                .map(|time| (time - start).as_millis() as u64)
                .collect();
            exchange
        };
        let first = exchanges.len().saturating_sub(self.exchanges);
        exchanges[first..].iter().map(quote).collect()
    }

    fn abridged(&self, value: &Json) -> Json {
        match value {
            Json::String(text) => clip(text, self.characters).into(),
            Json::Array(all) => {
                let rest = all.len().saturating_sub(self.elements);
                let rest = (rest > 0).then(|| format!("and {rest} more").into());
                let kept = all.iter().take(self.elements);
                let kept = kept.map(|element| self.abridged(element));
                kept.chain(rest).collect()
            }
            Json::Object(fields) => fields
                .iter()
                .map(|(name, field)| (name.clone(), self.abridged(field)))
                .collect(),
            other => other.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Trace;

    #[test]
    fn a_short_throttle_explains_no_timeout() {
        let mut trace = Trace::default();
        trace.throttle(999);
        assert!(!trace.was_held_up());
        trace.throttle(1);
        assert!(trace.was_held_up());
    }
}
