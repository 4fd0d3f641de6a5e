//! The released trait of drivers. The product's drivers implement it, and a user's is adapted to
//! the product's trait. It offers no fault kind that it cannot name.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use harness_cluster::runtime::RuntimeError;
use harness_cluster::runtime::driver as product;
pub use harness_cluster::runtime::driver::{Driven, FileDriver, NodeNetwork, ProxiedCluster, heal};

pub mod file {
    pub use harness_cluster::runtime::driver::file::{DriverFile, FileError, NodeEntry, Verb};
}
use harness_kafka::secure::Access;
use nemesis::agent::{AgentCommand, AgentReply, AgentRequest};
use nemesis::cluster::ProcessCommand;
use nemesis::journal::Lease;
use nemesis::{
    Cluster, ClusterError, DiskOrder, DiskReport, FaultKind, Firewall, Journal, NodeId, NodeState,
    Service,
};

use crate::compat::{current, frozen};
use file::NodeEntry;

/// The run for which a driver is set up.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DriverRun {
    pub id: String,
    pub dir: PathBuf,
    pub journal: PathBuf,
    pub kinds: Vec<FaultKind>,
}

impl DriverRun {
    pub fn new(id: String, dir: &Path, journal: &Path, kinds: Vec<FaultKind>) -> Self {
        let (dir, journal) = (dir.to_owned(), journal.to_owned());
        Self {
            id,
            dir,
            journal,
            kinds,
        }
    }

    fn of(run: &product::DriverRun) -> Self {
        Self::new(run.id.clone(), &run.dir, &run.journal, frozen(&run.kinds))
    }

    fn current(&self) -> product::DriverRun {
        product::DriverRun::new(
            self.id.clone(),
            &self.dir,
            &self.journal,
            current(&self.kinds),
        )
    }

    pub fn needs_disks(&self) -> bool {
        self.current().needs_disks()
    }

    pub fn needs_agents(&self) -> bool {
        self.current().needs_agents()
    }
}

struct Adapted(Arc<dyn Driver>);

fn no_disks(what: String, node: NodeId) -> ClusterError {
    let why = "the harness does not own this cluster's disks".to_owned();
    ClusterError::Refused { what, node, why }
}

/// Declares the trait and both adaptations. It is given the methods that are the same in both
/// traits, each with its default if it has one.
macro_rules! driver {
    ($({$($async:ident)?} fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty
        { $($default:tt)+ })+) => {
        /// Lists an external cluster's brokers, and controls their processes.
        #[async_trait]
        #[allow(unused_variables)]
        pub trait Driver: Send + Sync {
            $($($async)? fn $name(&self, $($argument: $type),*) -> $result $($default)+)+

            fn offers(&self, kind: FaultKind) -> bool;

            fn why_not(&self, kind: FaultKind) -> Option<String> {
                let why = || format!("{} cannot apply it to its brokers", self.name());
                (!self.offers(kind)).then(why)
            }

            fn is_in_all(&self, kind: FaultKind) -> bool {
                !kind.is_of_disks() && (self.has_agents() || !kind.is_of_the_wire())
            }

            fn describe(&self, kinds: &[FaultKind]) -> Vec<String> {
                Vec::new()
            }

            async fn set_up(&self, run: &DriverRun) -> Result<(), String> {
                Ok(())
            }

            async fn start_agents(&self, run: &DriverRun) -> Result<(), String> {
                Ok(())
            }

            async fn agent(&self, node: NodeId, it: &AgentCommand) -> Result<AgentReply, String> {
                Err("there is no agent on the nodes of this cluster".to_owned())
            }
        }

        #[async_trait]
        impl<D: product::Driver> Driver for D {
            $($($async)? fn $name(&self, $($argument: $type),*) -> $result {
                awaited!({$($async)?} product::Driver::$name(self, $($argument),*))
            })+

            fn offers(&self, kind: FaultKind) -> bool {
                Driver::why_not(self, kind).is_none()
            }

            fn why_not(&self, kind: FaultKind) -> Option<String> {
                product::Driver::why_not(self, kind.into())
            }

            fn is_in_all(&self, kind: FaultKind) -> bool {
                product::Driver::is_in_all(self, kind.into())
            }

            fn describe(&self, kinds: &[FaultKind]) -> Vec<String> {
                product::Driver::describe(self, &current(kinds))
            }

            async fn set_up(&self, run: &DriverRun) -> Result<(), String> {
                product::Driver::set_up(self, &run.current()).await
            }

            async fn start_agents(&self, run: &DriverRun) -> Result<(), String> {
                product::Driver::start_agents(self, &run.current()).await
            }

            async fn agent(&self, node: NodeId, it: &AgentCommand) -> Result<AgentReply, String> {
                product::Driver::agent(self, node, &it.clone().into()).await
            }
        }

        #[async_trait]
        impl product::Driver for Adapted {
            $($($async)? fn $name(&self, $($argument: $type),*) -> $result {
                awaited!({$($async)?} self.0.$name($($argument),*))
            })+

            fn why_not(&self, kind: nemesis_core::FaultKind) -> Option<String> {
                match kind.try_into() {
                    Ok(kind) => self.0.why_not(kind),
                    Err(_) => Some(format!("{} is older than this fault", self.0.name())),
                }
            }

            fn is_in_all(&self, kind: nemesis_core::FaultKind) -> bool {
                kind.try_into().is_ok_and(|kind| self.0.is_in_all(kind))
            }

            fn describe(&self, kinds: &[nemesis_core::FaultKind]) -> Vec<String> {
                self.0.describe(&frozen(kinds))
            }

            async fn set_up(&self, run: &product::DriverRun) -> Result<(), String> {
                self.0.set_up(&DriverRun::of(run)).await
            }

            async fn start_agents(&self, run: &product::DriverRun) -> Result<(), String> {
                self.0.start_agents(&DriverRun::of(run)).await
            }

            async fn agent(&self, node: NodeId, it: &AgentRequest) -> Result<AgentReply, String> {
                let unknown = || format!("{} is older than this command", self.0.name());
                self.0.agent(node, it.command().ok_or_else(unknown)?).await
            }
        }
    };
}

