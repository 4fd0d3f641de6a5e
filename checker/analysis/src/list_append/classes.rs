//! Elle's cycle classes for list-append, each in three variants: data dependencies only, with
//! process order, and with real-time order.

use crate::cycles::class::{Class, Turns};
use crate::cycles::graph::Rels;
use crate::kind::Kind;

const WW: Rels = Rels::WW;
const DATA: Rels = Rels::WW.and(Rels::WR);
const PROCESS: Rels = Rels::PROCESS;
const REALTIME: Rels = Rels::REALTIME;

const fn class(kind: Kind, rels: Rels, required: &'static [Rels], turns: Turns) -> Class {
    Class {
        kind,
        rels,
        required,
        turns,
    }
}

/// All classes, in Elle's search order: no class is implied by a later one.
pub const ALL: &[Class] = &[
    class(Kind::GSingleItem, DATA, &[], Turns::Single),
    class(Kind::G0, WW, &[WW], Turns::None),
    class(Kind::GNonadjacentItem, DATA, &[], Turns::Nonadjacent),
    class(
        Kind::GSingleItemProcess,
        DATA.and(PROCESS),
        &[PROCESS],
        Turns::Single,
    ),
    class(Kind::G1c, DATA, &[Rels::WR], Turns::None),
    class(
        Kind::GNonadjacentItemProcess,
        DATA.and(PROCESS),
        &[PROCESS],
        Turns::Nonadjacent,
    ),
    class(
        Kind::GSingleItemRealtime,
        DATA.and(REALTIME),
        &[REALTIME],
        Turns::Single,
    ),
    class(Kind::G2Item, DATA, &[], Turns::Multiple),
    class(
        Kind::GNonadjacentItemRealtime,
        DATA.and(REALTIME),
        &[REALTIME],
        Turns::Nonadjacent,
    ),
    class(Kind::G0Process, WW.and(PROCESS), &[PROCESS], Turns::None),
    class(
        Kind::G1cProcess,
        DATA.and(PROCESS),
        &[Rels::WR, PROCESS],
        Turns::None,
    ),
    class(
        Kind::G2ItemProcess,
        DATA.and(PROCESS),
        &[PROCESS],
        Turns::Multiple,
    ),
    class(Kind::G0Realtime, WW.and(REALTIME), &[REALTIME], Turns::None),
    class(
        Kind::G1cRealtime,
        DATA.and(REALTIME),
        &[Rels::WR, REALTIME],
        Turns::None,
    ),
    class(
        Kind::G2ItemRealtime,
        DATA.and(REALTIME),
        &[REALTIME],
        Turns::Multiple,
    ),
];
