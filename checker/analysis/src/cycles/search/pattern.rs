//! What a search looks for: the edges that it may follow, and the sequences of them that count.

use crate::cycles::class::{Class, Turns};
use crate::cycles::graph::Rels;

/// An operation on a cycle, and the label of the edge to the next one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub op: u32,
    pub label: Rels,
}

/// Which of the relations of an edge serves as its label.
#[derive(Clone, Copy, Debug)]
pub(super) enum Labelling {
    /// The strongest one. This gives each cycle one name.
    Strongest,
    /// Any that the class admits, and rw only if there is no other.
    Admitted,
}

/// A class of cycles under one labelling of the edges.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pattern {
    pub class: Class,
    pub labelling: Labelling,
}

/// All that a pattern needs to remember about the labels of a walk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Progress {
    /// The number of rw edges, where 2 stands for two or more.
    rw_edges: u8,
    /// The labels so far that meet a requirement of the class.
    required: Rels,
    /// Whether the first and the latest edge are rw, if the class depends on that.
    ends: Option<Ends>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Ends {
    first_is_rw: bool,
    last_is_rw: bool,
}

impl Progress {
    /// The progress of a walk without edges.
    pub const START: Progress = Progress {
        rw_edges: 0,
        required: Rels::NONE,
        ends: None,
    };
}

impl Pattern {
    /// The label of an edge with these relations, or `None` if the class cannot use the edge.
    #[inline]
    pub fn label(&self, rels: Rels) -> Option<Rels> {
        let offered = match self.labelling {
            Labelling::Strongest => rels.strongest(),
            Labelling::Admitted => rels,
        };
        let admitted = offered.common(self.class.rels).without(Rels::RW);
        if admitted != Rels::NONE {
            return Some(admitted.strongest());
        }
        (offered.meets(Rels::RW) && self.class.turns != Turns::None).then_some(Rels::RW)
    }

    /// The progress after one more edge, or `None` if no cycle of the class continues that way.
    #[inline]
    pub fn advance(&self, mut progress: Progress, label: Rels) -> Option<Progress> {
        let is_rw = label == Rels::RW;
        progress.rw_edges = (progress.rw_edges + u8::from(is_rw)).min(2);
        if self.class.required.iter().any(|rels| rels.meets(label)) {
            progress.required = progress.required.and(label);
        }
        match self.class.turns {
            Turns::Single if progress.rw_edges > 1 => return None,
            Turns::Nonadjacent => {
                if is_rw && progress.ends.is_some_and(|ends| ends.last_is_rw) {
                    return None;
                }
                progress.ends = Some(Ends {
                    first_is_rw: progress.ends.map_or(is_rw, |ends| ends.first_is_rw),
                    last_is_rw: is_rw,
                });
            }
            Turns::None | Turns::Single | Turns::Multiple => {}
        }
        Some(progress)
    }

    /// Whether a walk that has returned to its start has the labels that the class demands.
    pub fn is_complete(&self, progress: Progress) -> bool {
        let rw_edges = match self.class.turns {
            Turns::None => 0,
            Turns::Single => 1,
            Turns::Nonadjacent | Turns::Multiple => 2,
        };
        let are_both_rw = |ends: Ends| ends.first_is_rw && ends.last_is_rw;
        progress.rw_edges == rw_edges
            && !progress.ends.is_some_and(are_both_rw)
            && self.class.has_required(progress.required)
    }

    /// Whether a cycle belongs to the class.
    pub fn matches(&self, cycle: &[Step]) -> bool {
        let advance = |progress, step: &Step| self.advance(progress, self.label(step.label)?);
        let progress = cycle.iter().try_fold(Progress::START, advance);
        progress.is_some_and(|progress| self.is_complete(progress))
    }

    /// No cycle of the class has fewer operations than this.
    pub(crate) fn least_length(&self) -> usize {
        let needs_other_edge = !self.class.has_required(Rels::RW);
        match self.class.turns {
            Turns::None | Turns::Single => 2,
            Turns::Multiple => 2 + usize::from(needs_other_edge),
            Turns::Nonadjacent => 4,
        }
    }
}
