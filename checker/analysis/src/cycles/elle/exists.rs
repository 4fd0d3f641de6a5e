//! `*-cycle-exists`: a component violates a consistency model, because the subgraph that the model
//! constrains has a cycle.
//!
//! A cycle of a specific class proves more, so these are the fallback when no class shows the
//! violation. A model whose subgraph is acyclic also rules out classes, which then need no search.

use std::collections::{BTreeSet, VecDeque};

use super::subgraph::Subgraph;
use crate::cycles::graph::{GraphBuilder, Rels};
use crate::cycles::scc::Components;
use crate::cycles::search::Cycle;
use crate::kind::Kind;
use crate::list_append::models;

/// A model, and the subgraph that is acyclic if the model holds.
struct Acyclic {
    kind: Kind,
    model: &'static str,
    rels: Rels,
    /// A single rw edge may follow each edge of `rels`.
    jumps: bool,
}

const fn claim(kind: Kind, model: &'static str, rels: Rels) -> Acyclic {
    Acyclic {
        kind,
        model,
        rels,
        jumps: false,
    }
}

const fn jumping(kind: Kind, model: &'static str, rels: Rels) -> Acyclic {
    Acyclic {
        jumps: true,
        ..claim(kind, model, rels)
    }
}

const WW: Rels = Rels::WW;
const DATA: Rels = Rels::WW.and(Rels::WR);
const ALL: Rels = DATA.and(Rels::RW);
const PROCESS: Rels = Rels::PROCESS;
const REALTIME: Rels = Rels::REALTIME;

const CLAIMS: [Acyclic; 13] = [
    claim(Kind::ExistsPl1, "read-uncommitted", WW),
    claim(Kind::ExistsPl2, "read-committed", DATA),
    jumping(Kind::ExistsPlSi, "snapshot-isolation", DATA),
    claim(Kind::ExistsPl299, "repeatable-read", ALL),
    claim(Kind::ExistsPl3, "serializable", ALL),
    claim(
        Kind::ExistsSessionPl1,
        "strong-session-read-uncommitted",
        WW.and(PROCESS),
    ),
    claim(
        Kind::ExistsSessionPl2,
        "strong-session-read-committed",
        DATA.and(PROCESS),
    ),
    jumping(
        Kind::ExistsSessionSi,
        "strong-session-snapshot-isolation",
        DATA.and(PROCESS),
    ),
    claim(
        Kind::ExistsSessionSerializable,
        "strong-session-serializable",
        ALL.and(PROCESS),
    ),
    claim(
        Kind::ExistsStrongPl1,
        "strong-read-uncommitted",
        WW.and(REALTIME),
    ),
    claim(
        Kind::ExistsStrongPl2,
        "strong-read-committed",
        DATA.and(REALTIME),
    ),
    jumping(
        Kind::ExistsStrongSi,
        "strong-snapshot-isolation",
        DATA.and(REALTIME),
    ),
    claim(Kind::ExistsPlSs, "strong-serializable", ALL.and(REALTIME)),
];

/// The model that a `*-cycle-exists` type rules out; `None` for other types.
#[must_use]
pub fn model_of(kind: Kind) -> Option<&'static str> {
    let claim = CLAIMS.iter().find(|claim| claim.kind == kind);
    claim.map(|claim| claim.model)
}

/// The results for a component that precede the search by class.
pub struct Known {
    /// One cycle per violated model, unless an earlier violation implies it.
    pub cycles: Vec<Cycle>,
    /// The classes that cannot occur.
    pub impossible: BTreeSet<&'static str>,
}

/// Looks for cycles in each model's subgraph.
#[must_use]
pub fn look(subgraph: &Subgraph) -> Known {
    let mut cycles = Vec::new();
    let mut broken: BTreeSet<&'static str> = BTreeSet::new();
    for claim in &CLAIMS {
        if broken.contains(claim.model) {
            continue;
        }
        if let Some(steps) = cycle(subgraph, claim) {
            broken.extend(models::stronger(claim.model));
            cycles.push(Cycle {
                kind: claim.kind,
                steps,
            });
        }
    }
    let standing: Vec<_> = CLAIMS
        .iter()
        .map(|claim| claim.model)
        .filter(|model| !broken.contains(model))
        .collect();
    Known {
        cycles,
        impossible: models::prohibited(&standing),
    }
}

/// Finds a cycle over the claim's relations, where an rw edge may follow each edge if `jumps` is
/// set. The graph is doubled: each node exists once as reached by such an edge, and once as reached
/// by an rw edge, which another rw edge may not follow.
fn cycle(subgraph: &Subgraph, claim: &Acyclic) -> Option<Vec<(u32, Rels)>> {
    let count = subgraph.nodes.len() as u32;
    let mut builder = GraphBuilder::new(count * 2);
    for (from, row) in (0..).zip(&subgraph.out) {
        for &(to, rels) in row {
            if rels.meets(claim.rels) {
                builder.link(from, to, Rels::WW);
                builder.link(from + count, to, Rels::WW);
            }
            if claim.jumps && rels.meets(Rels::RW) {
                builder.link(from, to + count, Rels::WW);
            }
        }
    }
    let graph = builder.finish();
    let components = Components::of(&graph).whole(Rels::WW);
    let smallest = components.iter().min_by_key(|nodes| nodes.len())?;
    let within: BTreeSet<u32> = smallest.iter().copied().collect();
    let start = *within.first()?;
    let mut predecessors = vec![u32::MAX; graph.nodes() as usize];
    let mut queue = VecDeque::from([start]);
    while let Some(at) = queue.pop_front() {
        for (to, _) in graph.out(at).filter(|(to, _)| within.contains(to)) {
            if predecessors[to as usize] != u32::MAX {
                continue;
            }
            predecessors[to as usize] = at;
            if to == start {
                return Some(steps(subgraph, claim, &predecessors, start));
            }
            queue.push_back(to);
        }
    }
    None
}

/// Reconstructs a cycle through `start` from each node's predecessor in the doubled graph.
fn steps(
    subgraph: &Subgraph,
    claim: &Acyclic,
    predecessors: &[u32],
    start: u32,
) -> Vec<(u32, Rels)> {
    let count = subgraph.nodes.len() as u32;
    let mut steps = Vec::new();
    let mut to = start;
    loop {
        let from = predecessors[to as usize];
        let rels = subgraph.rels(from % count, to % count);
        let taken = if to >= count { Rels::RW } else { claim.rels };
        let op = subgraph.nodes[(from % count) as usize];
        steps.push((op, rels.common(taken).strongest()));
        to = from;
        if to == start {
            break;
        }
    }
    steps.reverse();
    steps
}
