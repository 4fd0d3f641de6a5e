//! The only module that spawns tasks and threads.
//!
//! In production the WAL committer and Raft have their own threads; in simulation everything is a
//! task on one thread. Nothing else in the broker calls `tokio::spawn` or `std::thread`.

use std::future::Future;

use tokio::task::JoinHandle;

/// Starts a task on the current runtime.
pub fn spawn<F>(name: &'static str, task: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    let _ = name;
    #[cfg(feature = "simulation")]
    if let Some(process) = crate::sim::process::current() {
        return process.spawn(task);
    }
    tokio::spawn(task)
}

/// Marks a point where another thread could interleave in production. A simulation never preempts
/// running code, so it occasionally sleeps briefly here. Otherwise this is a no-op.
pub async fn between() {
    #[cfg(feature = "simulation")]
    if let Some(world) = crate::sim::world::current() {
        let pause = world.draw(|rng| {
            use rand::Rng as _;
            rng.random_ratio(1, 8)
                .then(|| std::time::Duration::from_micros(rng.random_range(0..=3_000)))
        });
        if let Some(pause) = pause {
            tokio::time::sleep(pause).await;
        }
    }
}

/// Runs `work`, which may block, on a thread of its own with a low priority. A simulation runs it
/// in place. Returns `None` if the operating system cannot create the thread.
pub async fn in_background<F>(name: &str, work: F) -> Option<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    /// Leaves it a tenth of a core beside a busy thread.
    const NICENESS: i32 = 10;
    #[cfg(feature = "simulation")]
    if crate::sim::world::current().is_some() {
        return Some(work.await);
    }
    let (done, result) = tokio::sync::oneshot::channel();
    let begin = move || {
        if cfg!(target_os = "linux") {
            // SAFETY: the call takes no pointer. On Linux it affects only the calling thread.
            unsafe { libc::nice(NICENESS) };
        }
        work
    };
    if let Err(error) = spawn_runtime(name, begin, |output| drop(done.send(output))) {
        tracing::warn!(name, %error, "a background thread cannot be started");
    }
    result.await.ok()
}

/// Spawns a thread for blocking work (fdatasync, Raft's store).
///
/// # Errors
/// The operating system cannot create the thread.
pub fn spawn_thread<F>(name: &str, work: F) -> std::io::Result<std::thread::JoinHandle<()>>
where
    F: FnOnce() + Send + 'static,
{
    std::thread::Builder::new()
        .name(name.to_owned())
        .spawn(work)
}

/// Spawns a thread with its own async runtime, for an actor that the rest of the process must not
/// starve. It runs the future from `work` to completion, drops all remaining tasks, and passes the
/// result to `after`.
///
/// # Errors
/// The operating system cannot create the thread or the runtime.
pub fn spawn_runtime<F>(
    name: &str,
    work: impl FnOnce() -> F + Send + 'static,
    after: impl FnOnce(F::Output) + Send + 'static,
) -> std::io::Result<std::thread::JoinHandle<()>>
where
    F: Future,
{
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    spawn_thread(name, move || {
        let result = runtime.block_on(work());
        drop(runtime);
        after(result);
    })
}

/// Returns freed memory to the operating system. By itself, glibc keeps all that lies below a live
/// allocation.
pub fn release_free_memory() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    // SAFETY: it takes the allocator's own locks, and touches only free memory.
    unsafe {
        libc::malloc_trim(0);
    }
}
