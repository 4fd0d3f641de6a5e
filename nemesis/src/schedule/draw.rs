//! Drawing the faults of a schedule: how long each holds, at whom it is aimed, and in which order
//! kinds and variants come up.

use rand::seq::{IndexedRandom, SliceRandom};
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{ScheduleSpec, Sorts};
use crate::clients::Client;
use crate::clock::Skew;
use crate::fault::{Action, Fault, FaultKind, Impairment, Shape, TRICKLE_KIB, Target};
use crate::node::{Listener, NodeId};
use crate::wire::WireFault;

/// Quiet before the first fault, so that leaders are in office and producers are under way.
pub(super) const LEAD_IN_MS: std::ops::RangeInclusive<u64> = 1_500..=2_500;
/// Between the end of a fault and the next: measuring that it is gone, and recovery.
pub(super) const GAP_MS: std::ops::RangeInclusive<u64> = 3_500..=5_000;
/// A fault that leaves leaders in office.
const HOLD_MS: std::ops::RangeInclusive<u64> = 4_000..=7_000;
/// A fault that must bring about an election. The slowest takes the Raft leader too: 1-2 s for an
/// election there, then a broker session of 1.5 s begun anew.
const HOLD_ELECTION_MS: std::ops::RangeInclusive<u64> = 5_500..=7_500;
/// A fault shorter than this proves little: none is begun when less is left.
pub(super) const HOLD_LEAST_MS: u64 = 2_500;
/// A fault that holds while others come and go inside it.
const HOLD_AROUND_MS: std::ops::RangeInclusive<u64> = 9_000..=12_000;
/// Around less than this there is no room for another.
pub(super) const HOLD_AROUND_LEAST_MS: u64 = 7_000;
/// From the beginning of a fault to the first inside it, and from the last one to its end.
const MARGIN_MS: std::ops::RangeInclusive<u64> = 1_200..=2_500;
/// A fault inside another, and the time to the next one inside.
const HOLD_INSIDE_MS: std::ops::RangeInclusive<u64> = 1_000..=2_500;
const GAP_INSIDE_MS: std::ops::RangeInclusive<u64> = 800..=2_500;
/// Quiet after the last fault.
pub(super) const TAIL_MS: u64 = 1_000;
/// Delays of the replication port. The largest is far below `replica.lag.time.max.ms` (5 s), so
/// that followers stay in sync and acknowledgements wait for them.
const DELAYS_MS: [u32; 6] = [20, 50, 100, 200, 400, 800];
/// Of a whole link: every answer takes twice as long, and so do heartbeats.
const LATENCIES_MS: [u32; 4] = [20, 50, 100, 150];
/// Below what the default workload sends.
const RATES_KIB: [u32; 4] = [64, 256, 1_024, 4_096];
/// Into an operation of a client: a small batch is acknowledged within this, a large one has just
/// left.
const STRUCK_AFTER_MS: std::ops::RangeInclusive<u32> = 1..=30;
/// The listeners over which records go.
const DATA_LISTENERS: [Listener; 2] = [Listener::Client, Listener::Replication];

fn push(faults: &mut Vec<Fault>, at_ms: u64, for_ms: u64, action: Action) {
    let id = faults.len() as u32 + 1;
    faults.push(Fault {
        id,
        at_ms,
        for_ms,
        action,
    });
}

/// Cards to draw from in a random order; a new deck is shuffled when the old one is used up.
struct Deck<T> {
    all: Vec<T>,
    left: Vec<T>,
}

impl<T: Clone> Deck<T> {
    /// The cards of `first` come off first, in their order; then all of them, shuffled.
    fn new(all: Vec<T>, first: Vec<T>) -> Self {
        let left = first.into_iter().rev().collect();
        Self { all, left }
    }

    fn draw(&mut self, rng: &mut ChaCha8Rng) -> Option<T> {
        if self.left.is_empty() {
            self.left = self.all.clone();
            self.left.shuffle(rng);
        }
        self.left.pop()
    }
}

/// Variants of a partition.
#[derive(Clone, Copy)]
enum Cut {
    Leader,
    LeaderSparingController,
    Controller,
    One,
    Halves,
    Ring,
    Bridge,
    /// By its place in the spec.
    Coordinator(usize),
}

/// Variants of a target.
#[derive(Clone, Copy)]
enum Aim {
    Leader,
    Follower,
    Controller,
    One,
    /// By its place in the spec.
    Coordinator(usize),
}

