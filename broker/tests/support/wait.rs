//! Waits for conditions.

use std::time::{Duration, Instant};

/// Bounds every wait. It is long enough for a busy machine, and no passing test waits this long.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Polls until `attempt` has a result.
pub fn poll<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(found) = attempt() {
            return found;
        }
        assert!(Instant::now() < deadline, "waited too long for {what}");
        // poll again soon
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Polls until `condition` holds.
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    poll(what, || condition().then_some(()));
}

/// [`poll`] for asynchronous tests.
pub async fn poll_async<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(found) = attempt() {
            return found;
        }
        assert!(Instant::now() < deadline, "waited too long for {what}");
        // poll again soon
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// [`wait_until`] for asynchronous tests.
pub async fn wait_for(what: &str, mut condition: impl FnMut() -> bool) {
    poll_async(what, || condition().then_some(())).await;
}
