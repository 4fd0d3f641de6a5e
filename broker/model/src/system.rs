//! The cluster as a state machine: its transitions and properties.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use broker_base::seeded_bug::BugSet;
use broker_base::types::{Acks, BrokerId, Durability, LeaderEpoch};
use broker_rules::controller::command::LogClaim;
use broker_rules::replication::core::Effect;
use broker_rules::replication::follower::{FetchAnswer, FetchPosition, FollowStep, LeaderResponse};
use broker_rules::replication::isr::AlterReply;
use broker_rules::replication::leader::{Completion, FetchOutcome, FollowerFetch};
use broker_rules::replication::log_facts::LogFacts;
use stateright::{Model, Property};

use crate::controller::Controller;
use crate::ghost::Ghost;
use crate::properties;
use crate::replica::{ListLog, Record, Replica, index};
pub use crate::state::Bounds;
use crate::state::{Action, Message, State, Waiter, slot};

/// The times of events and of ticks: see `Replica::new`.
const NOW: Duration = Duration::ZERO;
const LATER: Duration = Duration::from_secs(1);

/// Reassignments from brokers 1 and 2: move the follower, move the leader, go back, add a replica,
/// and cancel.
const TARGETS: [Option<&[i32]>; 5] = [
    Some(&[1, 3]),
    Some(&[3, 2]),
    Some(&[1, 2]),
    Some(&[1, 2, 3]),
    None,
];

pub struct System {
    bounds: Bounds,
    bugs: BugSet,
    brokers: BTreeSet<BrokerId>,
    /// The deadline, after which no actions are generated.
    until: Option<Instant>,
    /// The search has ended, so the deadline must not block rebuilding the path to a discovery.
    searched: AtomicBool,
}

impl System {
    pub fn new(bounds: Bounds, bugs: BugSet) -> Self {
        Self {
            bounds,
            bugs,
            brokers: (1..=3).map(BrokerId).collect(),
            until: None,
            searched: AtomicBool::new(false),
        }
    }

    /// Sets a deadline for the search. Stateright's own timeout does not stop a single-threaded
    /// DFS, which checks it only when it runs out of work.
    pub fn until(self, until: Instant) -> Self {
        let until = Some(until);
        Self { until, ..self }
    }

    fn is_time_up(&self) -> bool {
        self.until.is_some_and(|until| Instant::now() >= until)
    }

    /// Marks the search as ended, and returns whether it hit the deadline.
    pub fn ended_early(&self) -> bool {
        self.searched.store(true, Ordering::Relaxed);
        self.is_time_up()
    }

    /// Drops data that can have no further effect, so that equivalent states merge: images that all
    /// replicas have adopted, and responses from past epochs.
    fn forget(state: &mut State) {
        let adopted = state
            .replicas
            .iter()
            .map(|replica| replica.images)
            .min()
            .unwrap_or(0);
        let over = adopted.min(state.images.len() - 1);
        if over > 0 {
            state.images.drain(..over);
            for replica in &mut state.replicas {
                replica.images -= over;
            }
        }
        let replicas = &state.replicas;
        let epoch = |id: BrokerId| replicas[slot(id)].core.epoch();
        state.network.retain(|message| match message {
            Message::Answer { to, answer, .. } => answer.asked.leader_epoch >= epoch(*to),
            Message::Altered { to, proposal, .. } => proposal.leader_epoch >= epoch(*to),
            Message::Fetch { .. } | Message::Alter { .. } => true,
        });
    }