/// Draws faults for one schedule.
pub(super) struct Draw<'a> {
    rng: ChaCha8Rng,
    spec: &'a ScheduleSpec,
    kinds: Deck<FaultKind>,
    cuts: Deck<Cut>,
    kills: Deck<Aim>,
    pauses: Deck<Aim>,
    delays: Deck<Aim>,
    /// For all other kinds.
    others: Deck<Aim>,
}

impl<'a> Draw<'a> {
    pub(super) fn new(seed: u64, spec: &'a ScheduleSpec) -> Self {
        let mut kinds = spec.kinds.clone();
        kinds.sort_unstable();
        kinds.dedup();
        let mut cuts = vec![
            Cut::Leader,
            Cut::LeaderSparingController,
            Cut::Controller,
            Cut::One,
            Cut::Halves,
        ];
        // Of two nodes, each is the other's whole circle, and nobody is in the middle.
        if spec.nodes >= 3 {
            cuts.extend([Cut::Ring, Cut::Bridge]);
        }
        let mut aims = vec![Aim::Leader, Aim::Leader, Aim::Controller, Aim::One];
        let mut delays = vec![Aim::Leader, Aim::Leader, Aim::Follower, Aim::One];
        for number in 0..spec.coordinators.len() {
            cuts.push(Cut::Coordinator(number));
            aims.push(Aim::Coordinator(number));
            delays.push(Aim::Coordinator(number));
        }
        Self {
            rng: ChaCha8Rng::seed_from_u64(seed),
            spec,
            kinds: Deck::new(kinds, Vec::new()),
            cuts: Deck::new(cuts, vec![Cut::Leader]),
            kills: Deck::new(aims.clone(), vec![Aim::Leader]),
            pauses: Deck::new(aims, vec![Aim::Leader]),
            delays: Deck::new(delays.clone(), vec![Aim::Leader]),
            others: Deck::new(delays, vec![Aim::Leader]),
        }
    }

    /// Faults that follow each other.
    pub(super) fn in_turn(&mut self) -> Vec<Fault> {
        let mut faults = Vec::new();
        let mut at_ms = self.rng.random_range(LEAD_IN_MS);
        while let Some(kind) = self.kind() {
            let action = self.action(kind);
            let length = if action.requires().is_some() {
                HOLD_ELECTION_MS
            } else {
                HOLD_MS
            };
            let left = self.spec.main_ms.saturating_sub(TAIL_MS + at_ms);
            let for_ms = self.rng.random_range(length).min(left);
            if for_ms < HOLD_LEAST_MS {
                break;
            }
            push(&mut faults, at_ms, for_ms, action);
            at_ms += for_ms + self.rng.random_range(GAP_MS);
        }
        faults
    }

    /// Faults that hold, with others inside them.
    pub(super) fn overlapping(&mut self) -> Vec<Fault> {
        let sorts = Sorts::of(&self.spec.kinds);
        let mut around = Deck::new(sorts.around, Vec::new());
        let mut inside = Deck::new(sorts.inside, Vec::new());
        let mut faults = Vec::new();
        let mut at_ms = self.rng.random_range(LEAD_IN_MS);
        while let Some(kind) = around.draw(&mut self.rng) {
            let action = self.action(kind);
            let left = self.spec.main_ms.saturating_sub(TAIL_MS + at_ms);
            let for_ms = self.rng.random_range(HOLD_AROUND_MS).min(left);
            if for_ms < HOLD_AROUND_LEAST_MS {
                break;
            }
            let whom = action.target().cloned();
            push(&mut faults, at_ms, for_ms, action);
            self.fill(&mut faults, (at_ms, for_ms), &mut inside, whom.as_ref());
            at_ms += for_ms + self.rng.random_range(GAP_MS);
        }
        faults
    }

    /// In half of the cases, an action aimed at the leader of the partition that the fault around
    /// it is aimed at.
    fn near(&mut self, mut action: Action, whom: Option<&Target>) -> Action {
        let near = self.rng.random();
        if let Some(Target::Leader { partition } | Target::Follower { partition }) = whom
            && let Some(target) = action.target_mut()
            && near
        {
            *target = Target::Leader {
                partition: *partition,
            };
        }
        action
    }

    fn kind(&mut self) -> Option<FaultKind> {
        self.kinds.draw(&mut self.rng)
    }

