//! Whether a broker must still have a log start offset that it has reported.

use checker_history::KeyId;

use crate::evidence::faults::Effect;
use crate::evidence::watermarks::ListOffsetsResponse;
use crate::excuses::Excuses;

impl Excuses<'_> {
    /// Whether the broker of `report` may have crashed between that response and the event `until`.
    pub fn may_have_crashed_after(&self, report: &ListOffsetsResponse, until: u32) -> bool {
        let faults = &self.timeline().faults;
        let mut restarts = faults.restarts(report.sample.asked, report.invoked, until);
        restarts.any(|restart| restart.effect >= Effect::Kill)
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
        let timeline = self.timeline();
        let mut elections = timeline.elections.of_key(key).iter();
        let may_have_followed = elections
            .any(|election| !election.keeps_broker && election.overlaps(report.invoked, until));
        let may_start_anew = || {
            timeline.move_of(key, report.invoked, until).is_some()
                || !self.deletions().has_safe_elections
        };
        !(may_have_followed && may_start_anew())
    }
}
