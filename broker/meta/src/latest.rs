//! A single-publisher watch channel whose latest value can be read without a lock.
//!
//! A value is stored in an `ArcSwap` before it is sent on the `watch` channel (which locks
//! internally), so a reader woken by the channel never reads an older one.

use std::sync::Arc;

use arc_swap::ArcSwap;
use tokio::sync::watch;

/// The sending half.
#[derive(Clone, Debug)]
pub struct Publisher<T> {
    newest: Arc<ArcSwap<T>>,
    changes: watch::Sender<T>,
}

/// The receiving half. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Latest<T> {
    newest: Arc<ArcSwap<T>>,
    changes: watch::Receiver<T>,
}

/// Creates a channel with the initial value `first`.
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

    /// Publishes `value`.
    pub fn send_replace(&self, value: T) {
        self.newest.store(Arc::new(value.clone()));
        self.changes.send_replace(value);
    }

    /// Creates another receiver.
    pub fn subscribe(&self) -> Latest<T> {
        Latest {
            newest: self.newest.clone(),
            changes: self.changes.subscribe(),
        }
    }
}

impl<T: Clone> Latest<T> {
    /// The latest value. Lock-free.
    pub fn get(&self) -> T {
        T::clone(&self.newest.load())
    }

    /// Subscribes to changes.
    pub fn watch(&self) -> watch::Receiver<T> {
        self.changes.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_woken_reader_sees_the_new_value() {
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
