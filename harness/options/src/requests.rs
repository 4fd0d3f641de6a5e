//! `--requests`: the Kafka requests that drawn request faults affect.

use nemesis_core::wire::Request;
use nemesis_core::{Action, FaultKind};

use super::flags::Requests;
use super::{Choice, RunOptions, RuntimeName, flags};

/// The administrative requests of workloads, which bypass the proxy on a real cluster. A late or
/// repeated one could undo a later change, or take effect after it was recorded as failed.
const SENT_DIRECTLY: [Request; 6] = [
    Request::CreateTopics,
    Request::DeleteTopics,
    Request::DeleteRecords,
    Request::DescribeConfigs,
    Request::AlterConfigs,
    Request::IncrementalAlterConfigs,
];

const OF_TRANSACTIONS: [Request; 5] = [
    Request::AddPartitionsToTxn,
    Request::AddOffsetsToTxn,
    Request::TxnOffsetCommit,
    Request::EndTxn,
    Request::WriteTxnMarkers,
];

impl RunOptions {
    /// The requests that `--requests` stands for; empty without the flag.
    pub(super) fn requests(&self) -> Vec<Request> {
        let mut requests = Vec::new();
        for named in self.get(&flags::REQUESTS).into_iter().flatten() {
            match named {
                Requests::OfClients => requests.extend(self.requests_of_clients()),
                Requests::OfBrokers => requests.extend(self.requests_of_brokers()),
                Requests::One(request) => requests.push(request),
            }
        }
        requests
    }

    /// What the clients send throughout a run. A fault of any other request would mostly be
    /// skipped.
    pub fn requests_of_clients(&self) -> Vec<Request> {
        use Request::{AddPartitionsToTxn, EndTxn, Fetch, ListOffsets, Metadata, Produce};
        let mut requests = vec![Produce, Fetch, ListOffsets, Metadata];
        let spec = self.protocols();
        let (processes, adds) = (spec.processors() > 0, self.may_add_partitions());
        let heartbeat = match spec.uses_consumer_protocol() {
            true => Request::ConsumerGroupHeartbeat,
            false => Request::Heartbeat,
        };
        let optional = [
            (Request::OffsetCommit, self.has_group()),
            (heartbeat, self.has_group() || processes),
            (AddPartitionsToTxn, adds),
            (EndTxn, self.get(&flags::TRANSACTIONS)),
            (Request::AddOffsetsToTxn, adds && processes),
            (Request::TxnOffsetCommit, processes),
        ];
        requests.extend((optional.into_iter()).filter_map(|(it, is_sent)| is_sent.then_some(it)));
        requests
    }

    /// The reference broker's controller does not speak Kafka's protocol.
    pub fn requests_of_brokers(&self) -> Vec<Request> {
        let mut requests = vec![Request::ReplicaFetch];
        if !self.is_our_broker() {
            requests.extend([Request::BrokerHeartbeat, Request::AlterPartition]);
        }
        if self.get(&flags::TRANSACTIONS) {
            requests.push(Request::WriteTxnMarkers);
        }
        requests
    }

    /// Rejects requests, from `--requests` or a schedule, that no fault could reach.
    fn validate_proxied(&self) -> Result<(), String> {
        let faults = self.faults.iter().flatten();
        let scheduled = faults.filter_map(|fault| match &fault.action {
            Action::Wire { wire, .. } => wire.share().map(|(request, _)| request),
            _ => None,
        });
        let mut named = self.requests().into_iter().chain(scheduled);
        match named.find(|request| SENT_DIRECTLY.contains(request)) {
            Some(request) if self.runtime() != RuntimeName::Sim => Err(format!(
                "request faults cannot affect {request}: the harness sends it directly to the \
                 brokers, since a late copy could make a correct broker look wrong; choose \
                 another request (docs/faults.md#choose-the-requests)"
            )),
            _ => Ok(()),
        }
    }

    pub(super) fn validate_requests(&self) -> Result<(), String> {
        self.validate_proxied()?;
        let requests = self.requests();
        if requests.is_empty() || self.faults.is_some() {
            return Ok(());
        }
        let has_other_clients = self.protocols().command().is_some() || self.protocols().stays_up();
        if let Some(request) = requests
            .iter()
            .find(|request| OF_TRANSACTIONS.contains(request))
            && !self.get(&flags::TRANSACTIONS)
            && !has_other_clients
        {
            return Err(refusal!(
                FlagWithoutEffect,
                "--requests {request} cannot be applied: it needs --transactions"
            ));
        }
        let wanted = self.nemesis();
        let fits = |kind: FaultKind| requests.iter().any(|request| kind.can_affect(*request));
        let is_listed = wanted.1 == Choice::Named && wanted.0.contains(&FaultKind::ErrorCode);
        if is_listed && !fits(FaultKind::ErrorCode) {
            let all = Request::ALL.iter().copied();
            let possible = all.filter(|request| FaultKind::ErrorCode.can_affect(*request));
            let possible: Vec<&str> = possible.map(Request::name).collect();
            return Err(format!(
                "--nemesis error-code has no retriable error for --requests {}; use \
                 drop-response, or one of these requests: {}",
                requests[0],
                possible.join(", ")
            ));
        }
        if !wanted.0.iter().copied().any(fits) {
            return Err(
                "--requests needs a request fault in --nemesis: drop-response, \
                        delay-response, delay-request, duplicate-request or error-code"
                    .to_owned(),
            );
        }
        Ok(())
    }
}