    /// The order of the draws, fields of a literal included, is part of what a seed means.
    fn action(&mut self, kind: FaultKind) -> Action {
        const NEVER_EMPTY: &str = "a deck of variants is never empty";
        match kind {
            FaultKind::Partition => {
                let cut = self.cuts.draw(&mut self.rng).expect(NEVER_EMPTY);
                self.partition(cut)
            }
            FaultKind::Kill => {
                let aim = self.kills.draw(&mut self.rng).expect(NEVER_EMPTY);
                let target = self.target(aim);
                Action::Kill { target }
            }
            FaultKind::Pause => {
                let aim = self.pauses.draw(&mut self.rng).expect(NEVER_EMPTY);
                let target = self.target(aim);
                Action::Pause { target }
            }
            FaultKind::DelayWatermark => {
                let aim = self.delays.draw(&mut self.rng).expect(NEVER_EMPTY);
                let target = self.target(aim);
                let (inbound_ms, outbound_ms) = self.delay();
                Action::DelayWatermark {
                    target,
                    inbound_ms,
                    outbound_ms,
                }
            }
            FaultKind::OneWay => Action::Partition {
                shape: Shape::OneWay {
                    target: self.victim(),
                    deaf: self.rng.random(),
                },
                spares: if self.rng.random_ratio(1, 4) {
                    vec![Listener::Controller]
                } else {
                    Vec::new()
                },
                only: Vec::new(),
                clients: false,
            },
            FaultKind::PortPartition | FaultKind::ClientPartition => self.one_port(kind),
            FaultKind::Latency => self.impair(|rng| {
                let delay_ms = *LATENCIES_MS.choose(rng).expect("not empty");
                Impairment::Latency {
                    delay_ms,
                    jitter_ms: rng.random_range(0..=delay_ms),
                }
            }),
            FaultKind::Reorder => self.impair(|rng| Impairment::Reorder {
                percent: rng.random_range(10..=40),
                delay_ms: rng.random_range(20..=80),
            }),
            FaultKind::Loss => self.impair(|rng| Impairment::Loss {
                percent: rng.random_range(10..=30),
            }),
            FaultKind::Bandwidth => self.impair(|rng| Impairment::Rate {
                kib_per_second: *RATES_KIB.choose(rng).expect("not empty"),
            }),
            FaultKind::Trickle => self.impair(|rng| Impairment::Rate {
                kib_per_second: rng.random_range(2..=TRICKLE_KIB),
            }),
            FaultKind::Reset => Action::Reset {
                target: self.victim(),
                listeners: DATA_LISTENERS.to_vec(),
            },
            FaultKind::HalfOpen => Action::HalfOpen {
                target: self.victim(),
                listeners: DATA_LISTENERS.to_vec(),
            },
            FaultKind::Stop => Action::Stop {
                target: self.victim(),
            },
            FaultKind::KillFollowers => {
                self.skip_victim();
                let partition = self.rng.random_range(0..self.spec.partitions);
                Action::KillFollowers { partition }
            }
            FaultKind::RollingRestart => {
                self.skip_victim();
                let down_ms = self.rng.random_range(200..=1_500);
                let order = self.order();
                Action::RollingRestart { order, down_ms }
            }
            FaultKind::Chase => {
                self.skip_victim();
                let target = self.target(Aim::Leader);
                let times = self.rng.random_range(2..=3);
                Action::Chase { target, times }
            }
            FaultKind::Cpu => Action::Pressure {
                target: self.victim(),
                threads_per_cpu: 4,
                mib: 0,
            },
            FaultKind::Memory => Action::Pressure {
                target: self.victim(),
                threads_per_cpu: 0,
                mib: 512,
            },
            FaultKind::LoseUnsynced | FaultKind::TornWrites => Action::PowerLoss {
                target: self.victim(),
                torn: kind == FaultKind::TornWrites,
            },
            FaultKind::Blackout => self.blackout(),
            FaultKind::DiskFull => Action::DiskFull {
                target: self.victim(),
            },
            FaultKind::SyncError => Action::SyncError {
                target: self.victim(),
            },
            FaultKind::SlowDisk => Action::SlowDisk {
                target: self.victim(),
                sync_ms: *DELAYS_MS.choose(&mut self.rng).expect("not empty"),
            },
            FaultKind::ReadError => Action::ReadError {
                target: self.victim(),
            },
            FaultKind::BitFlip => Action::BitFlip {
                target: self.victim(),
            },
            FaultKind::Truncation => Action::Truncation {
                target: self.victim(),
            },
            FaultKind::DropResponse
            | FaultKind::DelayResponse
            | FaultKind::DuplicateRequest
            | FaultKind::DelayRequest
            | FaultKind::ErrorCode
            | FaultKind::StaleMetadata
            | FaultKind::OneClient => self.wire(kind),
            FaultKind::ClientCrash => Action::ClientCrash {
                client: self.client(Client::draw),
                after_ms: self.rng.random_range(STRUCK_AFTER_MS),
            },
            // As a zombie, who reads can do harm only by what it commits for its group.
            FaultKind::ZombieClient => Action::ZombieClient {
                client: self.client(Client::draw_producer),
                after_ms: self.rng.random_range(STRUCK_AFTER_MS),
            },
            FaultKind::Clock => Action::Clock {
                target: self.victim(),
                skew: Skew::draw(&mut self.rng),
            },
        }
    }

