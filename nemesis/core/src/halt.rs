//! Tells a fault to end early: its waits end, and it begins nothing that cannot be undone.

use std::sync::Arc;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// Returns whether the user has interrupted the run.
pub(crate) type InterruptCheck = Arc<dyn Fn() -> bool + Send + Sync>;

/// The reasons to end early: a stop request, the failure of a fault, and an interrupt.
#[derive(Clone)]
pub(crate) struct Halt {
    pub asked: watch::Receiver<bool>,
    pub failed: watch::Receiver<bool>,
    /// It ends no wait. The stop request that follows an interrupt does.
    pub is_interrupted: InterruptCheck,
}

impl Halt {
    pub fn now(&self) -> bool {
        *self.asked.borrow() || *self.failed.borrow() || (self.is_interrupted)()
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
