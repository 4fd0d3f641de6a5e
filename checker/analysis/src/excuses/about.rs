//! What a check tells about a finding, so that it can be ruled on.

use checker_history::{KeyId, OpId, Value};

use super::{Reason, Ruling};
use crate::evidence::survivors::{Acknowledgement, LossEvidence};
use crate::facts::late_end_txn::Victim;

/// The properties of a finding on which its ruling depends.
#[derive(Clone, Copy, Debug)]
pub struct About {
    /// The key.
    pub key: KeyId,
    /// For missing messages: an ok poll had returned it before.
    pub was_read: bool,
    /// The type's usual excuse is known not to apply: a consumer's position moved without a
    /// rebalance, a cycle has no ww edge, a lost message left a hole, no EndTxn request can have
    /// been late, or a broker neither crashed nor was replaced.
    pub inexcusable: bool,
    /// A transaction sent it.
    pub transactional: bool,
    /// The event at which the write that it concerns began; 0 if that is not known.
    pub sent: u32,
    /// The event by which it showed; `u32::MAX` if that is not known.
    pub missed: u32,
    /// The event by which the missing message was stored; `u32::MAX` if there is none.
    pub stored: u32,
    /// No broker could deduplicate a retry of the message.
    pub renewed: bool,
    /// No truncation of a log explains it: a record was changed, or left a hole.
    pub(crate) is_beyond_truncation: bool,
    /// No retry explains it, even if the producer was not idempotent.
    pub(crate) is_beyond_retry: bool,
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
    /// The ruling, if it is no anomaly under any profile, or cannot be judged under any.
    pub(crate) dismissal: Option<Ruling>,
    /// A reason that counts if the profile accepts it.
    pub(crate) candidate: Option<Reason>,
    /// That reason holds only if this transaction gets a late EndTxn request of its own.
    pub(crate) victim: Option<Victim>,
}

impl About {
    /// Describes a missing message.
    pub fn message(key: KeyId, was_read: bool) -> About {
        About {
            was_read,
            ..About::from(key)
        }
    }

    /// Sets the event by which the message was stored.
    pub fn stored(self, stored: u32) -> About {
        About { stored, ..self }
    }

    pub(crate) fn missed(self, missed: u32) -> About {
        About { missed, ..self }
    }

    /// Sets the events between which the cause must lie.
    pub(crate) fn between(self, sent: u32, missed: u32) -> About {
        About {
            sent,
            missed,
            ..self
        }
    }

    pub(crate) fn at(self, offset: i64) -> About {
        let offset = Some(offset);
        About { offset, ..self }
    }

    pub(crate) fn dismissed(self, dismissal: Option<Ruling>) -> About {
        About { dismissal, ..self }
    }

    pub(crate) fn because(self, reason: Reason) -> About {
        let candidate = Some(reason);
        About { candidate, ..self }
    }

    pub(crate) fn without_retry(self) -> About {
        About {
            is_beyond_retry: true,
            ..self
        }
    }

    /// Sets whether the usual excuse is known not to apply.
    pub(crate) fn inexcusable(self, inexcusable: bool) -> About {
        About {
            inexcusable,
            ..self
        }
    }

    /// Sets whether a transaction sent the message.
    pub fn transactional(self, transactional: bool) -> About {
        About {
            transactional,
            ..self
        }
    }
}

impl From<KeyId> for About {
    fn from(key: KeyId) -> About {
        About {
            key,
            was_read: false,
            inexcusable: false,
            transactional: false,
            sent: 0,
            missed: u32::MAX,
            stored: u32::MAX,
            renewed: false,
            is_beyond_truncation: false,
            is_beyond_retry: false,
            offset: None,
            value: None,
            writer: None,
            acknowledgement: None,
            loss: LossEvidence::default(),
            dismissal: None,
            candidate: None,
            victim: None,
        }
    }
}
