//! Adds to a case's result the exchanges that show its problem.

use checker_base::text::clip;
use checker_history::conformance::{CaseResult, Exchange, Status};
use serde_json::Value as Json;

use super::exchanges::Recorded;
use super::problem::Problem;
use super::{Suite, script};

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
