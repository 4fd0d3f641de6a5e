//! Limits on a run's faults: which targets exist.

use nemesis_core::Target;

use super::RunOptions;
use super::SubVia;
use super::Workload;
use super::flags;
use crate::schedules::Limits;

impl RunOptions {
    /// Whether each client runs in a slot, where it can be replaced.
    pub(super) fn has_places(&self) -> bool {
        self.get(&flags::WORKLOAD) != Workload::LargeBatch && !self.has_own_client_on_real_cluster()
    }

    /// The coordinators that the workload uses, and that faults can therefore target.
    pub fn coordinators(&self) -> Vec<Target> {
        // Ignore the default group, so that a seed draws the same faults for every target.
        let asked = self.get(&flags::SUB_VIA) == SubVia::Subscribe
            || self.get(&flags::MEMBERS).is_some_and(|n| n > 0);
        let group = asked.then_some(Target::GroupCoordinator);
        let transactions = self.get(&flags::TRANSACTIONS);
        let transactions = transactions.then_some(Target::TransactionCoordinator);
        group.into_iter().chain(transactions).collect()
    }

    pub fn limits(&self) -> Limits {
        let no_group = (!self.has_group() && self.protocols().processors() == 0)
            .then_some("this run has no consumer group; add --members 2 or --sub-via subscribe");
        let no_transactions = (!self.get(&flags::TRANSACTIONS))
            .then_some("this run has no transactions; add --transactions");
        Limits {
            no_group,
            no_transactions,
            partitions: u32::try_from(self.partitions()).unwrap_or(1),
            main_ms: u64::try_from(self.get(&flags::TIME).as_millis()).unwrap_or(u64::MAX),
            platform: self.platform(),
        }
    }
}
