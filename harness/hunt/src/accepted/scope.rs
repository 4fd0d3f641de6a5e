//! The part of a run that a piece of evidence concerns, such as one transactional id in one
//! partition from some moment on.

use std::collections::BTreeSet;
use std::ops::AddAssign;

use checker_analysis::Kind;
use checker_history::read::read_path;
use checker_history::{History, Op, RunKind};
use checker_report::{Logged, broker_log};
use checker_verdict::{Incident, Place, Transactions};
use harness_run::Outcome;
use serde::{Deserialize, Serialize};

use super::Acceptance;

/// A broker may log an event after a client has seen its effect.
const LOGGED_WITHIN_NS: i64 = 2_000_000_000;

/// What a scope is limited to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Name {
    Partition,
    TransactionalId,
    Group,
    /// The one that has logged the line.
    Broker,
}

impl Name {
    fn of(self, place: &Place) -> Option<String> {
        match self {
            Self::Partition => place.partition.clone(),
            Self::TransactionalId => place.transactional_id.clone(),
            Self::Group => place.group.clone(),
            Self::Broker => place.broker.map(|id| id.to_string()),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Scope {
    limits: Vec<Name>,
    /// The partitions, transactional ids and groups in it are among these.
    words: BTreeSet<String>,
    broker: Option<String>,
    /// In ns; `None` for a log without timestamps.
    since: Option<i64>,
}

impl Scope {
    pub fn of_line(line: &Logged, limits: &[Name]) -> Self {
        Self {
            limits: limits.to_vec(),
            words: broker_log::words(&line.text).map(str::to_owned).collect(),
            broker: Some(line.log.clone()),
            since: line.time.map(|time| time - LOGGED_WITHIN_NS),
        }
    }

    /// One for each of its places that has a time, and a partition or a client.
    pub fn all_of(incident: &Incident) -> impl Iterator<Item = Self> {
        let of_place = |place: &Place| {
            let names = [Name::Partition, Name::TransactionalId, Name::Group].into_iter();
            let named = names.filter_map(|name| Some((name, name.of(place)?)));
            let (limits, words) = named.unzip();
            Self {
                limits,
                words,
                broker: None,
                since: place.from,
            }
        };
        let scopes = incident.places.iter().map(of_place);
        scopes.filter(|scope| scope.since.is_some() && !scope.limits.is_empty())
    }

    pub fn names(&self, name: &str) -> bool {
        self.words.contains(name)
    }

    fn contains(&self, place: &Place) -> bool {
        let is_within = |&limit: &Name| match (limit, limit.of(place)) {
            (Name::Broker, broker) => broker == self.broker,
            (_, Some(name)) => self.names(&name),
            // A stuck producer has no partition, but belongs to the scope of its transaction.
            (Name::Partition, None) => self.limits.len() > 1,
            (_, None) => false,
        };
        self.since.is_none_or(|since| place.time >= Some(since))
            && self.limits.iter().all(is_within)
    }
}

fn any_contains(scopes: &[Scope], place: &Place) -> bool {
    scopes.iter().any(|scope| scope.contains(place))
}

/// Whether each place of an incident lies within one of the scopes.
pub(super) fn contain(scopes: &[Scope], incident: &Incident) -> bool {
    // One wrong marker tears a transaction, and that shows in all its partitions.
    let is_torn = incident.anomalies().next() == Some(Kind::TornTransaction.name());
    let is_within = |place: &Place| {
        let mut of_transaction = place.clone();
        of_transaction.partition = None;
        any_contains(scopes, place) || is_torn && any_contains(scopes, &of_transaction)
    };
    !incident.places.is_empty() && incident.places.iter().all(is_within)
}

/// How much of a hunt lay within the scopes of accepted evidence, where another bug could hide.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Exposure {
    pub transactions: u64,
    pub within_scopes: u64,
}

impl AddAssign for Exposure {
    fn add_assign(&mut self, other: Self) {
        self.transactions += other.transactions;
        self.within_scopes += other.within_scopes;
    }
}

impl Acceptance {
    pub(crate) fn exposure(&self, outcome: &Outcome) -> Exposure {
        let transactions = outcome.verdict.counts.transactions.as_ref();
        let transactions = transactions.map_or(0, Transactions::total);
        let within_scopes = match (&outcome.history, &outcome.folder) {
            _ if self.scopes.is_empty() || transactions == 0 => 0,
            (Some(history), _) => self.transactions_within_scopes(&history.parsed),
            (None, folder) => {
                let history = folder.iter().flat_map(|folder| read_path(folder.path()));
                let within = history.map(|history| self.transactions_within_scopes(&history));
                within.sum()
            }
        };
        Exposure {
            transactions,
            within_scopes,
        }
    }

    fn transactions_within_scopes(&self, history: &History) -> u64 {
        let is_within = |op: &&Op| {
            let sends = history.runs_of(op, RunKind::Send);
            let mut places = sends.map(|run| Place::of_operation(history, op, run.key));
            op.transactional && places.any(|place| any_contains(&self.scopes, &place))
        };
        history.ops().iter().filter(is_within).count() as u64
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;

    fn contains(limits: &[Name], places: &Json) -> bool {
        let line = Logged {
            log: "2".to_owned(),
            time: Some(10_000_000_000),
            text: "No leader for Set(t.0-10, t.0-2), so txn-3's markers are skipped".to_owned(),
        };
        let incident = serde_json::from_value(json!({"places": places})).unwrap();
        contain(&[Scope::of_line(&line, limits)], &incident)
    }

    #[test]
    fn a_scope_has_only_the_names_of_its_line_from_its_time_on() {
        let both = [Name::Partition, Name::TransactionalId];
        let place = |partition: Option<&str>, id: Option<&str>, second: i64| json!({"partition": partition, "transactional-id": id, "time": second * 1_000_000_000});
        let own = place(Some("t.0-2"), Some("txn-3"), 9);
        assert!(contains(
            &both,
            &json!([own, place(None, Some("txn-3"), 60)])
        ));
        for outside in [
            place(Some("t.0-1"), Some("txn-3"), 11),
            place(Some("t.0-2"), Some("txn-4"), 11),
            place(Some("t.0-2"), None, 11),
            place(Some("t.0-2"), Some("txn-3"), 7),
            place(None, None, 11),
        ] {
            assert!(!contains(&both, &json!([own, outside])), "{outside}");
        }
        assert!(!contains(&both, &json!([])));
        let on = |broker: i64| json!([{"broker": broker, "time": i64::MAX}]);
        assert!(!contains(&[Name::Partition], &on(2)));
        assert!(contains(&[Name::Broker], &on(2)));
        assert!(!contains(&[Name::Broker], &on(3)));
    }
}
