//! Each partition's leaders over time, as the sampler observed them.

use checker_analysis::{Watermarks, leader_terms};
use checker_history::{History, KeyId};

/// One leader's term for one key, from the first response that reported it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderTerm {
    /// When it was first observed.
    pub from: i64,
    /// When the next term was first observed.
    pub until: i64,
    /// The leader; `None` if the response names none.
    pub leader: Option<i64>,
    /// Its epoch.
    pub epoch: Option<i64>,
}

/// The leader terms of all keys.
#[derive(Clone, Debug, Default)]
pub struct Leaders {
    /// By key (dense), in order of time.
    pub keys: Vec<Vec<LeaderTerm>>,
}

impl Leaders {
    /// Epoch changes of one key.
    pub fn changes(&self, key: KeyId) -> u64 {
        (self.keys[key.at()].len() as u64).saturating_sub(1)
    }

    /// Epoch changes of all keys.
    pub fn changes_in_all(&self) -> u64 {
        let changes = self.keys.iter().map(|terms| terms.len().saturating_sub(1));
        changes.sum::<usize>() as u64
    }

    /// Epoch changes observed in `[from, until]`.
    pub(crate) fn changes_within(&self, from: i64, until: i64) -> u64 {
        let begun = self.keys.iter().flat_map(|terms| terms.iter().skip(1));
        begun
            .filter(|term| (from..=until).contains(&term.from))
            .count() as u64
    }

    /// Whether any response reported a leader or an epoch.
    pub fn known(&self) -> bool {
        self.keys.iter().any(|terms| !terms.is_empty())
    }
}

/// The verdict's terms of each key.
pub fn leaders(history: &History, end: i64) -> Leaders {
    let watermarks = Watermarks::collect(history);
    let of_key = |key| {
        let mut terms: Vec<LeaderTerm> = Vec::new();
        for term in leader_terms(history, watermarks.of(key)) {
            let from = term.first.time.max(0);
            if let Some(last) = terms.last_mut() {
                last.until = from;
            }
            terms.push(LeaderTerm {
                from,
                until: end,
                leader: (term.broker >= 0).then_some(term.broker),
                epoch: term.epoch,
            });
        }
        terms
    };
    let keys = history.keys().iter().map(of_key).collect();
    Leaders { keys }
}
