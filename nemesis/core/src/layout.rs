//! What a cluster consists of, and which faults make sense in it.

use crate::capability::Capability;
use crate::fault::{Action, Fault, FaultKind, Target};
use crate::node::{Listener, Ports, join};

/// The facts about a cluster that decide which faults make sense in it. They are known before it
/// starts.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Layout {
    /// The number of brokers.
    pub brokers: u32,
    /// The name of each instance of a supporting service, so a name may repeat.
    pub services: Vec<String>,
    /// The services that have no fault-injecting disk.
    pub without_disk: Vec<String>,
    /// The brokers' ports, if they are known.
    pub ports: Option<Ports>,
    /// The replication factor of the run's topic, if it is known.
    pub replication_factor: Option<u32>,
    /// Whether the records are in a shared store, so that any disk of a broker may be lost.
    pub has_shared_storage: bool,
}

impl Layout {
    /// Describes a cluster of this many brokers, without services.
    pub fn new(brokers: u32) -> Self {
        Self {
            brokers,
            services: Vec::new(),
            without_disk: Vec::new(),
            ports: None,
            replication_factor: None,
            has_shared_storage: false,
        }
    }

    /// Returns one target for each service.
    pub fn service_targets(&self) -> Vec<Target> {
        let target = |name: &str| Target::Service {
            name: name.to_owned(),
            instance: None,
        };
        self.service_names().into_iter().map(target).collect()
    }

    /// Aims the drawn disk faults of services without a disk at a leader instead. No other draw
    /// of the seed changes.
    pub fn aim_at_disks(&self, faults: &mut [Fault]) {
        for fault in faults {
            if self.misses_disk(&fault.action)
                && let Some(target) = fault.action.target_mut()
            {
                *target = Target::Leader { partition: 0 };
            }
        }
    }

    fn misses_disk(&self, action: &Action) -> bool {
        let Some(Target::Service { name, .. }) = action.target() else {
            return false;
        };
        action.kind().is_of_disks() && self.without_disk.contains(name)
    }

    fn service_names(&self) -> Vec<&str> {
        let mut names: Vec<&str> = self.services.iter().map(String::as_str).collect();
        names.sort_unstable();
        names.dedup();
        names
    }

    /// Returns the reason why no fault of this kind makes sense in the cluster, if there is one. It
    /// continues a sentence that begins with the kind's name.
    pub fn rules_out(&self, kind: FaultKind) -> Option<&'static str> {
        kind.why_not(|capability| self.lacks(kind, capability))
    }

    fn lacks(&self, kind: FaultKind, capability: Capability) -> Option<&'static str> {
        const ONE_BROKER: &str = "needs at least two brokers, and there is one (--brokers)";
        let has_services = !self.services.is_empty();
        let has_one_port = self.ports.is_some_and(|it| it.controller == it.replication);
        match capability {
            Capability::TwoBrokers if self.brokers < 2 => Some(ONE_BROKER),
            Capability::Links if self.brokers < 2 && !has_services && kind.is_between_nodes() => {
                Some(ONE_BROKER)
            }
            Capability::SeparatePorts if has_one_port && !has_services => Some(
                "needs separate ports for replication and the controller, and these brokers use \
                 one port for both; use partition",
            ),
            Capability::HttpProxy if !has_services => Some(
                "needs a supporting service, such as an object store, and this cluster has none",
            ),
            Capability::Replicas if self.replication_factor == Some(1) => Some(
                "would destroy the only copy of a partition; it needs --replication-factor 2 or \
                 more",
            ),
            _ => None,
        }
    }

    /// Checks that an action fits the cluster and a topic with this many partitions.
    ///
    /// # Errors
    /// A message for the author of the schedule file.
    pub fn check(&self, action: &Action, partitions: u32) -> Result<(), String> {
        if let Some(Target::Service { name, instance }) = action.target() {
            self.check_service(name, *instance)?;
            if self.misses_disk(action) {
                return Err(format!(
                    "service `{name}` has no fault-injecting disk; aim {} at a broker",
                    action.kind()
                ));
            }
            if let Some(why) = action.why_not_on_a_service() {
                return Err(why);
            }
        }
        let kind = action.kind();
        if let Some(why) = self.rules_out(kind) {
            return Err(format!("{kind} {why}"));
        }
        action.check_numbers(self.brokers, partitions)?;
        match action {
            Action::Partition { spares, .. }
                if self.brokers < 2 && spares.contains(&Listener::Controller) =>
            {
                let why = "a single broker has links only to services, and sparing the controller \
                           spares them all";
                Err(why.to_owned())
            }
            Action::Reset { listeners, .. } | Action::HalfOpen { listeners, .. }
                if self.brokers < 2 && self.services.is_empty() =>
            {
                match listeners.is_empty() || listeners.contains(&Listener::Client) {
                    true => Ok(()),
                    false => Err(format!(
                        "{kind} without the client port needs at least two brokers (--brokers)"
                    )),
                }
            }
            _ => Ok(()),
        }
    }

    fn check_service(&self, name: &str, instance: Option<u32>) -> Result<(), String> {
        let count = self.services.iter().filter(|it| *it == name).count() as u32;
        match instance {
            _ if self.services.is_empty() => Err(format!(
                "there is no service `{name}`: this cluster has none; services come from a target \
                 file, a Compose file or a driver"
            )),
            _ if count == 0 => Err(format!(
                "there is no service `{name}`: this cluster has {}",
                join(&self.service_names(), ", ")
            )),
            Some(instance) if !(1..=count).contains(&instance) => Err(format!(
                "there is no instance {instance} of `{name}`: they are 1 to {count}"
            )),
            _ => Ok(()),
        }
    }
}

