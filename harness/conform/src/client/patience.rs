//! How long a case waits. Every wait that can fail one follows from the run's response limit. The
//! recovery limit would double the time that each wrong result takes.

use std::fmt::Display;
use std::pin::pin;
use std::time::Duration;

use harness_base::limits::{Expired, Limit, Limits, Unmet, Wait};
use kafka_protocol::messages::ApiKey;
use tokio::time::{sleep, timeout};

/// With the default limit, JoinGroup gets 5 s more than its rebalance timeout, as it does from
/// Kafka's Java client.
const JOIN_DELAY: Duration = Duration::from_secs(10);
const RESPONSE_LIMITS_PER_CASE: u32 = 6;
/// A low response limit does not hasten the rebalances and timeouts that a case waits for.
const LEAST_CASE_TIME: Duration = Duration::from_secs(90);
/// The longest cases send about 150 requests in a row.
const ALLOWANCES_PER_CASE: u32 = 25;
const PROBES_PER_ALLOWANCE: u32 = 3;
/// How often a wait that starvation has prolonged looks whether it is over.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A broker that is starved for this long may miss its own timeouts, such as a member's session.
const STARVED_TOO_LONG: Duration = Duration::from_secs(2);
const STARVED_ATTEMPTS: usize = 3;

/// Begins a wait. After an interrupt a case still ends in order, so that it leaves its groups.
pub(super) fn begin(limit: Limit) -> Wait<'static> {
    limit.wait(&|| false)
}

#[derive(Clone)]
pub struct Patience {
    pub limits: Limits,
}

impl Patience {
    /// The time of about ten round trips. It is in whole seconds, so a fast network has none.
    pub(crate) fn latency_allowance(&self) -> Duration {
        let time = self.limits.probe_timeout(Duration::ZERO) * PROBES_PER_ALLOWANCE;
        Duration::from_secs(time.as_secs())
    }

    /// Lengthens a timeout of the broker that must outlast a few round trips.
    pub(crate) fn with_latency_ms(&self, timeout_ms: i32) -> i32 {
        timeout_ms.saturating_add(milliseconds(self.latency_allowance()))
    }

    /// A `timeout_ms` for requests with which the broker gives up before the client does.
    pub(super) fn request_timeout_ms(&self) -> i32 {
        milliseconds(self.limits.response().time() * 2 / 3)
    }

    pub(super) fn for_response(&self, api: ApiKey) -> Limit {
        match api {
            ApiKey::JoinGroup => self.limits.response().after(JOIN_DELAY),
            _ => self.limits.response(),
        }
    }

    pub(crate) fn for_case(&self) -> Limit {
        let limit = self.limits.response();
        let usual = LEAST_CASE_TIME.max(limit.time() * RESPONSE_LIMITS_PER_CASE);
        limit.after(usual - limit.time() + self.latency_allowance() * ALLOWANCES_PER_CASE)
    }

    /// Begins the wait for a change to show, or for a retriable error to pass.
    pub(super) fn wait_for_change(&self) -> Wait<'static> {
        begin(self.limits.response().after(self.latency_allowance()))
    }

    /// Waits before another attempt. Fails if there has been time enough since the first.
    pub(super) async fn pause(&self, wait: &Wait<'_>) -> Result<(), Expired> {
        sleep(Duration::from_millis(20) + wait.elapsed() / 8).await;
        self.check(wait, "a change did not show")
    }

    /// Awaits `work` until the limit expires.
    pub async fn within<T>(
        &self,
        limit: Limit,
        work: impl Future<Output = T>,
    ) -> Result<T, Expired> {
        let wait = begin(limit);
        let mut work = pin!(work);
        let mut step = limit.time();
        loop {
            if let Ok(done) = timeout(step, &mut work).await {
                return Ok(done);
            }
            self.check(&wait, "a response did not come")?;
            step = POLL_INTERVAL;
        }
    }

    /// Repeats an attempt that has failed while the harness or a broker was starved. If that goes
    /// on, the suite ends without judging its case.
    pub(crate) async fn unstarved<T>(
        &self,
        attempt: impl AsyncFn() -> T,
        has_failed: fn(&T) -> bool,
    ) -> T {
        let mut attempts = 0;
        loop {
            let wait = begin(self.for_case());
            let result = attempt().await;
            attempts += 1;
            if !has_failed(&result) || wait.starved() < STARVED_TOO_LONG {
                return result;
            }
            if attempts == STARVED_ATTEMPTS {
                self.limits.note_own_failure(format!(
                    "the harness or a broker was starved during each of {attempts} attempts at a \
                     case; repeat the cases on a machine with less load"
                ));
                return result;
            }
        }
    }

    /// Fails if the wait is over. If it was starved, the suite ends without judging its case.
    pub(super) fn check(&self, wait: &Wait<'_>, last: impl Display) -> Result<(), Expired> {
        let Err(Unmet::Expired(expired)) = wait.check(last) else {
            return Ok(());
        };
        if expired.was_starved() {
            self.limits.note_own_failure(format!(
                "the harness or a broker could not run for most of a wait for {}; repeat the cases \
                 on a machine with less load",
                expired.limit()
            ));
        }
        Err(expired)
    }
}

fn milliseconds(time: Duration) -> i32 {
    i32::try_from(time.as_millis()).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use harness_base::limits::Given;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_response_may_take_as_long_as_the_flag_says() {
        let mut given = Given::default();
        given.response = Some(Duration::from_secs(40));
        let limits = Limits::new(given);
        let patience = Patience { limits };
        let limit = patience.for_response(ApiKey::Fetch);
        for (seconds, is_in_time) in [(39, true), (41, false)] {
            let response = sleep(Duration::from_secs(seconds));
            assert_eq!(patience.within(limit, response).await.is_ok(), is_in_time);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_slow_network_lengthens_a_case_and_its_timeouts() {
        for (latency_ms, timeout_ms, case_seconds) in [(50, 3_000, 90), (1_200, 13_000, 340)] {
            let limits = Limits::new(Given::default());
            let latency = Duration::from_millis(latency_ms);
            let response = async {
                sleep(latency).await;
                Ok::<(), ()>(())
            };
            let mut timer = limits.request_timer();
            let timed = timer.await_response("ApiVersions", "broker", latency * 2, response);
            assert!(timed.await.is_ok());
            let patience = Patience { limits };
            assert_eq!(patience.with_latency_ms(3_000), timeout_ms);
            assert_eq!(patience.for_case().time().as_secs(), case_seconds);
        }
    }
}
