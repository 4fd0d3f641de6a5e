//! The broker's lock types. A test checks that no other file uses another kind of lock.
//!
//! Each lock has a name, a rank in the global lock order, and a description ([`REGISTRY`]). Each
//! counts acquisitions, contended acquisitions, wait time and the longest hold. `cargo run -p
//! broker --example locks` writes both into `broker/examples/locks/README.md`.
//!
//! In debug builds, acquiring a lock out of order panics even without an actual deadlock, and the
//! [`watchdog`] reports long waits with the holder. The fetch path takes no lock, which tests
//! verify with [`taken_here`].
//!
//! There are deliberately no read-write locks: read-mostly data is published instead, see
//! [`broker_replica::publication`]. Channels, `Notify` and semaphores are tokio's; their internal
//! locks are brief and never held during other work.

use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

mod registry;
pub mod watchdog;

pub use registry::{Entry, Lock, REGISTRY};

/// Counters shared by all locks of one name.
#[derive(Debug)]
struct Stats {
    taken: AtomicU64,
    waited: AtomicU64,
    wait_nanos: AtomicU64,
    longest_wait_nanos: AtomicU64,
    longest_hold_nanos: AtomicU64,
}

static STATS: [Stats; REGISTRY.len()] = [const {
    Stats {
        taken: AtomicU64::new(0),
        waited: AtomicU64::new(0),
        wait_nanos: AtomicU64::new(0),
        longest_wait_nanos: AtomicU64::new(0),
        longest_hold_nanos: AtomicU64::new(0),
    }
}; REGISTRY.len()];

/// Statistics of all locks of one name in this process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LockStats {
    /// The number of acquisitions.
    pub taken: u64,
    /// The number of contended acquisitions.
    pub waited: u64,
    /// The total wait time.
    pub wait: Duration,
    /// The longest wait.
    pub longest_wait: Duration,
    /// The longest time between acquisition and release.
    pub longest_hold: Duration,
}

/// Returns the statistics so far.
pub fn lock_stats(lock: Lock) -> LockStats {
    let stats = &STATS[lock as usize];
    let nanos = |value: &AtomicU64| Duration::from_nanos(value.load(Ordering::Relaxed));
    LockStats {
        taken: stats.taken.load(Ordering::Relaxed),
        waited: stats.waited.load(Ordering::Relaxed),
        wait: nanos(&stats.wait_nanos),
        longest_wait: nanos(&stats.longest_wait_nanos),
        longest_hold: nanos(&stats.longest_hold_nanos),
    }
}

fn nanos(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}

impl Stats {
    fn has_waited(&self, span: Duration) {
        self.waited.fetch_add(1, Ordering::Relaxed);
        self.wait_nanos.fetch_add(nanos(span), Ordering::Relaxed);
        self.longest_wait_nanos
            .fetch_max(nanos(span), Ordering::Relaxed);
    }

    fn was_held(&self, span: Duration) {
        let span = nanos(span);
        // Nearly always a load is enough.
        if span > self.longest_hold_nanos.load(Ordering::Relaxed) {
            self.longest_hold_nanos.fetch_max(span, Ordering::Relaxed);
        }
    }
}

#[cfg(debug_assertions)]
mod order {
    use std::cell::{Cell, RefCell};

    use super::Lock;

    thread_local! {
        static HELD: RefCell<Vec<Lock>> = const { RefCell::new(Vec::new()) };
        static TAKEN: Cell<u64> = const { Cell::new(0) };
    }

    /// # Panics
    /// When this thread holds a lock that comes after `lock`, or one of the same name.
    #[track_caller]
    pub fn check(lock: Lock) {
        HELD.with_borrow(|held| {
            let last = held.iter().max_by_key(|held| held.entry().rank);
            let early = last.is_none_or(|last| last.entry().rank < lock.entry().rank);
            assert!(
                early,
                "lock order: `{}` is taken by a thread that holds {:?}: two threads that do this \
                 in different orders wait for each other for ever",
                lock.entry().name,
                held.iter()
                    .map(|lock| lock.entry().name)
                    .collect::<Vec<_>>(),
            );
        });
    }

