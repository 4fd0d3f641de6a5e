//! A decoded response, or a part of it, and its comparison with what Kafka returns.
//!
//! A pattern is JSON with some of the response's fields. Those that its version lacks are ignored,
//! so one pattern serves all versions.

use std::cell::RefCell;
use std::cmp::Ordering;
use std::fmt::{Debug, Display};
use std::rc::Rc;

use checker_base::text::clip;
use checker_history::conformance::{Harm, Status};
use harness_base::limits::NamedLimit;
use kafka_protocol::messages::ApiKey;
use serde_json::{Value as Json, json};

use super::definition;
use super::problem::{Outcome, Problem};
use super::trace::Trace;

/// The errors with which a broker says that it lacks something, besides `UNSUPPORTED_…`.
const REFUSALS: [&str; 4] = [
    "INVALID_CONFIG",
    "POLICY_VIOLATION",
    "TOPIC_DELETION_DISABLED",
    "MESSAGE_TOO_LARGE",
];
/// The error with which a broker says that a topic, such as a diskless one, has no transactions.
const NO_TRANSACTIONS: &str = "INVALID_TOPIC_EXCEPTION";
/// This error says that the broker has a bug, and not that it lacks something.
const UNKNOWN_SERVER_ERROR: &str = "UNKNOWN_SERVER_ERROR";

#[derive(Clone)]
pub struct Response {
    pub(super) api: ApiKey,
    pub version: i16,
    pub(super) trace: Rc<RefCell<Trace>>,
    /// Its place among the trace's exchanges.
    pub(super) number: usize,
    /// The names and positions that lead from the whole response to this part.
    pub(super) path: Vec<Json>,
    /// What a failed check of it means.
    pub(super) harm: Harm,
    /// The limit after which a read has given up with this response.
    pub(super) expired: Option<NamedLimit>,
    pub value: Json,
}

/// The first field that does not match a pattern.
struct Mismatch {
    what: String,
    expected: String,
    direction: Option<Ordering>,
}

/// A negative number stands for no value, which is neither too low nor too high.
fn direction(got: i64, expected: i64) -> Option<Ordering> {
    (got >= 0 && expected >= 0).then(|| got.cmp(&expected))
}

/// The first error code at any depth.
pub(super) fn first_error(value: &Json) -> Option<&str> {
    let own = ["error_code", "partition_error_code"]
        .iter()
        .find_map(|name| value[name].as_str())
        .filter(|code| *code != "NONE");
    own.or_else(|| match value {
        Json::Array(elements) => elements.iter().find_map(first_error),
        _ => value.as_object()?.values().find_map(first_error),
    })
}

impl Response {
    fn part(&self, value: &Json, path: Vec<Json>) -> Self {
        Self {
            value: value.clone(),
            path: [self.path.clone(), path].concat(),
            trace: self.trace.clone(),
            ..*self
        }
    }

    /// The part at a path such as `topics/0/partitions/1`.
    #[track_caller]
    pub fn at(&self, path: &str) -> Outcome<Self> {
        let step = |name: &str| name.parse::<u64>().map_or(name.into(), Json::from);
        let steps = Vec::from_iter(path.split('/').map(step));
        match self.value.pointer(&format!("/{path}")) {
            Some(value) => Ok(self.part(value, steps)),
            None => {
                self.succeeded()?;
                let problem = self.part(&Json::Null, steps).failure(
                    format!("the response lacks {path}"),
                    "an entry for each one of the request",
                );
                let problem = problem.checked_by(json!({"rule": "present"}));
                Err(problem.of_failed_request())
            }
        }
    }

    /// A field; null if this version lacks it.
    pub fn get(&self, name: &str) -> &Json {
        assert!(
            definition(self.api)[1].has_field(name),
            "there is no field `{name}`"
        );
        &self.value[name]
    }

    pub fn number(&self, name: &str) -> i64 {
        self.get(name).as_i64().unwrap_or(-1)
    }

    pub fn text(&self, name: &str) -> &str {
        self.get(name).as_str().unwrap_or_default()
    }

    /// The elements of an array.
    pub fn each(&self, name: &str) -> Vec<Self> {
        self.get(name)
            .as_array()
            .into_iter()
            .flatten()
            .zip(0..)
            .map(|(element, position)| self.part(element, vec![name.into(), position.into()]))
            .collect()
    }

    /// The element of an array whose field `key` is `value`.
    pub fn find(&self, name: &str, key: &str, value: &str) -> Option<Self> {
        self.each(name).into_iter().find(|it| it.text(key) == value)
    }

    /// Whether any partition of a Produce response has no error.
    pub(super) fn has_accepted_a_partition(&self) -> bool {
        let topics = self.each("responses");
        let mut partitions = topics
            .iter()
            .flat_map(|topic| topic.each("partition_responses"));
        partitions.any(|partition| partition.error().is_none())
    }

    /// The first error code at any depth.
    pub fn error(&self) -> Option<&str> {
        first_error(&self.value)
    }

    #[track_caller]
    pub fn failure(&self, what: impl Display, expected: impl Display) -> Problem {
        Problem {
            expected: clip(&expected.to_string(), 300),
            api: Some(self.api),
            version: self.version,
            evidence: Some(self.trace.borrow().evidence_up_to(self.number)),
            check: json!({"path": self.path}),
            harm: self.harm,
            expired: self.expired,
            ..Problem::new(
                Status::Fails,
                format!("{:?} v{}: {what}", self.api, self.version),
            )
        }
    }

    /// Fails unless the condition holds. The failure has a script only if it is given a rule.
    #[track_caller]
    pub fn ensure(&self, holds: bool, what: impl Display, expected: impl Display) -> Outcome {
        if holds {
            Ok(())
        } else {
            Err(self.failure(what, expected))
        }
    }

