//! The same refusals for librdkafka's producer and for ours, from librdkafka's mock cluster: both
//! have to come to the same outcome, but where a difference is named, with its reason.

use std::time::Duration;

use harness::clients::own::classify::code_of;
use harness::clients::{Asked, ClientSettings, Library};
use harness::history::Kind;
use rdkafka::mocking::MockCluster;
use rdkafka::types::{RDKafkaApiKey, RDKafkaErrorCode as Code, RDKafkaRespErr};

use super::testing::{ask_all, errors, one_each, send, settings};

const TOPIC: &str = "t";
/// The mock broker closes the connection, with the request in it.
const DISCONNECT: RDKafkaRespErr = RDKafkaRespErr::RD_KAFKA_RESP_ERR__TRANSPORT;
/// More than fit into the time that a message has.
const FOR_EVER: usize = 400;
const DELIVERY_TIMEOUT: Duration = Duration::from_millis(1500);
/// A busy machine may answer the last try too late, which leaves it open: then it is asked again.
const TRIES: usize = 4;

/// Where our client does something else, and why that is no harm.
const DIFFERENCES: &[(Code, &str)] = &[(
    Code::UnknownProducerId,
    "librdkafka goes on with the next epoch of its id (KIP-360) and sends the message again; ours \
     gives it up, and the workload goes on with another producer",
)];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Repeated {
    /// The error once; then the broker takes it.
    Once,
    /// The error whenever it is asked.
    ForEver,
}

/// What comes of one message that is answered with an error.
fn outcome(library: Library, error: RDKafkaRespErr, repeated: Repeated) -> Kind {
    let cluster = MockCluster::new(1).expect("mock cluster");
    cluster.create_topic(TOPIC, 1, 1).expect("topic");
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

/// What proves that nothing happened is a failure, and nothing else is one.
fn expected(code: Code) -> Kind {
    match code {
        Code::DuplicateSequenceNumber => Kind::Ok,
        code if Asked::Message.is_refused_by(code) => Kind::Fail,
        _ => Kind::Info,
    }
}

/// What it comes to for librdkafka, and for us.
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
    let found = ask_all(&asked, |(error, repeated)| {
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
fn what_nobody_knows_and_what_no_broker_says_is_unknown() {
    for code in [120, 999, -1, Code::PurgeQueue as i16] {
        assert_eq!(code_of(code), Code::Unknown, "{code}");
    }
    assert_eq!(code_of(19), Code::NotEnoughReplicas);
}
