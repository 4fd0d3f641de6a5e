//! Whether a broker must still have a log start offset that it has reported.

use checker_history::KeyId;

use crate::excuses::Excuses;
use crate::timeline::disturbances::Effect;
use crate::timeline::watermarks::ListOffsetsResponse;

impl Excuses<'_> {
    /// Whether the broker of `report` may have crashed between that response and the event `until`.
    pub fn may_have_crashed_after(&self, report: &ListOffsetsResponse, until: u32) -> bool {
        let faults = &self.risks().disturbances;
        let mut restarts = faults.restarts(report.sample.asked, report.invoked, until);
        restarts.any(|restart| {
            restart.effect >= Effect::Kill && !restart.has_struck_before(report.invoked)
        })
    }

    /// The next log start offset that a broker reported after it had served a read between two
    /// events, if that cannot be lower than the one that it had then.
    pub(super) fn next_log_start(
        &self,
        key: KeyId,
        broker: i64,
        (since, until): (u32, u32),
    ) -> Option<i64> {
        let answers = &self.watermarks.of(key).answers;
        let (earlier, later) =
            answers.split_at(answers.partition_point(|response| response.completed <= until));
        let is_own = |response: &&ListOffsetsResponse| {
            response.sample.asked == Some(broker) && !response.is_of_follower()
        };
        let next = (later.iter().filter(is_own))
            .find(|response| response.invoked > until && response.sample.log_start.is_some())?;
        let risks = self.risks();
        let mut restarts = risks
            .disturbances
            .restarts(Some(broker), since, next.completed);
        let mut earlier_reports = earlier.iter().rev().filter(is_own);
        let previous = earlier_reports.find(|response| response.completed < since);
        let has_one_term =
            next.term.is_some() && previous.is_some_and(|report| report.term == next.term);
        let keeps_log = has_one_term
            || self.deletions().has_safe_elections
                && risks.move_of(key, since, next.completed).is_none();
        let is_kept = risks.disturbances.are_recorded
            && keeps_log
            && restarts.all(|restart| restart.has_struck_before(since));
        next.sample.log_start.filter(|_| is_kept)
    }

    /// Whether only a crash can have lowered the log start offset of `report`'s broker by the event
    /// `until`, at which it leads in `term`. As a follower it keeps that offset, unless it is given
    /// a new replica, or must truncate its log below it.
    pub fn keeps_log_start(
        &self,
        key: KeyId,
        report: &ListOffsetsResponse,
        term: Option<i64>,
        until: u32,
    ) -> bool {
        if term.is_some() && report.term == term {
            return true;
        }
        let risks = self.risks();
        let mut elections = risks.elections.of_key(key).iter();
        let may_have_followed = elections
            .any(|election| !election.keeps_broker && election.overlaps(report.invoked, until));
        let may_start_anew = || {
            risks.move_of(key, report.invoked, until).is_some()
                || !self.deletions().has_safe_elections
        };
        !(may_have_followed && may_start_anew())
    }
}
