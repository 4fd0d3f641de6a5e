//! The seeded source of randomness from which each fault kind draws its target and parameters.

use std::collections::BTreeMap;

use rand::seq::{IndexedRandom, SliceRandom};
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::node::NodeId;
use crate::shape::Target;

/// Delays of a port or an fsync. The largest is below `replica.lag.time.max.ms` (2 s in runs), so
/// followers stay in the ISR and acknowledgements wait for them.
const DELAYS_MS: [u32; 6] = [20, 50, 100, 200, 400, 800];

/// Random draws without replacement. The deck is reshuffled when it is used up.
pub(crate) struct Deck<T> {
    all: Vec<T>,
    left: Vec<T>,
}

impl<T: Clone> Deck<T> {
    pub fn new(all: Vec<T>) -> Self {
        let left = Vec::new();
        Self { all, left }
    }

    /// Takes the cards that `keep` rejects out for good.
    pub fn retain(&mut self, keep: impl Fn(&T) -> bool) {
        self.all.retain(&keep);
        self.left.retain(keep);
    }

    /// Returns `None` only if the deck has no cards at all.
    pub fn draw(&mut self, rng: &mut ChaCha8Rng) -> Option<T> {
        if self.left.is_empty() {
            self.left = self.all.clone();
            self.left.shuffle(rng);
        }
        self.left.pop()
    }
}

/// A [`Target`] whose partition or node has not been drawn yet.
#[derive(Clone, Copy)]
pub(crate) enum Role {
    Leader,
    Follower,
    Controller,
    AnyNode,
    /// An index into [`Draw::coordinators`].
    Coordinator(usize),
}

impl Role {
    /// The deck for faults that make a broker unavailable.
    pub(crate) const FOR_OUTAGES: [Self; 4] =
        [Self::Leader, Self::Leader, Self::Controller, Self::AnyNode];
    /// The deck for other faults.
    pub const DEFAULT: [Self; 4] = [Self::Leader, Self::Leader, Self::Follower, Self::AnyNode];
}

/// The random state of one schedule, and the cluster that it is drawn for.
pub(crate) struct Draw {
    pub rng: ChaCha8Rng,
    pub nodes: u32,
    pub partitions: u32,
    /// Whether network partitions also cut off the clients.
    pub cut_clients: bool,
    /// The coordinators that the workload uses, and the supporting services.
    pub coordinators: Vec<Target>,
    /// The steps of a rolling upgrade that have been drawn.
    pub upgrade_steps: u32,
    /// Whether further steps will go back to the first release.
    pub downgrades: bool,
    decks: BTreeMap<&'static str, Deck<usize>>,
}

impl Draw {
    pub fn new(seed: u64, nodes: u32, partitions: u32) -> Self {
        Self {
            rng: ChaCha8Rng::seed_from_u64(seed),
            nodes,
            partitions,
            cut_clients: false,
            coordinators: Vec::new(),
            upgrade_steps: 0,
            downgrades: false,
            decks: BTreeMap::new(),
        }
    }

    /// Draws from the named deck, which must have the same cards on every call. The first draw
    /// returns `cards[0]`, so that even a short run includes that variant.
    pub fn card<T: Copy>(&mut self, deck: &'static str, cards: &[T]) -> T {
        let deck = self.decks.entry(deck).or_insert_with(|| Deck {
            all: (0..cards.len()).collect(),
            left: vec![0],
        });
        cards[deck.draw(&mut self.rng).expect("the deck has cards")]
    }

    /// Draws a target from the deck that most kinds share.
    pub fn target(&mut self) -> Target {
        self.target_from("shared", &Role::DEFAULT)
    }

    /// Draws a target from the named deck, which holds these roles and the coordinators.
    pub(crate) fn target_from(&mut self, deck: &'static str, roles: &[Role]) -> Target {
        let mut roles = roles.to_vec();
        roles.extend((0..self.coordinators.len()).map(Role::Coordinator));
        let role = self.card(deck, &roles);
        self.target_with(role)
    }

    /// Discards one draw of [`Draw::target`]. The schedules of existing seeds depend on it.
    pub(crate) fn skip_target(&mut self) {
        self.target();
    }

    /// Draws the partition or node for a role.
    pub(crate) fn target_with(&mut self, role: Role) -> Target {
        let partition = self.rng.random_range(0..self.partitions);
        match role {
            Role::Leader => Target::Leader { partition },
            Role::Follower => Target::Follower { partition },
            Role::Controller => Target::Controller,
            Role::Coordinator(index) => self.coordinators[index].clone(),
            Role::AnyNode => Target::Node {
                node: NodeId(self.rng.random_range(1..=self.nodes)),
            },
        }
    }

    pub(crate) fn shuffled_nodes(&mut self) -> Vec<NodeId> {
        let mut order: Vec<NodeId> = (1..=self.nodes).map(NodeId).collect();
        order.shuffle(&mut self.rng);
        order
    }

    pub fn one_of<T: Copy>(&mut self, values: &[T]) -> T {
        *values.choose(&mut self.rng).expect("not empty")
    }

    pub fn delay_ms(&mut self) -> u32 {
        self.one_of(&DELAYS_MS)
    }
}

impl crate::FaultKind {
    /// Draws the target and parameters of one fault, for a cluster of this size.
    pub fn draw_action(self, seed: u64, brokers: u32, partitions: u32) -> crate::Action {
        let mut draw = Draw::new(seed, brokers, partitions);
        // The first card of each deck is always the same.
        (self.definition().draw)(&mut draw);
        (self.definition().draw)(&mut draw)
    }
}
