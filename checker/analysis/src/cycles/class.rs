//! Cycle classes as data, from the most to the least severe.
//!
//! A class defines which edges its cycles may contain, which they must contain, and how many rw
//! edges (anti-dependencies) they have. The classes and their order are Elle's (Kingsbury and
//! Alvaro, 2020, after Adya, 1999). Once a class is found, the classes that it implies need no
//! search ([`crate::list_append::models`]).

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

const WW: Rels = Rels::WW;
const DATA: Rels = Rels::WW.and(Rels::WR);
const REALTIME: Rels = Rels::REALTIME;

const fn class(kind: Kind, rels: Rels, required: &'static [Rels]) -> Class {
    Class {
        kind,
        rels,
        required,
        turns: Turns::None,
    }
}

/// Classes without rw edges: those that a Kafka history can show.
pub const FORWARD: &[Class] = &[
    class(Kind::G0, WW, &[WW]),
    class(Kind::G1c, DATA, &[Rels::WR]),
    class(Kind::G0Realtime, WW.and(REALTIME), &[REALTIME]),
    EARLY,
];

/// The least severe class without rw edges. With two steps, a message was read before it was sent.
pub const EARLY: Class = class(Kind::G1cRealtime, DATA.and(REALTIME), &[Rels::WR, REALTIME]);
