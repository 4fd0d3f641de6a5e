//! Tracks, as Elle does, which requirements of its class a path has met.
//!
//! An edge may carry several relations. Elle tries each one that makes a difference: rw if one is
//! wanted, each relation still required, and the first that is merely allowed. So one edge can lead
//! to several states, and an edge that is both ww and real-time may be taken as either.

use crate::cycles::class::{Class, Turns};
use crate::cycles::graph::Rels;

/// The rule for further rw edges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    /// They are treated like any other relation.
    Plain,
    /// One more is allowed.
    Single,
    /// The next edge may be rw.
    Free,
    /// The next edge may not be rw, because the last one was.
    Taken,
}

/// The state of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct State {
    /// One bit for each required relation not yet met.
    wanted: u8,
    /// The number of rw edges still required.
    turns: u8,
    mode: Mode,
}

/// The rules of a class.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    legal: Rels,
    required: &'static [Rels],
    /// The initial state of every path.
    pub start: State,
    /// All relations that the class uses.
    pub rels: Rels,
}

impl Rules {
    /// Derives the rules of a class.
    #[must_use]
    pub fn of(class: &Class) -> Rules {
        let (turns, mode, turning) = match class.turns {
            Turns::None => (0, Mode::Plain, Rels::NONE),
            Turns::Single => (1, Mode::Single, Rels::RW),
            Turns::Nonadjacent => (2, Mode::Free, Rels::RW),
            Turns::Multiple => (2, Mode::Plain, Rels::RW),
        };
        let legal = match class.turns {
            Turns::Multiple => class.rels.and(Rels::RW),
            Turns::None | Turns::Single | Turns::Nonadjacent => class.rels,
        };
        let start = State {
            wanted: (1 << class.required.len()) - 1,
            turns,
            mode,
        };
        Rules {
            legal,
            required: class.required,
            start,
            rels: class.rels.and(turning),
        }
    }

    /// Whether a path in this state closes a cycle of the class.
    #[must_use]
    pub fn met(state: State) -> bool {
        state.wanted == 0 && state.turns == 0 && state.mode != Mode::Taken
    }

    fn wanted(&self, state: State) -> Rels {
        let all = self.required.iter().enumerate();
        let open = all.filter(|(at, _)| state.wanted >> at & 1 == 1);
        open.fold(Rels::NONE, |all, (_, &rels)| all.and(rels))
    }

    /// Visits the states that an edge leads to, in Elle's order. `first` marks the path's first
    /// edge.
    pub fn step(&self, state: State, edge: Rels, first: bool, mut reach: impl FnMut(State)) {
        let turning = state.turns > 0 || matches!(state.mode, Mode::Single | Mode::Free);
        let rw = if turning { Rels::RW } else { Rels::NONE };
        let wanted = self.wanted(state).without(rw);
        let legal = self.legal.without(rw).without(wanted);
        for rel in edge.common(rw).each() {
            self.take(state, rel).into_iter().for_each(&mut reach);
        }
        // A path must begin with a relation that its class requires.
        if first && state.turns > 0 {
            return;
        }
        for rel in edge.common(wanted).each() {
            self.take(state, rel).into_iter().for_each(&mut reach);
        }
        if first && state.wanted != 0 {
            return;
        }
        let mut allowed = edge.common(legal).each();
        if let Some(next) = allowed.find_map(|rel| self.take(state, rel)) {
            reach(next);
        }
    }

    fn take(&self, state: State, rel: Rels) -> Option<State> {
        let wanted = state.wanted & !self.met_first(state, rel);
        let turns = state.turns.saturating_sub(u8::from(rel == Rels::RW));
        if self.legal.meets(rel) {
            let mode = match state.mode {
                Mode::Taken => Mode::Free,
                mode => mode,
            };
            return Some(State {
                wanted,
                turns,
                mode,
            });
        }
        let (turns, mode) = match (rel, state.mode) {
            (Rels::RW, Mode::Single) => (0, Mode::Plain),
            (Rels::RW, Mode::Free) => (turns, Mode::Taken),
            _ => return None,
        };
        Some(State {
            wanted,
            turns,
            mode,
        })
    }

    /// The bit of the first requirement that a relation meets.
    fn met_first(&self, state: State, rel: Rels) -> u8 {
        let mut all = self.required.iter().enumerate();
        all.find(|(at, rels)| state.wanted >> at & 1 == 1 && rels.meets(rel))
            .map_or(0, |(at, _)| 1 << at)
    }
}
