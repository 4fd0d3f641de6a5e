//! The commits that may have reached the coordinator after later ones. Kafka does not fence an old
//! OffsetCommit of the current generation, but each request takes effect only once.

use checker_history::KeyId;
use rustc_hash::FxHashMap;

use super::{Claim, Excuse, Ruling};
use crate::evidence::group_offsets::{Entry, Source};

/// How often the requests of one commit are known to have arrived late.
#[derive(Clone, Copy, Default)]
struct Arrivals {
    count: u64,
    /// The last had arrived by this event.
    by: u32,
}

/// The late requests of one group for one partition. It must be asked in the order of the entries.
pub(crate) struct LateCommits<'e> {
    key: KeyId,
    entries: &'e [Entry],
    /// By the position of the commit.
    arrivals: FxHashMap<usize, Arrivals>,
}

impl<'e> LateCommits<'e> {
    pub fn new(key: KeyId, entries: &'e [Entry]) -> Self {
        Self {
            key,
            entries,
            arrivals: FxHashMap::default(),
        }
    }

    /// Whether a commit that was still awaiting its response leads from `proof` to `observed`. That
    /// is no anomaly at all.
    pub fn is_concurrent(&self, proof: &Entry, observed: &Entry) -> bool {
        let mut commits = self.commits(proof, observed);
        commits.any(|(_, commit)| commit.requests_in_transit == 0)
    }

    /// The claim about an offset that is `observed` although `proof` had replaced it.
    pub fn explain(&mut self, proof: &Entry, observed: &Entry) -> Option<Ruling> {
        let arrivals = |at: usize| self.arrivals.get(&at).copied().unwrap_or_default();
        let mut commits = self.commits(proof, observed);
        // An arrival that is already known explains every later look at the same step back.
        if let Some((_, commit)) = commits.find(|&(at, _)| arrivals(at).by > proof.invoked) {
            return Some(Self::ruling(commit));
        }
        let commits = self.commits(proof, observed);
        let unused = commits.filter(|&(at, commit)| {
            let used = arrivals(at).count + u64::from(self.was_seen_to_arrive(at, proof));
            used < commit.requests_in_transit
        });
        let (at, commit) = unused.min_by_key(|(_, it)| it.completed)?;
        // Where a consumer resumed, any lower offset may have been the committed one.
        if observed.source == Source::Fetched {
            let arrivals = self.arrivals.entry(at).or_default();
            arrivals.count += 1;
            arrivals.by = observed.completed;
        }
        Some(Self::ruling(commit))
    }

    /// Whether a group had the offset of the commit at that position before it first had the one of
    /// `proof`, and nothing else can have committed it.
    fn was_seen_to_arrive(&self, position: usize, proof: &Entry) -> bool {
        let commit = &self.entries[position];
        let all = self.entries.iter().enumerate();
        let same = all.filter(|(at, it)| *at != position && it.offset == commit.offset);
        let is_alone = same.clone().all(|(_, it)| it.source != Source::Attempt);
        let mut fetched = same.filter(|(_, it)| it.source == Source::Fetched);
        let first = fetched.next().map(|(_, it)| it);
        let first = first.filter(|it| (commit.invoked..proof.invoked).contains(&it.completed));
        let is_step_back = |first: &Entry| {
            let mut earlier = self
                .entries
                .iter()
                .filter(|it| it.completed < first.invoked);
            earlier.any(|it| it.proven && it.offset > first.offset)
        };
        // A step back is counted when it is explained.
        is_alone && first.is_some_and(|it| !is_step_back(it))
    }

    /// The partition, and the events between which the offset changed.
    pub fn claim(&self, proof: &Entry, observed: &Entry) -> Claim {
        Claim::of_coordinator(self.key).between(proof.invoked, observed.completed)
    }

    fn ruling(commit: &Entry) -> Ruling {
        Ruling::Excused(Excuse::LateOffsetCommit.because([Some(commit.op.into())]))
    }

    /// The commits of the observed offset that may have taken effect after `proof`.
    fn commits(
        &self,
        proof: &Entry,
        observed: &Entry,
    ) -> impl Iterator<Item = (usize, &'e Entry)> + use<'e> {
        let proof = *proof;
        let observed = *observed;
        self.entries.iter().enumerate().filter(move |(_, commit)| {
            // A consumer resumes at the first record at or after the committed offset.
            let leads_there = match observed.source {
                Source::Fetched => commit.offset == observed.offset,
                _ => commit.offset <= observed.offset,
            };
            commit.op != proof.op
                && leads_there
                && commit.may_commit(proof.invoked, observed.completed)
        })
    }
}
