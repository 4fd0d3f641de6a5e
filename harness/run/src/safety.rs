//! The one place that decides whether a run may do something to a cluster that is not its own.
//!
//! Before a kill, a restart or a write to an existing topic, it asks whether the user's data
//! survives. Unless it does, the run is refused. Nothing here changes the cluster, so a dry run
//! asks too.

use std::collections::BTreeMap;
use std::time::Duration;

use harness_base::flag::{Flag, Optional};
use harness_base::threads::block_on;
use harness_cluster::runtime::driver::{Holder, Survival};
use harness_cluster::target::DurabilityName;
use harness_kafka::kafka::Brokers;
use nemesis_core::{Capability, Fault, FaultKind, NodeId, Target};

pub use crate::allowances::{ALLOW_DATA_LOSS, ALLOW_OUTSIDE_ACCESS, is_allowance};
use crate::config::{CONFORM, Config, NO_RESTART, without_protocols};
use crate::driver::OpenDriver;
use crate::flags;
use crate::replicas::{Method, uses_existing_topic};

harness_base::flags! {
    External;

    /// The services of --compose or --selector that keep what they have acknowledged through a
    /// kill. No other service is killed or stopped.
    DURABLE_SERVICES: Optional<String> = Flag::parsed("durable-services", "NAME,..").of_cluster();
}

const CLEANUP_POLICY: &str = "cleanup.policy";
const RETENTION_BYTES: &str = "retention.bytes";
const WITHIN: Duration = Duration::from_secs(4);

/// The names in a value of `--durable-services`.
pub fn durable_services(list: Option<&str>) -> impl Iterator<Item = &str> {
    let names = list.unwrap_or_default().split(',').map(str::trim);
    names.filter(|name| !name.is_empty())
}

/// Refuses `step` unless the data survives it, or the user has given it up.
fn permit(config: &Config, survival: Survival, step: &str, remedy: &str) -> Result<(), String> {
    let (modal, evidence) = match survival {
        Survival::Survives => return Ok(()),
        _ if config.get(&ALLOW_DATA_LOSS) => return Ok(()),
        Survival::Unknown(evidence) => ("may", evidence),
        Survival::Lost(evidence) => ("would", evidence),
    };
    Err(refusal!(
        DataAtRisk,
        "{step} {modal} destroy data, because {evidence}; {remedy}, or add --allow-data-loss if \
         that data is expendable"
    ))
}

/// The kills and restarts of a run on the cluster of a driver.
pub struct Restarts<'a> {
    pub config: &'a Config,
    pub open: &'a OpenDriver,
}

impl<'a> Restarts<'a> {
    /// Returns `None` if the run has no driver, and so ends no process of the user's.
    pub fn of(config: &'a Config) -> Option<Self> {
        let open = config.open_driver.as_ref()?;
        Some(Self { config, open })
    }

    /// Checks a whole run with these faults.
    pub fn check_run(&self, faults: &[Fault]) -> Result<(), String> {
        for fault in faults {
            let kind = fault.action.kind();
            let target = fault.action.target();
            match target.and_then(|target| self.service_at(target)) {
                Some(name) => self.check_service(kind, &name)?,
                None => self.check_kind(kind)?,
            }
        }
        let flags = &self.config.workload.flags;
        if flags.get(&CONFORM).is_some() || !self.open.can_restart() {
            return Ok(());
        }
        if !flags.get(&NO_RESTART) {
            let step = "the restart of all brokers at the end of a run";
            return permit(self.config, self.of_brokers(), step, "add --no-restart");
        }
        if Method::of(self.config) == Method::Restart && !uses_existing_topic(self.config) {
            let step = "--compare-replicas restart";
            return permit(self.config, self.of_brokers(), step, "use `elect`");
        }
        Ok(())
    }