    /// The target of a kind that has no deck of its own.
    fn victim(&mut self) -> Target {
        let aim = self.others.draw(&mut self.rng).unwrap_or(Aim::One);
        self.target(aim)
    }

    /// A draw that nobody uses, without which the schedules of known seeds would change.
    fn skip_victim(&mut self) {
        self.victim();
    }

    fn impair(&mut self, draw: fn(&mut ChaCha8Rng) -> Impairment) -> Action {
        Action::Impair {
            target: self.victim(),
            impairment: draw(&mut self.rng),
        }
    }

    fn blackout(&mut self) -> Action {
        let mut nodes = self.order();
        let least = (nodes.len() / 2 + 1).min(nodes.len());
        nodes.truncate(self.rng.random_range(least..=nodes.len()));
        nodes.sort_unstable();
        let torn = self.rng.random();
        Action::Blackout { nodes, torn }
    }

    fn wire(&mut self, kind: FaultKind) -> Action {
        let target = self.victim();
        let led = if let Target::Leader { partition } = target {
            Some(partition)
        } else {
            None
        };
        let wire = WireFault::draw(kind, led, &mut self.rng);
        assert_eq!(wire.kind(), kind, "each kind of the wire has a draw");
        // Clients ask anybody who leads: one liar among the honest is soon found out.
        let target = (kind != FaultKind::StaleMetadata).then_some(target);
        Action::Wire { target, wire }
    }

    fn client(&mut self, without_group: fn(&mut ChaCha8Rng) -> Client) -> Client {
        match self.spec.coordinators.contains(&Target::GroupCoordinator) {
            true => Client::draw_in_group(&mut self.rng),
            false => without_group(&mut self.rng),
        }
    }

    /// A cut of one port, or of the clients.
    fn one_port(&mut self, kind: FaultKind) -> Action {
        let target = self.victim();
        let of_clients = kind == FaultKind::ClientPartition;
        let shape = match self.rng.random_range(0..4) {
            0 if of_clients => Shape::AllClients,
            _ if of_clients => Shape::Clients { target },
            0 => Shape::OneWay {
                target,
                deaf: self.rng.random(),
            },
            _ => Shape::Isolate { target },
        };
        let ports = [Listener::Replication, Listener::Controller];
        let only = if of_clients {
            Vec::new()
        } else {
            vec![*ports.choose(&mut self.rng).expect("not empty")]
        };
        Action::Partition {
            shape,
            spares: Vec::new(),
            only,
            clients: false,
        }
    }

    /// In each period a random subset of the kinds, none included: of those that hold, at most
    /// one; beside it, or inside it, one after the other, of the others.
    pub(super) fn by_period(&mut self) -> Vec<Fault> {
        let sorts = Sorts::of(&self.spec.kinds);
        let mut around = Deck::new(sorts.around, Vec::new());
        let nested = |kind: &FaultKind| {
            kind.is_of_one_process() || kind.is_of_clients() || *kind == FaultKind::Cpu
        };
        let (nested, alone): (Vec<_>, Vec<_>) = sorts.inside.into_iter().partition(nested);
        let mut nested = Deck::new(nested, Vec::new());
        let mut alone = Deck::new(alone, Vec::new());
        let mut faults = Vec::new();
        let mut at_ms = self.rng.random_range(LEAD_IN_MS);
        let mut first = true;
        loop {
            let left = self.spec.main_ms.saturating_sub(TAIL_MS + at_ms);
            let for_ms = self.rng.random_range(HOLD_AROUND_MS).min(left);
            if for_ms < HOLD_AROUND_LEAST_MS {
                return faults;
            }
            // A run without any fault proves nothing: the first period has one.
            let subset = self.rng.random_range(u32::from(first)..8);
            first = false;
            let outer = match subset {
                0 => None,
                1..=2 => nested.draw(&mut self.rng),
                3 => alone.draw(&mut self.rng),
                _ => around.draw(&mut self.rng),
            };
            let outer = outer.or_else(|| match subset {
                0 => None,
                _ => {
                    let some = around.draw(&mut self.rng);
                    let some = some.or_else(|| nested.draw(&mut self.rng));
                    some.or_else(|| alone.draw(&mut self.rng))
                }
            });
            if let Some(kind) = outer {
                let action = self.action(kind);
                let whom = action.target().cloned();
                push(&mut faults, at_ms, for_ms, action);
                if subset >= 5 && kind.holds() {
                    self.fill(&mut faults, (at_ms, for_ms), &mut nested, whom.as_ref());
                }
            }
            at_ms += for_ms + self.rng.random_range(GAP_MS);
        }
    }

