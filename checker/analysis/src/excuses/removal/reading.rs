//! A read that has missed a record: who read, and between which events a broker served it.

use checker_history::{Moment, Op};

use crate::excuses::Excuses;

/// A read that has missed a record.
#[derive(Clone, Copy)]
pub(crate) struct Reading {
    /// No broker served it before this event.
    pub since: u32,
    /// When it ended.
    pub until: Moment,
    pub reader: Reader,
}

/// Who read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reader {
    /// Any client. It may have left out by choice what had been requested for deletion.
    Unknown,
    /// A consumer that may go on at the log start offset when its position is deleted.
    Consumer,
    /// A consumer that stops instead.
    StoppingConsumer,
    /// A final read, which follows the recovery of the cluster.
    FinalRead,
    /// One request, and the broker to which it was sent.
    Request(Option<i64>),
}

impl Reading {
    /// Any read that ended by that moment.
    pub fn any(until: Moment) -> Self {
        Self {
            since: 0,
            until,
            reader: Reader::Unknown,
        }
    }
}

impl Excuses<'_> {
    /// The fetches whose records a poll returned, if none was served before the event `since`.
    pub(crate) fn reading_of_poll(&self, poll: &Op, since: u32) -> Reading {
        let start = self.consumer_starts().before(poll);
        Reading {
            since: start.map_or(since, |start| start.invoked.max(since)),
            until: poll.completed,
            reader: match start.is_some_and(|start| start.stops_out_of_range) {
                true => Reader::StoppingConsumer,
                false => Reader::Consumer,
            },
        }
    }
}
