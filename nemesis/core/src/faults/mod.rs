//! The list of fault kinds. [`FaultKind`], [`Action`], `--nemesis`, schedule files and
//! `docs/fault-kinds.md` are made from it; `docs/dev.md#add-a-fault` says how to add one.
//!
//! A line has up to three parts:
//!
//! * `Kind in file = CONSTANT` declares the module `file.rs` and names the kind's `Definition` in
//!   it. Further kinds of that file are written `Kind = file::CONSTANT`.
//! * `=> Name { fields }` adds a variant to [`Action`], which is the format of stored schedules.
//!   It also declares a struct `Name` with these fields, for which the file implements `Behavior`.
//!   A kind that shares another kind's action omits this part.
//!
//! New kinds go at the end, because seeded draws depend on this order.

mod definition;
mod intercept;
mod points;
mod register;

use serde::{Deserialize, Serialize};

use self::definition::Listed;
pub(crate) use self::definition::{Behavior, Definition, InAll, InHunts, Nesting, Outage};
pub use self::impair::Impairment;
use self::register::{Parameter, register};
use crate::clients::Client;
use crate::clock::Skew;
use crate::hold::{HeldRequest, ResponseClass};
use crate::http::HttpRequests;
use crate::node::{Listener, NodeId};
use crate::reassignment::Reassignment;
use crate::shape::{Shape, Target};
use crate::wire::WireFault;

