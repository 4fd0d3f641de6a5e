//! Simulated producers and consumers. Each is sequential, and all run concurrently.

use std::collections::VecDeque;
use std::io::{self, Write};

use rand::Rng;

use crate::damage::{damage, swap_two_sends};
use crate::partition::State;
use crate::record::{MicroOp, Outcome, Polled, Recorder};
use crate::{Injection, Plan, World, tick};

/// The state of a client's current operation.
#[derive(Debug)]
enum Stage {
    Nothing,
    /// Invoked, but not yet in effect.
    Invoked(Outcome),
    /// In effect, and waiting for its messages to be committed.
    Effected(Outcome),
    /// A transaction whose records are in the log, not yet decided.
    Undecided(Outcome),
}

/// One producer or consumer.
#[derive(Debug)]
struct Client {
    process: u64,
    consumer: bool,
    stage: Stage,
    /// The current operation's micro-ops, with the results so far.
    mops: Vec<MicroOp>,
    transactional: bool,
    assigned: Vec<u32>,
    positions: Vec<i64>,
    saved: Vec<i64>,
    /// The last record read of each partition since it was assigned.
    last: Vec<Option<(i64, i64)>>,
}

impl Client {
    fn function(&self) -> &'static str {
        match (self.transactional, self.mops.first()) {
            (true, _) => "txn",
            (false, Some(MicroOp::Send(..))) => "send",
            (false, _) => "poll",
        }
    }
}

/// A message that its producer has given up on, and which may yet be written.
#[derive(Debug)]
struct Late {
    partition: u32,
    value: i64,
}

/// All clients.
#[derive(Debug)]
pub struct Clients {
    plan: Plan,
    clients: Vec<Client>,
    late: VecDeque<Late>,
    /// By partition: where a newly assigned consumer resumes, like a group's committed offsets.
    group: Vec<i64>,
    /// By partition: the highest offset polled.
    polled: Vec<i64>,
    next_process: u64,
    /// The number of operations invoked.
    pub started: u64,
}

impl Clients {
    /// Two thirds of the clients produce and one third consume. In transactions every client does
    /// both.
    pub fn new(plan: &Plan, world: &mut World) -> Clients {
        let mut clients = Clients {
            plan: plan.clone(),
            clients: Vec::new(),
            late: VecDeque::new(),
            group: vec![0; world.partitions.len()],
            polled: vec![-1; world.partitions.len()],
            next_process: 0,
            started: 0,
        };
        for at in 0..plan.clients.max(2) {
            let client = clients.fresh(at % 3 == 0);
            clients.clients.push(client);
        }
        clients
    }

    fn fresh(&mut self, consumer: bool) -> Client {
        let process = self.next_process;
        self.next_process += 1;
        Client {
            process,
            consumer,
            stage: Stage::Nothing,
            mops: Vec::new(),
            transactional: false,
            assigned: Vec::new(),
            positions: self.group.clone(),
            saved: self.group.clone(),
            last: vec![None; self.group.len()],
        }
    }

    /// Reserves `count` unused process numbers, and returns the first.
    pub fn processes(&mut self, count: u64) -> u64 {
        self.next_process += count;
        self.next_process - count
    }

    /// Whether any client has an operation in progress.
    pub fn busy(&self) -> bool {
        self.clients
            .iter()
            .any(|client| !matches!(client.stage, Stage::Nothing))
    }

    /// One client takes one step.
    pub fn step(
        &mut self,
        world: &mut World,
        recorder: &mut Recorder<impl Write>,
        more: bool,
    ) -> io::Result<()> {
        self.deliver_late(world, 0.05);
        let at = world.pick(self.clients.len());
        match self.clients[at].stage {
            Stage::Nothing if more => self.invoke(at, world, recorder),
            Stage::Nothing => Ok(()),
            Stage::Invoked(outcome) => {
                self.take_effect(at, outcome, world);
                Ok(())
            }
            Stage::Undecided(outcome) => {
                self.decide(at, outcome, world);
                Ok(())
            }
            Stage::Effected(outcome) => self.complete(at, outcome, world, recorder),
        }
    }

    /// Writes messages that producers gave up on, each with this probability, without an
    /// acknowledgement.
    pub(crate) fn deliver_late(&mut self, world: &mut World, probability: f64) {
        while !self.late.is_empty() && world.chance(probability) {
            // In the order in which they were sent.
            let Some(late) = self.late.pop_front() else {
                return;
            };
            world.partitions[late.partition as usize].append(late.value, State::Plain);
        }
    }

