//! A state of the whole cluster, the actions that change it, and their bounds.

use broker_base::types::{BrokerEpoch, BrokerId, Durability, LeaderEpoch, Offset};
use broker_rules::replication::follower::FetchAnswer;
use broker_rules::replication::isr::{AlterReply, Proposal};
use broker_rules::replication::leader::FollowerFetch;

use crate::controller::{Controller, Image};
use crate::ghost::Ghost;
use crate::replica::{Record, Replica};
use crate::shared::Shared;

/// The bounds of the state space.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// Records that clients send.
    pub records: u8,
    /// Leader epochs.
    pub epochs: i32,
    /// Committed changes of the partition (partition epochs after the first).
    pub changes: i32,
    /// Broker sessions that may expire.
    pub fences: u8,
    /// Fetches whose request or response may be delayed in the network.
    pub delayed: u8,
    /// Controller responses that may be lost.
    pub lost_replies: u8,
    /// Crashes with restart. A broker keeps its whole log in fsync mode, and any prefix of it in
    /// replicated mode.
    pub crashes: u8,
    /// Controller failovers while proposals are in flight.
    pub failovers: u8,
    /// Leader changes without an ISR change.
    pub moves: u8,
    /// Reassignments and cancellations. With any, the third broker begins without a replica.
    pub reassignments: u8,
    /// The third broker begins outside of the ISR.
    pub third_outside: bool,
    /// Brokers learn of a metadata change at any later time, instead of at once.
    pub late_images: bool,
    /// Clients fall back to acks=1 when acks=all is rejected.
    pub acks_one: bool,
    /// When a record counts as held.
    pub durability: Durability,
}

impl Bounds {
    pub const SMALL: Bounds = Bounds {
        records: 1,
        epochs: 2,
        changes: 2,
        fences: 0,
        delayed: 0,
        lost_replies: 0,
        crashes: 0,
        failovers: 0,
        moves: 9,
        reassignments: 0,
        third_outside: false,
        late_images: true,
        acks_one: false,
        durability: Durability::Fsync,
    };

    /// One reassignment from start to end, which takes two leader epochs and three changes.
    pub const REASSIGNMENT: Bounds = Bounds {
        epochs: 3,
        changes: 3,
        moves: 0,
        reassignments: 1,
        ..Self::SMALL
    };
}

/// A message in flight.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Message {
    Fetch {
        to: BrokerId,
        fetch: FollowerFetch,
    },
    Answer {
        to: BrokerId,
        answer: FetchAnswer,
        records: Vec<Record>,
    },
    Alter {
        from: BrokerId,
        epoch: BrokerEpoch,
        proposal: Proposal,
    },
    Altered {
        to: BrokerId,
        proposal: Proposal,
        reply: AlterReply,
    },
}

/// A producer that waits for acks=all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Waiter {
    pub at: BrokerId,
    pub epoch: LeaderEpoch,
    pub offset: Offset,
    pub record: Record,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    pub replicas: [Shared<Replica>; 3],
    pub controller: Shared<Controller>,
    /// Every image that the controller has committed.
    pub images: Vec<Shared<Image>>,
    pub network: Vec<Message>,
    pub waiters: Vec<Waiter>,
    pub sent: u8,
    pub lost: u8,
    pub fenced: u8,
    pub delayed: u8,
    pub crashed: u8,
    pub failed_over: u8,
    pub moved: u8,
    pub reassigned: u8,
    pub ghost: Shared<Ghost>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    Produce(BrokerId),
    /// A follower's fetch and its response, in one step.
    Fetch(BrokerId),
    /// A follower's fetch whose request stays in flight.
    DelayFetch(BrokerId),
    /// A follower's fetch whose response stays in flight.
    DelayAnswer(BrokerId),
    Deliver(Message),
    LoseReply(Message),
    Tick(BrokerId),
    Adopt(BrokerId),
    Fence(BrokerId),
    Unfence(BrokerId),
    MoveLeader(BrokerId),
    /// Starts a reassignment to these brokers, or cancels one.
    Reassign(Option<&'static [i32]>),
    /// The process crashes and restarts with this many records.
    Crash(BrokerId, usize),
    /// Another broker becomes the controller. Pending proposals get an unknown outcome, and may
    /// still be committed.
    Failover,
}

pub fn slot(id: BrokerId) -> usize {
    usize::try_from(id.get() - 1).expect("brokers are numbered from 1")
}
