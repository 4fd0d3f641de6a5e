//! Keeps a hunt or shrinking on a real cluster within a tenth of its time.
//!
//! No limit of a run is shortened for that. Near its end, a hunt prefers plans that are likely to
//! end in time. A run that takes too long all the same is stopped as if by Ctrl-C.

use std::time::{Duration, Instant};

/// A hunt may end this fraction of its time early or late: a tenth.
const TOLERANCE: u32 = 10;
/// A run that is stopped may need this long to heal its faults, to read its topics and to be
/// checked, including the removal of its cluster.
const TIME_TO_STOP: Duration = Duration::from_secs(45);
/// Near the end of a hunt, a plan that is short enough is looked for among this many.
const CANDIDATES: usize = 12;

pub(crate) struct Timetable {
    earliest_end: Instant,
    deadline: Instant,
    stop: Instant,
    /// By how much each plan has outlasted its planned main phase, in ascending order.
    overheads: Vec<Duration>,
}

impl Timetable {
    pub fn new(began: Instant, time: Duration) -> Self {
        let tolerance = time / TOLERANCE;
        let until_stop = (time + tolerance).saturating_sub(TIME_TO_STOP);
        Self {
            earliest_end: began + (time - tolerance),
            deadline: began + time,
            stop: began + until_stop.max(time - tolerance),
            overheads: Vec::new(),
        }
    }

    /// When a run that is still going on must be stopped.
    pub fn stop(&self) -> Instant {
        self.stop
    }

    /// No run begins after this.
    pub fn last_start(&self) -> Instant {
        self.deadline.min(self.stop)
    }

    /// Learns from a plan whose main phase was `planned` to have this length.
    pub fn note_plan(&mut self, planned: Duration, took: Duration) {
        self.overheads.push(took.saturating_sub(planned));
        self.overheads.sort_unstable();
    }

    /// Chooses the plan that begins `now`: the first that is likely to end in time. If there is
    /// none, the hunt ends, unless it is too early for that. The shortest plan then runs until it
    /// is stopped, and can still show a violation of safety.
    pub fn choose<T>(
        &self,
        now: Instant,
        plans: impl Iterator<Item = T>,
        planned: impl Fn(&T) -> Duration,
    ) -> Option<T> {
        let median_overhead = self.overheads.get(self.overheads.len() / 2);
        let overhead = median_overhead.copied().unwrap_or_default();
        let mut too_long = Vec::new();
        for plan in plans.take(CANDIDATES) {
            if now + planned(&plan) + overhead <= self.stop {
                return Some(plan);
            }
            too_long.push(plan);
        }
        let shortest = too_long.into_iter().min_by_key(planned);
        shortest.filter(|_| now < self.earliest_end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    #[test]
    fn a_run_is_stopped_within_a_tenth_of_the_time_and_early_enough_to_clean_up() {
        let began = Instant::now();
        for (time, stop, last_start) in [(60, 54, 54), (300, 285, 285), (1_200, 1_275, 1_200)] {
            let timetable = Timetable::new(began, seconds(time));
            assert_eq!(timetable.stop(), began + seconds(stop));
            assert_eq!(timetable.last_start(), began + seconds(last_start));
        }
    }

    /// The choice among plans of these lengths, this long into a hunt of 20 minutes whose plans
    /// usually take 100 s longer than their main phases.
    fn choice_after(elapsed: u64, lengths: &[u64]) -> Option<u64> {
        let began = Instant::now();
        let mut timetable = Timetable::new(began, seconds(1_200));
        for took in [400, 60, 130] {
            timetable.note_plan(seconds(30), seconds(took));
        }
        let plans = lengths.iter().copied();
        timetable.choose(began + seconds(elapsed), plans, |length| seconds(*length))
    }

    #[test]
    fn a_plan_is_passed_over_only_if_it_would_end_too_late() {
        assert_eq!(choice_after(600, &[170, 60, 20]), Some(170));
        assert_eq!(choice_after(1_100, &[170, 60, 20]), Some(60));
        assert_eq!(choice_after(1_150, &[170, 60, 20]), Some(20));
    }

    #[test]
    fn without_a_plan_that_fits_a_hunt_ends_only_in_its_last_tenth() {
        assert_eq!(choice_after(1_070, &[300, 200, 250]), Some(200));
        assert_eq!(choice_after(1_080, &[300, 200, 250]), None);
    }
}