    /// Executes the effects of the core of `id`, then checks the high watermark and the waiters.
    fn settle(state: &mut State, id: BrokerId, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Propose(proposal) => {
                    let epoch = state.replicas[slot(id)].core.settings().broker_epoch;
                    let alter = Message::Alter {
                        from: id,
                        epoch,
                        proposal,
                    };
                    push(&mut state.network, alter);
                }
                Effect::Truncate(to) => {
                    let replica = &mut *state.replicas[slot(id)];
                    replica.log.truncate(to);
                    let _ = replica.core.followed(None, &replica.log);
                    state.ghost.truncated = true;
                }
                Effect::LeadershipEnded(epoch) => {
                    state
                        .waiters
                        .retain(|waiter| waiter.at != id || waiter.epoch != epoch);
                }
                Effect::HighWatermark(_) | Effect::EpochBegan(_) => {}
            }
        }
        let replica = &state.replicas[slot(id)];
        if let Some(leader) = replica.core.as_leader() {
            let (epoch, hw) = (leader.epoch(), leader.hw().get());
            if !state.ghost.knows(epoch, hw, &replica.log) {
                state.ghost.observe(epoch, hw, &replica.log);
            }
        }
        let ghost = &mut state.ghost;
        state.waiters.retain(|waiter| {
            if waiter.at != id {
                return true;
            }
            let core = &replica.core;
            match core.completion(waiter.epoch, Acks::All, waiter.offset, &replica.log) {
                Some(Completion::Wait) => true,
                Some(Completion::Done) => {
                    ghost.acknowledge(index(waiter.offset), waiter.record);
                    false
                }
                Some(Completion::NotEnoughReplicas) | None => false,
            }
        });
    }

    /// Publishes the controller's new state to the brokers. Returns `None` beyond the bounds.
    fn commit(&self, state: &mut State) -> Option<()> {
        let image = state.controller.image();
        let before = state.images.last().expect("there is a first image");
        let within = image.leader_epoch.get() < self.bounds.epochs
            && image.partition_epoch.get() <= self.bounds.changes;
        let elected = image
            .leader
            .filter(|_| image.leader_epoch > before.leader_epoch);
        match (elected, before.recovered_by) {
            (Some(id), Some(last)) => state.ghost.recovered |= id != last,
            (Some(id), None) => state.ghost.elected_from_elr |= !before.isr.contains(&id),
            (None, _) => {}
        }
        state.ghost.incomplete.take_if(|id| image.isr.contains(id));
        if image != **before {
            state.images.push(image.into());
        }
        within.then_some(())
    }

    fn adopt(state: &mut State, id: BrokerId) {
        let replica = &mut *state.replicas[slot(id)];
        let image = state.images[replica.images].clone();
        replica.images += 1;
        if replica.assign(image.assignments[slot(id)]) {
            state.waiters.retain(|waiter| waiter.at != id);
        }
        let effects = replica.core.adopt(&image, &replica.log, NOW);
        Self::settle(state, id, effects);
    }

    fn adopt_all(&self, state: &mut State) {
        for id in &self.brokers {
            while state.replicas[slot(*id)].images < state.images.len() {
                Self::adopt(state, *id);
            }
        }
    }

    fn produce(&self, state: &mut State, id: BrokerId) -> Option<()> {
        let replica = &mut *state.replicas[slot(id)];
        let waits = replica.core.admit(Acks::All);
        let admitted = match waits {
            Err(_) if self.bounds.acks_one => replica.core.admit(Acks::One),
            waits => waits,
        };
        let epoch = admitted.ok()?;
        let record = Record {
            epoch: epoch.get(),
            value: state.sent,
        };
        state.sent += 1;
        let offset = replica.log.log_end();
        replica.log.0.push(record);
        let waiter = Waiter {
            at: id,
            epoch,
            offset,
            record,
        };
        state.waiters.extend(waits.is_ok().then_some(waiter));
        let effects = replica.core.log_grew(&replica.log, NOW);
        Self::settle(state, id, effects);
        Some(())
    }

    /// Returns the leader and the next fetch request of follower `id`, if it can fetch.
    fn next_fetch(state: &State, id: BrokerId) -> Option<(BrokerId, FollowerFetch)> {
        let replica = &state.replicas[slot(id)];
        let position = replica.core.position(&replica.log)?;
        let fetch = FollowerFetch {
            replica: id,
            broker_epoch: replica.core.settings().broker_epoch,
            leader_epoch: position.leader_epoch,
            offset: position.offset,
            last_epoch: position.last_epoch,
        };
        Some((position.leader, fetch))
    }

    fn fetch(state: &mut State, id: BrokerId) -> Option<()> {
        let (to, fetch) = Self::next_fetch(state, id)?;
        if let Some((answer, records)) = Self::serve(state, to, &fetch) {
            Self::deliver_response(state, id, &answer, &records);
        }
        Some(())
    }

    fn delay_fetch(state: &mut State, id: BrokerId) -> Option<()> {
        let (to, fetch) = Self::next_fetch(state, id)?;
        state.delayed += 1;
        push(&mut state.network, Message::Fetch { to, fetch });
        Some(())
    }

    fn delay_response(state: &mut State, id: BrokerId) -> Option<()> {
        let (to, fetch) = Self::next_fetch(state, id)?;
        state.delayed += 1;
        let (answer, records) = Self::serve(state, to, &fetch)?;
        push(
            &mut state.network,
            Message::Answer {
                to: id,
                answer,
                records,
            },
        );
        Some(())
    }

    fn deliver(&self, state: &mut State, message: &Message) -> Option<()> {
        match message {
            Message::Fetch { to, fetch } => {
                if let Some((answer, records)) = Self::serve(state, *to, fetch) {
                    Self::deliver_response(state, fetch.replica, &answer, &records);
                }
            }
            Message::Answer {
                to,
                answer,
                records,
            } => {
                Self::deliver_response(state, *to, answer, records);
            }
            Message::Alter {
                from,
                epoch,
                proposal,
            } => {
                let members = state.controller.image().isr.len();
                let reply = state.controller.alter(*from, *epoch, proposal);
                state.ghost.joined |= state.controller.image().isr.len() > members;
                self.commit(state)?;
                if state.replicas[slot(*from)].core.settings().broker_epoch != *epoch {
                    // The proposing incarnation has crashed.
                    return Some(());
                }
                let proposal = proposal.clone();
                push(
                    &mut state.network,
                    Message::Altered {
                        to: *from,
                        proposal,
                        reply,
                    },
                );
            }
            Message::Altered {
                to,
                proposal,
                reply,
            } => {
                let replica = &mut *state.replicas[slot(*to)];
                let effects = replica.core.alter_reply(proposal, reply, &replica.log, NOW);
                Self::settle(state, *to, effects);
            }
        }
        Some(())
    }

    /// The leader's side of a fetch; `None` if it responds with an error.
    fn serve(
        state: &mut State,
        to: BrokerId,
        fetch: &FollowerFetch,
    ) -> Option<(FetchAnswer, Vec<Record>)> {
        let replica = &mut *state.replicas[slot(to)];
        let (outcome, effects) = replica.core.fetch(fetch, &replica.log, NOW);
        let from = index(fetch.offset).min(replica.log.0.len());
        let records = replica.log.0[from..].to_vec();
        let said = match outcome {
            FetchOutcome::Refused(_) => None,
            FetchOutcome::Diverging(end) => Some(LeaderResponse::Diverging(end)),
            FetchOutcome::OutOfRange { log_start } => {
                Some(LeaderResponse::OutOfRange { log_start })
            }
            FetchOutcome::Recorded => Some(LeaderResponse::Records {
                first: records
                    .first()
                    .map(|record| (fetch.offset, LeaderEpoch(record.epoch))),
                leader_hw: replica.core.hw(),
            }),
        };
        Self::settle(state, to, effects);
        let asked = FetchPosition {
            leader: to,
            leader_epoch: fetch.leader_epoch,
            offset: fetch.offset,
            last_epoch: fetch.last_epoch,
        };
        Some((FetchAnswer { asked, said: said? }, records))
    }

    fn deliver_response(state: &mut State, to: BrokerId, answer: &FetchAnswer, records: &[Record]) {
        let replica = &mut *state.replicas[slot(to)];
        match replica.core.follow(answer, &replica.log) {
            FollowStep::Refuse if matches!(answer.said, LeaderResponse::Diverging(_)) => {
                state.ghost.broken = Some("R11: told where the logs part, it cannot go on");
                return;
            }
            FollowStep::Ignore | FollowStep::Refuse => return,
            FollowStep::Keep => {}
            FollowStep::Append => replica.log.0.extend_from_slice(records),
            FollowStep::Truncate(end) => {
                replica.log.truncate(end);
                state.ghost.truncated = true;
            }
            FollowStep::RestartAt(_) => replica.log = ListLog::default(),
        }
        let leader_hw = match answer.said {
            LeaderResponse::Records { leader_hw, .. } => Some(leader_hw),
            _ => None,
        };
        let effects = replica.core.followed(leader_hw, &replica.log);
        Self::settle(state, to, effects);
    }

    /// Crashes and restarts broker `id`, keeping the first `keep` records.
    fn crash(&self, state: &mut State, id: BrokerId, keep: usize) -> Option<()> {
        state.crashed += 1;
        let replica = &state.replicas[slot(id)];
        let (mut log, assignment) = (replica.log.clone(), replica.assignment);
        if keep < log.0.len() {
            (state.ghost.lost_a_tail, state.ghost.incomplete) = (true, Some(id));
        }
        log.0.truncate(keep);
        state.waiters.retain(|waiter| waiter.at != id);
        state.network.retain(|message| match message {
            Message::Answer { to, .. } | Message::Altered { to, .. } => *to != id,
            Message::Fetch { .. } | Message::Alter { .. } => true,
        });
        let claim = match self.bounds.durability {
            Durability::Fsync => LogClaim::Recovered,
            Durability::Replicated => LogClaim::Unclean,
        };
        let epoch = state.controller.register(id, state.crashed, claim);
        let images = state.images.len();
        self.commit(state)?;
        let disk = (log, self.bounds.durability);
        let mut replica = Replica::new((id, epoch), disk, self.bugs);
        replica.assignment = assignment;
        replica.images = images.min(state.images.len() - 1);
        state.replicas[slot(id)] = replica.into();
        Some(())
    }

    /// The promise of replicated mode: any number may crash, but only one loses power at a time.
    fn may_lose_a_tail(&self, state: &State, id: BrokerId) -> bool {
        self.bounds.durability == Durability::Replicated
            && state.ghost.incomplete.is_none_or(|other| other == id)
    }

    /// Whether an offline partition gets a leader once every broker is back and heard.
    fn recovers(&self, state: &State) -> bool {
        if state.images.last().is_some_and(|it| it.leader.is_some()) {
            return true;
        }
        let bounds = Bounds {
            epochs: i32::MAX,
            changes: i32::MAX,
            ..self.bounds
        };
        let unbounded = Self::new(bounds, self.bugs);
        let mut state = state.clone();
        for id in &self.brokers {
            unbounded.apply(&mut state, &Action::Unfence(*id));
        }
        // A stale proposal can spoil the first round, and its refusal the second.
        for _ in 0..3 {
            self.adopt_all(&mut state);
            for id in &self.brokers {
                Self::fetch(&mut state, *id);
            }
            while let Some(message) = state.network.pop() {
                unbounded.deliver(&mut state, &message);
            }
            if state.controller.image().leader.is_some() {
                return true;
            }
        }
        false
    }

    fn fail_over(&self, state: &mut State) -> Option<()> {
        let waiting: Vec<_> = state
            .network
            .iter()
            .filter_map(|message| match message {
                Message::Alter { from, proposal, .. } => Some((*from, proposal.clone())),
                _ => None,
            })
            .collect();
        if waiting.is_empty() {
            return None;
        }
        for (to, proposal) in waiting {
            let reply = AlterReply::Unknown;
            let unknown = Message::Altered {
                to,
                proposal,
                reply,
            };
            self.deliver(state, &unknown)?;
        }
        Some(())
    }

    fn apply(&self, state: &mut State, action: &Action) -> Option<()> {
        match action {
            Action::Produce(id) => self.produce(state, *id),
            Action::Fetch(id) => Self::fetch(state, *id),
            Action::DelayFetch(id) => Self::delay_fetch(state, *id),
            Action::DelayAnswer(id) => Self::delay_response(state, *id),
            Action::Deliver(message) => {
                state.network.retain(|other| other != message);
                self.deliver(state, message)
            }
            Action::LoseReply(message) => {
                state.network.retain(|other| other != message);
                state.lost += 1;
                let Message::Altered { to, proposal, .. } = message else {
                    return None;
                };
                let reply = AlterReply::Unknown;
                let (to, proposal) = (*to, proposal.clone());
                self.deliver(
                    state,
                    &Message::Altered {
                        to,
                        proposal,
                        reply,
                    },
                )
            }
            Action::Tick(id) => {
                let replica = &mut *state.replicas[slot(*id)];
                let effects = replica.core.tick(&replica.log, LATER);
                Self::settle(state, *id, effects);
                Some(())
            }
            Action::Adopt(id) => {
                Self::adopt(state, *id);
                Some(())
            }
            Action::Fence(id) => {
                state.fenced += 1;
                state.controller.fence(*id)?;
                self.commit(state)
            }
            Action::Unfence(id) => {
                state.controller.unfence(*id)?;
                self.commit(state)
            }
            Action::MoveLeader(id) => {
                state.moved += 1;
                state.controller.move_leader(self.bugs, *id)?;
                self.commit(state)
            }
            Action::Reassign(target) => {
                state.reassigned += 1;
                state.controller.reassign(*target)?;
                self.commit(state)
            }
            Action::Crash(id, keep) => self.crash(state, *id, *keep),
            Action::Failover => {
                state.failed_over += 1;
                self.fail_over(state)
            }
        }
    }
}

