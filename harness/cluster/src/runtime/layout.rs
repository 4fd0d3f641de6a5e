//! The nodes of a cluster and, if the harness starts it, what each of them runs: the reference
//! broker, or the broker and the services of a target file.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use harness_base::limits::Limits;
use harness_kafka::secure::private::PrivateDir;
use nemesis_core::{ClusterError, NodeId, Ports, Service};
use tokio::time::{Instant, sleep_until};

use super::exits::Exits;
use super::plan::{self, Node, Program};
use super::{ClusterSpec, RuntimeError, data, lock, refused};
use crate::target::Setting;
use crate::target_file::{Instance, Launch, Process, Site, TargetCluster, TargetFile};

/// A fault on an external cluster may take this long to wear off, or the longer recovery limit.
const EXTERNAL_HEALING_LIMIT: Duration = Duration::from_secs(60);

/// A broker, or one instance of a service.
struct Member {
    id: NodeId,
    /// Its place in the target file's services.
    service: Option<usize>,
    /// Its number among the instances of its process, from 1.
    index: u32,
}

/// What the driver of an external cluster tells of it.
pub struct ExternalLayout {
    pub services: Vec<Service>,
    /// See [`nemesis_core::Cluster::scheduling_time`].
    pub scheduling_time: Duration,
    /// Whether its brokers can be killed, and come back with their data.
    pub restarts: bool,
}

pub struct Layout {
    /// `None` if the harness starts the cluster.
    pub external: Option<ExternalLayout>,
    pub spec: ClusterSpec,
    pub target: Option<TargetCluster>,
    pub limits: Limits,
    pub exits: Arc<Exits>,
    /// The brokers, the one that a fault may add, and then the services.
    members: Vec<Member>,
    /// The nodes whose `init` has run on their current data directories.
    initialized: Mutex<BTreeSet<NodeId>>,
    /// The brokers that run the second release.
    upgraded: Mutex<BTreeSet<NodeId>>,
    /// When each node was last killed or stopped.
    ended: Mutex<BTreeMap<NodeId, Instant>>,
    config_dirs: Mutex<BTreeMap<NodeId, PrivateDir>>,
}

/// A node's directories, as its process sees them.
pub struct Dirs<'a> {
    pub data: &'a [String],
    pub config: &'a str,
    pub in_container: bool,
}

impl Layout {
    /// [`Program::Kafka`] runs `target`, which is Apache Kafka's file by default.
    pub fn new(spec: &ClusterSpec, target: Option<TargetCluster>) -> Result<Self, RuntimeError> {
        let target = match (spec.program, target) {
            (Program::Kafka, None) => {
                let file = TargetFile::kafka().map_err(RuntimeError::at("reading a target"))?;
                Some(TargetCluster::new(file))
            }
            (Program::Kafka, target) => target,
            (Program::Broker | Program::Echo, _) => None,
        };
        let file = target.as_ref().map(|target| &target.file);
        let services = file
            .iter()
            .flat_map(|file| file.services.iter().enumerate());
        let services = services.flat_map(|(at, it)| (1..=it.count).map(move |n| (Some(at), n)));
        let services = Vec::from_iter((Service::FIRST_NODE..).zip(services));
        let room = plan::NODES_MAX.saturating_sub(services.len() as u32);
        if spec.nodes == 0 || spec.nodes > room {
            let what = format!("a cluster of {} brokers", spec.nodes);
            let why = format!("between 1 and {room} are possible");
            return Err(RuntimeError::failed(what, why));
        }
        let ids = file.map_or(1, |file| file.first_id)..;
        let added = u32::from(target.as_ref().is_some_and(|it| it.adds_broker));
        let brokers = ids.zip((1..=spec.nodes + added).map(|index| (None, index)));
        let member = |(id, (service, index))| Member {
            id: NodeId(id),
            service,
            index,
        };
        let exits = Exits::new(
            brokers.clone().map(|(id, _)| NodeId(id)),
            file.map(Arc::as_ref),
        );
        let members = brokers.chain(services).map(member).collect();
        Ok(Self {
            target,
            ..Self::of(spec.clone(), members, exits)
        })
    }

    /// The layout of an external cluster with these brokers. Its driver watches their exits.
    pub fn external(spec: ClusterSpec, brokers: &[NodeId], external: ExternalLayout) -> Self {
        let member = |(&id, index)| Member {
            id,
            service: None,
            index,
        };
        let members = brokers.iter().zip(1..).map(member).collect();
        Self {
            external: Some(external),
            ..Self::of(spec, members, Exits::new(std::iter::empty(), None))
        }
    }

    fn of(spec: ClusterSpec, members: Vec<Member>, exits: Exits) -> Self {
        Self {
            external: None,
            spec,
            exits: Arc::new(exits),
            members,
            target: None,
            limits: Limits::default(),
            initialized: Mutex::default(),
            upgraded: Mutex::default(),
            ended: Mutex::default(),
            config_dirs: Mutex::default(),
        }
    }