macro_rules! awaited {
    ({} $call:expr) => {
        $call
    };
    ({async} $call:expr) => {
        $call.await
    };
}

driver! {
    {} fn name() -> String {;}
    {} fn has(action: ProcessCommand) -> bool {;}
    {} fn stored() -> serde_json::Value {;}
    {async} fn nodes() -> Result<Vec<NodeEntry>, String> {;}
    {async} fn act(node: &NodeEntry, action: ProcessCommand, dir: &Path) -> Result<(), String> {;}
    {async} fn log(node: &NodeEntry) -> Result<Option<Vec<u8>>, String> {;}
    {async} fn role_of(role: &str, partition: Option<(&str, u32)>) -> Option<NodeId> {;}
    {} fn is_disposable() -> bool {{ false }}
    {} fn firewall(nodes: &[NodeEntry], dir: &Path) -> Option<Box<dyn Firewall>> {{ None }}
    {} fn reaches_brokers() -> bool {{ true }}
    {} fn notes() -> Vec<String> {{ Vec::new() }}
    {} fn has_agents() -> bool {{ false }}
    {} fn network(node: NodeId) -> Option<NodeNetwork> {{ None }}
    {} fn client_addresses() -> Vec<Ipv4Addr> {{ Vec::new() }}
    {} fn services() -> Vec<Service> {{ Vec::new() }}
    {async} fn tear_down() -> Result<(), String> {{ Ok(()) }}
    {async} fn clean_up(dir: &Path, open: &[Lease]) -> Result<Vec<String>, String> {{ Ok(vec![]) }}
    {async} fn is_stopped(node: &NodeEntry) -> bool {{ false }}
    {async} fn try_agents() -> Result<(), String> {{ Ok(()) }}
    {async} fn act_on_service(node: NodeId, action: ProcessCommand) -> Result<(), String>
        {{ Err(format!("{node:#} is not a service")) }}
    {async} fn service_state(node: NodeId) -> Result<NodeState, String>
        {{ Err(format!("{node:#} is not a service")) }}
    {async} fn disk(of: &dyn Cluster, node: NodeId, order: DiskOrder) -> Result<(), ClusterError>
        {{ Err(no_disks(format!("{order:?}"), node)) }}
    {async} fn disk_report(node: NodeId) -> Result<Option<DiskReport>, ClusterError> {{ Ok(None) }}
    {async} fn replace_disk(node: NodeId) -> Result<u64, ClusterError>
        {{ Err(no_disks("replacing the disk".to_owned(), node)) }}
    {async} fn power_on(of: &dyn Cluster, node: NodeId) -> Result<(), ClusterError> {{ Ok(()) }}
}

/// Attaches to a cluster, and starts the brokers that are down.
pub async fn up(
    driver: Arc<dyn Driver>,
    run_id: String,
    dir: &Path,
    journal: &Journal,
) -> Result<Arc<Driven>, RuntimeError> {
    up_secured(driver, run_id, dir, journal, &Access::default()).await
}

/// [`up`] with optional TLS.
pub async fn up_secured(
    driver: Arc<dyn Driver>,
    run_id: String,
    dir: &Path,
    journal: &Journal,
    access: &Access,
) -> Result<Arc<Driven>, RuntimeError> {
    let run = DriverRun::new(run_id, dir, journal.path(), Vec::new());
    up_for(driver, &run, journal, access).await
}

/// [`up_secured`] for a run with faults, for which the driver is set up first.
pub async fn up_for(
    driver: Arc<dyn Driver>,
    run: &DriverRun,
    journal: &Journal,
    access: &Access,
) -> Result<Arc<Driven>, RuntimeError> {
    product::up_for(Arc::new(Adapted(driver)), &run.current(), journal, access).await
}
