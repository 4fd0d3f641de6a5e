//! Limits the work of a search by counting edges, so that no result depends on the machine's speed.

/// The number of edges that a search may still inspect.
pub(super) struct Budget {
    left: usize,
}

impl Budget {
    pub fn of(steps: usize) -> Budget {
        Budget { left: steps }
    }

    pub fn unlimited() -> Budget {
        Budget::of(usize::MAX)
    }

    pub(crate) fn spend(&mut self, steps: usize) {
        self.left = self.left.saturating_sub(steps);
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.left == 0
    }

    /// Lets `work` use at most `steps` of this budget.
    pub(crate) fn lend<T>(&mut self, steps: usize, work: impl FnOnce(&mut Budget) -> T) -> T {
        let lent = steps.min(self.left);
        let mut share = Budget::of(lent);
        let result = work(&mut share);
        self.spend(lent - share.left);
        result
    }
}
