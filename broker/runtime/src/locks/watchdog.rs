//! Reports long lock waits, with the holder. Debug builds only.
//!
//! Only contended acquisitions are registered, so an uncontended lock costs just the recording of
//! its holder. The first wait in a process starts the watchdog thread.

#[cfg(not(debug_assertions))]
pub use off::{Holder, waits};
#[cfg(debug_assertions)]
pub use on::{Holder, reports, set_report_threshold, waits};

/// A wait that has taken too long.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The lock's name.
    pub lock: &'static str,
    /// The thread that waits.
    pub waiter: String,
    /// The thread that holds the lock.
    pub holder: Option<String>,
}

#[cfg(debug_assertions)]
mod on {
    use std::collections::BTreeMap;
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError};
    use std::time::{Duration, Instant};

    use super::Report;
    use crate::exec;
    use crate::locks::Lock;

    /// The interval between checks.
    const PERIOD: Duration = Duration::from_millis(250);

    /// The maximum number of reports retained.
    const KEPT: usize = 1000;

    static REPORT_THRESHOLD_MILLIS: AtomicU64 = AtomicU64::new(10_000);

    /// Sets how long a wait may last before it is reported. The default is ten seconds.
    pub fn set_report_threshold(span: Duration) {
        let millis = u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
        REPORT_THRESHOLD_MILLIS.store(millis, Ordering::Relaxed);
    }

    /// The thread that holds a lock.
    #[derive(Clone, Debug, Default)]
    pub struct Holder(Arc<Mutex<Option<std::thread::ThreadId>>>);

    impl Holder {
        /// Records that this thread acquired the lock.
        pub fn set_current_thread(&self) {
            *locked(&self.0) = Some(std::thread::current().id());
        }

        /// Records that the lock was released.
        pub fn clear(&self) {
            *locked(&self.0) = None;
        }

        fn name(&self) -> Option<String> {
            let id = (*locked(&self.0))?;
            Some(format!("{id:?}"))
        }
    }

    struct Wait {
        lock: Lock,
        waiter: String,
        holder: Holder,
        since: Instant,
        reported: bool,
    }

    #[derive(Default)]
    struct State {
        next: u64,
        waits: BTreeMap<u64, Wait>,
        reports: Vec<Report>,
    }

    static STATE: Mutex<State> = Mutex::new(State {
        next: 0,
        waits: BTreeMap::new(),
        reports: Vec::new(),
    });

    /// These are leaf locks: nothing is called while one is held, so they cannot deadlock.
    fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
        mutex.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A wait that is watched until this is dropped.
    pub struct Watched(u64);

    impl Drop for Watched {
        fn drop(&mut self) {
            locked(&STATE).waits.remove(&self.0);
        }
    }

    /// Registers the start of a wait by this thread or task.
    pub fn waits(lock: Lock, holder: &Holder) -> Watched {
        static STARTED: Once = Once::new();
        STARTED.call_once(|| {
            if let Err(error) = exec::spawn_thread("lock-watchdog", watch) {
                tracing::warn!(%error, "nobody watches over locks");
            }
        });
        let thread = std::thread::current();
        let waiter = format!("{} {:?}", thread.name().unwrap_or("-"), thread.id());
        let mut state = locked(&STATE);
        let number = state.next;
        state.next += 1;
        let wait = Wait {
            lock,
            waiter,
            holder: holder.clone(),
            since: Instant::now(),
            reported: false,
        };
        state.waits.insert(number, wait);
        Watched(number)
    }

    fn watch() {
        loop {
            std::thread::park_timeout(PERIOD);
            for report in find_long_waits() {
                tracing::error!(
                    lock = report.lock,
                    waiter = report.waiter,
                    holder = report.holder,
                    "somebody waits for a lock for very long: a deadlock?"
                );
            }
        }
    }

    fn find_long_waits() -> Vec<Report> {
        let limit = Duration::from_millis(REPORT_THRESHOLD_MILLIS.load(Ordering::Relaxed));
        let mut state = locked(&STATE);
        let late = |wait: &&mut Wait| !wait.reported && wait.since.elapsed() >= limit;
        let report = |wait: &mut Wait| {
            wait.reported = true;
            Report {
                lock: wait.lock.entry().name,
                waiter: wait.waiter.clone(),
                holder: wait.holder.name(),
            }
        };
        let new: Vec<_> = state.waits.values_mut().filter(late).map(report).collect();
        let room = KEPT.saturating_sub(state.reports.len());
        state.reports.extend(new.iter().take(room).cloned());
        new
    }

    /// Returns the first thousand reports of this process.
    pub fn reports() -> Vec<Report> {
        locked(&STATE).reports.clone()
    }
}

#[cfg(not(debug_assertions))]
mod off {
    use crate::locks::Lock;

    /// The thread that holds a lock. Not tracked in release builds.
    #[derive(Clone, Copy, Debug, Default)]
    pub struct Holder;

    impl Holder {
        /// Records that this thread acquired the lock.
        pub fn set_current_thread(self) {}

        /// Records that the lock was released.
        pub fn clear(self) {}
    }

    /// A wait that is not watched.
    pub struct Watched;

    /// Registers the start of a wait by this thread.
    pub fn waits(_: Lock, _: &Holder) -> Watched {
        Watched
    }
}
