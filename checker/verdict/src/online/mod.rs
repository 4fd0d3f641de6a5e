//! Online checking: feed events during a run, get violations immediately, and request the verdict
//! so far.
//!
//! An alarm reports only what no later event can excuse, so a run may stop at the first one:
//! duplicates, inconsistent offsets, aborted and unwritten reads, and nonmonotonic polls (`watch`).
//! Anomalies that need the whole history, above all lost messages, are left to
//! [`Session::verdict`], which runs a full check on everything fed so far, and to
//! [`Session::with_full_checks`], which does so regularly.
//!
//! A watch-only session ([`Session::watching`]) is for histories larger than memory. It keeps no
//! history, only a window of messages per key. Records that could not be compared because of the
//! window are counted, and reported by [`Session::unchecked`].

mod so_far;
mod watch;

pub use watch::Alarm;

use checker_analysis::profile::AppliedProfile;
use checker_base::{CheckError, Options};
use checker_history::batch::Batch;
use checker_history::build::Builder;
use checker_history::read::read_line;
use checker_history::select;

use crate::{Verdict, check};
use so_far::SoFar;
use watch::Watch;

/// A check of a history that is still growing.
pub struct Session {
    options: Options,
    batch: Batch,
    builder: Builder,
    watch: Watch,
    /// The profile, set at the first data operation.
    applied: Option<AppliedProfile>,
    has_sent: bool,
    keeps: bool,
    so_far: Option<SoFar>,
    lines: u64,
    violation: Option<Alarm>,
}

impl Session {
    /// Creates a session that keeps the whole history, so that it can give a verdict.
    pub fn new(options: Options) -> Session {
        Session::with(options, usize::MAX)
    }

    /// Creates a watch-only session that remembers at most `messages_per_key` messages per key.
    pub fn watching(options: Options, messages_per_key: usize) -> Session {
        Session::with(options, messages_per_key.max(1))
    }

    /// Also checks the whole history from time to time, which raises alarms for every anomaly that
    /// a run can prove before its end. This needs events with times, and ends when the history
    /// takes 256 MiB.
    pub fn with_full_checks(self) -> Session {
        Session {
            so_far: Some(SoFar::default()),
            ..self
        }
    }

    fn with(options: Options, window: usize) -> Session {
        Session {
            options,
            batch: Batch::default(),
            builder: Builder::default(),
            watch: Watch::new(window),
            applied: None,
            has_sent: false,
            keeps: window == usize::MAX,
            so_far: None,
            lines: 0,
            violation: None,
        }
    }

    /// Takes the next event, one line of a history. Returns the new alarms, including those that
    /// the profile allows.
    ///
    /// # Errors
    /// [`CheckError`] if the line is not an event, or an option names something that does not
    /// exist.
    pub fn feed(&mut self, line: &str) -> Result<Vec<Alarm>, CheckError> {
        self.lines += 1;
        read_line(&mut self.batch, line.as_bytes(), self.lines)?;
        let before = self.builder.history.ops().len();
        self.builder
            .require_room(&self.batch, "the run", self.lines)?;
        self.builder.absorb(&mut self.batch);
        let Some(op) = self.builder.history.ops().get(before).copied() else {
            return Ok(Vec::new());
        };
        let mut alarms = Vec::new();
        // Only a send shows whether a compacted topic's history has record keys.
        let is_first_send = !self.has_sent
            && (self
                .builder
                .history
                .runs_of(&op, checker_history::RunKind::Send)
                .next())
            .is_some();
        self.has_sent |= is_first_send;
        let may_have_keys = is_first_send && self.builder.history.compacts();
        if op.function.is_data() && self.applied.is_none() || may_have_keys {
            let applied = AppliedProfile::new(&self.builder.history, &self.options)?;
            self.applied = Some(applied.while_it_runs());
        }
        self.watch.completed(&self.builder, &op, &mut alarms);
        alarms.extend(self.check_if_due(op.completed.time)?);
        if let Some(applied) = &self.applied {
            alarms.iter_mut().for_each(|alarm| alarm.judge(applied));
        }
        if self.violation.is_none() {
            self.violation = alarms.iter().find(|alarm| !alarm.allowed).cloned();
        }
        if !self.keeps && self.so_far.is_none() {
            self.builder.forget_operations();
        }
        Ok(alarms)
    }

    fn check_if_due(&mut self, now_ns: i64) -> Result<Vec<Alarm>, CheckError> {
        let Some(so_far) = self.so_far.as_mut().filter(|_| self.applied.is_some()) else {
            return Ok(Vec::new());
        };
        if select::bytes(&self.builder.history) > so_far::HISTORY_BYTES_MAX {
            self.so_far = None;
            return Ok(Vec::new());
        }
        if !so_far.is_due(now_ns) {
            return Ok(Vec::new());
        }
        let mut history = self.builder.so_far();
        // The run goes on, so the absence of an event proves nothing.
        history.truncated = true;
        let options = self.options.clone().with_stories(0);
        Ok(so_far.alarms(&check(&history, &options)?, &history))
    }

    /// The first alarm that the profile forbids.
    pub fn violation(&self) -> Option<&Alarm> {
        self.violation.as_ref()
    }

    /// The verdict on everything fed so far, as if the run had ended here; `None` for a watch-only
    /// session. Costs as much as a full check.
    ///
    /// # Errors
    /// Those of [`check`].
    pub fn verdict(&self) -> Result<Option<Verdict>, CheckError> {
        if !self.keeps {
            return Ok(None);
        }
        check(&self.builder.so_far(), &self.options).map(Some)
    }

    /// Describes what was not checked because the window was too small. If this is `Some` and there
    /// is no violation, the result is *unknown*.
    pub fn unchecked(&self) -> Option<String> {
        self.watch.unchecked()
    }
}

#[cfg(test)]
mod tests;
