//! How the steps of a transaction end, with either library.

use rdkafka::types::RDKafkaErrorCode as Code;
use serde_json::{Value as Json, json};

use super::{code_name, code_text};
use harness_base::history::Kind;

pub(super) const FENCED: [Code; 3] = [
    Code::InvalidProducerEpoch,
    Code::InvalidProducerIdMapping,
    Code::ProducerFenced,
];
const REBALANCED: [Code; 3] = [
    Code::IllegalGeneration,
    Code::UnknownMemberId,
    Code::RebalanceInProgress,
];

/// Further errors of brokers that end a transaction, and for which the checker needs a reason.
const FATAL: [Code; 4] = [
    Code::InvalidTransactionalState,
    Code::UnknownProducerId,
    Code::FencedInstanceId,
    Code::Unknown,
];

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

    pub(super) fn code(&self) -> &str {
        &self.code
    }

    /// Whether the group's coordinator refused the offsets because of a rebalance.
    pub(crate) fn is_of_rebalance(&self) -> bool {
        REBALANCED.map(code_name).contains(&self.code.as_str())
    }

    /// Whether the producer's id or epoch is no longer the current one.
    pub(crate) fn is_fenced(&self) -> bool {
        FENCED.map(code_name).contains(&self.code.as_str())
    }

    /// As the history's `error` field.
    pub(crate) fn to_json(&self) -> Json {
        json!({"code": self.code, "message": self.message})
    }

    /// librdkafka wraps a broker's error in one of its own, and keeps only its text for that code.
    pub(super) fn of_librdkafka(message: impl ToString) -> Self {
        let message = message.to_string();
        let code = FENCED
            .into_iter()
            .chain(REBALANCED)
            .find(|it| message.contains(&code_text(*it)));
        let code = code.or(message
            .contains(&code_text(Code::Fenced))
            .then_some(Code::ProducerFenced));
        let is_quoted = |fatal: &Code| message.contains(&code_text(*fatal));
        let code = code.or_else(|| FATAL.into_iter().find(is_quoted));
        Self::new(code.map_or("_TRANSACTION", code_name), message)
    }
}

/// The result of a commit.
#[derive(Debug)]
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_code_of_a_broker_is_recovered_from_the_text_around_it() {
        for (text, code) in [
            (
                "ProduceRequest failed: Broker: Producer attempted an operation with an old epoch",
                "INVALID_PRODUCER_EPOCH",
            ),
            (
                "EndTxn commit failed: Broker: Producer attempted to use a producer id which is \
                 not currently assigned to its transactional id",
                "INVALID_PRODUCER_ID_MAPPING",
            ),
            (
                "Failed: Local: This instance has been fenced by a newer instance",
                "PRODUCER_FENCED",
            ),
            ("Failed: Broker: Unknown member", "UNKNOWN_MEMBER_ID"),
            ("EndTxn commit failed: Unknown broker error", "UNKNOWN"),
            ("Timed out waiting for operation to finish", "_TRANSACTION"),
        ] {
            assert_eq!(TransactionError::of_librdkafka(text).code, code);
        }
    }
}
