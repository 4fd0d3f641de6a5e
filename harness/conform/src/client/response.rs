//! A decoded response, or a part of it, and its comparison with what Kafka returns.
//!
//! A pattern is JSON with some of the response's fields. Those that its version lacks are ignored,
//! so one pattern serves all versions.

use std::cell::RefCell;
use std::fmt::{Debug, Display};
use std::rc::Rc;

use checker_base::text::clip;
use checker_history::conformance::{Exchange, Status};
use kafka_protocol::messages::ApiKey;
use serde_json::Value as Json;

use super::definition;
use super::problem::{Outcome, Problem};

/// How many exchanges a problem quotes.
const EXCHANGES_KEPT: usize = 6;
/// The errors with which a broker says that it lacks something, besides `UNSUPPORTED_…`.
const REFUSALS: [&str; 4] = [
    "INVALID_CONFIG",
    "POLICY_VIOLATION",
    "TOPIC_DELETION_DISABLED",
    "MESSAGE_TOO_LARGE",
];

/// What has happened in one case.
#[derive(Default)]
pub(super) struct Trace {
    pub exchanges: Vec<Exchange>,
    /// The first one. It does not end the case, which may still fail.
    pub difference: Option<Problem>,
}

#[derive(Clone)]
pub struct Response {
    pub(super) api: ApiKey,
    pub version: i16,
    pub(super) trace: Rc<RefCell<Trace>>,
    /// Its place among the trace's exchanges.
    pub(super) number: usize,
    pub value: Json,
}

impl Response {
    fn part(&self, value: &Json) -> Self {
        Self {
            value: value.clone(),
            trace: self.trace.clone(),
            ..*self
        }
    }

    /// The part at a path such as `topics/0/partitions/1`.
    #[track_caller]
    pub fn at(&self, path: &str) -> Outcome<Self> {
        match self.value.pointer(&format!("/{path}")) {
            Some(value) => Ok(self.part(value)),
            None => {
                self.succeeded()?;
                Err(self.failure(
                    format!("the response lacks {path}"),
                    "an entry for each one of the request",
                ))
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
            .map(|it| self.part(it))
            .collect()
    }

    /// The element of an array whose field `key` is `value`.
    pub fn find(&self, name: &str, key: &str, value: &str) -> Option<Self> {
        self.each(name).into_iter().find(|it| it.text(key) == value)
    }

    /// The first error code at any depth.
    pub fn error(&self) -> Option<&str> {
        fn first(value: &Json) -> Option<&str> {
            let own = ["error_code", "partition_error_code"]
                .iter()
                .find_map(|it| value[it].as_str())
                .filter(|it| *it != "NONE");
            own.or_else(|| match value {
                Json::Array(elements) => elements.iter().find_map(first),
                _ => value.as_object()?.values().find_map(first),
            })
        }
        first(&self.value)
    }

    #[track_caller]
    pub fn failure(&self, what: impl Display, expected: impl Display) -> Problem {
        let exchanges = &self.trace.borrow().exchanges[..=self.number];
        Problem {
            expected: clip(&expected.to_string(), 300),
            api: Some(self.api),
            version: self.version,
            exchanges: exchanges[exchanges.len().saturating_sub(EXCHANGES_KEPT)..].to_vec(),
            ..Problem::new(
                Status::Fails,
                format!("{:?} v{}: {what}", self.api, self.version),
            )
        }
    }

    /// Fails unless the condition holds.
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

    /// Fails on any error code but a clean refusal, which makes the case unsupported.
    pub fn succeeded(&self) -> Outcome {
        let Some(code) = self.error() else {
            return Ok(());
        };
        let problem = self.failure(format!("the error {code}"), "no error");
        let is_refusal = code.starts_with("UNSUPPORTED_") || REFUSALS.contains(&code);
        Err(if is_refusal {
            problem.merely(Status::Unsupported)
        } else {
            problem
        })
    }

    /// For what clients can do without: any error code makes the case unsupported.
    pub fn supported(self) -> Outcome<Self> {
        self.succeeded()
            .map_err(|it| it.merely(Status::Unsupported))
            .map(|()| self)
    }

    /// Fails if the request succeeded. Another error code is only a difference.
    #[track_caller]
    pub fn refused(&self, code: &str) -> Outcome {
        self.ensure(self.error().is_some(), "no error", code)?;
        self.compare_error(code);
        Ok(())
    }

    /// Fails without this very error code, for those on which clients act.
    #[track_caller]
    pub fn expect_error(&self, code: &str) -> Outcome {
        let got = self
            .error()
            .map_or("no error".to_owned(), |it| format!("the error {it}"));
        self.ensure(self.error().unwrap_or("NONE") == code, got, code)
    }

    /// Notes a difference without this error code.
    pub fn compare_error(&self, code: &str) {
        self.tolerate(self.expect_error(code));
    }

    /// Fails unless it matches the pattern.
    #[track_caller]
    pub fn expect(&self, pattern: Json) -> Outcome {
        match self.mismatch("", &self.value, &pattern) {
            Some((what, expected)) => Err(self.failure(what.trim_start_matches('.'), expected)),
            None => Ok(()),
        }
    }

    /// Notes a difference unless it matches the pattern.
    pub fn compare(&self, pattern: Json) {
        self.tolerate(self.expect(pattern));
    }

    /// Notes a failed check as a harmless difference.
    pub fn tolerate(&self, check: Outcome) {
        if let Err(problem) = check {
            self.trace
                .borrow_mut()
                .difference
                .get_or_insert(problem.merely(Status::Differs));
        }
    }

    fn mismatch(&self, path: &str, got: &Json, pattern: &Json) -> Option<(String, String)> {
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
            _ => (got != pattern).then(|| {
                (
                    format!("{path} is {}", clip(&got.to_string(), 200)),
                    pattern.to_string(),
                )
            }),
        }
    }
}
