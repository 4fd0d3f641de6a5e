//! The error codes that end a standard client, and what may justify each of them.
//!
//! A code is *fatal* if Kafka's Java client or librdkafka stops for it, or passes it to the
//! application as a non-retriable error. [`TABLE`] has a row for every code of every
//! API that the workloads use. Clients consult it to learn what they must record, and the anomaly
//! `fatal-error` looks for the causes that it names.

mod codes;
mod table;

pub use codes::{kafka_name, kafka_names};
pub use table::TABLE;

/// The observation that a response of the `api` had the error `code`.
pub const ERROR_RESPONSE: &str = "error-response";

macro_rules! apis {
    ($($name:ident),*) => {
        /// An API that the workloads use.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Api {
            $(#[doc = concat!("The API ", stringify!($name), ".")] $name,)*
        }

        impl Api {
            /// All of them.
            pub const ALL: &[Api] = &[$(Api::$name,)*];

            /// Kafka's name of it.
            pub fn name(self) -> &'static str {
                match self {
                    $(Api::$name => stringify!($name),)*
                }
            }
        }
    };
}

apis! {
    Produce, Fetch, ListOffsets, OffsetForLeaderEpoch, Metadata, FindCoordinator,
    InitProducerId, AddPartitionsToTxn, AddOffsetsToTxn, TxnOffsetCommit, EndTxn,
    JoinGroup, SyncGroup, Heartbeat, LeaveGroup, ConsumerGroupHeartbeat, OffsetCommit, OffsetFetch
}

impl Api {
    /// Looks up an API by Kafka's name.
    pub fn named(name: &str) -> Option<Api> {
        Api::ALL.iter().copied().find(|api| api.name() == name)
    }

    /// How a history is judged in which a response of this API had that code.
    pub fn judgement(self, code: &str) -> Judgement {
        let mut rows = TABLE.iter();
        let row = rows.find(|row| row.apis.contains(&self) && row.codes.contains(code));
        row.map_or(Judgement::NotFatal, |row| row.judgement)
    }
}

/// One row of the table. Of the rows that match a response, the first applies.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Row {
    /// The APIs of the response.
    pub apis: &'static [Api],
    /// Its error codes.
    pub codes: Codes,
    /// What the standard clients do, and where in their sources.
    pub clients: &'static str,
    /// What the checker does.
    pub judgement: Judgement,
}

/// A set of error codes.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Codes {
    /// Those with these names.
    Named(&'static [&'static str]),
    /// Those that the protocol guide calls retriable.
    Retriable,
    /// Every code, including those that Kafka does not define.
    Any,
}

impl Codes {
    fn contains(self, code: &str) -> bool {
        match self {
            Self::Named(names) => names.contains(&code),
            Self::Retriable => codes::is_retriable(code),
            Self::Any => true,
        }
    }
}

