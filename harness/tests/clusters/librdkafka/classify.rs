//! Gives librdkafka's producer and ours the same errors, from librdkafka's mock cluster. Both must
//! reach the same outcome, except for the listed differences.

use std::time::Duration;

use harness_base::history::Kind;
use harness_workload::clients::own::classify::code_of;
use harness_workload::clients::{ClientSettings, Library, WriteKind};
use rdkafka::types::{RDKafkaApiKey, RDKafkaErrorCode as Code, RDKafkaRespErr};

use super::testing::{TOPIC, cluster, errors, one_each, run_all, send, settings};

/// The mock broker closes the connection with the request in flight.
const DISCONNECT: RDKafkaRespErr = RDKafkaRespErr::RD_KAFKA_RESP_ERR__TRANSPORT;
/// More attempts than fit into the delivery timeout.
const FOR_EVER: usize = 400;
const DELIVERY_TIMEOUT: Duration = Duration::from_millis(1500);
/// On a busy machine the last attempt may time out, which is indeterminate; the case is then rerun.
const TRIES: usize = 4;

/// Where our client differs, and why that is harmless.
const DIFFERENCES: &[(Code, &str)] = &[
    (
        Code::UnknownProducerId,
        "librdkafka goes on with the next epoch of its id (KIP-360) and sends the message again; \
         ours gives it up, and the workload goes on with another producer",
    ),
    (
        Code::UnknownTopicId,
        "ours names topics by id from Produce version 13 on, and so retries this error",
    ),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Repeated {
    /// The error once; then the broker accepts the batch.
    Once,
    /// The error on every attempt.
    ForEver,
}

/// The outcome of one message that gets an error response.
fn outcome(library: Library, error: RDKafkaRespErr, repeated: Repeated) -> Kind {
    let cluster = cluster(1, 1);
    let times = match repeated {
        Repeated::Once => 1,
        Repeated::ForEver => FOR_EVER,
    };
    cluster.request_errors(RDKafkaApiKey::Produce, &vec![error; times]);
    let settings = ClientSettings {
        library,
        ..settings(&cluster.bootstrap_servers(), DELIVERY_TIMEOUT)
    };
    send(&settings, TOPIC, &one_each(0..1)).kind
}

/// Only an error that proves that nothing happened is a `fail`.
fn expected(code: Code) -> Kind {
    match code {
        Code::DuplicateSequenceNumber => Kind::Ok,
        code if WriteKind::Message.is_refused_by(code) => Kind::Fail,
        _ => Kind::Info,
    }
}

/// The outcomes of librdkafka's producer and of ours.
fn both(error: RDKafkaRespErr, repeated: Repeated) -> [Kind; 2] {
    let ask =
        || [Library::Librdkafka, Library::Own].map(|library| outcome(library, error, repeated));
    let as_expected = |[theirs, ours]: &[Kind; 2]| {
        theirs == ours && (repeated == Repeated::Once || *ours == expected(error.into()))
    };
    let mut tries = std::iter::repeat_with(ask).take(TRIES);
    let first = tries.next().expect("there is a try");
    match as_expected(&first) {
        true => first,
        false => tries.find(as_expected).unwrap_or(first),
    }
}

#[test]
fn every_error_means_to_us_what_it_means_to_librdkafka() {
    let errors = [errors(), vec![DISCONNECT]].concat();
    let repeated = [Repeated::Once, Repeated::ForEver];
    let asked = errors
        .iter()
        .flat_map(|error| repeated.map(|repeated| (*error, repeated)));
    let asked: Vec<(RDKafkaRespErr, Repeated)> = asked.collect();
    let found = run_all(&asked, |(error, repeated)| {
        (Code::from(*error), *repeated, both(*error, *repeated))
    });
    let mut unexplained = Vec::new();
    let mut explained = Vec::new();
    for (code, repeated, [theirs, ours]) in &found {
        println!("{code:?} {repeated:?}: theirs {theirs:?}, ours {ours:?}");
        if *repeated == Repeated::ForEver && *ours != expected(*code) {
            unexplained.push((code, repeated, theirs, ours));
        } else if theirs != ours {
            match DIFFERENCES.iter().any(|(known, _)| known == code) {
                true => explained.push(*code),
                false => unexplained.push((code, repeated, theirs, ours)),
            }
        }
    }
    assert!(unexplained.is_empty(), "{unexplained:#?}");
    for (code, why) in DIFFERENCES {
        assert!(
            explained.contains(code) && why.len() > 20,
            "{code:?} differs no more"
        );
    }
}

#[test]
fn unassigned_and_local_codes_are_unknown() {
    for code in [120, 999, -1, Code::PurgeQueue as i16] {
        assert_eq!(code_of(code), Code::Unknown, "{code}");
    }
    assert_eq!(code_of(19), Code::NotEnoughReplicas);
}
