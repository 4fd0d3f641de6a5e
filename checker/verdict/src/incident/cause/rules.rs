//! The causes, each with its preconditions. The first rule that applies is taken.
//!
//! A rule needs a stored history that reaches it. Rules that describe one mechanism share its name.
//! Users accept bugs by the names of invariants, so such a name is never given another meaning.

mod applications;
mod inspected;
mod records;
mod recovery;
mod refinements;
mod responses;
mod transactions;

use checker_analysis::Kind::{self, *};

use super::{Condition, Rule};

/// These take precedence.
pub const SUPERSEDING: [&[Rule]; 2] = [inspected::RULES, refinements::RULES];

pub const OF_SYMPTOMS: [&[Rule]; 5] = [
    records::RULES,
    responses::RULES,
    transactions::RULES,
    recovery::RULES,
    applications::RULES,
];

const REWRITE: &[Kind] = &[LostWrite, LostTail, Vanished, InconsistentOffsets];
const WATERMARK: &[Kind] = &[StaleWatermark, WatermarkRegression, VisibleAboveWatermark];

const ENDED_BY_LATE_MARKER: &str = "A late marker of the producer's earlier transaction ended \
    this one. In transaction version 1, a partition cannot tell their markers apart (KAFKA-19446).";

const OVERTAKEN_FIRST_BATCH: &str = "The broker stored a later batch of the producer before an \
    earlier one, and the client concluded that both were stored (KAFKA-15591).";

const MISSED_ABORT_MARKER: &str = "The other replicas removed an abort marker before that broker \
    had fetched it, so it took the aborted write for committed.";

const fn cause(
    name: &'static str,
    kinds: &'static [Kind],
    conditions: &'static [Condition],
    says: &'static str,
) -> Rule {
    Rule {
        name,
        kinds,
        conditions,
        unless: &[],
        distinctions: &[],
        says,
        decides: true,
        is_invariant: false,
        ticket: None,
    }
}

/// A cause whose conditions show a broken invariant, and who broke it.
const fn invariant(
    name: &'static str,
    kinds: &'static [Kind],
    conditions: &'static [Condition],
    says: &'static str,
) -> Rule {
    cause(name, kinds, conditions, says).counted_as_invariant()
}

impl Rule {
    const fn counted_as_invariant(self) -> Self {
        Self {
            is_invariant: true,
            ..self
        }
    }

    const fn distinguished_by(self, distinctions: &'static [Condition]) -> Self {
        Self {
            distinctions,
            ..self
        }
    }

    const fn unless(self, unless: &'static [Condition]) -> Self {
        Self { unless, ..self }
    }

    const fn published_as(self, ticket: &'static str) -> Self {
        Self {
            ticket: Some(ticket),
            ..self
        }
    }
}

/// Several causes fit. The text says what would tell them apart.
const fn candidates(
    name: &'static str,
    kinds: &'static [Kind],
    conditions: &'static [Condition],
    says: &'static str,
) -> Rule {
    Rule {
        decides: false,
        ..cause(name, kinds, conditions, says)
    }
}