    /// Checks faults of this kind on whatever they may be drawn for.
    pub fn check_kind(&self, kind: FaultKind) -> Result<(), String> {
        let step = format!("the fault `{kind}`");
        permit(self.config, self.of_kind(kind), &step, "leave it out")
    }

    /// Whether faults of this kind are known to lose data, even if the user allows them.
    pub fn loses_data(&self, kind: FaultKind) -> bool {
        matches!(self.of_kind(kind), Survival::Lost(_))
    }

    /// The nodes of the services that must not be killed. A role that is resolved during the run
    /// must not lead to them.
    pub(crate) fn spared_nodes(&self) -> Vec<NodeId> {
        if self.config.get(&ALLOW_DATA_LOSS) {
            return Vec::new();
        }
        let mut services = self.open.driver.services();
        services.retain(|service| self.of_service(&service.name) != Survival::Survives);
        services.iter().map(|service| service.node).collect()
    }

    /// The service that a target names, also by the number of its node.
    fn service_at(&self, target: &Target) -> Option<String> {
        let node = match target {
            Target::Service { name, .. } => return Some(name.clone()),
            Target::Broker { id } => NodeId(*id),
            Target::Node { node } => *node,
            _ => return None,
        };
        let mut services = self.open.driver.services().into_iter();
        Some(services.find(|service| service.node == node)?.name)
    }

    fn check_service(&self, kind: FaultKind, name: &str) -> Result<(), String> {
        // The services of an application are copies.
        let services = self.open.driver.services();
        if !kind.ends_processes() || services.iter().all(|service| service.name != name) {
            return Ok(());
        }
        let step = format!("the fault `{kind}` on service {name}");
        permit(self.config, self.of_service(name), &step, "leave it out")
    }

    fn of_kind(&self, kind: FaultKind) -> Survival {
        if !kind.ends_processes() {
            return Survival::Survives;
        }
        let mut services = self.open.driver.services();
        // A rollout replaces every pod.
        services
            .retain(|service| kind.needs(Capability::Rollouts) || self.is_listed(&service.name));
        let of_services = services
            .iter()
            .map(|service| self.of_service(&service.name));
        Survival::worst(of_services.chain([self.of_brokers()]))
    }

    fn of_brokers(&self) -> Survival {
        if self.open.driver.uses_copy() {
            return Survival::Survives;
        }
        let are_diskless = self.config.resolved(&flags::DURABILITY) == DurabilityName::Shared;
        self.open.driver.survival(Holder::Brokers { are_diskless })
    }

    /// A lasting volume does not show that a service writes all its data there, as a cache shows.
    /// So only the user can say that it survives, unless its files show the opposite.
    fn of_service(&self, name: &str) -> Survival {
        if self.open.driver.uses_copy() {
            return Survival::Survives;
        }
        match self.open.driver.survival(Holder::Service(name)) {
            Survival::Lost(evidence) => Survival::Lost(evidence),
            _ if self.is_listed(name) => Survival::Survives,
            _ => Survival::Unknown(format!("--durable-services does not list {name}")),
        }
    }

    fn is_listed(&self, service: &str) -> bool {
        let list = self.config.text(&DURABLE_SERVICES);
        durable_services(list).any(|name| name == service)
    }
}

/// Checks the existing topics that a run would write to. The run checks each again when it
/// opens it.
pub fn check_topics(config: &Config, open: Option<&OpenDriver>) -> Result<(), String> {
    let (stem, _) = crate::footprint::planned_names(config, &config.get(&flags::PREFIX));
    let mut of_application = config.workload.application_topics(&stem).all();
    of_application.retain(|name| !name.starts_with(&stem));
    let named = config.workload.existing_topic();
    let is_copy = open.is_some_and(|open| open.driver.uses_copy());
    if is_copy || named.is_none() && of_application.is_empty() {
        return Ok(());
    }
    let checked = block_on(async {
        let Some(brokers) = discover(config, open).await else {
            // Only a driver can start a cluster that is down. Otherwise the run ends at once.
            let Some(name) = named.filter(|_| open.is_some()) else {
                return Ok(());
            };
            let unknown = Survival::Unknown("no broker responds to say what it retains".to_owned());
            let step = format!("writing to topic {name}");
            return permit(config, unknown, &step, "start the cluster first");
        };
        for name in of_application.iter().map(String::as_str).chain(named) {
            let (views, _) = brokers.topic_views(name, 1, WITHIN).await;
            if views.values().any(|view| !view.partitions.is_empty()) {
                check_topic(config, &brokers, name).await?;
            }
        }
        Ok(())
    });
    checked.map_err(|error| error.to_string())?
}

