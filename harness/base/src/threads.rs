//! Runs blocking work (librdkafka, the checker) on its own thread, next to asynchronous work.

use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::Context as _;
use tokio::sync::oneshot;

/// Runs `work` on a new thread and waits for its result without blocking the runtime. Panics if
/// `work` panics or no thread can be spawned.
pub async fn on_thread<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    let (done, result) = oneshot::channel();
    std::thread::Builder::new()
        .name(name.to_owned())
        .spawn(move || {
            // The receiver is gone only while the whole run is being torn down.
            let _ = done.send(work());
        })
        .expect("the system gives a thread");
    result.await.expect("the work does not panic")
}

/// Runs a future on a runtime of its own, which leaves no thread behind.
pub fn block_on<T>(future: impl Future<Output = T>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("no asynchronous runtime")?;
    Ok(runtime.block_on(future))
}

/// [`block_on`] for a caller that may itself run in a task.
pub fn block_on_thread<T: Send, F: Future<Output = T>>(
    work: impl FnOnce() -> F + Send,
) -> anyhow::Result<T> {
    let ended = std::thread::scope(|scope| scope.spawn(|| block_on(work())).join());
    ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Locks a mutex, ignoring poisoning.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
