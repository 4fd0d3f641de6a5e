//! Ends the waits of a fault early.

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// The two reasons to end early: a stop request, and the failure of another fault.
#[derive(Clone)]
pub(super) struct Halt {
    pub asked: watch::Receiver<bool>,
    pub failed: watch::Receiver<bool>,
}

impl Halt {
    pub fn now(&self) -> bool {
        *self.asked.borrow() || *self.failed.borrow()
    }

    /// Returns false if the sleep was interrupted.
    pub async fn sleep_until(&mut self, until: Instant) -> bool {
        self.unless(sleep_until(until)).await.is_some()
    }

    /// Returns `None` if the wait was interrupted.
    pub async fn unless<T>(&mut self, wait: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = turns_true(&mut self.asked) => None,
            () = turns_true(&mut self.failed) => None,
            output = wait => Some(output),
        }
    }
}

/// Never completes if the sender has been dropped.
async fn turns_true(value: &mut watch::Receiver<bool>) {
    if value.wait_for(|value| *value).await.is_err() {
        std::future::pending::<()>().await;
    }
}
