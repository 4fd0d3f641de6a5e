//! What a check states about a finding, so that [`rule`](super::rule) can look for its reason.

use checker_history::{KeyId, OpId, Value};

use super::{Reason, Ruling};
use crate::evidence::survivors::{Acknowledgement, LossEvidence};
use crate::facts::late_end_txn::Victim;

/// What a broker must have lost for a finding to come about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lost {
    /// The end of a log, as a truncation removes it.
    Tail,
    /// A record that was polled, and whose offset stayed empty. It may have been the end of a log
    /// that was truncated, and never grew again.
    PolledHole,
    /// No truncation explains it: a record was changed, or left a hole.
    Middle,
    /// What a coordinator stores.
    CoordinatorState,
    /// No loss explains it.
    Nothing,
}

/// What the history shows for a claim, apart from losses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Grounds {
    None,
    /// It is no anomaly under any profile, or cannot be judged under any.
    Dismissed(Ruling),
    /// It counts if the profile accepts it.
    Reason(Reason),
    /// The same, if this transaction gets a late EndTxn request of its own.
    Contested(Reason, Victim),
}

/// The partition, the span of events and the message that a reason must fit.
#[derive(Clone, Copy, Debug)]
pub struct Claim {
    pub key: KeyId,
    pub(crate) lost: Lost,
    pub(crate) grounds: Grounds,
    /// The event at which the write that it concerns began; 0 if that is not known.
    pub(crate) sent: u32,
    /// The event by which it showed; `u32::MAX` if that is not known.
    pub(crate) missed: u32,
    /// The event by which the missing message was stored; `u32::MAX` if there is none.
    pub(crate) stored: u32,
    /// An ok poll had returned the missing message.
    pub(crate) was_read: bool,
    /// A transaction sent it.
    pub(crate) transactional: bool,
    /// It is a cycle of reads alone, which the consumers' isolation level does not explain.
    pub(crate) is_cycle_of_reads: bool,
    /// The offset of the record that it concerns.
    pub(crate) offset: Option<i64>,
    /// The message that it concerns.
    pub(crate) value: Option<Value>,
    /// The operation that sent that message.
    pub(crate) writer: Option<OpId>,
    /// Who acknowledged that message at that offset.
    pub(crate) acknowledgement: Option<Acknowledgement>,
    /// What the rest of the log shows about the loss of that message.
    pub(crate) loss: LossEvidence,
}

impl Claim {
    pub(crate) fn of_message(key: KeyId, was_read: bool) -> Claim {
        Claim {
            was_read,
            ..Claim::from(key)
        }
    }

    /// About a group's offset of that partition, or about a transaction that wrote to it.
    pub(crate) fn of_coordinator(key: KeyId) -> Claim {
        Claim::from(key).losing(Lost::CoordinatorState)
    }

    /// About something that concerns no partition, and that no loss explains.
    pub(crate) fn of_run() -> Claim {
        Claim::from(KeyId(0)).losing(Lost::Nothing)
    }

    pub(crate) fn losing(self, lost: Lost) -> Claim {
        Claim { lost, ..self }
    }

    pub(crate) fn stored(self, stored: u32) -> Claim {
        Claim { stored, ..self }
    }

    pub(crate) fn missed(self, missed: u32) -> Claim {
        Claim { missed, ..self }
    }

    /// Sets the events between which the cause must lie.
    pub(crate) fn between(self, sent: u32, missed: u32) -> Claim {
        Claim {
            sent,
            missed,
            ..self
        }
    }

    pub(crate) fn at(self, offset: i64) -> Claim {
        let offset = Some(offset);
        Claim { offset, ..self }
    }

    pub(crate) fn transactional(self, transactional: bool) -> Claim {
        Claim {
            transactional,
            ..self
        }
    }

    pub(crate) fn on(self, grounds: Grounds) -> Claim {
        Claim { grounds, ..self }
    }

    pub(crate) fn because(self, reason: Reason) -> Claim {
        self.on(Grounds::Reason(reason))
    }

    /// Without a ruling, the claim keeps its grounds.
    pub(crate) fn dismissed(self, ruling: Option<Ruling>) -> Claim {
        self.on(ruling.map_or(self.grounds, Grounds::Dismissed))
    }

    /// The ruling that no profile can change.
    #[inline]
    pub(crate) fn dismissal(&self) -> Option<Ruling> {
        match self.grounds {
            Grounds::Dismissed(ruling) => Some(ruling),
            _ => None,
        }
    }

    /// The reason that a profile may accept.
    pub(crate) fn reason(&self) -> Option<Reason> {
        match self.grounds {
            Grounds::Reason(reason) | Grounds::Contested(reason, _) => Some(reason),
            Grounds::None | Grounds::Dismissed(_) => None,
        }
    }

    pub(crate) fn victim(&self) -> Option<Victim> {
        match self.grounds {
            Grounds::Contested(_, victim) => Some(victim),
            _ => None,
        }
    }

    pub(crate) fn has_grounds(&self) -> bool {
        self.grounds != Grounds::None
    }
}

impl From<KeyId> for Claim {
    fn from(key: KeyId) -> Claim {
        Claim {
            key,
            lost: Lost::Tail,
            grounds: Grounds::None,
            sent: 0,
            missed: u32::MAX,
            stored: u32::MAX,
            was_read: false,
            transactional: false,
            is_cycle_of_reads: false,
            offset: None,
            value: None,
            writer: None,
            acknowledgement: None,
            loss: LossEvidence::default(),
        }
    }
}
