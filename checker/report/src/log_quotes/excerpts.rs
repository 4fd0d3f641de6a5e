//! The entries that are quoted for their writer, whatever they name: the last words of a process
//! that has ended, and the log of a client that may be to blame.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use checker_verdict::Step;

use super::entries::{Entry, Level};
use super::{may_hold_secret, without_numbers};

const CLIENT_QUOTES_MAX: usize = 3;
/// An application may print its records, so only its alarms are quoted.
const APPLICATION_LOG: &str = "application.log";

fn step(writer: &str, entry: &Entry) -> Step {
    let mut step = Step::default();
    step.time = entry.time;
    step.says = format!("{writer}: {}", entry.quote());
    step
}

/// One error sets off others, and the last says that the process exits. So both ends are kept.
pub(super) struct LastWords {
    span: RangeInclusive<i64>,
    first_error: Option<Entry>,
    last_error: Option<Entry>,
    last_entry: Option<Entry>,
}

impl LastWords {
    pub fn within(span: RangeInclusive<i64>) -> Self {
        Self {
            span,
            first_error: None,
            last_error: None,
            last_entry: None,
        }
    }

    pub fn consider(&mut self, time: i64, entry: &Entry) {
        if entry.lines().any(may_hold_secret) {
            return;
        }
        let is_error = entry.level == Level::Error && self.span.contains(&time);
        let place = match self.first_error {
            _ if !is_error => &mut self.last_entry,
            None => &mut self.first_error,
            Some(_) => &mut self.last_error,
        };
        *place = Some(entry.clone());
    }

    /// At most two. Without an error, it is the last entry of any level.
    pub fn quotes(&self, writer: &str) -> Vec<Step> {
        let first = self.first_error.as_ref().or(self.last_entry.as_ref());
        let entries = first.into_iter().chain(&self.last_error);
        entries.map(|entry| step(writer, entry)).collect()
    }
}

/// The last different entries before an incident showed.
pub(super) struct ClientLog<'a> {
    name: &'a str,
    span: RangeInclusive<i64>,
    alarms: VecDeque<Entry>,
    others: VecDeque<Entry>,
}

impl<'a> ClientLog<'a> {
    pub fn new(name: &'a str, from: i64, shown: i64) -> Self {
        Self {
            name,
            span: from..=shown,
            alarms: VecDeque::new(),
            others: VecDeque::new(),
        }
    }

    pub fn consider(&mut self, entry: &Entry) {
        let is_in_time = entry.time.is_none_or(|time| self.span.contains(&time));
        if !is_in_time || entry.lines().any(may_hold_secret) {
            return;
        }
        let kept = match entry.level {
            Level::Info if self.name == APPLICATION_LOG => return,
            Level::Info => &mut self.others,
            Level::Warning | Level::Error => &mut self.alarms,
        };
        let entry = match self.name {
            APPLICATION_LOG => entry.without_output(),
            _ => entry.clone(),
        };
        let shape = without_numbers(&entry.quote());
        if !shape.trim().is_empty() {
            kept.retain(|earlier| without_numbers(&earlier.quote()) != shape);
            kept.push_front(entry);
            kept.truncate(CLIENT_QUOTES_MAX);
        }
    }

    pub fn quotes(&self) -> Vec<Step> {
        let entries = self.alarms.iter().chain(&self.others);
        let latest_first = Vec::from_iter(entries.take(CLIENT_QUOTES_MAX));
        let in_order = latest_first.into_iter().rev();
        in_order.map(|entry| step(self.name, entry)).collect()
    }
}