    /// The directory of a node's configuration files. They may hold secrets, so it is not in the
    /// run's folder.
    pub(super) fn config_dir(&self, id: NodeId) -> io::Result<PathBuf> {
        Ok(match lock(&self.config_dirs).entry(id) {
            Entry::Occupied(entry) => entry.get().path().to_owned(),
            Entry::Vacant(entry) => entry.insert(PrivateDir::new()?).path().to_owned(),
        })
    }

    pub(super) fn remove_config_dirs(&self) {
        lock(&self.config_dirs).clear();
    }

    pub fn in_run(mut self, limits: &Limits) -> Self {
        if let Some(file) = self.file() {
            // Once to open the ports, and once to form a cluster.
            limits.allow_for_start(file.start_timeout * 2);
        }
        if let Some(external) = &self.external {
            limits.allow_for_start(external.scheduling_time);
        }
        self.limits = limits.clone();
        self
    }

    pub fn file(&self) -> Option<&TargetFile> {
        Some(&self.target.as_ref()?.file)
    }

    pub fn ports(&self) -> Ports {
        self.file().map_or(Ports::REFERENCE, |file| file.ports)
    }

    /// See [`nemesis_core::Cluster::healing_limit`].
    pub fn healing_limit(&self) -> Duration {
        let usual = match (&self.external, self.file()) {
            (Some(external), _) => {
                let limit = EXTERNAL_HEALING_LIMIT.max(self.limits.recovery().time());
                // A new pod also waits for its readiness probe, and for its peers' DNS caches.
                limit.max(external.scheduling_time / 2)
            }
            (None, Some(file)) => file.start_timeout,
            (None, None) => self.spec.program.comes_up_within(),
        };
        usual.min(self.limits.start().time())
    }

    /// Whether brokers survive a restart with their records.
    pub fn keeps_data(&self) -> bool {
        let restarts = self.external.as_ref().is_none_or(|it| it.restarts);
        restarts && self.file().is_none_or(TargetFile::keeps_data)
    }

    /// At least one broker serves clients, however few `--brokers` there are.
    pub fn standbys(&self) -> usize {
        self.file()
            .map_or(0, |it| it.standbys.min(self.spec.nodes - 1) as usize)
    }

    /// The addresses of the services that clients connect to instead of the brokers.
    pub fn proxies_in_front(&self, nodes: &[Node]) -> Vec<SocketAddr> {
        let address = |node: &Node| {
            let proxy = self.process(node.id).filter(|it| it.is_proxy)?;
            Some(SocketAddr::from((node.ip, proxy.port?)))
        };
        nodes.iter().filter_map(address).collect()
    }

    /// See [`TargetFile::advertises_own_address`].
    pub(crate) fn advertises_own_address(&self) -> bool {
        (self.file()).is_some_and(|file| file.advertises_own_address(self.spec.nodes))
    }

    /// Whether the brokers may connect to what they advertise, which must then not be a proxy on
    /// this machine's loopback interface.
    pub(crate) fn may_use_advertised_address(&self) -> bool {
        self.file().is_some_and(|file| !file.is_built_in)
    }

    /// All nodes: the brokers, and then the services.
    pub fn ids(&self) -> impl Iterator<Item = NodeId> {
        self.members.iter().map(|member| member.id)
    }

    pub fn brokers(&self) -> Vec<NodeId> {
        self.ids().take(self.spec.nodes as usize).collect()
    }

    /// The broker that is not part of the cluster until a fault adds it.
    pub fn added(&self) -> Option<NodeId> {
        let next = self.ids().nth(self.spec.nodes as usize);
        next.filter(|it| self.is_broker(*it))
    }

    pub fn is_upgraded(&self, id: NodeId) -> bool {
        lock(&self.upgraded).contains(&id)
    }

    pub(crate) fn set_upgraded(&self, id: NodeId, is_upgraded: bool) {
        let mut upgraded = lock(&self.upgraded);
        upgraded.remove(&id);
        upgraded.extend(is_upgraded.then_some(id));
    }

    pub fn is_broker(&self, id: NodeId) -> bool {
        self.member(id).is_some_and(|it| it.service.is_none())
    }

    pub fn services(&self) -> Vec<Service> {
        if let Some(external) = &self.external {
            return external.services.clone();
        }
        let ids = self.ids().filter(|id| !self.is_broker(*id));
        let service = |id| {
            self.process(id)
                .map(|it| Service::new(&it.name, id, it.port))
        };
        ids.filter_map(service).collect()
    }

    /// All nodes with their addresses in the network `a.b.c.0/24`.
    pub(crate) fn nodes_in(&self, network: Ipv4Addr) -> Vec<Node> {
        let node = |(id, number)| Node::at(id, plan::address_in(network, number), self.ports());
        self.ids().zip(1..).map(node).collect()
    }

