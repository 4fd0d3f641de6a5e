//! What the responses to OffsetCommit prove, and which responses to OffsetFetch end a member.

use std::time::Duration;

use harness_workload::clients::{GroupReader, NotCommitted, WriteKind};
use rdkafka::mocking::MockCluster;
use rdkafka::types::{RDKafkaApiKey, RDKafkaErrorCode as Code, RDKafkaRespErr};

use super::testing::{TOPIC, cluster, errors, run_all, settings};

/// The outcome of a commit whose attempts get these errors, in order.
fn commit_with(errors: &[RDKafkaRespErr]) -> Result<(), NotCommitted> {
    let cluster = cluster(1, 1);
    let settings = settings(&cluster.bootstrap_servers(), Duration::from_secs(20));
    let member = GroupReader::new(&settings, "g", TOPIC, 7).expect("a consumer");
    assert_eq!(member.commit(&[(0, 3)]), Ok(()));
    cluster.request_errors(RDKafkaApiKey::OffsetCommit, errors);
    member.commit(&[(0, 5)])
}

#[test]
fn a_commit_is_refused_for_certain_by_what_proves_it_and_by_nothing_else() {
    for (code, response) in run_all(&errors(), |error| {
        (Code::from(*error), commit_with(&[*error]))
    }) {
        let refused = response.is_err_and(|why| why.refused);
        assert_eq!(
            refused,
            WriteKind::Commit.is_refused_by(code),
            "{code:?}: {response:?}"
        );
    }
}

#[test]
fn a_refusal_proves_nothing_of_the_try_before() {
    let lost = RDKafkaRespErr::RD_KAFKA_RESP_ERR__TRANSPORT;
    let elsewhere = RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_COORDINATOR;
    let refused = RDKafkaRespErr::RD_KAFKA_RESP_ERR_ILLEGAL_GENERATION;
    for before in [lost, elsewhere] {
        let expected = NotCommitted::open(Code::IllegalGeneration);
        assert_eq!(commit_with(&[before, refused]), Err(expected));
    }
}

#[test]
fn a_commit_of_nothing_is_none() {
    let cluster = MockCluster::new(1).expect("mock cluster");
    let settings = settings(&cluster.bootstrap_servers(), Duration::from_secs(20));
    let member = GroupReader::new(&settings, "g", TOPIC, 7).expect("a consumer");
    let why = member.commit(&[]).expect_err("there is nothing to commit");
    assert_eq!((why.code(), why.refused), (Code::NoOffset, true));
}

#[test]
fn a_member_ends_if_its_coordinator_moves_before_it_has_fetched_its_offsets() {
    let errors = [
        RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_COORDINATOR,
        RDKafkaRespErr::RD_KAFKA_RESP_ERR_COORDINATOR_NOT_AVAILABLE,
    ];
    let problems = run_all(&errors, |error| {
        let cluster = cluster(1, 1);
        let settings = settings(&cluster.bootstrap_servers(), Duration::from_secs(20));
        let member = GroupReader::new(&settings, "g", TOPIC, 7).expect("a consumer");
        cluster.request_errors(RDKafkaApiKey::OffsetFetch, &[*error]);
        member.subscribe().expect("a subscription");
        (0..600)
            .map(|_| member.poll(Duration::from_millis(100)))
            .flat_map(|(received, _)| received.problems)
            .find(|problem| problem.code.contains("COORDINATOR"))
            .expect("librdkafka reports the error")
    });
    for problem in problems {
        assert!(problem.ends, "{problem:?}");
    }
}
