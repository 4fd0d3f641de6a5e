//! Waits for stopped clients, but not forever.
//!
//! A consumer of librdkafka 2.12 can deadlock during a leader election
//! (<https://github.com/confluentinc/librdkafka/issues/5476>). Its thread then never ends, and
//! cannot be killed.

use std::pin::pin;
use std::time::Duration;

use anyhow::anyhow;
use tokio::time::timeout;

use super::Clients;
use crate::clients::Library;

/// Short client timeouts must not make an overloaded machine look like a deadlock.
const MIN_OPERATION_TIME: Duration = Duration::from_secs(60);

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
        await_or_abandon(ended, operation_time, || self.abandon()).await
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
    use tokio::sync::Notify;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn a_client_that_ends_in_time_is_not_abandoned() {
        let ended = tokio::task::yield_now();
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
}
