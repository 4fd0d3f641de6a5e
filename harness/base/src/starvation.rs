//! Measures the time in which the harness, its own processes or a broker could not run.
//!
//! A watcher thread that wakes up far too late shows that this process was frozen. The kernel's
//! scheduler statistics show that a process has waited for a [`cpu`].

mod cpu;

use std::sync::{LazyLock, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use crate::threads::lock;
pub use cpu::{Subject, Watched, watch};

/// How often the watcher wakes up. So much of a freeze may go unnoticed.
pub(crate) const TICK: Duration = Duration::from_millis(200);
const TICKS_PER_SAMPLE: u32 = 5;
/// A watcher that is less late than this has only met a busy machine.
pub(crate) const LEAST_FREEZE: Duration = Duration::from_millis(500);

static CLOCK: LazyLock<Mutex<Clock>> = LazyLock::new(|| {
    thread::Builder::new()
        .name("starvation".to_owned())
        .spawn(keep_watch)
        .expect("the system gives a thread");
    Mutex::new(Clock::new(Instant::now()))
});

/// The starved time since the first call. It never decreases.
pub fn total() -> Duration {
    let clock = lock(&CLOCK);
    clock.total(Instant::now())
}

/// Adds up the starved time.
struct Clock {
    of_earlier_samples: Duration,
    of_this_sample: Duration,
    next_tick: Instant,
}

impl Clock {
    fn new(now: Instant) -> Self {
        Self {
            of_earlier_samples: Duration::ZERO,
            of_this_sample: Duration::ZERO,
            next_tick: now + TICK,
        }
    }

    /// After a freeze, another thread may ask before the watcher has woken up.
    fn total(&self, now: Instant) -> Duration {
        self.of_earlier_samples + self.of_this_sample + self.current_freeze(now)
    }

    fn current_freeze(&self, now: Instant) -> Duration {
        let lateness = now.saturating_duration_since(self.next_tick);
        match lateness >= LEAST_FREEZE {
            true => lateness,
            false => Duration::ZERO,
        }
    }

    fn tick(&mut self, now: Instant) {
        self.of_this_sample += self.current_freeze(now);
        self.next_tick = now + TICK;
    }

    /// A wait for a CPU also makes the watcher late, so the two are not added.
    fn end_sample(&mut self, without_cpu: Duration) {
        self.of_earlier_samples += self.of_this_sample.max(without_cpu);
        self.of_this_sample = Duration::ZERO;
    }
}

fn keep_watch() {
    let _own = watch(Subject::Own(std::process::id()));
    loop {
        let began = Instant::now();
        for _ in 0..TICKS_PER_SAMPLE {
            thread::sleep(TICK);
            // The time is read under the lock, so that the total never decreases.
            let mut clock = lock(&CLOCK);
            clock.tick(Instant::now());
        }
        let without_cpu = began.elapsed().mul_f64(cpu::starved_share());
        lock(&CLOCK).end_sample(without_cpu);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_freeze_counts_at_once_and_only_once() {
        let began = Instant::now();
        let mut clock = Clock::new(began);
        let thawed = began + TICK + SECOND * 40;
        assert_eq!(clock.total(thawed), SECOND * 40);
        clock.tick(thawed);
        assert_eq!(clock.total(thawed), SECOND * 40);
        clock.end_sample(SECOND * 39);
        assert_eq!(clock.total(thawed), SECOND * 40);
        clock.end_sample(SECOND);
        assert_eq!(clock.total(thawed), SECOND * 41);
    }

    #[test]
    fn short_delays_do_not_add_up() {
        let mut now = Instant::now();
        let mut clock = Clock::new(now);
        for _ in 0..100 {
            now += TICK + LEAST_FREEZE / 2;
            clock.tick(now);
        }
        assert_eq!(clock.total(now), Duration::ZERO);
    }
}
