//! Classes of cycles as data: the edges that a cycle may have, and those that it must have.
//!
//! A cycle has two or more operations, all distinct. Each of its edges counts as its
//! [strongest](Rels::strongest) relation.

use super::graph::Rels;
use crate::kind::Kind;

/// The number of rw edges in a cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turns {
    /// Never.
    None,
    /// Exactly once.
    Single,
    /// At least twice, never twice in a row.
    Nonadjacent,
    /// At least twice.
    Multiple,
}

/// A class of cycles.
#[derive(Clone, Copy, Debug)]
pub struct Class {
    /// Its name.
    pub kind: Kind,
    /// The edges that are always allowed. `turns` governs rw edges.
    pub rels: Rels,
    /// A cycle needs at least one edge of each of these.
    pub required: &'static [Rels],
    /// The number of rw edges.
    pub turns: Turns,
}

impl Class {
    /// Whether these relations include one of each required set.
    pub(super) fn has_required(&self, rels: Rels) -> bool {
        self.required.iter().all(|required| required.meets(rels))
    }

    /// Whether edges with these relations could suffice for a cycle of this class.
    pub(super) fn is_possible_with(&self, rels: Rels) -> bool {
        let has_edges = match self.turns {
            Turns::None => rels.meets(self.rels),
            Turns::Single | Turns::Nonadjacent => rels.meets(self.rels) && rels.meets(Rels::RW),
            Turns::Multiple => rels.meets(Rels::RW),
        };
        has_edges && self.has_required(rels)
    }
}

/// The classes without rw edges, which a Kafka history can show. None is implied by a later one.
pub(crate) const FORWARD: &[Class] = &[G0, G1C, G0_REALTIME, EARLY];

/// A cycle of writes (Adya, 1999).
pub(crate) const G0: Class = Class {
    kind: Kind::G0,
    rels: Rels::WW,
    required: &[],
    turns: Turns::None,
};

/// Circular information flow (Adya, 1999).
pub(crate) const G1C: Class = Class {
    kind: Kind::G1c,
    rels: Rels::WW.and(Rels::WR),
    required: &[Rels::WR],
    turns: Turns::None,
};

const G0_REALTIME: Class = Class {
    kind: Kind::G0Realtime,
    rels: G0.rels.and(Rels::REALTIME),
    required: &[Rels::REALTIME],
    turns: Turns::None,
};

/// Information flows back in time, as when a message is read before it is sent.
pub(crate) const EARLY: Class = Class {
    kind: Kind::G1cRealtime,
    rels: G1C.rels.and(Rels::REALTIME),
    required: &[Rels::WR, Rels::REALTIME],
    turns: Turns::None,
};
