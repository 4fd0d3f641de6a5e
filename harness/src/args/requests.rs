//! `--requests`: the Kafka requests that drawn request faults affect.

use checker::suggest::nearest;
use harness_base::flag::Flag;
use nemesis::FaultKind;
use nemesis::wire::Request;

use super::{Choice, RunArgs, flags};

pub(super) const REQUESTS: Flag = Flag::text(
    "requests",
    "LIST",
    check,
    "The Kafka requests that drop-response, delay-response, delay-request, duplicate-request and \
     error-code affect, such as end-txn,offset-commit; `all` is what this run's clients send, and \
     `brokers` what brokers send each other [default: produce and fetch]",
);

const ALL: &str = "all";
const BROKERS: &str = "brokers";

fn check(list: &str) -> Result<(), String> {
    for name in list.split(',').map(str::trim) {
        if let (Err(error), false) = (name.parse::<Request>(), [ALL, BROKERS].contains(&name)) {
            let names = Request::ALL.iter().map(|request| request.name());
            return Err(match nearest(name, names.chain([ALL, BROKERS])) {
                Some(near) => format!("{error}; did you mean `{near}`?"),
                None => format!("{error}; use all, brokers, or names of APIs such as end-txn"),
            });
        }
    }
    Ok(())
}

impl RunArgs {
    /// The requests that `--requests` stands for; empty without the flag.
    pub(super) fn requests(&self) -> Vec<Request> {
        let flags = flags::values(&self.given);
        let names = flags.text(&REQUESTS).into_iter();
        let mut requests = Vec::new();
        for name in names.flat_map(|list| list.split(',')).map(str::trim) {
            match name {
                ALL => requests.extend(self.requests_of_clients()),
                BROKERS => requests.extend(self.requests_of_brokers()),
                _ => requests.extend(name.parse::<Request>()),
            }
        }
        requests
    }

    /// What the clients send throughout a run. A fault of any other request would mostly be
    /// skipped.
    fn requests_of_clients(&self) -> Vec<Request> {
        use Request::{AddPartitionsToTxn, EndTxn, Fetch, ListOffsets, Metadata, Produce};
        let mut requests = vec![Produce, Fetch, ListOffsets, Metadata];
        if self.has_group() {
            requests.extend([Request::OffsetCommit, Request::Heartbeat]);
        }
        if self.transactions {
            requests.extend([AddPartitionsToTxn, EndTxn]);
        }
        requests
    }

    /// The reference broker's controller does not speak Kafka's protocol.
    fn requests_of_brokers(&self) -> Vec<Request> {
        let mut requests = vec![Request::ReplicaFetch];
        if !self.is_our_broker() {
            requests.extend([Request::BrokerHeartbeat, Request::AlterPartition]);
        }
        if self.transactions {
            requests.push(Request::WriteTxnMarkers);
        }
        requests
    }

    pub(super) fn validate_requests(&self) -> Result<(), String> {
        let requests = self.requests();
        if requests.is_empty() || self.faults.is_some() {
            return Ok(());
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
