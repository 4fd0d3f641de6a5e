//! Notices a call of librdkafka that has far exceeded its own timeout. Such a call never returns,
//! and without this a run would wait minutes for its client to end.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use harness_base::threads::lock;
use tokio::time::{Instant, sleep};

/// An overloaded machine may delay the return of a call by this much.
const SLACK: Duration = Duration::from_secs(20);
const AGAIN: Duration = Duration::from_millis(500);

/// The calls that the clients of one run are in.
#[derive(Clone, Debug, Default)]
pub struct BlockingCalls(Arc<Mutex<Calls>>);

#[derive(Debug, Default)]
struct Calls {
    next_number: u64,
    by_number: BTreeMap<u64, Call>,
}

#[derive(Debug)]
struct Call {
    function: &'static str,
    overdue_at: Instant,
}

/// A call is watched until this is dropped.
pub(crate) struct Watched<'a> {
    calls: &'a BlockingCalls,
    number: u64,
}

impl BlockingCalls {
    pub(crate) fn watch(&self, function: &'static str, timeout: Duration) -> Watched<'_> {
        let overdue_at = Instant::now() + timeout + SLACK;
        let mut calls = lock(&self.0);
        let number = calls.next_number;
        calls.next_number += 1;
        let call = Call {
            function,
            overdue_at,
        };
        calls.by_number.insert(number, call);
        Watched {
            calls: self,
            number,
        }
    }

    /// Describes a call that should have returned long ago, if there is one.
    pub(crate) fn overdue(&self) -> Option<String> {
        let calls = lock(&self.0);
        let mut all = calls.by_number.values();
        let function = all.find(|call| call.overdue_at <= Instant::now())?.function;
        Some(format!(
            "a client of the harness is stuck in librdkafka's {function}, {} s beyond its timeout; \
             repeat the run",
            SLACK.as_secs()
        ))
    }

    pub(crate) async fn until_overdue(&self) -> String {
        loop {
            if let Some(description) = self.overdue() {
                return description;
            }
            sleep(AGAIN).await;
        }
    }
}

impl Drop for Watched<'_> {
    fn drop(&mut self) {
        lock(&self.calls.0).by_number.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_call_that_has_not_returned_becomes_overdue() {
        let calls = BlockingCalls::default();
        drop(calls.watch("commit_transaction", Duration::from_secs(1)));
        let began = Instant::now();
        let stuck = calls.watch("abort_transaction", Duration::from_secs(30));
        assert!(calls.until_overdue().await.contains("abort_transaction"));
        assert_eq!(began.elapsed(), Duration::from_secs(30) + SLACK);
        drop(stuck);
        assert_eq!(calls.overdue(), None);
    }
}
