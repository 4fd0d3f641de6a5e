//! Uses loom to check that no interleaving of publishing and waiting loses a wake-up.
//!
//! It checks the shipped file, `server/src/replica/publication.rs`, compiled a second time against
//! the primitives of [`sync`].

#[path = "../../server/src/replica/publication.rs"]
mod publication;
mod sync;

use publication::{Observable, Publication, Wake};
use std::sync::Arc;

/// The published value: an increasing number.
struct End(u32);

impl Observable for End {
    type Seen = u32;

    fn shows_else(&self, seen: &u32) -> bool {
        self.0 != *seen
    }
}

struct Notifier(loom::sync::Notify);

impl Wake for Notifier {
    fn wake(&self) {
        self.0.notify();
    }
}

type Published = Arc<Publication<End, Notifier>>;

fn published(sweep_from: usize) -> Published {
    Arc::new(Publication::new(Arc::new(End(0)), sweep_from))
}

/// Waits like a long poll until `end` is published: check, register, check again, sleep.
fn wait_for(published: &Published, end: u32) {
    // One notifier for all rounds: loom allows each only one spurious wake-up.
    let wake = Arc::new(Notifier(loom::sync::Notify::new()));
    loop {
        let seen = published.load().0;
        if seen >= end {
            return;
        }
        if published.park(seen, &wake).0 == seen {
            wake.0.wait();
        }
    }
}

fn explore(test: impl Fn() + Sync + Send + 'static) {
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = Some(2);
    builder.max_branches = 10_000;
    builder.check(test);
}

#[test]
fn a_waiter_sees_every_publication() {
    explore(|| {
        let published = published(8);
        let reader = published.clone();
        let waits = loom::thread::spawn(move || wait_for(&reader, 2));
        published.publish(Arc::new(End(1)));
        published.publish(Arc::new(End(2)));
        waits.join().expect("it is woken");
    });
}

#[test]
fn two_concurrent_waiters_are_both_woken() {
    explore(|| {
        let published = published(8);
        let waits = [(); 2].map(|()| {
            let reader = published.clone();
            loom::thread::spawn(move || wait_for(&reader, 1))
        });
        published.publish(Arc::new(End(1)));
        for waits in waits {
            waits.join().expect("it is woken");
        }
    });
}

#[test]
fn sweeping_dead_waiters_loses_no_live_one() {
    explore(|| {
        // Every second registration sweeps.
        let published = published(2);
        let gone = Arc::new(Notifier(loom::sync::Notify::new()));
        published.park(0, &gone);
        drop(gone);
        let waits = [(); 2].map(|()| {
            let reader = published.clone();
            loom::thread::spawn(move || wait_for(&reader, 1))
        });
        published.publish(Arc::new(End(1)));
        for waits in waits {
            waits.join().expect("it is woken");
        }
        published.publish(Arc::new(End(2)));
        assert_eq!(
            published.parked(),
            0,
            "who was woken, or is gone, is forgotten"
        );
    });
}

/// The negative control, M45: a waiter that checks before it registers sleeps forever in some
/// interleaving, and loom finds it.
#[test]
#[should_panic(expected = "deadlock")]
fn looking_before_registering_loses_a_wake_up() {
    explore(|| {
        let published = published(8);
        let reader = published.clone();
        let waits = loom::thread::spawn(move || {
            let seen = reader.load().0;
            if seen == 0 {
                let wake = Arc::new(Notifier(loom::sync::Notify::new()));
                let _ = reader.park(seen, &wake);
                wake.0.wait();
            }
        });
        published.publish(Arc::new(End(1)));
        waits.join().expect("it is woken");
    });
}