    fn invoke(
        &mut self,
        at: usize,
        world: &mut World,
        recorder: &mut Recorder<impl Write>,
    ) -> io::Result<()> {
        let transactional = world.chance(self.plan.transactions);
        let consumes = transactional || self.clients[at].consumer;
        if consumes && (self.clients[at].assigned.is_empty() || world.chance(0.02)) {
            return self.reassign(at, world, recorder);
        }
        let outcome = world.outcome(self.plan.trouble);
        let mut mops = Vec::new();
        if transactional {
            for _ in 0..world.random.random_range(1..=4) {
                let poll = world.chance(0.5);
                mops.push(if poll {
                    MicroOp::Poll(None)
                } else {
                    self.send(world)
                });
            }
        } else if consumes {
            mops.push(MicroOp::Poll(None));
        } else {
            for _ in 0..world.random.random_range(1..=self.plan.batch.max(1)) {
                mops.push(self.send(world));
            }
        }
        let client = &mut self.clients[at];
        client.mops = mops;
        client.transactional = transactional;
        client.saved.clone_from(&client.positions);
        client.stage = Stage::Invoked(outcome);
        self.started += 1;
        tick(world);
        recorder.data(client.process, "invoke", client.function(), &client.mops)
    }

    fn send(&self, world: &mut World) -> MicroOp {
        let partition = world.pick(world.partitions.len());
        let value = world.partitions[partition].fresh_value();
        MicroOp::Send(partition as u32, value, None)
    }

    fn reassign(
        &mut self,
        at: usize,
        world: &mut World,
        recorder: &mut Recorder<impl Write>,
    ) -> io::Result<()> {
        // The longer the logs, the more rarely a consumer seeks to the beginning.
        let longest = self.group.iter().max().copied().unwrap_or(0);
        let seek = world.chance(0.2 / (1.0 + longest as f64 / 1000.0));
        let mut partitions: Vec<u32> = Vec::new();
        for number in 0..world.partitions.len() as u32 {
            if world.chance(0.6) {
                partitions.push(number);
            }
        }
        if partitions.is_empty() {
            partitions.push(0);
        }
        let client = &mut self.clients[at];
        for number in 0..world.partitions.len() {
            let kept =
                client.assigned.contains(&(number as u32)) && partitions.contains(&(number as u32));
            if seek || !kept {
                client.last[number] = None;
            }
            if seek {
                client.positions[number] = 0;
            } else if !kept {
                client.positions[number] = self.group[number];
            }
        }
        client.assigned.clone_from(&partitions);
        recorder.assign(client.process, "invoke", &partitions, seek)?;
        recorder.assign(client.process, "ok", &partitions, seek)
    }

    /// Executes the operation on the brokers.
    fn take_effect(&mut self, at: usize, outcome: Outcome, world: &mut World) {
        let mut mops = std::mem::take(&mut self.clients[at].mops);
        let transactional = self.clients[at].transactional;
        for mop in mops
            .iter_mut()
            .filter(|mop| matches!(mop, MicroOp::Poll(_)))
        {
            *mop = MicroOp::Poll(Some(self.poll(at, world)));
        }
        // Without a response, a prefix of the batch is written now, and the rest perhaps later.
        let sends = mops
            .iter()
            .filter(|mop| matches!(mop, MicroOp::Send(..)))
            .count();
        let written = match outcome {
            Outcome::Ok => sends,
            Outcome::Fail if transactional => sends,
            Outcome::Fail if sends > 0 && world.injector.take(Injection::AbortedRead) => sends,
            Outcome::Fail => 0,
            Outcome::Info if transactional => sends,
            Outcome::Info => world.pick(sends + 1),
        };
        let comes_late = outcome == Outcome::Info && world.chance(0.5);
        let sent = mops.iter_mut().filter_map(|mop| match mop {
            MicroOp::Send(partition, value, offset) => Some((*partition, *value, offset)),
            MicroOp::Poll(_) => None,
        });
        for (place, (partition, value, offset)) in sent.enumerate() {
            let state = if transactional {
                State::Open
            } else {
                State::Plain
            };
            if place < written {
                *offset = Some(world.partitions[partition as usize].append(value, state));
            } else if comes_late {
                self.late.push_back(Late { partition, value });
            }
        }
        if !transactional && written == sends && !world.injector.idle() {
            swap_two_sends(&mut mops, world);
        }
        let client = &mut self.clients[at];
        client.mops = mops;
        client.stage = match transactional && sends > 0 {
            true => Stage::Undecided(outcome),
            false => Stage::Effected(outcome),
        };
    }

    fn poll(&mut self, at: usize, world: &mut World) -> Polled {
        let mut polled = Vec::new();
        let mut left = self.plan.poll.max(1) as usize;
        let client = &mut self.clients[at];
        // Start at a random partition, so that none is starved.
        let first = world.pick(client.assigned.len());
        let (head, tail) = client.assigned.split_at(first);
        for &number in tail.iter().chain(head) {
            let position = &mut client.positions[number as usize];
            let (records, next) = world.partitions[number as usize].read(*position, left);
            *position = next;
            left -= records.len();
            if let Some(&(offset, _)) = records.last() {
                let polled = &mut self.polled[number as usize];
                *polled = offset.max(*polled);
            }
            if !records.is_empty() {
                polled.push((number, records));
            }
        }
        polled
    }

