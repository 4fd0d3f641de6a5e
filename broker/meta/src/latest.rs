//! The latest value of one publisher: read without a lock, or waited for.
//!
//! The newest value stands in an `ArcSwap` before it is in the `watch` channel (which has a lock
//! inside): who was woken by the channel reads nothing older.

use std::sync::Arc;

use arc_swap::ArcSwap;
use tokio::sync::watch;

/// The end that writes.
#[derive(Clone, Debug)]
pub struct Publisher<T> {
    newest: Arc<ArcSwap<T>>,
    changes: watch::Sender<T>,
}

/// The end that reads. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Latest<T> {
    newest: Arc<ArcSwap<T>>,
    changes: watch::Receiver<T>,
}

/// Both ends of a value that is `first` for now.
#[must_use]
pub fn channel<T: Clone>(first: T) -> (Publisher<T>, Latest<T>) {
    let publisher = Publisher::new(first);
    let latest = publisher.subscribe();
    (publisher, latest)
}

impl<T: Clone + Default> Default for Publisher<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T: Clone> Publisher<T> {
    fn new(first: T) -> Self {
        Self {
            newest: Arc::new(ArcSwap::from_pointee(first.clone())),
            changes: watch::Sender::new(first),
        }
    }

    /// From now on it is `value`.
    pub fn send_replace(&self, value: T) {
        self.newest.store(Arc::new(value.clone()));
        self.changes.send_replace(value);
    }

    /// Another end that reads.
    #[must_use]
    pub fn subscribe(&self) -> Latest<T> {
        Latest {
            newest: self.newest.clone(),
            changes: self.changes.subscribe(),
        }
    }
}

impl<T: Clone> Latest<T> {
    /// The newest value: no lock.
    #[must_use]
    pub fn get(&self) -> T {
        T::clone(&self.newest.load())
    }

    /// To wait for others.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<T> {
        self.changes.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn who_is_woken_reads_what_it_was_woken_for() {
        let (publisher, latest) = channel(0);
        let (publisher, latest) = (Arc::new(publisher), latest);
        let reader = tokio::spawn({
            let latest = latest.clone();
            async move {
                let mut changes = latest.watch();
                while *changes.borrow_and_update() < 1000 {
                    changes.changed().await.expect("it is latest to the end");
                    let seen = *changes.borrow();
                    assert!(latest.get() >= seen);
                }
            }
        });
        for value in 1..=1000 {
            publisher.send_replace(value);
            tokio::task::yield_now().await;
        }
        reader.await.expect("no panic");
        assert_eq!(latest.get(), 1000);
    }
}
