//! Each partition's leaders over time, as the sampler observed them.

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
    #[must_use]
    pub fn changes(&self, key: KeyId) -> u64 {
        (self.keys[key.at()].len() as u64).saturating_sub(1)
    }

    /// Epoch changes of all keys.
    #[must_use]
    pub fn changes_in_all(&self) -> u64 {
        let changes = self.keys.iter().map(|terms| terms.len().saturating_sub(1));
        changes.sum::<usize>() as u64
    }

    /// Epoch changes observed in `[from, until]`.
    #[must_use]
    pub fn changes_within(&self, from: i64, until: i64) -> u64 {
        let begun = self.keys.iter().flat_map(|terms| terms.iter().skip(1));
        begun
            .filter(|term| (from..=until).contains(&term.from))
            .count() as u64
    }

    /// Whether any response reported a leader or an epoch.
    #[must_use]
    pub fn known(&self) -> bool {
        self.keys.iter().any(|terms| !terms.is_empty())
    }
}

/// Tracks the highest observed epoch of each key.
#[must_use]
pub fn leaders(history: &History, end: i64) -> Leaders {
    let mut leaders = Leaders {
        keys: vec![Vec::new(); history.keys().len()],
    };
    for sample in &history.samples {
        let time = super::ended(history.op(sample.op), end);
        let leader = sample.leader.filter(|leader| *leader >= 0);
        if sample.epoch.is_none() && leader.is_none() {
            continue;
        }
        let terms = &mut leaders.keys[sample.key.at()];
        let new = match terms.last() {
            None => true,
            Some(last) => match (sample.epoch, last.epoch) {
                (Some(epoch), Some(known)) => epoch > known,
                (Some(_), None) => true,
                (None, Some(_)) => false,
                (None, None) => leader != last.leader,
            },
        };
        if new {
            if let Some(last) = terms.last_mut() {
                last.until = time;
            }
            terms.push(LeaderTerm {
                from: time,
                until: end,
                leader,
                epoch: sample.epoch,
            });
        } else if let Some(last) = terms.last_mut()
            && last.leader.is_none()
            && sample.epoch == last.epoch
        {
            last.leader = leader;
        }
    }
    leaders
}

#[doc(hidden)]
#[deprecated = "renamed to `LeaderTerm`"]
pub type Reign = LeaderTerm;
