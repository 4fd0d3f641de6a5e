//! Waits for clients to end, but not forever.
//!
//! A consumer of librdkafka 2.12 can deadlock during a leader election
//! (<https://github.com/confluentinc/librdkafka/issues/5476>). Its thread then never ends, and
//! cannot be killed. A transactional producer has been seen to hang too, after AddOffsetsToTxn.

use std::pin::pin;
use std::time::Duration;

use anyhow::anyhow;
use checker_history::observation::TESTBED_FAILURE;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::Clients;
use crate::clients::{Library, run_concurrently};

/// Short client timeouts must not make an overloaded machine look like a deadlock.
const MIN_OPERATION_TIME: Duration = Duration::from_secs(60);
/// A poll takes a fraction of a second, whatever the cluster does. The rest of this time allows for
/// starting or closing a consumer on an overloaded machine.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(180);

impl Clients {
    /// Waits for `ended`, which completes when these stopped clients have ended. Fails if one of
    /// them is stuck, because its silence must not count against the cluster.
    pub async fn await_end<T>(&self, ended: impl Future<Output = T>) -> anyhow::Result<T> {
        let settings = &self.settings;
        // Our own clients are tasks, and a further timer would change a simulation.
        if settings.library == Library::Own {
            return Ok(ended.await);
        }
        let operation_time = settings.delivery_timeout + settings.transaction_timeout();
        let operation_time = operation_time.max(MIN_OPERATION_TIME);
        tokio::select! {
            biased;
            result = await_or_abandon(ended, operation_time, || self.abandon()) => result,
            stuck = settings.options.blocking_calls.until_overdue() => {
                self.abandon();
                Err(anyhow!(stuck))
            }
        }
    }

    /// Runs a consumer that ends by itself. It may take any time while these clients record polls.
    /// If it is stuck instead, this records a failure of the test bed and returns `None`.
    pub(crate) async fn run_consumer<T: Send + 'static>(
        &self,
        name: &str,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let library = self.settings.library;
        let ended = run_concurrently(library, name, work);
        if library == Library::Own {
            return Some(ended.await);
        }
        let result = await_while_polling(ended, self.poll_signal()).await;
        if let Err(stuck) = &result {
            self.recorder.observe(TESTBED_FAILURE, stuck.to_string());
        }
        result.ok()
    }
}

async fn await_while_polling<T>(
    ended: impl Future<Output = T>,
    polled: &Notify,
) -> anyhow::Result<T> {
    let polls_ceased =
        async { while timeout(MAX_POLL_INTERVAL, polled.notified()).await.is_ok() {} };
    tokio::select! {
        biased;
        result = ended => Ok(result),
        () = polls_ceased => Err(anyhow!(
            "a consumer of the harness completed no poll for {} s, probably because librdkafka \
             has deadlocked; repeat the run",
            MAX_POLL_INTERVAL.as_secs()
        )),
    }
}

async fn await_or_abandon<T>(
    ended: impl Future<Output = T>,
    operation_time: Duration,
    abandon: impl FnOnce(),
) -> anyhow::Result<T> {
    let mut ended = pin!(ended);
    // A client may finish one operation, and then end its transaction in another.
    let usual_wait = 2 * operation_time;
    if let Ok(result) = timeout(usual_wait, &mut ended).await {
        return Ok(result);
    }
    // A client that is merely slow ends now, with an indeterminate operation.
    abandon();
    timeout(operation_time, ended).await.map_err(|_| {
        let seconds = (usual_wait + operation_time).as_secs();
        anyhow!(
            "a client of the harness was still running {seconds} s after it was stopped, probably \
             because librdkafka has deadlocked; repeat the run"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn a_client_that_ends_in_time_is_not_abandoned() {
        let ended = timeout(MINUTE * 3 / 2, std::future::pending::<()>());
        let result = await_or_abandon(ended, MINUTE, || panic!("it was abandoned")).await;
        assert!(result.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_client_is_abandoned_without_an_error() {
        let abandoned = Notify::new();
        let result = await_or_abandon(abandoned.notified(), MINUTE, || abandoned.notify_one());
        assert!(result.await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_never_ends_is_an_error() {
        let result = await_or_abandon(std::future::pending::<()>(), MINUTE, || ()).await;
        let error = result.expect_err("the client is stuck").to_string();
        assert!(error.contains("still running 180 s after"), "{error}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_consumer_may_read_for_as_long_as_it_polls() {
        let polled = Notify::new();
        let consumer = async {
            let mut polls = tokio::time::interval(MINUTE);
            for _ in 0..60 {
                polls.tick().await;
                polled.notify_waiters();
            }
        };
        assert!(await_while_polling(consumer, &polled).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_consumer_whose_polls_cease_is_an_error() {
        let polled = Notify::new();
        let result = await_while_polling(std::future::pending::<()>(), &polled).await;
        let error = result.expect_err("the consumer is stuck").to_string();
        assert!(error.contains("no poll for 180 s"), "{error}");
    }
}
