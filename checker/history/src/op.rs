//! Operations, each an invocation with its completion, as compact records.
//!
//! Invariants: operations are in order of completion (those that never completed come last, in
//! order of invocation); `invoked.seq <= completed.seq`; `seq` is the event's position in the file,
//! which *is* real-time order once the reader has sorted the events and backdated invocations that
//! tie. From then on, only `seq` decides order.

use std::fmt;

use serde_json::Value as Json;

use crate::key::KeyId;
use crate::random_reads::{FETCH_AT, OFFSET_FOR_EPOCH, OFFSET_FOR_TIME};
use crate::value::Value;

/// An operation's number within its history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OpId(pub u32);

impl OpId {
    /// For indexing tables by operation.
    #[inline]
    pub fn at(self) -> usize {
        self.0 as usize
    }
}

/// An operation's outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// It happened.
    Ok,
    /// It definitely did not happen.
    Fail,
    /// Indeterminate: it may have happened, or may happen later.
    Info,
    /// No completion was recorded: the history was cut off, or holds only the invocation. Like
    /// [`Outcome::Info`], but there is no completion to point at.
    Open,
}

/// What an operation does. Histories may hold others: see [`Function::Other`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Function {
    /// One batch of one producer.
    Send,
    /// One poll of one consumer.
    Poll,
    /// Sends and polls as one transaction (of list-append too).
    Txn,
    /// The consumer assigns itself these keys manually.
    Assign,
    /// The consumer subscribes to these keys, as a member of its group.
    Subscribe,
    /// A group's offsets were committed.
    CommitOffsets,
    /// A group's committed offsets were read.
    FetchOffsets,
    /// A topic is created, deleted or reconfigured.
    ChangeTopic,
    /// One broker's view of a topic.
    InspectTopic,
    /// The run's settings.
    Config,
    /// The run enters a phase.
    Phase,
    /// One full read of ranges of offsets.
    Drain,
    /// The contents of one replica's log.
    Audit,
    /// The log start offset, LSO and high watermark that one broker reported.
    ListOffsets,
    /// A request to delete the records of a key: see [`crate::deletion`].
    DeleteRecords,
    /// One Fetch request: see [`crate::random_reads`], also for the next two.
    FetchAt,
    /// One ListOffsets request for a timestamp.
    OffsetForTime,
    /// One OffsetForLeaderEpoch request.
    OffsetForEpoch,
    /// The client was discarded.
    Crash,
    /// A step of a fault.
    Nemesis,
    /// Anything else. Observations are kept; the rest is only counted.
    Other,
}

impl Function {
    /// Send, poll or txn: the operations that carry messages.
    #[inline]
    pub fn is_data(self) -> bool {
        matches!(self, Function::Send | Function::Poll | Function::Txn)
    }

    /// Whether its value is kept as it was written: see [`crate::History::observations`].
    pub(crate) fn keeps_value(self) -> bool {
        use Function::{DeleteRecords, FetchAt, OffsetForEpoch, OffsetForTime, Other};
        matches!(
            self,
            DeleteRecords | FetchAt | OffsetForTime | OffsetForEpoch | Other
        )
    }

    /// The role of a client that calls this function: `producer`, `consumer`, or `client` if it
    /// could be either.
    pub fn role(self) -> &'static str {
        Function::role_of(self.name())
    }

    /// Like [`Function::role`], for a function's name in a history.
    pub fn role_of(name: &str) -> &'static str {
        match name {
            "send" => "producer",
            "poll" | "assign" | "subscribe" | "commit-offsets" | "fetch-offsets" | "drain" => {
                "consumer"
            }
            _ => "client",
        }
    }

    /// The function's name in a history.
    pub const fn name(self) -> &'static str {
        match self {
            Function::Send => "send",
            Function::Poll => "poll",
            Function::Txn => "txn",
            Function::Assign => "assign",
            Function::Subscribe => "subscribe",
            Function::CommitOffsets => "commit-offsets",
            Function::FetchOffsets => "fetch-offsets",
            Function::ChangeTopic => "change-topic",
            Function::InspectTopic => "inspect-topic",
            Function::Config => "config",
            Function::Phase => "phase",
            Function::Drain => "drain",
            Function::Audit => "audit",
            Function::ListOffsets => "list-offsets",
            Function::DeleteRecords => "delete-records",
            Function::FetchAt => FETCH_AT,
            Function::OffsetForTime => OFFSET_FOR_TIME,
            Function::OffsetForEpoch => OFFSET_FOR_EPOCH,
            Function::Crash => "crash",
            Function::Nemesis => "nemesis",
            Function::Other => "other",
        }
    }
}

/// A moment in the history. Packed, because every operation has two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(C, packed(4))]
pub struct Moment {
    /// Position of the event in the history; compare these for real-time order.
    pub seq: u32,
    /// Nanoseconds since the run began; -1 if not recorded.
    pub time: i64,
}

impl Moment {
    /// The completion of an operation that has none: after everything.
    pub const NEVER: Moment = Moment {
        seq: u32::MAX,
        time: -1,
    };

    /// Its time, if that is recorded.
    pub fn ns(self) -> Option<i64> {
        (self.time >= 0).then_some(self.time)
    }
}

