//! The details of a finding about two records that are not adjacent in their log.

use super::{Details, Finding};
use crate::evidence::jumps::Jump;
use crate::facts::Facts;

impl Jump {
    /// The finding for a jump within one operation.
    pub fn within(&self, facts: &Facts) -> Finding {
        self.details(facts).op(Some(self.to_op)).finish()
    }

    /// The finding for a jump between two operations.
    pub fn across(&self, facts: &Facts) -> Finding {
        self.details(facts)
            .ops(&[self.from_op, self.to_op])
            .finish()
    }

    fn details<'h>(&self, facts: &Facts<'h>) -> Details<'h> {
        let details = Details::new(facts.history)
            .key(self.key)
            .values("values", [self.from.0.value, self.to.0.value])
            .json("delta", self.delta());
        match self.delta() > 1 {
            true => details.skipped(self.skipped(facts)),
            false => details,
        }
    }
}