    fn member(&self, id: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    /// The part of the target file that describes a node.
    pub fn process(&self, id: NodeId) -> Option<&Process> {
        let file = self.file()?;
        Some((self.member(id)?.service).map_or(&file.broker, |at| &file.services[at]))
    }

    /// The name of a service's instance, such as `zookeeper-1`.
    pub(crate) fn instance_name(&self, id: NodeId) -> Option<String> {
        let member = self.member(id).filter(|it| it.service.is_some())?;
        Some(format!("{}-{}", self.process(id)?.name, member.index))
    }

    pub fn log_file(&self, id: NodeId) -> PathBuf {
        let file = data::log_file(&self.spec.dir, id);
        match self.instance_name(id) {
            Some(name) => file.with_file_name(format!("{name}.log")),
            None => file,
        }
    }

    /// A node's data directories on this machine. Several share one disk, as subdirectories.
    pub(crate) fn host_dirs(&self, id: NodeId) -> std::io::Result<Vec<PathBuf>> {
        let root = std::path::absolute(data::of_node(&self.spec.dir, id))?;
        Ok(match self.process(id).map_or(1, |it| it.data.len()) {
            1 => vec![root],
            count => (0..count).map(|at| root.join(at.to_string())).collect(),
        })
    }

    /// What a node of a target file runs; `None` for the harness's own programs.
    pub fn launch(
        &self,
        nodes: &[Node],
        node: &Node,
        dirs: &Dirs<'_>,
    ) -> Result<Option<Launch>, ClusterError> {
        let (Some(target), Some(process)) = (&self.target, self.process(node.id)) else {
            return Ok(None);
        };
        let instance = |node: &Node| {
            let member = self.member(node.id)?;
            let (index, ip) = (member.index, node.ip);
            let id = member.service.map_or(member.id.0, |_| index);
            Some((
                self.process(node.id)?.name.clone(),
                Instance { id, index, ip },
            ))
        };
        let mut instances = BTreeMap::<String, Vec<Instance>>::new();
        let members = nodes.iter().filter(|it| Some(it.id) != self.added());
        for (name, instance) in members.filter_map(instance) {
            instances.entry(name).or_default().push(instance);
        }
        let setting = |line: &String| {
            let (key, value) = line.split_once('=').unwrap_or((line, ""));
            (key.to_owned(), value.to_owned())
        };
        let settings: Vec<Setting> = self.spec.broker_args.iter().map(setting).collect();
        let launch = target.render(&Site {
            process,
            instance: instance(node).ok_or(ClusterError::NoSuchNode(node.id))?.1,
            instances: &instances,
            advertised: match self.advertises_own_address() {
                true => SocketAddr::from((node.ip, self.ports().client)),
                false => node.client,
            },
            data: dirs.data,
            config: dirs.config,
            in_container: dirs.in_container,
            is_upgraded: self.is_upgraded(node.id),
            image: self.spec.image.as_deref(),
            settings: &settings,
        });
        let launch = launch.map_err(|error| refused("rendering the target file", node.id, error));
        launch.map(Some)
    }

    /// Whether a node's data directories are new, so that `init` must run before its start.
    pub(crate) fn needs_init(&self, id: NodeId) -> bool {
        !lock(&self.initialized).contains(&id)
    }

    /// Syncs what `init` wrote, because a run may cut the power right after a disk is formatted.
    pub(crate) fn finish_init(&self, id: NodeId) -> Result<(), ClusterError> {
        if self.spec.disks {
            let synced = data::sync(&data::of_node(&self.spec.dir, id));
            synced.map_err(|error| refused("syncing the new data directory", id, error))?;
        }
        lock(&self.initialized).insert(id);
        Ok(())
    }

    /// Empties a stopped node's data directories on this machine. Returns the bytes removed.
    pub(crate) fn empty_host_dirs(&self, id: NodeId) -> Result<u64, ClusterError> {
        self.forget_init(id);
        let emptied = data::empty(&data::of_node(&self.spec.dir, id));
        emptied.map_err(|error| refused("replacing the disk", id, error))
    }

    pub(crate) fn forget_init(&self, id: NodeId) {
        lock(&self.initialized).remove(&id);
    }

    /// Notes that a node's process has been ended, for [`Layout::restart_delay`].
    pub(crate) fn note_end(&self, id: NodeId) {
        lock(&self.ended).insert(id, Instant::now());
    }

    /// Waits until the target file allows a broker to start again.
    pub(crate) async fn restart_delay(&self, id: NodeId) {
        let ended = lock(&self.ended).get(&id).copied();
        if let (Some(file), Some(ended), true) = (self.file(), ended, self.is_broker(id)) {
            sleep_until(ended + file.restart_delay).await;
        }
    }

    /// The error of an `init` that did not succeed; `None` stands for a timeout.
    pub(crate) fn init_failed(&self, id: NodeId, code: Option<i64>) -> ClusterError {
        let how = match code {
            Some(code) => format!("it exited with code {code}"),
            None => format!("it ran for more than {}", self.limits.start()),
        };
        let log = data::report_log(&self.log_file(id));
        refused("the target file's `init`", id, format!("{how}; {log}"))
    }
}