    /// Fails unless something that follows from the response is as expected.
    #[track_caller]
    pub fn equal<A: Debug + PartialEq<B>, B: Debug>(
        &self,
        what: &str,
        got: A,
        expected: B,
    ) -> Outcome {
        self.ensure(
            got == expected,
            format_args!("{what} {got:?}"),
            format_args!("{expected:?}"),
        )
    }

    /// The same for a number, such as an offset, whose failure has a direction.
    #[track_caller]
    pub(crate) fn equal_number(&self, what: &str, got: i64, expected: i64) -> Outcome {
        let checked = self.equal(what, got, expected);
        checked.map_err(|problem| problem.in_direction(direction(got, expected)))
    }

    /// Fails on any error code but a clean refusal, which makes the case unsupported.
    pub fn succeeded(&self) -> Outcome {
        let Some(code) = self.error() else {
            return Ok(());
        };
        let problem = self.failure(format!("the error {code}"), "no error");
        let problem = problem.checked_by(json!({"rule": "error", "code": "NONE"}));
        let problem = problem.of_failed_request();
        let is_refusal = code.starts_with("UNSUPPORTED_")
            || REFUSALS.contains(&code)
            || code == NO_TRANSACTIONS && self.is_transactional();
        Err(if is_refusal {
            problem.merely(Status::Unsupported)
        } else {
            problem
        })
    }

    /// Whether its request has added a partition to a transaction, or has written in one.
    fn is_transactional(&self) -> bool {
        let request = self.trace.borrow().request(self.number);
        self.api == ApiKey::AddPartitionsToTxn
            || self.api == ApiKey::Produce && request["transactional_id"].is_string()
    }

    /// For what clients can do without: any error code that refuses it makes the case unsupported.
    pub fn supported(self) -> Outcome<Self> {
        match self.succeeded() {
            Ok(()) => Ok(self),
            Err(problem) if self.error() == Some(UNKNOWN_SERVER_ERROR) => Err(problem),
            // A timeout is no refusal, and says nothing about the feature.
            Err(problem) if self.error() == Some("REQUEST_TIMED_OUT") => {
                Err(problem.merely(Status::Skipped))
            }
            Err(problem) => Err(problem.merely(Status::Unsupported)),
        }
    }

    /// Fails if the request succeeded. Another error code is only a difference.
    #[track_caller]
    pub fn refused(&self, code: &str) -> Outcome {
        let rule = json!({"rule": "any-error", "code": code});
        let checked = self.ensure(self.error().is_some(), "no error", code);
        checked.map_err(|problem| problem.checked_by(rule).unlike(code))?;
        self.compare_error(code);
        Ok(())
    }

    /// Fails unless a coordinator has refused a fenced producer. PRODUCER_FENCED exists only in the
    /// versions that KIP-588 has added.
    #[track_caller]
    pub(crate) fn refused_as_fenced(&self) -> Outcome {
        self.refused(match (self.api, self.version) {
            (ApiKey::EndTxn, ..=1) | (ApiKey::InitProducerId, ..=3) => "INVALID_PRODUCER_EPOCH",
            _ => "PRODUCER_FENCED",
        })
    }

    /// Fails without this very error code, for those on which clients act.
    #[track_caller]
    pub(crate) fn expect_error(&self, code: &str) -> Outcome {
        let got = self
            .error()
            .map_or("no error".to_owned(), |it| format!("the error {it}"));
        let rule = json!({"rule": "error", "code": code});
        let checked = self.ensure(self.error().unwrap_or("NONE") == code, got, code);
        checked.map_err(|problem| problem.checked_by(rule).unlike(code))
    }

    /// Notes a difference without this error code.
    pub(crate) fn compare_error(&self, code: &str) {
        self.tolerate(self.expect_error(code));
    }

    /// Fails unless it matches the pattern.
    #[track_caller]
    pub fn expect(&self, pattern: Json) -> Outcome {
        match self.mismatch("", &self.value, &pattern) {
            Some(Mismatch {
                what,
                expected,
                direction,
            }) => {
                let problem = self.failure(what.trim_start_matches('.'), expected);
                let problem = problem.in_direction(direction);
                Err(problem.unless_it_matches(pattern))
            }
            None => Ok(()),
        }
    }

    /// Notes a difference unless it matches the pattern.
    pub fn compare(&self, pattern: Json) {
        self.tolerate(self.expect(pattern));
    }

    /// Notes a failed check as a harmless difference.
    pub(crate) fn tolerate(&self, check: Outcome) {
        if let Err(problem) = check {
            self.trace
                .borrow_mut()
                .difference
                .get_or_insert(problem.merely(Status::Differs));
        }
    }

    fn mismatch(&self, path: &str, got: &Json, pattern: &Json) -> Option<Mismatch> {
        match (got, pattern) {
            (Json::Object(got), Json::Object(pattern)) => {
                pattern.iter().find_map(|(name, inner)| {
                    // A misspelt name must not pass for one that this version lacks.
                    self.get(name);
                    self.mismatch(&format!("{path}.{name}"), got.get(name)?, inner)
                })
            }
            (Json::Array(got), Json::Array(pattern)) if got.len() == pattern.len() => (0..got
                .len())
                .find_map(|at| self.mismatch(&format!("{path}[{at}]"), &got[at], &pattern[at])),
            _ => (got != pattern).then(|| Mismatch {
                what: format!("{path} is {}", clip(&got.to_string(), 200)),
                expected: pattern.to_string(),
                direction: (got.as_i64().zip(pattern.as_i64()))
                    .and_then(|(got, expected)| direction(got, expected)),
            }),
        }
    }
}
