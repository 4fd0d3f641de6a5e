//! Which plans a correct cluster must survive; see `docs/broker/guarantees.md`. A loss under any
//! other plan would be a false alarm.

use nemesis_core::wire::Request;
use nemesis_core::{Action, Capability, Target};

use crate::Plan;

/// What a plan's settings come to, with the defaults and the user's flags.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Facts {
    pub brokers: u32,
    pub partitions: u32,
    pub replicas: u32,
    pub min_isr: u32,
    /// That of the internal topics, if the run writes to them and they have their own.
    pub internal_min_isr: Option<u32>,
    /// Whether a broker syncs a record before it counts as written.
    pub syncs: bool,
    /// Whether the cluster compares its logs after unclean restarts, as the reference broker does.
    pub recovers_uncleanly: bool,
    pub has_group: bool,
    pub transactions: bool,
    /// The requests that its clients and brokers send throughout a run.
    pub requests: Vec<Request>,
}

impl Facts {
    /// Whether acknowledged writes must survive these faults when they overlap.
    ///
    /// Without fsync, a broker that restarts without a graceful shutdown is not trusted, whether or
    /// not it lost power. KIP-966 tolerates fewer than `min.insync.replicas` of them. With unclean
    /// recovery, only those that lose writes count.
    pub(crate) fn survives<'a>(&self, actions: impl Iterator<Item = &'a Action> + Clone) -> bool {
        // A service gets only the faults that it survives.
        let actions = actions.filter(|it| !matches!(it.target(), Some(Target::Service { .. })));
        let unclean_restarts =
            |action: &Action| match self.recovers_uncleanly && !action.kind().loses_unsynced() {
                true => 0,
                false => action.unclean_restarts(self.replicas),
            };
        let min_isr = self.min_isr.min(self.internal_min_isr.unwrap_or(u32::MAX));
        self.syncs
            || !actions.clone().any(|it| it.kind().loses_unsynced())
            || actions.map(unclean_restarts).sum::<u32>() < min_isr
    }

    /// Whether the cluster promises to lose no acknowledged write under this plan.
    #[must_use]
    pub fn promises(&self, plan: &Plan) -> bool {
        let action = |id: &u32| &plan.faults[*id as usize - 1].action;
        let is_redundant = self.replicas >= 3 && self.min_isr >= 2;
        (plan.episodes().iter()).all(|ids| self.survives(ids.iter().map(action)))
            && (is_redundant || !plan.kinds().iter().any(|it| it.needs(Capability::Replicas)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::tests::{kill, pause};

    #[test]
    fn a_power_loss_beside_a_crash_needs_fsync_or_unclean_recovery() {
        let mut facts = Facts {
            replicas: 3,
            min_isr: 2,
            ..Facts::default()
        };
        let target = Target::Controller;
        let power_loss = Action::PowerLoss { target, torn: true };
        assert!(facts.survives([&power_loss, &pause()].into_iter()));
        assert!(facts.survives([&kill(), &kill(), &kill()].into_iter()));
        assert!(!facts.survives([&kill(), &power_loss].into_iter()));
        facts.min_isr = 3;
        assert!(facts.survives([&kill(), &power_loss].into_iter()));
        facts.internal_min_isr = Some(2);
        assert!(facts.survives([&power_loss].into_iter()));
        assert!(!facts.survives([&kill(), &power_loss].into_iter()));
        facts.recovers_uncleanly = true;
        assert!(facts.survives([&kill(), &power_loss, &kill()].into_iter()));
        assert!(!facts.survives([&power_loss, &power_loss].into_iter()));
        facts.syncs = true;
        assert!(facts.survives([&power_loss, &power_loss].into_iter()));
    }
}
