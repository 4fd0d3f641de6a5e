//! Measures the time in which the harness or its own processes could not run.
//!
//! A watcher thread that wakes up far too late shows that this process was frozen. The kernel's
//! scheduler statistics show that a process has waited for a CPU. A machine that is merely busy
//! does neither for long, so a broker that spins is still found to have stalled.

use std::collections::BTreeMap;
use std::sync::{LazyLock, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use nemesis_core::agent::counters::{Threads, threads_of, times_between};

use crate::threads::lock;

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

/// The process id of each [`Watched`].
static WATCHED: Mutex<Vec<u32>> = Mutex::new(Vec::new());

/// The starved time since the first call. It never decreases.
#[must_use]
pub fn total() -> Duration {
    let clock = lock(&CLOCK);
    clock.total(Instant::now())
}

/// Also counts the time in which this process, a client or an agent of ours, waits for a CPU. Time
/// in which it is frozen does not count, because faults freeze it on purpose.
pub fn watch(pid: u32) -> Watched {
    lock(&WATCHED).push(pid);
    Watched { pid }
}

/// A process is watched until this is dropped.
#[derive(Debug)]
#[must_use]
pub struct Watched {
    pid: u32,
}

impl Drop for Watched {
    fn drop(&mut self) {
        let mut watched = lock(&WATCHED);
        if let Some(index) = watched.iter().position(|pid| *pid == self.pid) {
            watched.swap_remove(index);
        }
    }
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

/// The starved part of a sample of this `length`. One thread must have waited for nearly all of it.
/// The whole process must hardly have run, or its threads were only in each other's way.
fn time_without_cpu(before: &Threads, after: &Threads, length: Duration) -> Duration {
    let mut ran = Duration::ZERO;
    let mut longest_wait = Duration::ZERO;
    for times in times_between(before, after) {
        ran += times.ran;
        longest_wait = longest_wait.max(times.waited);
    }
    let tenth = length / 10;
    match ran <= tenth && longest_wait + tenth >= length {
        true => longest_wait.min(length),
        false => Duration::ZERO,
    }
}

fn read_processes() -> BTreeMap<u32, Threads> {
    let mut pids = lock(&WATCHED).clone();
    pids.push(std::process::id());
    pids.iter().map(|&pid| (pid, threads_of(pid))).collect()
}

fn keep_watch() {
    let mut before = read_processes();
    loop {
        let began = Instant::now();
        for _ in 0..TICKS_PER_SAMPLE {
            thread::sleep(TICK);
            // The time is read under the lock, so that the total never decreases.
            let mut clock = lock(&CLOCK);
            clock.tick(Instant::now());
        }
        let after = read_processes();
        let length = began.elapsed();
        let of_processes = after
            .iter()
            .filter_map(|(pid, threads)| Some(time_without_cpu(before.get(pid)?, threads, length)));
        let without_cpu = of_processes.max().unwrap_or_default();
        lock(&CLOCK).end_sample(without_cpu);
        before = after;
    }
}

#[cfg(test)]
mod tests {
    use nemesis_core::agent::counters::ThreadTimes;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// The starved part of a second in which each thread has run and waited for so many ms.
    fn starved_millis(threads: i32, ran: u64, waited: u64) -> u128 {
        let process = |ran: u64, waited: u64| -> Threads {
            let times = ThreadTimes::new(Duration::from_millis(ran), Duration::from_millis(waited));
            (0..threads).map(|id| (id, times)).collect()
        };
        let before = process(5_000, 5_000);
        let after = process(5_000 + ran, 5_000 + waited);
        time_without_cpu(&before, &after, SECOND).as_millis()
    }

    #[test]
    fn a_process_starves_if_it_waits_for_nearly_all_of_a_sample() {
        assert_eq!(starved_millis(1, 100, 900), 900);
        assert_eq!(starved_millis(1, 100, 899), 0);
        assert_eq!(starved_millis(3, 1, 4_000), 1_000);
    }

    #[test]
    fn an_idle_or_busy_process_does_not_starve() {
        assert_eq!(starved_millis(4, 0, 0), 0);
        assert_eq!(starved_millis(50, 1, 100), 0);
        assert_eq!(starved_millis(40, 50, 950), 0);
    }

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