/// The process that executed an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Process {
    /// A logical single-threaded client.
    Client(i64),
    /// The nemesis, which injects faults.
    Nemesis,
    /// The offset sampler, which also records facts about the run.
    Sampler,
    /// `process` was null, absent, or something else.
    Unknown,
}

impl Process {
    /// The process as it is written in events.
    pub fn json(self) -> Json {
        match self {
            Process::Client(number) => Json::from(number),
            Process::Nemesis => Json::from("nemesis"),
            Process::Sampler => Json::from("sampler"),
            Process::Unknown => Json::Null,
        }
    }
}

impl Process {
    /// The name for readers, with the role that the operation shows: `producer 3`, `consumer 15`,
    /// or else `client 3`.
    pub fn name_in(self, function: Function) -> String {
        match self {
            Process::Client(number) => format!("{} {number}", function.role()),
            Process::Nemesis | Process::Sampler | Process::Unknown => self.to_string(),
        }
    }
}

/// The form in JSON output, which scripts parse. Prose uses [`Process::name_in`].
impl fmt::Display for Process {
    #[inline]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Process::Client(number) => write!(f, "process {number}"),
            Process::Nemesis => f.write_str("nemesis"),
            Process::Sampler => f.write_str("sampler"),
            Process::Unknown => f.write_str("a client"),
        }
    }
}

/// A process's number within its history (dense).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProcessId(pub u32);

impl ProcessId {
    /// For indexing tables by process.
    #[inline]
    pub fn at(self) -> usize {
        self.0 as usize
    }
}

/// One operation.
#[derive(Clone, Copy, Debug)]
pub struct Op {
    /// `index` of the completion as the history writes it (of the invocation, while open); the
    /// position where the history has none. Reports name operations by it.
    pub index: i64,
    /// When it was invoked. Equal to `completed` where the history has no invocation.
    pub invoked: Moment,
    /// When it completed; [`Moment::NEVER`] while open.
    pub completed: Moment,
    /// The process that executed it.
    pub process: ProcessId,
    /// Its outcome.
    pub outcome: Outcome,
    /// Its function.
    pub function: Function,
    /// It is atomic: a `txn`, or a `send` of a transactional producer.
    pub transactional: bool,
    /// It completed ok, but one of its polls does not record its result, which may be anything.
    pub untold: bool,
    pub(crate) runs: (u32, u32),
    #[doc(hidden)]
    pub detail: u32,
}

impl Op {
    /// Whether this operation completed before the other was invoked: the only order that real time
    /// proves.
    #[inline]
    pub fn precedes(&self, other: &Op) -> bool {
        self.completed.seq < other.invoked.seq
    }
}

/// The kind of records in a [`Run`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RunKind {
    /// Messages sent; each record is a micro-op of its own.
    Send,
    /// Messages that one poll micro-op returned for one key; may be empty.
    Poll,
    /// A key that an assign or subscribe names; holds no records.
    Assign,
    /// list-append: one appended element.
    Append,
    /// list-append: the elements of one read.
    Read,
    /// list-append: a read whose result is not known; holds no records.
    ReadUnknown,
}

impl RunKind {
    /// Whether it is an append to a list, or a read of one.
    #[inline]
    pub fn is_of_lists(self) -> bool {
        matches!(self, RunKind::Append | RunKind::Read | RunKind::ReadUnknown)
    }
}

/// Consecutive records of one key and kind within one operation.
#[derive(Clone, Copy, Debug)]
pub struct Run {
    /// Their kind.
    pub kind: RunKind,
    micro_op: [u8; 3],
    /// Their key.
    pub key: KeyId,
    #[doc(hidden)]
    pub start: u32,
    #[doc(hidden)]
    pub len: u32,
}

// Histories have tens of millions of runs.
const _: () = assert!(size_of::<Run>() == 16 && size_of::<Op>() == 56);

impl Run {
    /// Micro-op positions saturate at this value.
    const MICRO_OP_MAX: u32 = (1 << 24) - 1;

    /// `len` records from `start` on.
    pub(crate) fn new(kind: RunKind, key: KeyId, micro_op: u32, start: u32, len: u32) -> Run {
        let [a, b, c, _] = micro_op.min(Run::MICRO_OP_MAX).to_le_bytes();
        Run {
            kind,
            micro_op: [a, b, c],
            key,
            start,
            len,
        }
    }

    /// The position among the operation's micro-ops (of the first record, for sends), saturating at
    /// 16,777,215.
    #[inline]
    pub fn micro_op(&self) -> u32 {
        let [a, b, c] = self.micro_op;
        u32::from_le_bytes([a, b, c, 0])
    }
}

/// One message at one offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    /// Its offset; [`Record::NO_OFFSET`] where it is not known.
    pub offset: i64,
    /// Its value; [`Value::NULL`] where the payload could not be read.
    pub value: Value,
}

impl Record {
    /// The offset of a message whose offset is not known.
    pub const NO_OFFSET: i64 = i64::MIN;

    /// The offset, where it is known.
    #[inline]
    pub fn offset(self) -> Option<i64> {
        (self.offset != Record::NO_OFFSET).then_some(self.offset)
    }
}
