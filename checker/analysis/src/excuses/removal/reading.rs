//! A read that has missed a record: who read, and between which events a broker served it.

use checker_history::{KeyId, Moment, Op};

use crate::excuses::Excuses;

/// A read that has missed a record.
#[derive(Clone, Copy)]
pub(crate) struct Reading {
    /// No broker served it before this event.
    pub since: u32,
    /// When it ended.
    pub until: Moment,
    pub reader: Reader,
    /// The only broker that can have served it, if the client has named one.
    pub broker: Option<i64>,
}

/// Who read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reader {
    /// Any client. It may have left out by choice what had been requested for deletion.
    Unknown,
    /// A consumer that may go on at the log start offset when its position is deleted.
    Consumer,
    /// A consumer that has fetched every offset that it passed.
    SteadyConsumer,
    /// A final read, which follows the recovery of the cluster.
    FinalRead,
    /// One request.
    Request,
}

impl Reading {
    /// Any read that ended by that moment.
    pub fn any(until: Moment) -> Self {
        Self {
            since: 0,
            until,
            reader: Reader::Unknown,
            broker: None,
        }
    }

    /// One request to a broker.
    pub fn of_request(request: &Op, broker: Option<i64>) -> Self {
        Self {
            since: request.invoked.seq,
            until: request.completed,
            reader: Reader::Request,
            broker,
        }
    }
}

impl Excuses<'_> {
    /// The fetches whose records a poll returned, if none was served before the event `since`.
    pub(crate) fn reading_of_poll(&self, poll: &Op, since: u32) -> Reading {
        let starts = self.consumer_starts();
        let since = starts
            .before(poll)
            .map_or(since, |start| start.invoked.max(since));
        Reading {
            since,
            until: poll.completed,
            reader: match starts.may_have_reset(poll, since) {
                true => Reader::Consumer,
                false => Reader::SteadyConsumer,
            },
            broker: None,
        }
    }

    /// The only broker that can have served a consumer from the event `since` until a poll.
    pub(crate) fn only_broker_until(&self, key: KeyId, poll: &Op, since: u32) -> Option<i64> {
        let broker = self.facts.history.served_by(poll, key)?;
        let span = (since, poll.completed.seq);
        (!self.risks().elections.may_follow_another(broker, key, span)).then_some(broker)
    }

    /// The only broker that can have served a consumer between the records of two polls, none of
    /// which was fetched before the event `since`. Another leader could have moved the consumer's
    /// position without returning a record.
    pub(crate) fn only_broker_between(
        &self,
        key: KeyId,
        [earlier, later]: [&Op; 2],
        since: u32,
    ) -> Option<i64> {
        let history = self.facts.history;
        let broker = history.served_by(earlier, key)?;
        let span = (since, later.completed.seq);
        let is_alone = history.served_by(later, key) == Some(broker)
            && !self.risks().elections.may_lead_twice(broker, key, span);
        is_alone.then_some(broker)
    }
}