    pub fn taken(lock: Lock) {
        HELD.with_borrow_mut(|held| held.push(lock));
        TAKEN.set(TAKEN.get() + 1);
    }

    pub fn released(lock: Lock) {
        HELD.with_borrow_mut(|held| {
            if let Some(at) = held.iter().rposition(|held| *held == lock) {
                held.remove(at);
            }
        });
    }

    pub fn taken_here() -> u64 {
        TAKEN.get()
    }
}

#[cfg(not(debug_assertions))]
mod order {
    use super::Lock;

    pub fn check(_: Lock) {}
    pub fn taken(_: Lock) {}
    pub fn released(_: Lock) {}
    pub fn taken_here() -> u64 {
        0
    }
}

/// The number of locks this thread has ever acquired. Counted in debug builds only.
pub fn taken_here() -> u64 {
    order::taken_here()
}

/// A mutex with a name.
#[derive(Debug)]
pub struct Mutex<T> {
    lock: Lock,
    holder: watchdog::Holder,
    inner: std::sync::Mutex<T>,
}

impl<T> Mutex<T> {
    /// Creates an unlocked mutex.
    pub fn new(lock: Lock, value: T) -> Self {
        Self {
            lock,
            holder: watchdog::Holder::default(),
            inner: std::sync::Mutex::new(value),
        }
    }

    /// Blocks until the lock is acquired.
    ///
    /// # Panics
    /// If the lock is poisoned. In debug builds, also if it is acquired out of order.
    #[track_caller]
    pub fn lock(&self) -> MutexGuard<'_, T> {
        order::check(self.lock);
        let inner = match self.inner.try_lock() {
            Ok(inner) => inner,
            Err(std::sync::TryLockError::WouldBlock) => {
                let began = Instant::now();
                let watched = watchdog::waits(self.lock, &self.holder);
                let inner = self.inner.lock();
                drop(watched);
                STATS[self.lock as usize].has_waited(began.elapsed());
                self.expect_unpoisoned(inner)
            }
            Err(std::sync::TryLockError::Poisoned(error)) => self.expect_unpoisoned(Err(error)),
        };
        self.held(inner)
    }

    #[track_caller]
    fn expect_unpoisoned<G>(&self, locked: Result<G, std::sync::PoisonError<G>>) -> G {
        let Ok(inner) = locked else {
            panic!(
                "a holder of the lock `{}` panicked: what it guards may be half changed",
                self.lock.entry().name
            );
        };
        inner
    }

    fn held<'a>(&'a self, inner: std::sync::MutexGuard<'a, T>) -> MutexGuard<'a, T> {
        STATS[self.lock as usize]
            .taken
            .fetch_add(1, Ordering::Relaxed);
        order::taken(self.lock);
        self.holder.set_current_thread();
        MutexGuard {
            mutex: self,
            inner: Some(inner),
            since: Instant::now(),
        }
    }
}

/// Releases the lock when dropped.
pub struct MutexGuard<'a, T> {
    mutex: &'a Mutex<T>,
    /// `None` only while the guard is being consumed.
    inner: Option<std::sync::MutexGuard<'a, T>>,
    since: Instant,
}

impl<'a, T> MutexGuard<'a, T> {
    /// Records the end of the hold, and returns the inner guard.
    fn end(&mut self) -> Option<std::sync::MutexGuard<'a, T>> {
        let inner = self.inner.take()?;
        self.mutex.holder.clear();
        order::released(self.mutex.lock);
        STATS[self.mutex.lock as usize].was_held(self.since.elapsed());
        Some(inner)
    }

    fn into_parts(mut self) -> (&'a Mutex<T>, std::sync::MutexGuard<'a, T>) {
        let inner = self.end().expect("a guard holds its lock");
        (self.mutex, inner)
    }
}

impl<T> Deref for MutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.inner.as_deref().expect("a guard holds its lock")
    }
}

