//! How the transactions of a history ended.

use checker_history::{History, Op, Outcome};
use serde::{Deserialize, Serialize};

use crate::phrase::grouped;

/// Transactions by their end. Those that neither sent nor polled anything are left out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Transactions {
    /// Their commit was acknowledged.
    pub committed: u64,
    /// They definitely failed, without being fenced.
    pub aborted: u64,
    /// Their producer's id or epoch was no longer the current one.
    pub fenced: u64,
    /// The rest, whose outcome is not known.
    pub indeterminate: u64,
}

/// The error of an operation; for a failure that the workload provoked, the broker's.
pub(crate) fn error_code<'h>(history: &'h History, op: &Op) -> Option<&'h str> {
    let error = history.error(op)?;
    let error = if history.aborted_on_purpose(op) {
        &error["cause"]
    } else {
        error
    };
    error["code"].as_str()
}

pub(crate) fn is_fenced(history: &History, op: &Op) -> bool {
    error_code(history, op).is_some_and(|it| checker_history::transactions::FENCED.contains(&it))
}

impl Transactions {
    /// Whatever their outcome is.
    pub fn total(&self) -> u64 {
        self.committed + self.aborted + self.fenced + self.indeterminate
    }

    /// `None` if there are none. The parts of a history share transactions, and are not counted.
    pub(crate) fn of(history: &History) -> Option<Self> {
        let mut all = Self::default();
        let ops = history.ops().iter().filter(|it| it.transactional);
        for op in ops.filter(|it| !history.runs(it).is_empty()) {
            *match op.outcome {
                Outcome::Ok => &mut all.committed,
                _ if is_fenced(history, op) => &mut all.fenced,
                Outcome::Fail => &mut all.aborted,
                Outcome::Info | Outcome::Open => &mut all.indeterminate,
            } += 1;
        }
        (all != Self::default() && !history.partial).then_some(all)
    }

    pub(crate) fn sentence(self) -> String {
        let [committed, aborted, fenced] = [self.committed, self.aborted, self.fenced].map(grouped);
        let rest = match self.indeterminate {
            0 => String::new(),
            count => format!(", {} indeterminate", grouped(count)),
        };
        format!(" Transactions: {committed} committed, {aborted} aborted, {fenced} fenced{rest}.")
    }
}
