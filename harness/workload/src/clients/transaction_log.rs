//! What only librdkafka's log reveals about a transactional producer: its id and epoch, and the
//! requests that got no response.

use std::collections::BTreeSet;

use rdkafka::types::RDKafkaErrorCode;

use super::code_name;
use super::transaction_outcome::FENCED;

/// The APIs of requests to coordinators. A producer has one of each in flight at most.
pub(super) const APIS: [&str; 5] = [
    "InitProducerId",
    "AddPartitionsToTxn",
    "AddOffsetsToTxn",
    "TxnOffsetCommit",
    "EndTxn",
];

#[derive(Debug, Default)]
pub(super) struct TransactionLog {
    /// The producer id and epoch that were granted last.
    pub identity: Option<(i64, i16)>,
    /// The error with which a broker fenced the transaction. Its messages only report a purge.
    pub fenced_by: Option<RDKafkaErrorCode>,
    /// The APIs whose latest request has no response so far.
    in_flight: BTreeSet<String>,
    /// The API of each request that was sent again without having had a response.
    unanswered: Vec<String>,
}

impl TransactionLog {
    pub fn read(&mut self, facility: &str, line: &str) {
        let api = |verb: &str, noun: &str| {
            let (name, _) = line.split_once(verb)?.1.split_once(noun)?;
            APIS.contains(&name).then(|| name.to_owned())
        };
        match facility {
            "GETPID" => self.identity = acquired(line).or(self.identity),
            "TXNERR" => {
                let is_named = |code: &_| line.contains(&format!("({}", code_name(*code)));
                self.fenced_by = self.fenced_by.or(FENCED.into_iter().find(is_named));
            }
            "TXNSTATE" if line.ends_with("-> InTransaction") => self.fenced_by = None,
            "SEND" => {
                let again = api(": Sent ", "Request (").and_then(|it| self.in_flight.replace(it));
                self.unanswered.extend(again);
            }
            "RECV" => {
                if let Some(api) = api(": Received ", "Response (") {
                    self.in_flight.remove(&api);
                }
            }
            _ => {}
        }
    }

    /// Whether the log so far shows an EndTxn request without its response.
    pub fn is_ending(&self) -> bool {
        self.in_flight.contains("EndTxn")
    }

    /// The APIs of the requests that went unanswered since the last call. Those that are still in
    /// flight count only if the producer `is_discarded`: their responses may not be logged yet.
    pub fn take_unanswered(&mut self, is_discarded: bool) -> Vec<String> {
        if is_discarded {
            self.unanswered.extend(std::mem::take(&mut self.in_flight));
        }
        std::mem::take(&mut self.unanswered)
    }
}

/// Parses `Acquired PID{Id:3,Epoch:0}`.
fn acquired(line: &str) -> Option<(i64, i16)> {
    let (id, rest) = line
        .split_once("Acquired PID{Id:")?
        .1
        .split_once(",Epoch:")?;
    id.parse().ok().zip(rest.split_once('}')?.0.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_unanswered_if_it_is_repeated_without_a_response() {
        let mut log = TransactionLog::default();
        for (facility, line) in [
            (
                "GETPID",
                "[main]: Acquired PID{Id:3,Epoch:1} (previous PID{Id:3,Epoch:0})",
            ),
            ("SEND", "b/1: Sent AddPartitionsToTxnRequest (v0, 60 bytes)"),
            (
                "RECV",
                "b/1: Received AddPartitionsToTxnResponse (v0, 30 bytes)",
            ),
            ("SEND", "b/1: Sent AddPartitionsToTxnRequest (v0, 60 bytes)"),
            ("SEND", "b/1: Sent EndTxnRequest (v1, 40 bytes)"),
            ("SEND", "b/1: Sent EndTxnRequest (v1, 40 bytes)"),
            ("SEND", "b/1: Sent EndTxnRequest (v1, 40 bytes)"),
            ("RECV", "b/1: Received EndTxnResponse (v1, 6 bytes)"),
        ] {
            log.read(facility, line);
        }
        assert_eq!(log.identity, Some((3, 1)));
        assert_eq!(log.take_unanswered(false), ["EndTxn"; 2]);
        assert_eq!(log.take_unanswered(true), ["AddPartitionsToTxn"]);
    }
}