impl<T> DerefMut for MutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        self.inner.as_deref_mut().expect("a guard holds its lock")
    }
}

impl<T> Drop for MutexGuard<'_, T> {
    fn drop(&mut self) {
        drop(self.end());
    }
}

/// A condition variable for a [`Mutex`]. Waiting releases the lock and is not counted as holding
/// it.
#[derive(Debug, Default)]
pub struct Condvar(std::sync::Condvar);

impl Condvar {
    /// Wakes one waiter.
    pub fn notify_one(&self) {
        self.0.notify_one();
    }

    /// Wakes all waiters.
    pub fn notify_all(&self) {
        self.0.notify_all();
    }

    /// Waits for a notification. May wake spuriously.
    ///
    /// # Panics
    /// As [`Mutex::lock`].
    pub fn wait<'a, T>(&self, guard: MutexGuard<'a, T>) -> MutexGuard<'a, T> {
        let (mutex, inner) = guard.into_parts();
        mutex.held(mutex.expect_unpoisoned(self.0.wait(inner)))
    }

    /// Waits for a notification, for at most `timeout`.
    ///
    /// # Panics
    /// As [`Mutex::lock`].
    pub fn wait_timeout<'a, T>(
        &self,
        guard: MutexGuard<'a, T>,
        timeout: Duration,
    ) -> MutexGuard<'a, T> {
        let (mutex, inner) = guard.into_parts();
        let waited = self.0.wait_timeout(inner, timeout);
        let waited = waited.map_err(|error| std::sync::PoisonError::new(error.into_inner().0));
        let inner = mutex.expect_unpoisoned(waited.map(|(inner, _)| inner));
        mutex.held(inner)
    }

    /// Waits as long as `condition` holds.
    ///
    /// # Panics
    /// As [`Mutex::lock`].
    pub fn wait_while<'a, T>(
        &self,
        mut guard: MutexGuard<'a, T>,
        mut condition: impl FnMut(&mut T) -> bool,
    ) -> MutexGuard<'a, T> {
        while condition(&mut guard) {
            guard = self.wait(guard);
        }
        guard
    }
}

/// A mutex that tasks may hold across an await. It comes first in the lock order, because no
/// [`Mutex`] guard can live across an await.
#[derive(Debug)]
pub struct AsyncMutex<T> {
    lock: Lock,
    holder: watchdog::Holder,
    inner: tokio::sync::Mutex<T>,
}

impl<T> AsyncMutex<T> {
    /// Creates an unlocked mutex.
    pub fn new(lock: Lock, value: T) -> Self {
        Self {
            lock,
            holder: watchdog::Holder::default(),
            inner: tokio::sync::Mutex::new(value),
        }
    }

    /// Waits until the lock is acquired.
    pub async fn lock(&self) -> AsyncGuard<'_, T> {
        order::check(self.lock);
        let inner = match self.inner.try_lock() {
            Ok(inner) => inner,
            Err(_) => {
                let began = Instant::now();
                let watched = watchdog::waits(self.lock, &self.holder);
                let inner = self.inner.lock().await;
                drop(watched);
                STATS[self.lock as usize].has_waited(began.elapsed());
                inner
            }
        };
        STATS[self.lock as usize]
            .taken
            .fetch_add(1, Ordering::Relaxed);
        self.holder.set_current_thread();
        AsyncGuard {
            mutex: self,
            inner,
            since: Instant::now(),
        }
    }
}

/// Releases the lock when dropped.
pub struct AsyncGuard<'a, T> {
    mutex: &'a AsyncMutex<T>,
    inner: tokio::sync::MutexGuard<'a, T>,
    since: Instant,
}

impl<T> Deref for AsyncGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.inner
    }
}

impl<T> DerefMut for AsyncGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.inner
    }
}

impl<T> Drop for AsyncGuard<'_, T> {
    fn drop(&mut self) {
        self.mutex.holder.clear();
        STATS[self.mutex.lock as usize].was_held(self.since.elapsed());
    }
}

#[cfg(test)]
#[path = "locks/locks_test.rs"]
mod tests;
