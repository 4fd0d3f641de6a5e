//! A transaction coordinator, a group coordinator and partitions, all with the shipped rules, and a
//! network that delays every message. Target 0 is the group's partition of the offsets topic.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use broker_base::records::marker::Marker;
use broker_base::seeded_bug::BugSet;
use broker_base::types::{
    LeaderEpoch, ProducerId, ProducerIdAndEpoch, TopicPartition, TransactionNumber,
};
use broker_model::shared::Shared;
use broker_rules::config::transaction::TransactionConfig;
use broker_rules::controller::image::MetadataImage;
use broker_rules::group::offsets::Position;
use broker_rules::txn::Outcome;
use broker_rules::txn::coordinator::{Coordinator, Turn};
use broker_rules::txn::transaction::TransactionVersion::{self, V1, V2};
use bytes::Bytes;
use kafka_protocol::ResponseError::ConcurrentTransactions;

use super::partition::Partition;
use super::producer::{Producer, Request, Step};
use crate::groups::coordinator::{self as group, GROUP, MAX_SIZE, OUTSIDER, TOPIC};

const ID: &str = "id";
const TIMEOUT: Duration = Duration::from_secs(1);

/// Producer ids are replaced every second epoch.
static CONFIG: LazyLock<TransactionConfig> = LazyLock::new(|| TransactionConfig {
    max_producer_epoch: 1,
    ..TransactionConfig::default()
});

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Message {
    Request(Request),
    /// The coordinator's response to the leader of a target.
    Verified(Request, usize, TransactionNumber),
    Marker(usize, Marker),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    Deliver(Message),
    /// The message takes effect, and its sender retries it.
    LoseResponse(Message),
    /// The message is delivered, and a copy stays in the network.
    Duplicate(Message),
    /// The producer aborts with a request in flight.
    Abort,
    TimeOut,
    /// Another producer initializes the transactional id.
    Successor,
    /// Both coordinators are rebuilt from their logs.
    FailOver,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct World {
    coordinator: Shared<Coordinator>,
    log: Shared<BTreeMap<Arc<str>, Bytes>>,
    epoch: LeaderEpoch,
    now: Duration,
    next_producer_id: i64,
    /// The marker that the coordinator is writing, and the targets that have not acknowledged it.
    writing: Option<(Marker, BTreeSet<usize>)>,
    group: Shared<group::Coordinator>,
    partitions: BTreeMap<usize, Shared<Partition>>,
    network: BTreeSet<Message>,
    pub producer: Producer,
    pub faults: usize,
    /// Whether version 1 is exposed to late EndTxn requests, its known flaw.
    pub late_end: bool,
    may_be_fenced: bool,
    marker_refused: bool,
    bugs: BugSet,
}

fn tp(target: usize) -> TopicPartition {
    TopicPartition {
        topic: TOPIC,
        partition: target as i32,
    }
}

impl World {
    pub fn new(
        version: TransactionVersion,
        targets: usize,
        transactions: i64,
        bugs: BugSet,
    ) -> Self {
        let mut world = Self {
            coordinator: Coordinator::default().into(),
            log: BTreeMap::new().into(),
            epoch: LeaderEpoch(0),
            now: Duration::ZERO,
            next_producer_id: 0,
            writing: None,
            group: group::Coordinator::new(1, bugs).into(),
            partitions: (1..targets)
                .map(|at| (at, Partition::new(bugs).into()))
                .collect(),
            network: BTreeSet::new(),
            producer: Producer {
                version,
                targets,
                transactions,
                waiting: None,
                commit_sent: Vec::new(),
                committed: Vec::new(),
                fenced: false,
            },
            faults: 0,
            late_end: false,
            may_be_fenced: false,
            marker_refused: false,
            bugs,
        };
        world.fail_over();
        let identity = world.init(None).unwrap();
        world.producer.start(0, identity);
        world
            .network
            .extend(world.producer.waiting.map(Message::Request));
        world
    }

    fn turn(&self) -> Turn<'static> {
        Turn::new(
            self.now,
            self.now.as_millis() as i64,
            self.epoch,
            &CONFIG,
            self.bugs,
        )
    }

    /// Runs one turn of the coordinator: its records are committed, then its markers are sent.
    fn decide<T>(
        &mut self,
        decide: impl FnOnce(&mut Coordinator, &mut Option<ProducerId>, &Turn) -> T,
    ) -> T {
        let (turn, mut spare) = (self.turn(), Some(ProducerId(self.next_producer_id)));
        let result = decide(&mut self.coordinator, &mut spare, &turn);
        self.next_producer_id += i64::from(spare.is_none());
        for (id, value) in self
            .coordinator
            .take_records(&MetadataImage::default(), &turn)
        {
            self.log.insert(id, value.expect("no id expires here"));
        }
        for decision in self.coordinator.take_decisions() {
            let targets = decision.partitions.iter().map(|it| it.partition as usize);
            let markers = targets
                .clone()
                .map(|at| Message::Marker(at, decision.marker));
            self.network.extend(markers);
            self.writing = Some((decision.marker, targets.collect()));
        }
        result
    }

    fn init(&mut self, expected: Option<ProducerIdAndEpoch>) -> Outcome<ProducerIdAndEpoch> {
        let timeout = TIMEOUT.as_millis() as i32;
        self.decide(|it, spare, turn| it.init_producer_id(ID, timeout, expected, spare, turn))
    }

    fn fail_over(&mut self) {
        (self.epoch, self.writing) = (LeaderEpoch(self.epoch.get() + 1), None);
        let records = self.log.iter().map(|(id, value)| (&**id, value));
        self.coordinator = Coordinator::restore(records, MAX_SIZE, &self.turn())
            .unwrap()
            .into();
        self.decide(|_, _, _| ());
        self.group.fail_over();
    }

    fn state(&self) -> &'static str {
        self.coordinator.get(ID).unwrap().state_name()
    }

    /// The events that need no fault. Without any, the world has settled.
    pub fn steps(&self) -> Vec<Event> {
        let mut steps: Vec<_> = self.network.iter().copied().map(Event::Deliver).collect();
        if steps.is_empty() && self.state() == "Ongoing" {
            steps.push(Event::TimeOut);
        }
        steps
    }

    pub fn possible_faults(&self) -> Vec<Event> {
        let mut faults = vec![Event::Successor, Event::FailOver];
        faults.extend((self.state() == "Ongoing").then_some(Event::TimeOut));
        let step = self.producer.waiting.map(|request| request.step);
        faults.extend(matches!(step, Some(Step::Add(_) | Step::Write(_))).then_some(Event::Abort));
        for message in self.network.iter().copied() {
            let may_be_late = match message {
                Message::Verified(..) => continue,
                Message::Marker(..) => true,
                Message::Request(request) => match request.step {
                    _ if self.producer.version == V2 => true,
                    Step::End(_) => self.late_end,
                    // Offsets have no sequence numbers: a late copy would join the next
                    // transaction.
                    Step::Write(0) => continue,
                    Step::Add(_) | Step::Write(_) | Step::BumpEpoch => true,
                },
            };
            faults.push(Event::LoseResponse(message));
            faults.extend(may_be_late.then_some(Event::Duplicate(message)));
        }
        faults
    }

    pub fn happen(&mut self, event: Event) {
        self.faults += usize::from(!self.steps().contains(&event));
        let before = self.producer.waiting;
        match event {
            Event::Deliver(message) => {
                self.network.remove(&message);
                self.deliver(message, true);
            }
            Event::LoseResponse(message) => self.deliver(message, false),
            Event::Duplicate(message) => self.deliver(message, true),
            Event::Abort => self.producer.abort(before.expect("it is waiting")),
            Event::TimeOut => {
                (self.now, self.may_be_fenced) = (self.now + TIMEOUT, true);
                self.decide(|it, _, turn| it.tick(turn));
            }
            Event::Successor => {
                self.may_be_fenced = true;
                assert!(matches!(
                    self.init(None),
                    Ok(_) | Err(ConcurrentTransactions)
                ));
            }
            Event::FailOver => self.fail_over(),
        }
        if self.producer.waiting != before {
            self.network
                .extend(self.producer.waiting.map(Message::Request));
        }
    }

    fn deliver(&mut self, message: Message, responds: bool) {
        let (request, response) = match message {
            Message::Marker(target, marker) => return self.write_marker(target, &marker, responds),
            Message::Verified(request, target, number) => {
                (request, Some(self.write(request, target, Some(number))))
            }
            Message::Request(request) => (request, self.handle(request)),
        };
        match response.filter(|_| responds && self.producer.waiting == Some(request)) {
            Some(Err(ConcurrentTransactions)) => drop(self.network.insert(message)),
            Some(response) => self.producer.receive(request, response),
            None => {}
        }
    }

    /// Returns `None` if the response waits for a verification.
    fn handle(&mut self, request: Request) -> Option<Outcome<ProducerIdAndEpoch>> {
        let (producer, version) = (request.producer, self.producer.version);
        let add = |world: &mut Self, target| {
            world
                .decide(|it, _, turn| it.add_partitions(ID, producer, &[tp(target)], version, turn))
        };
        Some(match request.step {
            Step::BumpEpoch => self.init(Some(producer)),
            Step::Add(target) => add(self, target).map(|_| producer),
            Step::End(commit) => {
                self.decide(|it, spare, turn| it.end(ID, producer, commit, version, spare, turn))
            }
            Step::Write(target) => {
                let needs_none = self.partitions.get(&target).is_some_and(|it| {
                    it.contains(request.transaction) || !it.state.needs_verification(producer)
                });
                if needs_none {
                    return Some(self.write(request, target, None));
                }
                let verified = match version == V1 {
                    true => self.coordinator.verify(ID, producer, tp(target)),
                    false => add(self, target),
                };
                match verified {
                    Ok(number) => self
                        .network
                        .insert(Message::Verified(request, target, number)),
                    Err(error) => return Some(Err(error)),
                };
                return None;
            }
        })
    }

    fn write(
        &mut self,
        Request {
            transaction,
            producer,
            ..
        }: Request,
        target: usize,
        number: Option<TransactionNumber>,
    ) -> Outcome<ProducerIdAndEpoch> {
        if let Some(partition) = self.partitions.get_mut(&target) {
            return partition
                .append(producer, transaction, number)
                .map(|()| producer);
        }
        let position = Position {
            offset: transaction,
            leader_epoch: -1,
            metadata: String::new(),
        };
        let (offsets, verified) = (
            vec![(("t".to_owned(), 0), position)],
            (producer.id, number.unwrap()),
        );
        let (outcomes, _) = self.group.decide(|groups, turn| {
            groups.commit_in_transaction(GROUP, OUTSIDER, verified, offsets, turn)
        });
        outcomes[0].map(|()| producer)
    }

    fn write_marker(&mut self, target: usize, marker: &Marker, responds: bool) {
        match self.partitions.get_mut(&target) {
            Some(partition) => self.marker_refused |= partition.append_marker(marker).is_err(),
            None => drop(self.group.decide(|groups, turn| {
                groups.end_transaction(
                    marker.producer.id,
                    marker.number.unwrap(),
                    marker.committed,
                    turn,
                );
            })),
        }
        let writing = self
            .writing
            .as_mut()
            .filter(|(it, _)| responds && it == marker);
        if writing.is_some_and(|(_, left)| left.remove(&target) && left.is_empty()) {
            self.writing = None;
            self.decide(|it, _, turn| it.markers_written(ID, marker, turn));
        }
    }

    /// The first promise that is broken.
    pub fn violation(&self) -> Option<&'static str> {
        let visible: Vec<_> = self.partitions.values().map(|it| it.visible()).collect();
        let offset = self.group.offsets().get(&0).copied();
        let mut seen = visible.iter().flatten().chain(&offset);
        if seen.any(|it| !self.producer.commit_sent.contains(it)) {
            return Some("aborted read");
        }
        if self.producer.fenced && !self.may_be_fenced {
            return Some("wrongly fenced");
        }
        if self.marker_refused || self.state().starts_with("Prepare") && self.writing.is_none() {
            return Some("never completes");
        }
        if self.steps().is_empty() {
            self.after_settling(&visible, offset)
        } else {
            None
        }
    }

    fn after_settling(
        &self,
        visible: &[BTreeSet<i64>],
        offset: Option<i64>,
    ) -> Option<&'static str> {
        let is_open = |it: &Shared<Partition>| it.state.first_unstable_offset().is_some();
        if self.partitions.values().any(is_open)
            || self.group.groups.is_unstable(GROUP, &("t".to_owned(), 0))
        {
            return Some("hanging transaction");
        }
        if visible.iter().any(|it| *it != visible[0]) || visible[0].last() != offset.as_ref() {
            return Some("torn transaction");
        }
        let is_lost = |it| !visible[0].contains(it);
        self.producer
            .committed
            .iter()
            .any(is_lost)
            .then_some("lost transaction")
    }
}