    /// Puts faults inside one that holds for so long from then on.
    fn fill(
        &mut self,
        faults: &mut Vec<Fault>,
        (at_ms, for_ms): (u64, u64),
        inside: &mut Deck<FaultKind>,
        whom: Option<&Target>,
    ) {
        let end_ms = at_ms + for_ms - self.rng.random_range(MARGIN_MS);
        let mut inner_ms = at_ms + self.rng.random_range(MARGIN_MS);
        loop {
            let hold_ms = self.rng.random_range(HOLD_INSIDE_MS);
            if inner_ms + hold_ms > end_ms {
                break;
            }
            let Some(kind) = inside.draw(&mut self.rng) else {
                break;
            };
            let action = self.action(kind);
            let action = self.near(action, whom);
            push(faults, inner_ms, hold_ms, action);
            inner_ms += hold_ms + self.rng.random_range(GAP_INSIDE_MS);
        }
    }

    fn partition(&mut self, cut: Cut) -> Action {
        let shape = match cut {
            Cut::Leader | Cut::LeaderSparingController => Shape::Isolate {
                target: self.target(Aim::Leader),
            },
            Cut::Controller => Shape::Isolate {
                target: Target::Controller,
            },
            Cut::One => Shape::Isolate {
                target: self.target(Aim::One),
            },
            Cut::Coordinator(number) => Shape::Isolate {
                target: self.target(Aim::Coordinator(number)),
            },
            Cut::Halves => {
                let mut side = self.order();
                side.truncate((self.spec.nodes as usize / 2).max(1));
                side.sort_unstable();
                Shape::Halves { side }
            }
            Cut::Ring => Shape::Ring {
                order: self.order(),
            },
            Cut::Bridge => Shape::Bridge {
                order: self.order(),
            },
        };
        let spares_controller = match cut {
            Cut::LeaderSparingController => true,
            Cut::Leader | Cut::Controller | Cut::Coordinator(_) => false,
            Cut::One | Cut::Halves | Cut::Ring | Cut::Bridge => self.rng.random_ratio(1, 4),
        };
        let spares = if spares_controller {
            vec![Listener::Controller]
        } else {
            Vec::new()
        };
        Action::Partition {
            shape,
            spares,
            only: Vec::new(),
            clients: self.spec.clients,
        }
    }

    fn target(&mut self, aim: Aim) -> Target {
        let partition = self.rng.random_range(0..self.spec.partitions);
        match aim {
            Aim::Leader => Target::Leader { partition },
            Aim::Follower => Target::Follower { partition },
            Aim::Controller => Target::Controller,
            Aim::Coordinator(number) => self.spec.coordinators[number].clone(),
            Aim::One => Target::Node {
                node: NodeId(self.rng.random_range(1..=self.spec.nodes)),
            },
        }
    }

    /// All nodes in a random order.
    fn order(&mut self) -> Vec<NodeId> {
        let mut order: Vec<NodeId> = (1..=self.spec.nodes).map(NodeId).collect();
        order.shuffle(&mut self.rng);
        order
    }

    /// (inbound, outbound), not both zero.
    fn delay(&mut self) -> (u32, u32) {
        let mut some = || *DELAYS_MS.choose(&mut self.rng).expect("not empty");
        let (inbound_ms, outbound_ms) = (some(), some());
        match self.rng.random_range(0..3) {
            0 => (inbound_ms, 0),
            1 => (0, outbound_ms),
            _ => (inbound_ms, outbound_ms),
        }
    }
}
