//! How the parts of a disk take their locks.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Ignores poisoning: continuing matters more than any update that a panic left incomplete.
pub fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
