//! A lock-free published value with one writer, many readers, and wakeups for waiting readers.
//!
//! Waiters are kept on a lock-free stack. A waiter registers and then loads the value;
//! [`Publication::park`] does both, so the order cannot be reversed. The writer stores the value
//! and then takes the stack. Registering and taking are both read-modify-writes of one pointer, so
//! either the writer takes the waiter, or the waiter registers later and sees the new value. No
//! wakeup is lost.
//!
//! `tests/loom` compiles this file again with loom's primitives in place of `super::sync`, and
//! explores every interleaving. Only one writer may publish at a time: a second could miss a waiter
//! that the first is pushing back.

use super::sync::{Arc, ArcSwap, ArcSwapOption, Weak};

/// A published value whose changes readers can wait for.
pub trait Observable {
    /// The state that a reader has seen, and waits to change.
    type Seen: Copy;

    /// Whether this value differs from `seen`.
    fn shows_else(&self, seen: &Self::Seen) -> bool;
}

/// A waiter's wakeup handle.
pub trait Wake {
    /// Called at most once per registration, possibly spuriously.
    fn wake(&self);
}

/// The latest value, and the waiters for a change.
pub struct Publication<V: Observable, W> {
    current: ArcSwap<V>,
    parked: ArcSwapOption<Parked<V::Seen, W>>,
    /// Dead waiters are swept when the stack's height reaches a multiple of this.
    sweep_from: usize,
}

/// A node of the waiter stack.
struct Parked<S, W> {
    seen: S,
    /// Dangling once the waiter has given up.
    wake: Weak<W>,
    height: usize,
    below: Option<Arc<Parked<S, W>>>,
}

impl<S, W> Drop for Parked<S, W> {
    /// Drops iteratively, since recursive drops could overflow the thread's stack.
    fn drop(&mut self) {
        let mut next = self.below.take();
        while let Some(mut parked) = next.and_then(Arc::into_inner) {
            next = parked.below.take();
        }
    }
}

impl<V: Observable, W: Wake> Publication<V, W> {
    /// Creates a publication without waiters.
    pub fn new(first: Arc<V>, sweep_from: usize) -> Self {
        Self {
            current: ArcSwap::new(first),
            parked: ArcSwapOption::new(None),
            sweep_from,
        }
    }

    /// The latest value.
    pub fn load(&self) -> Arc<V> {
        self.current.load_full()
    }

    /// Publishes `value`, then wakes every waiter for which it differs.
    pub fn publish(&self, value: Arc<V>) {
        self.publish_with(value, || {});
    }

    /// Like [`Self::publish`], and calls `stored` before any waiter is woken.
    pub(crate) fn publish_with(&self, value: Arc<V>, stored: impl FnOnce()) {
        self.current.store(value.clone());
        stored();
        self.wake_changed(&value);
    }

    /// Registers `wake` to be woken once, after a value that differs from `seen` is published.
    /// Returns the current value, which the caller must check for a difference. The caller drops
    /// `wake` to stop waiting.
    pub fn park(&self, seen: V::Seen, wake: &Arc<W>) -> Arc<V> {
        let height = self.push(seen, &Arc::downgrade(wake));
        let now = self.load();
        if height >= self.sweep_from && height.is_multiple_of(self.sweep_from) {
            self.sweep(now.clone());
        }
        now
    }

    /// Removes dead waiters. A waiter that was pushed back may have missed a publication meanwhile,
    /// so this reloads the value afterwards, as `park` does.
    fn sweep(&self, mut value: Arc<V>) {
        loop {
            self.wake_changed(&value);
            let newest = self.load();
            if Arc::ptr_eq(&newest, &value) {
                return;
            }
            value = newest;
        }
    }

    /// The height of the stack, including dead waiters.
    pub fn parked(&self) -> usize {
        let top = self.parked.load_full();
        top.map_or(0, |top| top.height)
    }

    /// Takes the whole stack, wakes the waiters for which `value` differs, drops dead ones, and
    /// pushes the rest back.
    fn wake_changed(&self, value: &V) {
        let mut next = self.parked.swap(None);
        while let Some(parked) = next {
            if let Some(wake) = parked.wake.upgrade() {
                if value.shows_else(&parked.seen) {
                    wake.wake();
                } else {
                    self.push(parked.seen, &parked.wake);
                }
            }
            next = parked.below.clone();
        }
    }

    fn push(&self, seen: V::Seen, wake: &Weak<W>) -> usize {
        let mut height = 0;
        self.parked.rcu(|below| {
            height = below.as_ref().map_or(0, |below| below.height) + 1;
            Some(Arc::new(Parked {
                seen,
                wake: wake.clone(),
                height,
                below: below.clone(),
            }))
        });
        height
    }
}