/// What the checker does about an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Judgement {
    /// Nothing, because clients recover from it by themselves.
    NotFatal,
    /// It is a `fatal-error`, unless a fault injected it or the history shows one of these causes.
    Needs(&'static [Cause]),
    /// The anomaly of this name judges it.
    LeftTo(&'static str),
    /// No history can decide, for this reason.
    Undecidable(&'static str),
}

/// Something in a history after which a correct broker may return a fatal error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The producer had a successor, or its transaction timed out.
    Fencing,
    /// An EndTxn request of an earlier transaction was in transit.
    LateEndTxn,
    /// The coordinator never learnt of the transaction.
    UnopenedTransaction,
    /// The producer's own abort overtook the request.
    OwnAbort,
    /// The producer id had a later epoch.
    LaterEpoch,
    /// Another member had the same `group.instance.id`.
    RivalInstance,
    /// A fault held back a request.
    DelayedRequest,
    /// A fault moved a leader or a coordinator.
    Failover,
    /// A coordinator lost its state in a way that the profile accepts.
    LostState,
    /// A disk failed, or was damaged.
    BrokenDisk,
    /// A clock was wrong.
    WrongClock,
    /// The topic limits the timestamps of records.
    TimestampLimit,
    /// Records may have been deleted or compacted.
    RemovedRecords,
    /// The topic demands record keys.
    CompactedTopic,
    /// A topic was deleted, or its settings were changed.
    ChangedTopic,
    /// The cluster may never have accepted this request.
    NoEarlierSuccess,
}

impl Cause {
    /// A noun phrase for it.
    pub fn phrase(self) -> &'static str {
        match self {
            Self::Fencing => "a successor or a timeout",
            Self::LateEndTxn => "a late EndTxn",
            Self::UnopenedTransaction => "an unopened transaction",
            Self::OwnAbort => "its own abort",
            Self::LaterEpoch => "a later producer epoch",
            Self::RivalInstance => "a second member with its instance id",
            Self::DelayedRequest => "a delayed request",
            Self::Failover => "a failover",
            Self::LostState => "an excused loss of state",
            Self::BrokenDisk => "a broken disk",
            Self::WrongClock => "a wrong clock",
            Self::TimestampLimit => "a limit on timestamps",
            Self::RemovedRecords => "removed records",
            Self::CompactedTopic => "a compacted topic",
            Self::ChangedTopic => "a changed topic",
            Self::NoEarlierSuccess => "a request that never succeeded",
        }
    }

    /// What the history must show, and the rule of Kafka from which that follows.
    pub fn condition(self) -> &'static str {
        match self {
            Self::Fencing => {
                "The producer may have been [fenced](excuses.md#fencing), also by a wrong clock. \
                 The coordinator has then aborted its transaction (`TransactionCoordinator`; \
                 KAFKA-20785). A history that `wrongly-fenced` cannot check counts too."
            }
            Self::LateEndTxn => {
                "The transaction version is below 2, and an earlier transaction of the same \
                 producer epoch left an EndTxn request [in transit](excuses.md#requests-in-transit)\
                 , which may have ended this one (KAFKA-17754). A transaction's own retry does not \
                 count."
            }
            Self::UnopenedTransaction => {
                "The transaction version is below 2, no message of the transaction was \
                 acknowledged, and it was aborted with sends in flight, or had another error, a \
                 request without a response, or a recent fault, or its client does not reveal its \
                 requests. The coordinator refuses to abort a transaction to which nothing was \
                 added (`TransactionCoordinator.endTransactionWithTV1`)."
            }
            Self::OwnAbort => {
                "The client aborted the transaction on purpose, so its EndTxn request may have \
                 overtaken its records (KIP-890)."
            }
            Self::LaterEpoch => {
                "A send with the same producer id and a higher epoch had begun, or the process had \
                 bumped its epoch (`ProducerAppendInfo.checkProducerEpoch`)."
            }
            Self::RivalInstance => {
                "Another process with the same `group` and `instance` was active since this member \
                 began, or a fault hit a client meanwhile (KIP-345). An error whose member the \
                 history does not name counts too."
            }
            Self::DelayedRequest => {
                "A recent fault hit the network or requests, or paused or slowed a broker. A \
                 static member's own late JoinGroup request replaces that member."
            }
            Self::Failover => {
                "A recent fault hit a broker, other than by its clock. A new coordinator has to \
                 load its state, and lacks what its predecessor had not stored. A deposed \
                 coordinator responds from old state."
            }
            Self::LostState => {
                "The profile [excuses](excuses.md#only-copy) the loss of a coordinator's state, \
                 and the history has a reason for that."
            }
            Self::BrokenDisk => {
                "An earlier fault made a disk fail or damaged its data, or the effect of a \
                 recent fault is unknown."
            }
            Self::WrongClock => "A recent fault changed the clock of a broker or a client.",
            Self::TimestampLimit => {
                "The settings name one of the limits `message.timestamp.*.max.ms` (`LogValidator`)."
            }
            Self::RemovedRecords => {
                "The settings let records expire or be compacted, or a client asked to delete \
                 some. Before KIP-360, a leader forgot a producer together with its last record."
            }
            Self::CompactedTopic => {
                "`cleanup.policy` includes `compact`, so a record needs a key (`LogValidator`)."
            }
            Self::ChangedTopic => "A `change-topic` operation had begun, and did not fail.",
            Self::NoEarlierSuccess => {
                "The process had not yet completed such an operation, or a send to one of its \
                 partitions. The cluster may then refuse it by an ACL or a setting that the \
                 history does not show."
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_api_has_a_row_for_a_code_that_kafka_does_not_define() {
        for api in Api::ALL {
            let is_default = |row: &Row| row.apis.contains(api) && row.codes.contains("ERROR_999");
            assert!(TABLE.iter().any(is_default), "{api:?}");
        }
    }

    #[test]
    fn every_named_code_is_kafkas_and_no_earlier_row_hides_it() {
        for row in TABLE {
            let Codes::Named(codes) = row.codes else {
                continue;
            };
            for code in codes {
                assert_eq!(kafka_name(code), Some(*code));
                let applies = |api: &Api| api.judgement(code) == row.judgement;
                assert!(row.apis.iter().any(applies), "{code}");
            }
        }
    }
}