async fn discover(config: &Config, open: Option<&OpenDriver>) -> Option<Brokers> {
    let bootstrap = match open {
        Some(open) => {
            let nodes = open.driver.nodes().await.ok()?;
            Vec::from_iter(nodes.into_iter().map(|node| node.address)).join(",")
        }
        None => without_protocols(config.get(&flags::BOOTSTRAP).as_deref()?),
    };
    let connector = config.access.connector.clone();
    let found = Brokers::discover_secured(&bootstrap, connector, WITHIN).await;
    found.ok()
}

/// Checks that a run may append to a topic that exists.
pub(crate) async fn check_topic(
    config: &Config,
    brokers: &Brokers,
    name: &str,
) -> Result<(), String> {
    let workload = &config.workload;
    if workload.existing_topic() != Some(name) && !workload.application.allows_existing {
        return Err(format!(
            "topic {name} exists already, and was left as it is; delete it, or say \
             `allow-existing = true` in the application file to append to it"
        ));
    }
    let settings = brokers.topic_settings(name, &[CLEANUP_POLICY, RETENTION_BYTES], WITHIN);
    let settings = settings.await;
    let policy = settings.get(CLEANUP_POLICY);
    if let Some(policy) = policy.filter(|policy| policy.contains("compact")) {
        return Err(format!(
            "topic {name} is compacted ({CLEANUP_POLICY}={policy}): it takes only records with \
             keys, and would keep the run's for ever; name a topic with {CLEANUP_POLICY}=delete"
        ));
    }
    let step = format!("writing to topic {name}");
    let remedy = format!("use a topic that reports {RETENTION_BYTES}=-1");
    permit(config, of_records(&settings), &step, &remedy)
}

/// Whether the records of a topic with these settings survive further writes. Expiry by time does
/// not depend on those.
fn of_records(settings: &BTreeMap<String, String>) -> Survival {
    let limit = settings.get(RETENTION_BYTES);
    match limit.and_then(|limit| limit.parse::<i64>().ok()) {
        Some(bytes @ 0..) => Survival::Lost(format!(
            "new records push out the oldest ones at {RETENTION_BYTES}={bytes}"
        )),
        Some(_) if settings.contains_key(CLEANUP_POLICY) => Survival::Survives,
        _ => Survival::Unknown(format!(
            "the cluster does not report its {RETENTION_BYTES} and {CLEANUP_POLICY} \
             (DescribeConfigs)"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_survive_only_if_the_topic_reports_that_it_has_no_size_limit() {
        let answer = |pairs: &[(&str, &str)]| {
            let owned = pairs
                .iter()
                .map(|(name, value)| (name.to_string(), value.to_string()));
            of_records(&owned.collect())
        };
        let policy = (CLEANUP_POLICY, "delete");
        assert_eq!(
            answer(&[policy, (RETENTION_BYTES, "-1")]),
            Survival::Survives
        );
        assert!(matches!(
            answer(&[policy, (RETENTION_BYTES, "0")]),
            Survival::Lost(_)
        ));
        assert!(matches!(answer(&[policy]), Survival::Unknown(_)));
        assert!(matches!(
            answer(&[(RETENTION_BYTES, "-1")]),
            Survival::Unknown(_)
        ));
    }
}
