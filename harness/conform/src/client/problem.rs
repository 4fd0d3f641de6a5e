//! Why a case did not pass.

use std::cmp::Ordering;
use std::panic::Location;

use checker_base::text::{clip, visible};
use checker_history::conformance::{Defect, Harm, Status};
use harness_base::limits::NamedLimit;
use kafka_protocol::messages::ApiKey;
use serde_json::{Value as Json, json};

use super::exchanges::Evidence;

pub type Outcome<T = ()> = Result<T, Problem>;

#[derive(Clone, Debug)]
pub struct Problem {
    pub status: Status,
    pub message: String,
    /// What Kafka returns.
    pub expected: String,
    /// The API whose response showed it.
    pub api: Option<ApiKey>,
    pub version: i16,
    pub evidence: Option<Evidence>,
    /// What a script is to check in that response, if that can be said; see [`super::script`].
    pub check: Json,
    pub harm: Harm,
    /// Equal for problems that look alike, whichever check has found them.
    pub symptom: String,
    /// Equal for problems that one check has found, and that differ only in their numbers.
    pub signature: String,
    /// A timeout, a lost connection or an election was involved.
    pub may_be_transient: bool,
    /// The broker closed the connection instead of responding.
    pub is_disconnect: bool,
    /// The response did not come in time.
    pub is_timeout: bool,
    /// The limit for which the case has waited in vain.
    pub expired: Option<NamedLimit>,
    /// The user lacks a right.
    pub is_denial: bool,
    /// A quota has emptied a Fetch response.
    pub is_throttled: bool,
    pub defect: Option<Defect>,
}

impl Problem {
    /// The case could not be judged, and gets another attempt.
    #[track_caller]
    pub(super) fn skipped_for_now(why: &str) -> Self {
        Self {
            may_be_transient: true,
            ..Self::new(Status::Skipped, why)
        }
    }

    #[track_caller]
    pub fn new(status: Status, message: impl AsRef<str>) -> Self {
        let message = visible(&clip(message.as_ref(), 400));
        Self {
            signature: format!(
                "{} {}",
                Location::caller(),
                message.replace(char::is_numeric, "")
            ),
            symptom: without_numbers(&message),
            status,
            message,
            expected: String::new(),
            api: None,
            version: -1,
            evidence: None,
            check: Json::Null,
            harm: Harm::FailedRequest,
            may_be_transient: false,
            is_disconnect: false,
            is_timeout: false,
            expired: None,
            is_denial: false,
            is_throttled: false,
            defect: None,
        }
    }

    pub fn unsupported(why: impl AsRef<str>) -> Self {
        Self::new(Status::Unsupported, why)
    }

    /// Says what kind of failure it is.
    pub fn showing(self, defect: Defect) -> Self {
        Self {
            defect: Some(defect),
            ..self
        }
    }

    /// Gives a script its rule.
    pub(crate) fn checked_by(self, rule: Json) -> Self {
        Self {
            check: super::with(self.check, rule),
            ..self
        }
    }

    /// Makes a script check the response against a pattern. In place of a value, that may have
    /// `$least`, `$most` or `$not`, and in place of an array `$each`, or `$has` with some elements.
    pub(crate) fn unless_it_matches(self, pattern: Json) -> Self {
        self.checked_by(json!({"rule": "matches", "pattern": pattern}))
    }

    /// Makes a script check that the log has exactly the batches that were acknowledged.
    pub(crate) fn unless_unchanged(self) -> Self {
        self.checked_by(json!({"rule": "unchanged"}))
    }

    /// Keeps it apart from problems in whose place another error was due.
    pub fn unlike(self, code: &str) -> Self {
        Self {
            symptom: format!("{} in place of {code}", self.symptom),
            ..self
        }
    }

    /// Says how the wrong value compares with the right one. An offset that is too low repeats
    /// records, and one that is too high skips them, so they are two failures of one rule.
    pub(crate) fn in_direction(self, direction: Option<Ordering>) -> Self {
        let words = match direction {
            Some(Ordering::Less) => "too low",
            Some(Ordering::Greater) => "too high",
            Some(Ordering::Equal) | None => return self,
        };
        Self {
            symptom: format!("{} ({words})", self.symptom),
            signature: format!("{} ({words})", self.signature),
            ..self
        }
    }

    /// Says that a request has failed, and has not returned something wrong.
    pub(crate) fn of_failed_request(self) -> Self {
        Self {
            harm: Harm::FailedRequest,
            ..self
        }
    }

    /// Whether the same check would fail however often it were repeated.
    pub fn is_final(&self) -> bool {
        self.is_disconnect || self.defect == Some(Defect::MalformedResponse)
    }

    /// Turns a failure into `status`.
    pub(crate) fn merely(self, status: Status) -> Self {
        Self {
            status: if self.status == Status::Fails {
                status
            } else {
                self.status
            },
            ..self
        }
    }

    /// Its message, with the limit that a user can raise if the broker is only slow.
    pub(crate) fn message_with_limit(&self) -> String {
        match self.expired {
            // The message of a timeout has the limit already.
            Some(limit) if self.status == Status::Fails && !self.is_timeout => {
                format!("{}, even after {limit}", self.message)
            }
            _ => self.message.clone(),
        }
    }

    /// The same when it has brought a broker down.
    pub(crate) fn followed_by(self, what: &str) -> Self {
        Self {
            status: Status::Fails,
            message: format!("{}, and {what}", self.message_with_limit()),
            expired: None,
            signature: format!("{} {what}", self.signature),
            symptom: format!("{} {what}", self.symptom),
            ..self
        }
    }
}

fn without_numbers(text: &str) -> String {
    text.replace(
        |character: char| character.is_numeric() || character == '-',
        "",
    )
}
