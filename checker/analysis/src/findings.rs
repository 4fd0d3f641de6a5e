//! The results of the analyses. Every finding is classified as allowed or forbidden, and counted;
//! details are kept for a bounded number.

mod deferred;
mod finding;
mod jumps;
pub(crate) mod losses;

use std::collections::BTreeMap;

use checker_history::fatal_errors::Api;
use checker_history::{History, KeyId, OpId};

pub(crate) use crate::excuses::Claim;
use crate::excuses::{Excuse, Judge, Lack, Reason, Ruling, rule};
use crate::kind::Kind;
use deferred::Deferred;
pub use finding::{Details, End, Finding, Isolation, REASON, Role};

/// How many reasons of one excuse, for one type, are kept to be rechecked.
const REASONS_KEPT: usize = 64;

/// The findings of one type that have the same excuse, or that lack the same evidence.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Case {
    /// The number of findings.
    pub total: u64,
    /// The first of them.
    pub examples: Vec<(Claim, Ruling)>,
}

impl Case {
    fn add(&mut self, total: u64, example: (Claim, Ruling)) {
        self.total += total;
        if self.examples.len() < REASONS_KEPT {
            self.examples.push(example);
        }
    }

    fn absorb(&mut self, other: Case) {
        self.total += other.total;
        self.examples.extend(other.examples);
    }
}

/// Counts findings of one type whose excuse has enough examples, so that a check need not build a
/// reason for each. Retention may delete nearly every message of a run.
pub(crate) struct Repeats {
    kind: Kind,
    excuse: Option<Excuse>,
    count: u64,
}

impl Repeats {
    pub fn of(kind: Kind) -> Self {
        Self {
            kind,
            excuse: None,
            count: 0,
        }
    }

    /// Returns whether it has counted a finding with that excuse.
    #[inline]
    pub fn counts(&mut self, findings: &mut Findings, excuse: Option<Excuse>) -> bool {
        let Some(excuse) = excuse else { return false };
        if self.excuse != Some(excuse) {
            self.flush(findings);
            let case = findings.excused.get(&(excuse, self.kind));
            self.excuse = case
                .filter(|it| it.examples.len() >= REASONS_KEPT)
                .map(|_| excuse);
        }
        self.count += u64::from(self.excuse.is_some());
        self.excuse.is_some()
    }

    /// Adds what it has counted. A check must call this at its end.
    pub fn flush(&mut self, findings: &mut Findings) {
        if let Some(excuse) = self.excuse.take() {
            let case = findings.excused.entry((excuse, self.kind)).or_default();
            case.total += std::mem::take(&mut self.count);
        }
    }
}

/// A fatal error that has a reason.
#[derive(Clone, Debug)]
pub struct ExcusedError {
    /// The observation, or the operation that reports it.
    pub op: OpId,
    pub code: String,
    /// The APIs from which it may have come.
    pub apis: Vec<Api>,
    pub broker: Option<i64>,
    pub reason: Reason,
}

/// The findings of one type.
#[derive(Clone, Debug, Default)]
pub struct Found {
    /// The number of findings.
    pub total: u64,
    /// The first findings, up to the limit.
    pub listed: Vec<Finding>,
}

/// All findings, by type.
pub struct Findings<'j> {
    judge: &'j dyn Judge,
    limit: usize,
    forbidden: BTreeMap<Kind, Found>,
    allowed: BTreeMap<Kind, Found>,
    excused: BTreeMap<(Excuse, Kind), Case>,
    not_judged: BTreeMap<(Lack, Kind), Case>,
    /// The allowed findings whose ruling is yet to be described, each by its place in the list.
    undescribed: Vec<(Kind, usize, KeyId, Ruling)>,
    /// The findings that are not counted until [`Findings::settle`] has ruled on them.
    deferred: Vec<Deferred>,
    /// All of them, in the order of the history.
    pub excused_errors: Vec<ExcusedError>,
}