/// Adds a message unless it is already in flight: the network is a set in insertion order.
fn push(network: &mut Vec<Message>, message: Message) {
    if !network.contains(&message) {
        network.push(message);
    }
}

impl Model for System {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let outside = self.bounds.third_outside.then_some(BrokerId(3));
        let factor = if self.bounds.reassignments > 0 { 2 } else { 3 };
        let controller = Controller::new(self.bugs, factor, outside);
        let disk = || (ListLog::default(), self.bounds.durability);
        let start = |id| Replica::new((id, controller.epoch(id)), disk(), self.bugs);
        let replicas = [1, 2, 3].map(|id| start(BrokerId(id)).into());
        let mut state = State {
            replicas,
            images: vec![controller.image().into()],
            controller: controller.into(),
            network: Vec::new(),
            waiters: Vec::new(),
            sent: 0,
            lost: 0,
            fenced: 0,
            delayed: 0,
            crashed: 0,
            failed_over: 0,
            moved: 0,
            reassigned: 0,
            ghost: Ghost::default().into(),
        };
        for id in &self.brokers {
            Self::adopt(&mut state, *id);
        }
        vec![state]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let ends = self.is_time_up() && !self.searched.load(Ordering::Relaxed);
        if state.ghost.broken.is_some() || ends {
            return;
        }
        let image = state.images.last().expect("there is a first image");
        // A move begins an epoch and changes the partition, and `commit` would refuse one too many.
        let may_move = image.leader_epoch.get() + 1 < self.bounds.epochs
            && image.partition_epoch.get() < self.bounds.changes;
        for id in &self.brokers {
            let replica = &state.replicas[slot(*id)];
            if replica.core.as_leader().is_some() {
                if state.sent < self.bounds.records {
                    actions.push(Action::Produce(*id));
                }
                actions.push(Action::Tick(*id));
            } else {
                actions.push(Action::Fetch(*id));
                actions.extend(replica.core.is_recovering().then_some(Action::Tick(*id)));
                if state.delayed < self.bounds.delayed {
                    actions.extend([Action::DelayFetch(*id), Action::DelayAnswer(*id)]);
                }
            }
            if replica.images < state.images.len() {
                actions.push(Action::Adopt(*id));
            }
            if state.controller.is_fenced(*id) {
                actions.push(Action::Unfence(*id));
            }
            if state.moved < self.bounds.moves && may_move && image.isr.contains(id) {
                actions.push(Action::MoveLeader(*id));
            }
            if state.crashed < self.bounds.crashes {
                let all = replica.log.0.len();
                let least = if self.may_lose_a_tail(state, *id) {
                    0
                } else {
                    all
                };
                actions.extend((least..=all).map(|keep| Action::Crash(*id, keep)));
            }
            if state.fenced < self.bounds.fences {
                actions.push(Action::Fence(*id));
            }
        }
        if state.reassigned < self.bounds.reassignments {
            actions.extend(TARGETS.map(Action::Reassign));
        }
        if state.failed_over < self.bounds.failovers {
            actions.push(Action::Failover);
        }
        for message in &state.network {
            actions.push(Action::Deliver(message.clone()));
            if matches!(message, Message::Altered { .. }) && state.lost < self.bounds.lost_replies {
                actions.push(Action::LoseReply(message.clone()));
            }
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        self.apply(&mut state, &action)?;
        if !self.bounds.late_images {
            self.adopt_all(&mut state);
        }
        Self::forget(&mut state);
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut all = properties::all(&self.bounds);
        all.push(Property::always(properties::RECOVERS, Self::recovers));
        all
    }
}
