//! The findings as a verdict lists them, by the names of their types.

use std::collections::{BTreeMap, BTreeSet};

use checker_analysis::definition::Tag;
use checker_analysis::profile::{Allowed, AppliedProfile, PROTOCOL, Profile};
use checker_analysis::{Findings, Found, Kind};
use serde_json::{Map, Value as Json};

use crate::phrase::phrase;
use crate::sentence;

pub(crate) fn list<'f>(
    found: impl Iterator<Item = (Kind, &'f Found)>,
    limit: usize,
) -> Map<String, Json> {
    let types = found.map(|(kind, found)| {
        let details = found.listed.iter().take(limit);
        let mut details = details.map(|finding| Json::Object(finding.details()));
        let json = match kind {
            Kind::Unseen => details.next().unwrap_or(Json::Null),
            Kind::EmptyTransactionGraph => Json::Bool(true),
            _ => Json::Array(details.collect()),
        };
        (kind.name().to_owned(), json)
    });
    types.collect()
}

pub(crate) fn totals(findings: &Findings) -> BTreeMap<String, u64> {
    let mut totals = BTreeMap::new();
    for (kind, found) in findings.forbidden().chain(findings.allowed()) {
        *totals.entry(kind.name().to_owned()).or_insert(0) += found.total;
    }
    totals
}

pub(super) fn allowed_totals(findings: &Findings) -> BTreeMap<String, u64> {
    let is_forbidden_too = |kind| findings.forbidden().any(|(other, _)| other == kind);
    let mixed = findings
        .allowed()
        .filter(|(kind, _)| is_forbidden_too(*kind));
    mixed
        .map(|(kind, found)| (kind.name().to_owned(), found.total))
        .collect()
}

/// The clause that each forbidden type violates, and a note for types that the protocol permits.
pub(super) fn clauses(applied: &AppliedProfile, findings: &Findings) -> BTreeMap<String, String> {
    let mut clauses = BTreeMap::new();
    for (kind, _) in of_late_end_txn(applied, findings) {
        let permission = applied.explain(kind, true);
        clauses.insert(kind.name().to_owned(), format!("{PROTOCOL}: {permission}"));
    }
    for (kind, _) in findings.forbidden() {
        clauses.insert(kind.name().to_owned(), applied.explain(kind, false));
    }
    clauses
}

/// The types that have no forbidden finding, only because the protocol permits a late EndTxn.
pub(super) fn permitted_by_protocol(
    applied: &AppliedProfile,
    findings: &Findings,
) -> BTreeSet<String> {
    let is_forbidden_too = |kind: &Kind| findings.forbidden().any(|(other, _)| other == *kind);
    of_late_end_txn(applied, findings)
        .map(|(kind, _)| kind)
        .filter(|kind| !is_forbidden_too(kind))
        .map(|kind| kind.name().to_owned())
        .collect()
}

/// Counts the allowed findings that are severe, or that safe settings would forbid.
pub(super) fn harmful(applied: &AppliedProfile, findings: &Findings) -> BTreeMap<String, u64> {
    let is_forbidden_if_safe =
        |kind| Profile::named("safe").is_ok_and(|safe| safe.clause(kind).allowed == Allowed::Never);
    let is_harmful = |kind| {
        sentence::is_severe(kind)
            || applied.profile.clause(kind).allowed == Allowed::BEFORE_KIP_890
            || is_forbidden_if_safe(kind)
    };
    let mut counts = BTreeMap::new();
    for (kind, found) in findings.allowed().filter(|&(kind, _)| is_harmful(kind)) {
        let not_judged = findings.not_judged().filter(|(_, other, _)| *other == kind);
        let not_judged: u64 = not_judged.map(|(.., cases)| cases.total).sum();
        if found.total > not_judged {
            counts.insert(kind.name().to_owned(), found.total - not_judged);
        }
    }
    counts
}

/// A phrase for each harm that late EndTxn requests did. `lost` is the number of lost messages.
pub(super) fn harms_of_late_end_txn(
    applied: &AppliedProfile,
    findings: &Findings,
    lost: u64,
) -> Vec<String> {
    let (losses, others): (Vec<_>, Vec<_>) =
        of_late_end_txn(applied, findings).partition(|(kind, _)| kind.is(Tag::Loss));
    let mut phrases = Vec::new();
    // One message may count as lost under several types.
    if !losses.is_empty() {
        phrases.push(phrase(Kind::LostWrite, lost));
    }
    phrases.extend(
        others
            .iter()
            .map(|(kind, found)| phrase(*kind, found.total)),
    );
    phrases
}

/// The findings that are allowed because a late EndTxn request explains them.
fn of_late_end_txn<'f>(
    applied: &'f AppliedProfile,
    findings: &'f Findings,
) -> impl Iterator<Item = (Kind, &'f Found)> {
    findings.allowed().filter(|&(kind, _)| {
        applied.profile.clause(kind).allowed == Allowed::BEFORE_KIP_890
            && !applied.may_be_compacted(kind)
    })
}
