//! Runs the [`UncleanRecovery`] of a cluster that is not yet upgraded. Meanwhile the core does not
//! know of its leader epoch, so clients and followers get retriable errors.

use broker_rules::controller::command::{AlterPartition, Command};
use broker_rules::replication::cluster::PartitionMeta;
use broker_rules::replication::unclean_recovery::{RecoveryStep, UncleanRecovery};
use tracing::info;

use super::Actor;

impl Actor {
    /// Passes newer metadata to the core, unless a recovery begins or continues.
    pub(super) fn adopt(&mut self, meta: &PartitionMeta) {
        let (settings, now) = (&self.shared.settings, self.now());
        if self.may_be_incomplete {
            let running = self.recovery.take().and_then(|it| it.adopt(meta));
            self.recovery = running.or_else(|| UncleanRecovery::begin(settings, meta, now));
            if self.recovery.is_some() {
                return self.recover();
            }
            self.may_be_incomplete = !meta.isr.contains(&settings.me);
        }
        if meta.recovered_by.is_some() {
            // Another replica may compare the logs now, whose fetcher must learn of this one.
            self.has_position = false;
        }
        let effects = self.core.adopt(meta, &self.log, now);
        self.apply_effects(effects);
    }

    /// Takes the next step of a running recovery.
    pub(super) fn recover(&mut self) {
        let Some(recovery) = &self.recovery else {
            return;
        };
        let (settings, meta) = (&self.shared.settings, recovery.meta());
        match recovery.step(&self.log, self.now()) {
            RecoveryStep::Expand(replica, epoch) => {
                info!(partition = %self.tp, %replica, "unclean recovery found a longer log");
                self.hand_over(Command::AlterPartition(AlterPartition {
                    leader: settings.me,
                    leader_broker_epoch: settings.broker_epoch,
                    partition: self.tp,
                    leader_epoch: meta.leader_epoch,
                    partition_epoch: meta.partition_epoch,
                    new_isr: vec![(settings.me, settings.broker_epoch), (replica, epoch)],
                }));
            }
            RecoveryStep::Resign => self.resign(meta.leader_epoch),
            RecoveryStep::Lead => {
                info!(partition = %self.tp, "unclean recovery found no longer log");
                let meta = meta.clone();
                (self.recovery, self.may_be_incomplete) = (None, false);
                self.adopt(&meta);
            }
            _ => {}
        }
    }
}