impl<'j> Findings<'j> {
    /// Keeps at most `limit` findings of each type in detail.
    pub fn new(judge: &'j dyn Judge, limit: usize) -> Findings<'j> {
        Findings {
            judge,
            limit,
            forbidden: BTreeMap::new(),
            allowed: BTreeMap::new(),
            excused: BTreeMap::new(),
            not_judged: BTreeMap::new(),
            undescribed: Vec::new(),
            deferred: Vec::new(),
            excused_errors: Vec::new(),
        }
    }

    /// Merges in the findings of another analysis.
    pub fn absorb(&mut self, other: Findings) {
        self.deferred.extend(other.deferred);
        self.excused_errors.extend(other.excused_errors);
        for (place, case) in other.excused {
            self.excused.entry(place).or_default().absorb(case);
        }
        for (place, case) in other.not_judged {
            self.not_judged.entry(place).or_default().absorb(case);
        }
        for (mine, theirs) in [
            (&mut self.forbidden, other.forbidden),
            (&mut self.allowed, other.allowed),
        ] {
            for (kind, found) in theirs {
                let known = mine.entry(kind).or_default();
                known.total += found.total;
                let room = self.limit.saturating_sub(known.listed.len());
                known.listed.extend(found.listed.into_iter().take(room));
            }
        }
    }

    /// Counts a finding, and keeps it if there is room. Returns the ruling.
    #[inline]
    pub fn add<F: Into<Finding>>(
        &mut self,
        kind: Kind,
        claim: impl Into<Claim>,
        detail: impl FnOnce() -> F,
    ) -> Ruling {
        self.add_several(kind, 1, claim.into(), detail)
    }

    /// The ruling that such a finding would get.
    pub fn rule(&self, kind: Kind, claim: &Claim) -> Ruling {
        rule(self.judge, kind, claim)
    }

    /// Adds a finding that concerns no single key and counts as `total` findings.
    pub(crate) fn add_whole<F: Into<Finding>>(
        &mut self,
        kind: Kind,
        total: u64,
        detail: impl FnOnce() -> F,
    ) {
        self.add_several(kind, total, Claim::of_run(), detail);
    }

    /// Adds a finding that counts as `total` findings; `claim` is about the most severe of them.
    #[inline]
    pub(crate) fn add_several<F: Into<Finding>>(
        &mut self,
        kind: Kind,
        total: u64,
        claim: Claim,
        detail: impl FnOnce() -> F,
    ) -> Ruling {
        let ruling = self.rule(kind, &claim);
        if Deferred::is_needed(&claim, ruling) {
            self.deferred.push(Deferred {
                kind,
                total,
                claim,
                provisional: ruling,
                finding: detail().into(),
            });
            return ruling;
        }
        let is_explained = !matches!(ruling, Ruling::Forbidden | Ruling::Allowed);
        self.count_ruling(kind, total, claim, ruling);
        if claim.dismissal().is_some() {
            return ruling;
        }
        let found = match ruling {
            Ruling::Forbidden => self.forbidden.entry(kind).or_default(),
            _ => self.allowed.entry(kind).or_default(),
        };
        found.total += total;
        if found.listed.len() < self.limit {
            let place = found.listed.len();
            found.listed.push(detail().into());
            if is_explained {
                self.undescribed.push((kind, place, claim.key, ruling));
            }
        }
        ruling
    }

    /// Counts findings that are excused or not judged, without listing them.
    pub(crate) fn count_ruling(&mut self, kind: Kind, total: u64, claim: Claim, ruling: Ruling) {
        let case = match ruling {
            Ruling::Excused(reason) => self.excused.entry((reason.excuse, kind)).or_default(),
            Ruling::NotJudged(lack) => self.not_judged.entry((lack, kind)).or_default(),
            Ruling::Forbidden | Ruling::Allowed => return,
        };
        case.add(total, (claim, ruling));
    }

    /// Counts a finding if it is no anomaly or cannot be judged, and returns whether that is so.
    pub(crate) fn dismisses(&mut self, kind: Kind, claim: Claim) -> bool {
        if let Some(ruling) = claim.dismissal() {
            self.count_ruling(kind, 1, claim, ruling);
        }
        claim.dismissal().is_some()
    }

    /// Adds to each allowed finding its reason. It must be called before [`Findings::absorb`].
    pub(crate) fn describe_rulings(&mut self, history: &History) {
        for (kind, place, key, ruling) in std::mem::take(&mut self.undescribed) {
            let found = self.allowed.get_mut(&kind);
            let finding = found.and_then(|found| found.listed.get_mut(place));
            if let Some((finding, reason)) = finding.zip(ruling.describe(history, key)) {
                finding.reason = Some(reason);
            }
        }
    }

    /// Discards the findings of all other types.
    pub fn keep_only(&mut self, kind: Kind) {
        self.retain(|found| found == kind);
    }

    /// Discards the findings of these types.
    pub fn forget(&mut self, kinds: &[Kind]) {
        self.retain(|found| !kinds.contains(&found));
    }

    fn retain(&mut self, keeps: impl Fn(Kind) -> bool) {
        self.forbidden.retain(|&kind, _| keeps(kind));
        self.allowed.retain(|&kind, _| keeps(kind));
        self.excused.retain(|&(_, kind), _| keeps(kind));
        self.not_judged.retain(|&(_, kind), _| keeps(kind));
    }

    /// The findings that have a reason, whether they are listed as allowed or are no anomalies.
    pub fn excused(&self) -> impl Iterator<Item = (Excuse, Kind, &Case)> {
        let all = self.excused.iter();
        all.map(|(&(excuse, kind), case)| (excuse, kind, case))
    }

    /// The findings that could not be judged.
    pub fn not_judged(&self) -> impl Iterator<Item = (Lack, Kind, &Case)> {
        let all = self.not_judged.iter();
        all.map(|(&(lack, kind), case)| (lack, kind, case))
    }

    /// The forbidden findings, most severe type first.
    pub fn forbidden(&self) -> impl Iterator<Item = (Kind, &Found)> {
        self.forbidden.iter().map(|(&kind, found)| (kind, found))
    }

    /// The allowed findings.
    pub fn allowed(&self) -> impl Iterator<Item = (Kind, &Found)> {
        self.allowed.iter().map(|(&kind, found)| (kind, found))
    }

    /// The forbidden findings of one type.
    pub fn get(&self, kind: Kind) -> Option<&Found> {
        self.forbidden.get(&kind)
    }

    /// The number of findings of one type, allowed or not.
    pub fn total(&self, kind: Kind) -> u64 {
        let total = |found: &BTreeMap<Kind, Found>| found.get(&kind).map_or(0, |f| f.total);
        total(&self.forbidden) + total(&self.allowed)
    }
}