impl Action {
    /// Returns the reason why it cannot be aimed at a supporting service, if there is one.
    pub(crate) fn why_not_on_a_service(&self) -> Option<String> {
        let kind = self.kind();
        let is_of_a_brokers_port =
            kind.needs(Capability::ReplicationPort) || kind.needs(Capability::ClientAddresses);
        let suits_a_service = kind.is_of_one_process() && kind != FaultKind::Upgrade
            || kind.is_of_disks()
            || kind.is_of_http()
            || self.is_between_brokers()
            || kind.is_of_links() && !is_of_a_brokers_port;
        if !suits_a_service {
            return Some(format!(
                "{kind} needs a broker as its target; a service can be killed, stopped, paused or \
                 partitioned, and its link, connections and disk can fail"
            ));
        }
        match self {
            Self::Partition { spares, only, .. } if spares.len() + only.len() > 0 => Some(
                "`spares` and `only` name a broker's ports; a service is cut off on all ports"
                    .to_owned(),
            ),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::{Schedule, ScheduleSpec};

    fn with_zookeeper(brokers: u32) -> Layout {
        let mut layout = Layout::new(brokers);
        layout.services = vec!["zookeeper".to_owned(); 3];
        layout
    }

    #[test]
    fn drawn_faults_fit_the_cluster_and_some_aim_at_services() {
        for layout in [with_zookeeper(1), with_zookeeper(3)] {
            let mut on_services = Vec::new();
            for kind in FaultKind::every() {
                let spec = ScheduleSpec {
                    coordinators: layout.service_targets(),
                    ..ScheduleSpec::new(vec![kind], layout.brokers, 2, 300_000)
                };
                let drawn = Schedule::generate(1, &spec);
                assert_eq!(drawn.is_err(), layout.rules_out(kind).is_some(), "{kind}");
                for fault in drawn.iter().flat_map(|schedule| &schedule.faults) {
                    assert_eq!(layout.check(&fault.action, 2), Ok(()), "{fault:?}");
                    if let Some(Target::Service { .. }) = fault.action.target() {
                        on_services.push(kind.name());
                    }
                }
            }
            for name in ["kill", "stop", "pause", "partition", "loss", "disk-full"] {
                assert!(on_services.contains(&name), "{name}");
            }
        }
    }

    #[test]
    fn kinds_that_make_no_sense_are_ruled_out() {
        let mut layout = Layout::new(3);
        let ruled_out = |layout: &Layout| {
            let kinds = FaultKind::every().filter(|kind| layout.rules_out(*kind).is_some());
            Vec::from_iter(kinds.filter(|kind| !kind.is_of_http()))
        };
        assert_eq!(ruled_out(&layout), []);
        assert!(layout.rules_out(FaultKind::HttpError).is_some());
        assert_eq!(with_zookeeper(1).rules_out(FaultKind::HttpError), None);
        layout.replication_factor = Some(1);
        layout.ports = Some(Ports {
            controller: Ports::REFERENCE.replication,
            ..Ports::REFERENCE
        });
        let expected = [FaultKind::PortPartition, FaultKind::NewDisk];
        assert_eq!(ruled_out(&layout), expected);
        let names = ruled_out(&with_zookeeper(1))
            .into_iter()
            .map(FaultKind::name);
        let expected = [
            "delay-watermark",
            "port-partition",
            "chase",
            "new-disk",
            "reassign",
            "elect-leaders",
            "hold-request",
            "hold-response",
        ];
        assert_eq!(Vec::from_iter(names), expected);
    }

    #[test]
    fn disk_faults_avoid_a_service_without_a_disk() {
        let mut layout = with_zookeeper(3);
        layout.without_disk = vec!["zookeeper".to_owned()];
        let spec = ScheduleSpec {
            coordinators: layout.service_targets(),
            ..ScheduleSpec::new(vec![FaultKind::LoseUnsynced], 3, 2, 600_000)
        };
        let mut faults = Schedule::generate(1, &spec).unwrap().faults;
        let fits = |fault: &Fault| layout.check(&fault.action, 2).is_ok();
        assert!(!faults.iter().all(fits));
        layout.aim_at_disks(&mut faults);
        assert!(faults.iter().all(fits));
    }
}
