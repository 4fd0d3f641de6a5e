//! Tells a stuck transactional id from one whose last producer was unlucky.
//!
//! The harness's own client makes the attempts, so that a broken client library is not taken for a
//! broken coordinator.

use std::time::Duration;

use futures_util::future::join_all;
use harness_base::history::Kind;
use harness_base::limits::Unmet;
use harness_base::threads::lock;
use harness_kafka::kafka::TransactionVersion;
use tokio::time::sleep;

use super::Clients;
use super::transaction::Session;

const BACKOFF: Duration = Duration::from_secs(1);

/// Initialises each id whose last InitProducerId has failed. The attempts for an id end when one
/// succeeds, or when one has begun after the recovery limit, which the checker reports as
/// `producer-stuck`.
pub(crate) async fn retry(
    clients: &Clients,
    version: TransactionVersion,
    is_interrupted: &(dyn Fn() -> bool + Sync),
) {
    let ids = lock(&clients.uninitialised_ids).clone();
    let clients = &clients.own();
    let attempts = ids.iter().map(|id| async move {
        let mut session = Session::new(clients, id, version);
        // The margin covers the time between reading the clock and recording an invocation.
        let limit = clients.limits().recovery().after(BACKOFF);
        let wait = limit.wait(is_interrupted);
        while !is_interrupted() {
            let began_in_time = wait.check(format_args!("{id} could not be initialised"));
            if session.initialise().await == Kind::Ok {
                return;
            }
            if let Err(Unmet::Expired(expired)) = began_in_time {
                return clients.recorder.limit_expired(&expired);
            }
            sleep(BACKOFF).await;
        }
    });
    join_all(attempts).await;
}
