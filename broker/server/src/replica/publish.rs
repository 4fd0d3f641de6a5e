//! Builds the readers' view from the partition actor's state.

use std::collections::BTreeMap;

use broker_base::types::{BrokerId, Offset};
use broker_log::PartitionLog;
use broker_rules::replication::alarm::{AlarmWatch, Facts};
use broker_rules::replication::core::{ReplicaCore, Role};
use broker_rules::replication::progress::Progress;

use crate::replica::shared::Shared;
use crate::replica::view::{FollowerView, LeadershipView, PartitionView, ViewParts, VisibleHw};

/// Builds the current view.
pub(super) fn view_of(
    shared: &Shared,
    core: &ReplicaCore,
    log: &PartitionLog,
    starts: &BTreeMap<BrokerId, Offset>,
    alarms: &AlarmWatch,
    visible_hw: &mut VisibleHw,
) -> PartitionView {
    let bugs = shared.settings.bugs;
    let snapshot = log.snapshot();
    let visible = visible_hw.see(core.hw(), &snapshot, shared.started.elapsed(), bugs);
    let leadership = match core.role() {
        Role::Follower(_) => None,
        Role::Leader(leader) => Some(LeadershipView {
            epoch_start: leader.epoch_start(),
            isr: leader.isr().committed().iter().copied().collect(),
            min_isr: leader.min_isr(),
            log_start: log.held_log_start(),
            followers: leader
                .progress()
                .iter()
                .map(|(id, progress)| FollowerView {
                    id: *id,
                    offset: progress.offset(),
                    log_start: starts.get(id).copied(),
                })
                .collect(),
            is_stalled: alarms.is_stalled(),
            behind: alarms.behind(),
        }),
    };
    let parts = ViewParts {
        leader: core.leader_id(),
        epoch: core.epoch(),
        partition_epoch: core.partition_epoch(),
        leadership,
        position: core.position(log),
        hw: core.hw(),
        visible_hw: visible,
        held_end: log.held_end(),
        log: visible_hw.beside(snapshot, bugs),
    };
    PartitionView::new(parts, bugs)
}

/// Logs what readers are about to see. Simulations learn a partition's true state from this event.
pub(super) fn trace_view(shared: &Shared, view: &PartitionView) {
    if !tracing::enabled!(tracing::Level::TRACE) {
        return;
    }
    let image = shared.meta.image();
    let Some(topic) = image.topics.get(&view.tp.topic) else {
        return;
    };
    tracing::trace!(
        topic = topic.name.as_str(),
        partition = view.tp.partition,
        is_leader = view.is_leader(),
        epoch = view.epoch.get(),
        log_start = view.log_start().0,
        lso = view.lso().0,
        high_watermark = view.hw.0,
        "published a view"
    );
}

/// The inputs to the alarms, if this replica leads.
pub(super) fn facts_of(core: &ReplicaCore, log: &PartitionLog) -> Option<Facts> {
    let leader = core.as_leader()?;
    let (end, log_start) = (log.written_end(), PartitionLog::log_start(log));
    let lag = |progress: &Progress| end.get() - progress.offset().unwrap_or(log_start).get();
    let followers = leader.progress().iter();
    Some(Facts {
        hw: leader.hw().get(),
        end,
        lags: followers.map(|(id, known)| (*id, lag(known))).collect(),
    })
}
