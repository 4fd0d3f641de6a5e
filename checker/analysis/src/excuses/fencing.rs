//! What can fence a producer for a good reason: a successor, or the timeout of its transaction.

use checker_history::{History, KeyId, Op, OpId};
use serde_json::Value as Json;

use super::{About, Excuse, Excuses, Ruling};
use crate::facts::late_requests::InTransit;

pub(crate) struct Fencing<'h> {
    history: &'h History,
    /// In ns.
    timeout: i64,
    inits: InTransit,
    /// The requests that can open a transaction late.
    openers: Vec<InTransit>,
}

fn may_initialise(history: &History, op: &Op) -> bool {
    let detail = history.detail(op);
    detail.is_none_or(|it| it.producer.is_none() || it.producer_told_late)
}

impl<'h> Fencing<'h> {
    pub fn of(history: &'h History, timeout: i64) -> Self {
        let version = history.config.get("transaction-version");
        let openers = [
            ("AddPartitionsToTxn", "add-partitions-to-txn"),
            ("AddOffsetsToTxn", "add-offsets-to-txn"),
        ];
        let openers = openers.into_iter();
        let openers = openers.filter(|_| version.and_then(Json::as_u64) != Some(2));
        Self {
            history,
            timeout,
            inits: InTransit::of(history, "InitProducerId", "init-producer-id"),
            openers: Vec::from_iter(openers.map(|it| InTransit::of(history, it.0, it.1))),
        }
    }

    /// About a transaction that was fenced, and for how long the coordinator may have known it.
    /// `all` are the operations with its transactional id. Returns `None` if the history does not
    /// show when its producer or the transaction began.
    pub fn about(&self, excuses: &Excuses, fenced: OpId, all: &[OpId]) -> Option<(About, i64)> {
        let history = self.history;
        let fenced = self.history.op(fenced);
        let earlier = all.iter().map(|&id| (id, history.op(id)));
        let earlier = earlier.filter(|(_, op)| op.invoked.seq <= fenced.completed.seq);
        let own = earlier
            .clone()
            .filter(|(_, op)| op.process == fenced.process);
        let (_, init) = own.clone().rfind(|(_, op)| may_initialise(history, op))?;
        let may_open = |op: &Op| {
            self.openers
                .iter()
                .any(|it| it.may_be_repeated(history, op))
        };
        let mut since_init = own.clone().filter(|(_, op)| !op.precedes(init));
        let (opener, opened) =
            since_init.find(|(_, op)| may_open(op) || std::ptr::eq(*op, fenced))?;
        let began = opened.invoked;
        if began.time < 0 || began.seq >= fenced.completed.seq {
            return None;
        }
        let age = fenced.completed.time - began.time;
        let may_fence = |op: &Op| {
            let is_rival = op.process != fenced.process && !op.precedes(init);
            is_rival && may_initialise(history, op) || self.inits.may_be_repeated(history, op)
        };
        let rival = earlier.clone().find(|(_, op)| may_fence(op));
        let timed_out = (!(0..self.timeout / 2).contains(&age)).then_some(opener);
        let cause = rival.map(|(id, _)| id).or(timed_out);
        let fencing = cause.map(|it| Ruling::Excused(Excuse::Fencing.because([Some(it.into())])));
        // An idle transactional id expires by the clock too.
        let previous = own.clone().rfind(|(_, op)| op.precedes(opened));
        let idle_since = previous.map_or(began.seq, |(_, op)| op.invoked.seq);
        let too_early = (self.timeout / 2).saturating_sub(age);
        let by_clock = || excuses.wrong_clock(idle_since, fenced.completed.seq, too_early);
        let dismissal = fencing.or_else(by_clock);
        let about = About::from(KeyId(0)).between(init.invoked.seq, fenced.completed.seq);
        let about = match dismissal {
            Some(_) => about.between(idle_since, about.missed),
            None => about,
        };
        Some((about.dismissed(dismissal), age))
    }
}
