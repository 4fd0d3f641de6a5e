//! Groups the failures of all workers.
//!
//! Failures arrive while an earlier one is still being shrunk, so it is not yet known which faults
//! they must share with it. One failure of each sort is therefore kept, and these are grouped anew
//! whenever the findings are asked for.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use harness_base::folder::Folder;
use nemesis_core::FaultKind;

use super::report::{ShrunkReport, StoredRun};
use crate::groups::{Joinable, Symptoms, join_variants};
use crate::hunt::summary::{FirstFailure, Group, Variant};

/// A stored failure, which may be the first of a finding.
pub struct Candidate {
    pub stored: StoredRun,
    pub(super) symptoms: Symptoms,
    pub(super) seed: u64,
    pub(super) found_after: Duration,
    /// The number of failures that it stands for, with itself.
    pub(super) runs: u64,
    /// The anomalies of all those.
    pub(super) anomalies: BTreeSet<String>,
    pub(super) shrunk: Option<ShrunkReport>,
    pub(super) can_be_shrunk: bool,
}

impl Candidate {
    pub fn awaits_shrinking(&self) -> bool {
        let shrunk = self.shrunk.as_ref();
        self.can_be_shrunk && shrunk.is_none_or(|shrunk| shrunk.was_interrupted)
    }

    pub fn worst_anomaly(&self) -> &str {
        self.symptoms.worst()
    }

    fn needed(&self) -> &[FaultKind] {
        let shrunk = self.shrunk.as_ref();
        shrunk.map_or(&[], |shrunk| &shrunk.file.needs)
    }
}

/// The candidates that an undivided hunt would put into one group.
struct Alike<'a> {
    first: &'a Candidate,
    runs: u64,
    anomalies: BTreeSet<String>,
}

impl Joinable for Alike<'_> {
    fn first(&self) -> &Symptoms {
        &self.first.symptoms
    }

    fn all_anomalies(&self) -> &BTreeSet<String> {
        &self.anomalies
    }

    fn is_shrunk(&self) -> bool {
        self.first.shrunk.is_some()
    }
}

/// It has at least one group.
pub struct Finding<'a>(Vec<Alike<'a>>);

pub(super) fn of(candidates: &[Candidate]) -> Vec<Finding<'_>> {
    let mut groups: Vec<Alike> = Vec::new();
    for candidate in candidates {
        let later = &candidate.symptoms;
        let may_take_it = |group: &&mut Alike| {
            candidate.shrunk.is_none() && group.first.symptoms.verdict <= later.verdict
        };
        let mut earlier = Vec::from_iter(groups.iter_mut().filter(may_take_it));
        let firsts = earlier.iter().map(|group| group.first);
        let firsts = Vec::from_iter(firsts.map(|first| (&first.symptoms, first.needed())));
        match later.group_among(&firsts) {
            Some(position) => {
                let group = &mut earlier[position];
                group.runs += candidate.runs;
                group.anomalies.extend(candidate.anomalies.iter().cloned());
            }
            None => groups.push(Alike {
                first: candidate,
                runs: candidate.runs,
                anomalies: candidate.anomalies.clone(),
            }),
        }
    }
    join_variants(groups).into_iter().map(Finding).collect()
}

impl<'a> Finding<'a> {
    /// The failure that is shrunk.
    pub fn first(&self) -> &'a Candidate {
        self.0[0].first
    }

    /// The first failure of each further variant.
    pub fn variants(&self) -> impl Iterator<Item = &'a Candidate> {
        self.0[1..].iter().map(|variant| variant.first)
    }

    /// `out` has the folders of its failures.
    pub(super) fn to_group(&self, out: &Path) -> std::io::Result<Group> {
        let first = self.first();
        let mut group = Group::beginning_with(FirstFailure {
            symptoms: first.symptoms.clone(),
            sentence: first.stored.sentence.clone(),
            seed: first.seed,
            found_after: first.found_after,
            folder: Some(&Folder::open(&out.join(&first.stored.folder))?),
            replay: &first.stored.replay,
            kinds: first.symptoms.fault_kinds.clone(),
        });
        group.unexplained.clone_from(&first.stored.unexplained);
        group.runs = self.0.iter().map(|variant| variant.runs).sum();
        if let Some(shrunk) = first.shrunk.clone() {
            group.adopt(shrunk.file, &shrunk.kinds, shrunk.headline);
        }
        for alike in &self.0[1..] {
            let variant = alike.first;
            group.verdict = group.verdict.min(variant.symptoms.verdict);
            group.variants.push(Variant {
                anomalies: variant.symptoms.anomalies().to_vec(),
                sentence: variant.stored.sentence.clone(),
                runs: alike.runs,
                folder: out.join(&variant.stored.folder).canonicalize()?,
                replay: variant.stored.replay.clone(),
            });
        }
        Ok(group)
    }
}
