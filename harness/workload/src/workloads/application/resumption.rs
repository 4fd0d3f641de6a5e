//! Waits until the application works on all its input again, after one of its instances has ended
//! or was paused.

use std::sync::Arc;
use std::time::Duration;

use harness_base::limits::{InterruptCheck, Limit};
use harness_base::threads::lock;
use tokio::time::{Instant, sleep};

use super::lists::Lists;
use super::totals::Totals;

/// A default session of 45 s has expired after this time, and the group has rebalanced.
pub(super) const SESSION: Duration = Duration::from_secs(50);
/// What the application wrote before the fault has been read after this time.
const SETTLED_AFTER: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(100);
const LIST_EVERY: Duration = Duration::from_secs(1);
const NOTICE_AFTER: Duration = Duration::from_secs(5);

pub(super) struct Resumption {
    pub lists: Arc<Lists>,
    /// The limit for the other instances, while one is paused.
    pub takeover: Limit,
    /// The limit for an instance that was started again.
    pub restart: Limit,
}

impl Resumption {
    /// Returns whether each input partition has had a new output before the limit or `has_ended`.
    pub async fn wait(&self, limit: Limit, has_ended: InterruptCheck<'_>) -> bool {
        sleep(SETTLED_AFTER).await;
        let began = Instant::now();
        let wait = limit.wait(has_ended);
        let at_least = self.shortest_wait();
        let pause = if self.lists.sinks.is_empty() {
            POLL
        } else {
            LIST_EVERY
        };
        let mut first_look = None;
        let mut has_noticed = false;
        while !wait.is_over() {
            // A list may fail while the application is down. The one after the faults must not.
            if self.lists.update_sinks(|| true).await.is_ok() {
                let since = *first_look.get_or_insert_with(Instant::now);
                if lock(&self.lists.progress).has_worked_since(since) && began.elapsed() >= at_least
                {
                    return true;
                }
            }
            if began.elapsed() >= NOTICE_AFTER && !has_noticed {
                has_noticed = true;
                notice!(
                    "waiting up to {:?} for the application's output to resume",
                    limit.time()
                );
            }
            sleep(pause).await;
        }
        false
    }

    /// The other instances keep a total moving whose inputs come from several partitions.
    fn shortest_wait(&self) -> Duration {
        let progress = lock(&self.lists.progress);
        let is_ambiguous = progress.totals.values().any(Totals::mixes_partitions);
        match is_ambiguous && self.lists.file.instances() > 1 {
            true => SESSION,
            false => Duration::ZERO,
        }
    }
}
