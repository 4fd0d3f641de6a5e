//! The findings of the analyses, and the judge that allows or forbids them.

use std::collections::BTreeMap;

use checker_analysis::{self as product, Finding, Found};
use checker_history::KeyId;

use super::freeze::frozen_struct;
use super::kind::Kind;

/// The detail that has the true type of a finding under [`Kind::STAND_IN`].
const ACTUAL_TYPE: &str = "actual-type";

frozen_struct! {
    #[derive(Clone, Copy, Debug)]
    About = product::About, on Self::from(KeyId(0)), {
        key: KeyId,
        was_read: bool,
        inexcusable: bool,
        transactional: bool,
        stored: u32,
        renewed: bool,
    }
}

impl From<KeyId> for About {
    fn from(key: KeyId) -> About {
        product::About::from(key).into()
    }
}

impl About {
    /// Describes a missing message.
    #[must_use]
    pub fn message(key: KeyId, was_read: bool) -> About {
        product::About::message(key, was_read).into()
    }

    /// Sets the event by which the message was stored.
    #[must_use]
    pub fn stored(self, stored: u32) -> About {
        About { stored, ..self }
    }

    /// Sets whether the usual excuse is known not to apply.
    #[must_use]
    pub fn inexcusable(mut self, inexcusable: bool) -> About {
        self.inexcusable = inexcusable;
        self
    }

    /// Sets whether a transaction sent the message.
    #[must_use]
    pub fn transactional(mut self, transactional: bool) -> About {
        self.transactional = transactional;
        self
    }
}

/// Decides which findings are allowed. Profiles implement this.
pub trait Judge: Sync {
    /// Whether a finding of that type is allowed.
    fn allows(&self, kind: Kind, about: Option<About>) -> bool;

    /// The same for any type. A judge that cannot be asked about a type forbids it.
    #[doc(hidden)]
    fn allows_any(&self, kind: product::Kind, about: Option<product::About>) -> bool {
        Kind::try_from(kind).is_ok_and(|kind| self.allows(kind, about.map(About::from)))
    }
}

/// A released judge, as the analyses ask it.
pub(super) struct Asked<'j>(pub &'j dyn Judge);

impl product::Judge for Asked<'_> {
    fn allows(&self, kind: product::Kind, about: Option<product::About>) -> bool {
        self.0.allows_any(kind, about)
    }
}

/// The judge of findings that are only read.
struct Strict;

impl product::Judge for Strict {
    fn allows(&self, _: product::Kind, _: Option<product::About>) -> bool {
        false
    }
}

/// All findings, by type. Those of later types are under [`Kind::STAND_IN`].
pub struct Findings<'j> {
    judge: &'j dyn Judge,
    limit: usize,
    /// By type, and by whether they are allowed.
    found: BTreeMap<(Kind, bool), Found>,
}

impl<'j> Findings<'j> {
    /// Keeps at most `limit` findings of each type in detail.
    #[must_use]
    pub fn new(judge: &'j dyn Judge, limit: usize) -> Findings<'j> {
        let found = BTreeMap::new();
        Findings {
            judge,
            limit,
            found,
        }
    }

    pub(super) fn of(all: &product::Findings, judge: &'j dyn Judge, limit: usize) -> Findings<'j> {
        let mut findings = Findings::new(judge, limit);
        let forbidden = all.forbidden().map(|one| (one, false));
        for ((kind, found), allowed) in forbidden.chain(all.allowed().map(|one| (one, true))) {
            let mut found = found.clone();
            let released = Kind::try_from(kind).unwrap_or_else(|_| {
                for finding in &mut found.listed {
                    (finding.details).insert(ACTUAL_TYPE.to_owned(), kind.name().into());
                }
                Kind::STAND_IN
            });
            findings.merge((released, allowed), found);
        }
        findings
    }

    /// The findings under their true types, for functions that ask neither how many there are nor
    /// whether they are allowed.
    pub(super) fn to_product(&self) -> product::Findings<'static> {
        let mut all = product::Findings::new(&Strict, usize::MAX);
        for (&(kind, _), found) in &self.found {
            if found.listed.is_empty() {
                let mut unlisted = product::Findings::new(&Strict, 0);
                unlisted.add_whole(kind.into(), found.total, || unreachable!("the limit is 0"));
                all.absorb(unlisted);
            }
            for finding in &found.listed {
                let actual = finding.details.get(ACTUAL_TYPE);
                let actual = actual.and_then(|name| product::Kind::named(name.as_str()?));
                all.add_whole(actual.unwrap_or(kind.into()), 1, || finding.clone());
            }
        }
        all
    }

    fn merge(&mut self, place: (Kind, bool), found: Found) {
        let known = self.found.entry(place).or_default();
        known.total += found.total;
        let room = self.limit.saturating_sub(known.listed.len());
        known.listed.extend(found.listed.into_iter().take(room));
    }

    /// Merges in the findings of another analysis.
    pub fn absorb(&mut self, other: Findings) {
        for (place, found) in other.found {
            self.merge(place, found);
        }
    }

    /// Counts a finding, and keeps it if there is room.
    pub fn add(&mut self, kind: Kind, about: impl Into<About>, detail: impl FnOnce() -> Finding) {
        self.add_several(kind, 1, Some(about.into()), detail);
    }

    /// Adds a finding that concerns no single key and counts as `total` findings.
    pub fn add_whole(&mut self, kind: Kind, total: u64, detail: impl FnOnce() -> Finding) {
        self.add_several(kind, total, None, detail);
    }

    /// Adds a finding that counts as `total` findings; `about` describes the most severe of them.
    pub fn add_several(
        &mut self,
        kind: Kind,
        total: u64,
        about: Option<About>,
        detail: impl FnOnce() -> Finding,
    ) {
        let allowed = self.judge.allows(kind, about);
        let found = self.found.entry((kind, allowed)).or_default();
        found.total += total;
        if found.listed.len() < self.limit {
            found.listed.push(detail());
        }
    }

    /// Whether the profile would allow such a finding.
    #[must_use]
    pub fn allows(&self, kind: Kind, about: About) -> bool {
        self.judge.allows(kind, Some(about))
    }

    /// Discards the findings of all other types.
    pub fn keep_only(&mut self, kind: Kind) {
        self.found.retain(|(found, _), _| *found == kind);
    }

    /// Discards the findings of these types.
    pub fn forget(&mut self, kinds: &[Kind]) {
        self.found.retain(|(found, _), _| !kinds.contains(found));
    }

    /// The forbidden findings, in the order of [`Kind`].
    pub fn forbidden(&self) -> impl Iterator<Item = (Kind, &Found)> {
        let all = self.found.iter();
        all.filter_map(|(&(kind, allowed), found)| (!allowed).then_some((kind, found)))
    }

    /// The allowed findings.
    pub fn allowed(&self) -> impl Iterator<Item = (Kind, &Found)> {
        let all = self.found.iter();
        all.filter_map(|(&(kind, allowed), found)| allowed.then_some((kind, found)))
    }

    /// The forbidden findings of one type.
    #[must_use]
    pub fn get(&self, kind: Kind) -> Option<&Found> {
        self.found.get(&(kind, false))
    }

    /// The number of findings of one type, allowed or not.
    #[must_use]
    pub fn total(&self, kind: Kind) -> u64 {
        let both = self.found.range((kind, false)..=(kind, true));
        both.map(|(_, found)| found.total).sum()
    }
}
