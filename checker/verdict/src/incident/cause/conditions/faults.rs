//! The preconditions that concern the faults of the run.

use super::{Circumstances, Condition};

pub const AFTER_RESTART: Condition = Condition::new(
    "after-restart",
    "it showed only after all brokers were restarted",
    |circumstances| circumstances.draft.scope.follows_restart,
);
pub const BEFORE_ANY_FAULT: Condition = Condition::new(
    "before-any-fault",
    "no fault had been injected yet",
    |circumstances| {
        circumstances
            .faults(0, circumstances.draft.scope.to.seq)
            .next()
            .is_none()
            && !circumstances.draft.scope.spans_restart
            && circumstances.history.config.contains_key("nemesis")
    },
);
pub const SEND_MET_FAULT: Condition = Condition::new(
    "send-met-fault",
    "a fault overlapped the send, so that it may have been retried",
    |circumstances| circumstances.faults_of_writer().next().is_some(),
);
pub const SERVICE_FAILED: Condition = Condition::new(
    "service-failed",
    "a supporting service had a fault during the send",
    |circumstances| {
        circumstances
            .faults_of_writer()
            .any(|fault| fault.is_of_service())
    },
);
pub const EARLIER_CRASH: Condition = Condition::new(
    "earlier-crash",
    "a broker had crashed before",
    |circumstances| {
        circumstances
            .faults(0, circumstances.committed().seq)
            .any(|fault| fault.is_crash())
    },
);
pub const RESTART_BETWEEN: Condition = Condition::new(
    "restart-between",
    "a broker restarted in between",
    |circumstances| {
        circumstances.draft.scope.spans_restart
            || circumstances
                .faults_meanwhile()
                .any(|fault| fault.is_restart())
    },
);
pub const DISK_INTACT: Condition = Condition::new(
    "disk-intact",
    "no fault damaged synced data",
    |circumstances| {
        !is_disk_damaged(
            circumstances,
            &["bit-flip", "truncation", "read-error", "new-disk"],
        )
    },
);
pub const LEADER_LOST_POWER: Condition = Condition::new(
    "leader-lost-power",
    "the broker that lacks them lost power after they were written",
    |circumstances| {
        circumstances
            .later_faults_of_leader()
            .any(|fault| fault.is_power_loss())
    },
);
pub const LEADER_CRASHED: Condition = Condition::new(
    "leader-crashed",
    "the broker crashed after it had acknowledged them",
    |circumstances| {
        circumstances
            .later_faults_of_leader()
            .any(|fault| fault.is_crash())
    },
);
pub const LEADER_RESTARTED: Condition = Condition::new(
    "leader-restarted",
    "the broker that lacks them restarted without losing power",
    |circumstances| {
        circumstances
            .later_faults_of_leader()
            .any(|fault| fault.is_restart())
            && !LEADER_LOST_POWER.holds(circumstances)
    },
);

fn is_disk_damaged(circumstances: &Circumstances, kinds: &[&str]) -> bool {
    circumstances
        .faults(0, circumstances.draft.scope.to.seq)
        .any(|fault| fault.is(kinds))
}
