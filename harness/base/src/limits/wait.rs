//! Waits for a condition until a limit expires or the run is interrupted.

use std::fmt::{self, Display};
use std::time::Duration;

use checker_history::limits::NamedLimit;
use tokio::time::{Instant, sleep};

use crate::starvation;

/// A wait gives up on a test bed that has been starved for this long, or for the whole limit if
/// that is longer.
const MOST_STARVATION: Duration = Duration::from_secs(300);

/// Returns whether the run is shutting down early.
pub type InterruptCheck<'a> = &'a (dyn Fn() -> bool + Sync);

/// One limit of a run. It is displayed with its value and its flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    named: NamedLimit,
    delay: Duration,
    is_real_time: bool,
}

impl Limit {
    pub(super) fn new(named: NamedLimit, is_real_time: bool) -> Self {
        Self {
            named,
            delay: Duration::ZERO,
            is_real_time,
        }
    }

    /// The same limit, which begins only after a time in which no progress is due, such as a
    /// transaction timeout. There is no way to shorten a limit.
    pub fn after(mut self, delay: Duration) -> Self {
        self.delay += delay;
        self
    }

    /// How long a wait for it lasts.
    pub fn time(self) -> Duration {
        self.delay + self.named.time
    }

    pub fn named(self) -> NamedLimit {
        self.named
    }

    /// Begins a wait.
    pub fn wait(self, is_interrupted: InterruptCheck<'_>) -> Wait<'_> {
        Wait {
            limit: self,
            is_interrupted,
            began: Instant::now(),
            starved_before: self.starved_so_far(),
        }
    }

    fn starved_so_far(self) -> Duration {
        match self.is_real_time {
            true => starvation::total(),
            false => Duration::ZERO,
        }
    }
}

impl Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.named.fmt(f)
    }
}

/// The proof that a limit has expired. It is displayed as the last response and the limit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{last}; {limit} has expired")]
pub struct Expired {
    limit: Limit,
    last: String,
    was_starved: bool,
}

impl Expired {
    pub fn limit(&self) -> Limit {
        self.limit
    }

    /// The last response, or what else was still missing.
    pub fn last(&self) -> &str {
        &self.last
    }

    /// Whether the wait gave up because the test bed was starved, so that it proves nothing.
    pub fn was_starved(&self) -> bool {
        self.was_starved
    }

    /// Replaces the description of what was missing.
    pub fn described(self, last: String) -> Self {
        Self { last, ..self }
    }
}

/// Why a wait has ended without its condition.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unmet {
    #[error(transparent)]
    Expired(Expired),
    /// With the last response.
    #[error("{0}; the run was interrupted")]
    Interrupted(String),
}

impl Unmet {
    /// Returns `None` after an interrupt.
    pub fn expired(self) -> Option<Expired> {
        match self {
            Self::Expired(expired) => Some(expired),
            Self::Interrupted(_) => None,
        }
    }
}

/// A wait in progress. Time in which the test bed is starved does not count.
///
/// An attempt is never cut off, since each of its requests has a timeout.
#[derive(Clone)]
pub struct Wait<'a> {
    limit: Limit,
    is_interrupted: InterruptCheck<'a>,
    began: Instant,
    starved_before: Duration,
}

impl Wait<'_> {
    /// Tries `condition` until it succeeds, with `interval` between two attempts.
    pub async fn until<T, E: Display, F: Future<Output = Result<T, E>>>(
        self,
        interval: Duration,
        mut condition: impl FnMut() -> F,
    ) -> Result<T, Unmet> {
        loop {
            match condition().await {
                Ok(value) => return Ok(value),
                Err(last) => self.check(last)?,
            }
            sleep(interval).await;
        }
    }

    /// The step of [`Wait::until`] after a failed attempt, for a caller that blocks its thread or
    /// keeps state between its attempts. It fails if there is to be no further attempt.
    pub fn check(&self, last: impl Display) -> Result<(), Unmet> {
        if (self.is_interrupted)() {
            return Err(Unmet::Interrupted(last.to_string()));
        }
        let has_expired = self.elapsed() >= self.limit.time();
        if !has_expired && self.starved() < MOST_STARVATION.max(self.limit.time()) {
            return Ok(());
        }
        Err(Unmet::Expired(Expired {
            limit: self.limit,
            last: last.to_string(),
            was_starved: !has_expired,
        }))
    }

    /// Whether [`Wait::check`] would fail.
    pub fn is_over(&self) -> bool {
        self.check("").is_err()
    }

    /// Begins the limit anew, because there was progress.
    pub fn restart(&mut self) {
        *self = self.limit.wait(self.is_interrupted);
    }

    /// The same wait, for a caller with another reason to stop.
    pub fn interrupted_by<'a>(&self, is_interrupted: InterruptCheck<'a>) -> Wait<'a> {
        Wait {
            limit: self.limit,
            is_interrupted,
            began: self.began,
            starved_before: self.starved_before,
        }
    }

    /// The time that has counted so far.
    pub fn elapsed(&self) -> Duration {
        self.began.elapsed().saturating_sub(self.starved())
    }

    pub fn limit(&self) -> Limit {
        self.limit
    }

    /// The time that has not counted.
    pub fn starved(&self) -> Duration {
        let so_far = self.limit.starved_so_far();
        so_far.saturating_sub(self.starved_before)
    }
}

#[cfg(test)]
mod tests {
    use super::super::Limits;
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Waits for a condition that holds after so many seconds.
    async fn await_second(wait: Wait<'_>, second: u64) -> Result<(), Unmet> {
        let began = Instant::now();
        let condition = || async {
            match began.elapsed().as_secs() {
                now if now < second => Err(format!("no leader after {now} s")),
                _ => Ok(()),
            }
        };
        wait.until(SECOND, condition).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_names_its_limit_and_the_last_response() {
        let limit = Limits::default().recovery();
        assert_eq!(await_second(limit.wait(&|| false), 30).await, Ok(()));
        let unmet = await_second(limit.wait(&|| false), 31).await.unwrap_err();
        assert_eq!(
            unmet.to_string(),
            "no leader after 30 s; the recovery limit of 30s (--recovery-limit) has expired"
        );
        let later = limit.after(SECOND);
        assert_eq!(await_second(later.wait(&|| false), 31).await, Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn an_interrupted_wait_proves_nothing() {
        let began = Instant::now();
        let is_interrupted = || began.elapsed() >= SECOND * 2;
        let wait = Limits::default().recovery().wait(&is_interrupted);
        assert_eq!(await_second(wait, 31).await.unwrap_err().expired(), None);
        assert_eq!(began.elapsed(), SECOND * 2);
    }
}