    /// Commits or aborts the transaction, and writes a marker to each of its partitions.
    fn decide(&mut self, at: usize, outcome: Outcome, world: &mut World) {
        let commits = match outcome {
            Outcome::Ok => true,
            Outcome::Fail => world.injector.take(Injection::AbortedRead),
            Outcome::Info => world.chance(0.5),
        };
        let state = if commits {
            State::Plain
        } else {
            State::Aborted
        };
        let mut marked: Vec<u32> = Vec::new();
        for mop in &self.clients[at].mops {
            if let MicroOp::Send(partition, _, Some(offset)) = *mop {
                world.partitions[partition as usize].decide(offset, state);
                if !marked.contains(&partition) {
                    marked.push(partition);
                    world.partitions[partition as usize].append_control();
                }
            }
        }
        self.clients[at].stage = Stage::Effected(outcome);
    }

    fn complete(
        &mut self,
        at: usize,
        outcome: Outcome,
        world: &mut World,
        recorder: &mut Recorder<impl Write>,
    ) -> io::Result<()> {
        let (mut all, mut lost) = (true, false);
        for mop in &self.clients[at].mops {
            if let MicroOp::Send(partition, value, Some(offset)) = *mop {
                let partition = &world.partitions[partition as usize];
                let committed = partition.is_committed(offset, value);
                all &= committed;
                lost |= !committed && offset < partition.watermark;
                lost |= !committed && offset >= partition.end;
            }
        }
        if !all && !lost && outcome != Outcome::Fail {
            return Ok(()); // Wait until the messages are replicated.
        }
        let outcome = if all || outcome == Outcome::Fail {
            outcome
        } else {
            Outcome::Info
        };
        if outcome == Outcome::Ok && !world.injector.idle() {
            let client = &mut self.clients[at];
            damage(&mut client.mops, &client.last, world, &self.polled);
        }
        let client = &mut self.clients[at];
        if outcome != Outcome::Ok {
            hide_offsets(client, world, outcome);
        }
        let kind = outcome.word();
        recorder.data(client.process, kind, client.function(), &client.mops)?;
        client.stage = Stage::Nothing;
        if outcome == Outcome::Fail {
            // After an aborted transaction or a failed poll, rewind.
            client.positions.clone_from(&client.saved);
        } else if outcome == Outcome::Info {
            let consumer = client.consumer;
            self.clients[at] = self.fresh(consumer);
        } else {
            remember(client);
            for &number in &client.assigned {
                let group = &mut self.group[number as usize];
                *group = client.positions[number as usize].max(*group);
            }
        }
        Ok(())
    }

    /// Performs a full read of every partition with fresh consumers, up to the high watermark.
    pub fn drain(
        &mut self,
        world: &mut World,
        recorder: &mut Recorder<impl Write>,
    ) -> io::Result<()> {
        let partitions: Vec<u32> = (0..world.partitions.len() as u32).collect();
        for share in partitions.chunks(partitions.len().div_ceil(2)) {
            let mut client = self.fresh(true);
            client.positions.fill(0);
            let process = client.process;
            recorder.event(process, "invoke", "drain", "null", "")?;
            self.read_to_the_end(client, share, world, recorder)?;
            let range = |&number: &u32| (number, 0, world.partitions[number as usize].watermark);
            let ranges: Vec<_> = share.iter().map(range).collect();
            recorder.drained(process, &ranges)?;
        }
        Ok(())
    }

    /// Reads the messages that have not been read yet.
    pub fn catch_up(
        &mut self,
        world: &mut World,
        recorder: &mut Recorder<impl Write>,
    ) -> io::Result<()> {
        let partitions: Vec<u32> = (0..world.partitions.len() as u32).collect();
        let client = self.fresh(true);
        self.read_to_the_end(client, &partitions, world, recorder)
    }

    fn read_to_the_end(
        &mut self,
        mut client: Client,
        share: &[u32],
        world: &mut World,
        recorder: &mut Recorder<impl Write>,
    ) -> io::Result<()> {
        client.assigned = share.to_vec();
        let process = client.process;
        self.clients.push(client);
        let at = self.clients.len() - 1;
        recorder.assign(process, "invoke", share, false)?;
        recorder.assign(process, "ok", share, false)?;
        loop {
            let records = self.poll(at, world);
            let done = records.is_empty();
            let mops = [MicroOp::Poll(Some(records))];
            recorder.data(process, "invoke", "poll", &[MicroOp::Poll(None)])?;
            recorder.data(process, "ok", "poll", &mops)?;
            if done {
                return Ok(());
            }
        }
    }
}

/// Remembers the last record that a client read from each partition.
fn remember(client: &mut Client) {
    for mop in &client.mops {
        if let MicroOp::Poll(Some(polled)) = mop {
            for (partition, records) in polled {
                client.last[*partition as usize] = records.last().copied();
            }
        }
    }
}

/// Hides the offsets that a client without a successful response does not know: those of
/// uncommitted messages, and some of the others.
fn hide_offsets(client: &mut Client, world: &mut World, outcome: Outcome) {
    let transactional = client.transactional;
    for mop in &mut client.mops {
        if let MicroOp::Send(partition, value, offset) = mop {
            let committed = offset
                .is_some_and(|o| world.partitions[*partition as usize].is_committed(o, *value));
            let known =
                outcome == Outcome::Info && committed && !transactional && world.chance(0.5);
            if !known {
                *offset = None;
            }
        }
    }
}
