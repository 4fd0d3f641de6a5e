//! Keeps the fault-injecting disks from deciding a verdict by themselves: through files that a real
//! cluster would have synced long ago, by not being used, or by refusing a call.

use harness_base::note;
use nemesis_core::NodeId;
use nemesis_core::agent::disk::{DiskUsage, UsageRequest};

use super::Run;

struct Disk {
    /// `broker 2`, or the name of a service.
    owner: String,
    is_of_broker: bool,
    usage: DiskUsage,
}

impl Run<'_> {
    /// The reference broker is known to use its disk, and must survive a power loss at any time.
    async fn disks_of_other_brokers(&self, request: UsageRequest) -> Vec<Disk> {
        let cluster = self.backend.cluster();
        let Some(cluster) = cluster.filter(|_| !self.config.is_reference_broker()) else {
            return Vec::new();
        };
        let broker = |node: NodeId| (node, format!("{node:#}"), true);
        let brokers = cluster.nodes().into_iter().map(broker);
        let services = cluster.services().into_iter();
        let services = services.map(|service| (service.node, service.name, false));
        let mut disks = Vec::new();
        for (node, owner, is_of_broker) in brokers.chain(services) {
            // A disk that has failed is reported with the other parts of the test bed.
            if let Ok(Some(usage)) = cluster.disk_usage(node, request).await {
                disks.push(Disk {
                    owner,
                    is_of_broker,
                    usage,
                });
            }
        }
        disks
    }

    /// Many images format their disk when they start, and sync nothing. That puts a real cluster at
    /// risk only in its first half minute, in which a run would have its first power loss.
    pub(super) async fn sync_disks(&self) {
        self.disks_of_other_brokers(UsageRequest::SyncAll).await;
    }

    /// Fails the run if no disk fault could have reached any data.
    pub(super) async fn check_disks_are_used(&mut self) {
        let disks = self.disks_of_other_brokers(UsageRequest::Report).await;
        let mut faults = self.session.schedule.faults.iter();
        let is_of_brokers_disks = |action: &nemesis_core::Action| {
            let is_of_service =
                matches!(action.target(), Some(nemesis_core::Target::Service { .. }));
            action.kind().is_of_disks() && !is_of_service
        };
        let mut of_brokers = disks.iter().filter(|disk| disk.is_of_broker).peekable();
        let are_unused = of_brokers.peek().is_some() && of_brokers.all(|it| !it.usage.is_used);
        if are_unused
            && !self.config.has_shared_storage()
            && faults.any(|fault| is_of_brokers_disks(&fault.action))
        {
            self.testbed_failed(
                "no broker has written a file to its data directory, so the disk faults could not \
                 reach any data; in the target file, let `data` name the directory that the \
                 brokers use, or pass `{{ data }}` to them, or declare `durability = \"shared\"` \
                 if they keep nothing on a disk"
                    .to_owned(),
            );
        }
    }

    pub(super) async fn note_refused_calls(&self) {
        for disk in self.disks_of_other_brokers(UsageRequest::Report).await {
            if disk.usage.refused_calls.is_empty() {
                continue;
            }
            let note = format!(
                "The harness's disk does not support {}, which {} has called. That is a limit of \
                 the harness.",
                Vec::from_iter(disk.usage.refused_calls).join(" and "),
                disk.owner
            );
            // A refused call may stop a broker, but it is no reason to lose a message.
            let has_failed = self.unavailable || !self.summary.exits.is_empty();
            let kind = if has_failed {
                note::Kind::FailureAfterRefusedCall
            } else {
                note::Kind::Occurrence
            };
            self.session.config_event.recorded();
            self.record_note(kind, note);
        }
    }
}
