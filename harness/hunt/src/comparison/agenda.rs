//! Divides a night between drawn plans and trials, and chooses the next trials.
//!
//! The questions of earlier nights come first, for at most a third of the time. The next third
//! belongs to drawn plans. After that, tonight's questions go before drawn plans too. Routine,
//! which is every trial that is not urgent, ends when it has had its share.

use std::time::{Duration, Instant};

use super::question::{Knowledge, Question};

pub(super) const THIRD: u32 = 3;
/// Further trials that point to no regression get this fraction of the night.
const SHARE_OF_ROUTINE: u32 = 6;

pub(super) struct Agenda {
    began: Instant,
    time: Duration,
    spent: Duration,
    spent_on_routine: Duration,
    /// Whether the first look at the drawn plans has been taken. The second ends the night.
    has_looked: bool,
}

impl Agenda {
    pub fn until(deadline: Instant) -> Self {
        let began = Instant::now();
        Self {
            began,
            time: deadline.saturating_duration_since(began),
            spent: Duration::ZERO,
            spent_on_routine: Duration::ZERO,
            has_looked: false,
        }
    }

    /// `time` is a trial's share of the machine's time.
    pub fn spend(&mut self, time: Duration, is_routine: bool) {
        self.spent += time;
        if is_routine {
            self.spent_on_routine += time;
        }
    }

    fn has_drawn_enough(&self, is_last: bool) -> bool {
        is_last || self.began.elapsed().saturating_sub(self.spent) >= self.time / THIRD
    }

    pub fn takes_look(&mut self, is_last: bool) -> bool {
        self.has_drawn_enough(is_last) && !std::mem::replace(&mut self.has_looked, true)
    }

    /// The position of the question that promises most for its time. With `is_last`, the hunt has
    /// no further plan to draw.
    pub fn next(&self, questions: &[Question], known: &Knowledge, is_last: bool) -> Option<usize> {
        let is_early = !self.has_drawn_enough(is_last);
        if is_early && self.spent >= self.time / THIRD {
            return None;
        }
        let allows_routine = self.spent_on_routine < self.time / SHARE_OF_ROUTINE;
        let worth = |(position, question): (usize, &Question)| {
            let is_urgent = question.is_urgent(known);
            let promise = question.promise(known);
            let is_due = promise > 0.0
                && (is_urgent || allows_routine && question.deserves_trial())
                && (question.is_inherited || !is_early)
                && !question.awaits_result();
            is_due.then_some((is_urgent, promise / question.seconds.max(0.1), position))
        };
        let all = questions.iter().enumerate().filter_map(worth);
        let best = all.max_by(|one, other| one.0.cmp(&other.0).then(one.1.total_cmp(&other.1)));
        best.map(|(_, _, position)| position)
    }
}
