//! How the steps of a transaction end, with either library.

use serde_json::{Value as Json, json};

use harness_base::history::Kind;

/// Why a step of a transaction failed.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct TransactionError {
    code: String,
    message: String,
}

impl TransactionError {
    pub(crate) fn new(code: &str, message: String) -> Self {
        let code = code.to_owned();
        Self { code, message }
    }

    /// Whether the group's coordinator refused the offsets because of a rebalance.
    pub(crate) fn is_of_rebalance(&self) -> bool {
        let codes = [
            "ILLEGAL_GENERATION",
            "UNKNOWN_MEMBER_ID",
            "REBALANCE_IN_PROGRESS",
        ];
        codes.contains(&self.code.as_str())
    }

    /// As the history's `error` field.
    pub(crate) fn to_json(&self) -> Json {
        json!({"code": self.code, "message": self.message})
    }

    /// librdkafka wraps a broker's error in one of its own, and keeps only its text.
    pub(super) fn of_librdkafka(message: impl ToString) -> Self {
        let message = message.to_string();
        let codes = [
            ("fenced by a newer instance", "PRODUCER_FENCED"),
            ("generation id is not valid", "ILLEGAL_GENERATION"),
            ("Unknown member", "UNKNOWN_MEMBER_ID"),
            ("rebalance in progress", "REBALANCE_IN_PROGRESS"),
        ];
        let code = codes.iter().find(|(text, _)| message.contains(text));
        Self::new(code.map_or("_TRANSACTION", |(_, code)| code), message)
    }
}

/// The result of a commit.
#[derive(Debug)]
#[non_exhaustive]
pub struct Ended {
    /// `ok`; `fail` if the transaction is definitely not committed; else `info`.
    pub kind: Kind,
    /// Whether the producer can begin another transaction.
    pub is_usable: bool,
    pub error: Option<TransactionError>,
}

impl Ended {
    pub(crate) fn new(kind: Kind, is_usable: bool, error: Option<TransactionError>) -> Self {
        Self {
            kind,
            is_usable,
            error,
        }
    }
}
