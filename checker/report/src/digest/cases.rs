//! What `junit.xml` says of a conformance case.

use checker_history::conformance::{CaseResult, Exchange, Status};
use serde::{Deserialize, Serialize};

/// One conformance case.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Case {
    /// Such as `fetch/returns-records/v12`.
    pub name: String,
    /// How it has ended.
    #[serde(flatten)]
    pub status: CaseStatus,
}

/// How a conformance case has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "status", rename_all = "kebab-case")]
pub enum CaseStatus {
    /// It passes, or differs harmlessly.
    Passed,
    /// It did not run, or its failure is accepted.
    Skipped {
        /// Which of those.
        why: String,
    },
    /// It makes the run invalid.
    Failed {
        /// What was wrong.
        why: String,
        /// Its requests and responses.
        transcript: String,
    },
}

impl Case {
    pub(super) fn of(case: &CaseResult) -> Self {
        let why = || match &case.accepted {
            Some(reason) => format!("accepted: {reason}"),
            None => case.explanation(),
        };
        let status = match case.status {
            _ if case.is_failure() => CaseStatus::Failed {
                why: why(),
                transcript: transcript(case),
            },
            Status::Passes | Status::Differs => CaseStatus::Passed,
            _ => CaseStatus::Skipped { why: why() },
        };
        Self {
            name: case.name.clone(),
            status,
        }
    }
}

/// A case's exchanges as text, one line for each message.
pub fn transcript(case: &CaseResult) -> String {
    let lines = case.exchanges.iter().map(|exchange| {
        let time = |position| {
            let ms = exchange.ms.get(position);
            ms.map_or(String::new(), |ms| format!(" at {ms} ms"))
        };
        let broker = match exchange.broker.as_str() {
            "" => String::new(),
            address => format!(" to {address}"),
        };
        let Exchange {
            api,
            request,
            response,
            ..
        } = exchange;
        let sent = time(0);
        let received = time(1);
        format!("{api} request{broker}{sent}: {request}\n{api} response{received}: {response}\n")
    });
    format!(
        "{}: {} ({})\n{}.\n{}",
        case.name,
        case.about,
        case.source,
        case.explanation(),
        String::from_iter(lines)
    )
}