register! {
    /// Cuts links between brokers and, optionally, between brokers and clients.
    Partition in partition = PARTITION => Partition {
        /// The links to cut.
        #[serde(flatten)]
        shape: Shape,
        /// Listeners whose connections stay up.
        #[serde(default)]
        spares: Vec<Listener>,
        /// If not empty, only connections to these listeners are cut.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        only: Vec<Listener>,
        /// Whether the nodes named by the shape are also cut off from the clients.
        #[serde(default)]
        clients: bool,
    };
    /// Sends SIGKILL to a broker, and restarts it some seconds later.
    Kill in kill = KILL => Kill { target: Target };
    /// Freezes a broker's process. Its sockets stay open.
    Pause in pause = PAUSE => Pause { target: Target };
    /// Delays the traffic of a broker's replication port in one or both directions.
    DelayWatermark in delay_watermark = DELAY_WATERMARK => DelayWatermark {
        target: Target,
        /// Delays fetch requests, so the leader learns its followers' positions late.
        inbound_ms: u32,
        /// Delays fetch responses, so followers get records and the high watermark late.
        outbound_ms: u32,
    };
    /// Cuts either the inbound or the outbound direction of a node's links.
    OneWay = partition::ONE_WAY;
    /// A power loss that discards every unsynced write.
    LoseUnsynced in power_loss = LOSE_UNSYNCED => PowerLoss {
        target: Target,
        /// Whether some blocks of the unsynced writes survive.
        torn: bool,
    };
    /// A power loss in which some blocks of each unsynced write survive.
    TornWrites = power_loss::TORN_WRITES;
    /// A simultaneous power loss of several machines, sometimes all.
    Blackout = power_loss::BLACKOUT => Blackout { nodes: Vec<NodeId>, torn: bool };
    /// A disk runs out of space.
    DiskFull in disk = DISK_FULL => DiskFull { target: Target };
    /// An fsync fails, after which the reference broker must exit.
    SyncError = disk::SYNC_ERROR => SyncError { target: Target };
    /// Each fsync takes a large fraction of a second.
    SlowDisk = disk::SLOW_DISK => SlowDisk { target: Target, sync_ms: u32 };
    /// Cuts one port of a node: either replication or the controller.
    PortPartition = partition::PORT_PARTITION;
    /// Cuts the clients off from one broker or from all. Links between brokers stay up.
    ClientPartition = partition::CLIENT_PARTITION;
    /// Adds latency and jitter to every packet of a node.
    Latency in impair = LATENCY => Impair {
        target: Target,
        /// Applies to the target's links to all brokers, services and clients.
        #[serde(flatten)]
        impairment: Impairment,
    };
    /// Reorders some packets of a node.
    Reorder = impair::REORDER;
    /// Drops some packets of a node.
    Loss = impair::LOSS;
    /// Limits a node's bandwidth.
    Bandwidth = impair::BANDWIDTH;
    /// Limits a node's bandwidth to almost nothing, so a large request takes very long.
    Trickle = impair::TRICKLE;
    /// Resets connections to a node's listeners. Those that the node opened to others stay up.
    Reset in connections = RESET => Reset {
        target: Target,
        /// If empty, the listeners that carry records, or a service's port.
        #[serde(default)]
        listeners: Vec<Listener>,
    };
    /// Drops the packets of established connections. New connections work.
    HalfOpen = connections::HALF_OPEN => HalfOpen {
        target: Target,
        /// If empty, the listeners that carry records, or a service's port.
        #[serde(default)]
        listeners: Vec<Listener>,
    };
    /// Sends SIGTERM to a broker, and restarts it some seconds later.
    Stop in restart = STOP => Stop { target: Target };
    /// Stops and restarts one broker after another.
    RollingRestart = restart::ROLLING_RESTART => RollingRestart {
        order: Vec<NodeId>,
        /// How long each broker stays down.
        down_ms: u32,
    };
    /// Kills a leader, and then each successor as soon as it is elected.
    Chase = restart::CHASE => Chase {
        /// The first leader to kill.
        target: Target,
        /// The number of leaders to kill.
        times: u32,
    };
    /// Busy threads compete with a broker for the CPU.
    Cpu in pressure = CPU => Pressure {
        target: Target,
        /// Busy threads for each CPU of the machine.
        threads_per_cpu: u32,
        /// Memory to allocate, in MiB.
        mib: u32,
    };
    /// Allocates and holds memory next to a broker.
    Memory = pressure::MEMORY;
    /// Every disk read fails for a while.
    ReadError = disk::READ_ERROR => ReadError { target: Target };
    /// Silently flips one bit of a broker's records on disk.
    BitFlip = disk::BIT_FLIP => BitFlip { target: Target };
    /// Kills a broker and truncates its newest log file.
    Truncation = disk::TRUNCATION => Truncation { target: Target };
    /// The broker handles a request, but the response is dropped and the connection is reset.
    DropResponse in wire = DROP_RESPONSE => Wire {
        /// The broker whose clients are affected. `None` means every broker.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        target: Option<Target>,
        #[serde(flatten)]
        wire: WireFault,
    };
    /// The broker handles a request, but the response is delayed.
    DelayResponse = wire::DELAY_RESPONSE;
    /// A request reaches the broker twice.
    DuplicateRequest = wire::DUPLICATE_REQUEST;
    /// A client's connection is reset, and its request reaches the broker later.
    DelayRequest = wire::DELAY_REQUEST;
    /// The proxy returns a false error code, with or without forwarding the request.
    ErrorCode = wire::ERROR_CODE;
    /// Metadata requests get an outdated response.
    StaleMetadata = wire::STALE_METADATA;
    /// Kills a workload client in the middle of an operation.
    ClientCrash in clients = CLIENT_CRASH => ClientCrash {
        client: Client,
        /// The delay from the start of an operation. It is shortened if none lasts that long.
        after_ms: u32,
    };
    /// Freezes a client, and resumes it after another client has replaced it.
    ZombieClient = clients::ZOMBIE_CLIENT => ZombieClient { client: Client, after_ms: u32 };
    /// Cuts one client off from one broker, which all other clients still reach.
    OneClient = wire::ONE_CLIENT;
    /// A broker's wall clock jumps or drifts.
    Clock in clock = CLOCK => Clock {
        target: Target,
        #[serde(flatten)]
        skew: Skew,
    };
    /// Sends SIGKILL to all in-sync followers of a partition at once, so the leader has the only
    /// copy of whatever it acknowledges next.
    KillFollowers = kill::KILL_FOLLOWERS => KillFollowers { partition: u32 };
    /// Kills a broker, and restarts it with an empty disk.
    NewDisk in new_disk = NEW_DISK => NewDisk { target: Target };
    /// Sends SIGKILL to the user's application, and starts it again some seconds later.
    ApplicationKill in application = KILL => ApplicationKill {};
    /// Freezes the user's application.
    ApplicationPause = application::PAUSE => ApplicationPause {};
    /// Sends SIGTERM to the user's application, and starts it again some seconds later.
    ApplicationStop = application::STOP => ApplicationStop {};
    /// HTTP requests to a service get an error status, and do not reach it.
    HttpError in http = ERROR => HttpError {
        /// A service. `None` means every one that speaks HTTP.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        target: Option<Target>,
        #[serde(flatten)]
        requests: HttpRequests,
        status: u32,
    };
    /// A service handles an HTTP request, but the connection is closed instead of a response.
    HttpDropResponse = http::DROP_RESPONSE => HttpDropResponse {
        /// A service. `None` means every one that speaks HTTP.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        target: Option<Target>,
        #[serde(flatten)]
        requests: HttpRequests,
    };
    /// An HTTP request's connection is closed, and it reaches the service after its retry.
    HttpDelayRequest = http::DELAY_REQUEST => HttpDelayRequest {
        /// A service. `None` means every one that speaks HTTP.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        target: Option<Target>,
        #[serde(flatten)]
        requests: HttpRequests,
        /// The time from the retry's response.
        delay_ms: u32,
    };
    /// The body of an HTTP request, or else of its response, stops part-way for a time.
    HttpSlowBody = http::SLOW_BODY => HttpSlowBody {
        /// A service. `None` means every one that speaks HTTP.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        target: Option<Target>,
        #[serde(flatten)]
        requests: HttpRequests,
        delay_ms: u32,
    };
    /// The body of an HTTP request, or else of its response, ends part-way.
    HttpCutBody = http::CUT_BODY => HttpCutBody {
        /// A service. `None` means every one that speaks HTTP.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        target: Option<Target>,
        #[serde(flatten)]
        requests: HttpRequests,
    };
    /// Reassigns the replicas of a partition.
    Reassign in reassign = REASSIGN => Reassign {
        partition: u32,
        #[serde(default)]
        change: Reassignment,
        /// If not empty, the replicas to ask for, instead of a `change`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        replicas: Vec<NodeId>,
    };
    /// Shuts a broker down, and restarts it with the second release.
    Upgrade in upgrade = UPGRADE => Upgrade {
        target: Target,
        /// Whether it returns to the first release instead.
        #[serde(default)]
        back: bool,
        /// Whether the cluster is then told to use the second release's formats and protocols.
        #[serde(default)]
        finish: bool,
    };
    /// Adds a broker, and decommissions it later.
    AddBroker in add_broker = ADD_BROKER => AddBroker {};
    /// Changes leaders through the administrative API, in bursts.
    ElectLeaders in elect_leaders = ELECT_LEADERS => ElectLeaders {
        /// The only partition. `None` means all those of the run.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        partition: Option<u32>,
        /// A partition that keeps its leader.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        except_partition: Option<u32>,
        /// Whether the partitions of the group and transaction coordinators take part.
        #[serde(default)]
        coordinators: bool,
        /// The elections in one burst.
        rounds: u32,
        /// The time between them.
        every_ms: u32,
        /// The least time between two bursts.
        rest_ms: u32,
    };
    /// Kills a broker just before an operation on its disk.
    KillAtPoint in crash_at_point = KILL => KillAtPoint {
        /// `None` means the broker that gets there first.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        target: Option<Target>,
        /// Their patterns. The first point that occurs counts.
        points: Vec<String>,
        /// How many operations at these points pass first.
        #[serde(default)]
        skip: u32,
        /// The longest wait for a point.
        within_ms: u32,
    };
    /// Cuts the power of a broker just before an operation on its disk.
    PowerLossAtPoint = crash_at_point::POWER_LOSS => PowerLossAtPoint {
        /// `None` means the broker that gets there first.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        target: Option<Target>,
        /// Their patterns. The first point that occurs counts.
        points: Vec<String>,
        /// How many operations at these points pass first.
        #[serde(default)]
        skip: u32,
        /// The longest wait for a point.
        within_ms: u32,
        /// Whether some blocks of the unsynced writes survive.
        torn: bool,
    };
    /// Fails one operation on a broker's disk, and restarts the broker later.
    IoErrorAtPoint = crash_at_point::IO_ERROR => IoErrorAtPoint {
        /// `None` means the broker that gets there first.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        target: Option<Target>,
        /// Their patterns. The first point that occurs counts.
        points: Vec<String>,
        /// How many operations at these points pass first.
        #[serde(default)]
        skip: u32,
        /// The longest wait for a point.
        within_ms: u32,
    };
    /// Makes threads wait before operations on a disk, until others have taken their files away.
    ParkAtPoint in park_at_point = PARK => ParkAtPoint {
        /// `None` means every broker.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        target: Option<Target>,
        /// Their patterns.
        points: Vec<String>,
        /// The longest wait of one thread.
        park_ms: u32,
    };
    /// Holds one request between brokers before its receiver sees it.
    HoldRequest in hold = REQUEST => HoldRequest {
        /// The receiver. `None` means each node that may get such a request.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        target: Option<Target>,
        #[serde(flatten)]
        held: HeldRequest,
    };
    /// Holds the response to one request between brokers.
    HoldResponse = hold::RESPONSE => HoldResponse {
        /// The receiver of the request. `None` means each node that may get one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        target: Option<Target>,
        #[serde(flatten)]
        held: HeldRequest,
        #[serde(default)]
        response: ResponseClass,
    };
    /// Has the controller of a Kubernetes workload replace all its pods in turn.
    RolloutRestart in rollout_restart = ROLLOUT_RESTART => RolloutRestart {};
}
