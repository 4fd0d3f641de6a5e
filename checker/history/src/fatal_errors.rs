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

macro_rules! causes {
    ($($name:ident = $phrase:literal,)*) => {
        /// Something in a history after which a correct broker may return a fatal error. Each is an
        /// excuse, whose definition says what the history must show.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Cause {
            $(#[doc = $phrase] $name,)*
        }

        impl Cause {
            /// A noun phrase for it.
            pub fn phrase(self) -> &'static str {
                match self {
                    $(Self::$name => $phrase,)*
                }
            }
        }
    };
}

causes! {
    Injection = "an injection by a fault",
    Fencing = "a successor or a timeout",
    LateEndTxn = "a late EndTxn",
    UnopenedTransaction = "an unopened transaction",
    OwnAbort = "its own abort",
    LaterEpoch = "a later producer epoch",
    RivalInstance = "a second member with its instance id",
    DelayedRequest = "a delayed request",
    Failover = "a failover",
    LostState = "an excused loss of state",
    BrokenDisk = "a broken disk",
    WrongClock = "a wrong clock",
    TimestampLimit = "a limit on timestamps",
    RemovedRecords = "removed records",
    ExpiredProducer = "an expired producer id",
    CompactedTopic = "a record without a key on a compacted topic",
    ChangedTopic = "a changed topic",
    NoEarlierSuccess = "a request that never succeeded",
    NewerRequest = "a request that librdkafka does not send",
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
