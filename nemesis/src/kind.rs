//! The kinds of faults by name, and which runtime offers which of them, how faithfully.
//!
//! The table is what `harness list nemeses` prints and what a command line is checked against; the
//! fault suite holds it to its word.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// A kind of fault, as `--nemesis` names it. New kinds go to the end: the order is that in which
/// schedules are drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultKind {
    /// Links between brokers (and, if asked for, to the clients) are cut.
    Partition,
    /// SIGKILL, and a start some seconds later.
    Kill,
    /// The process stands still, its sockets stay open.
    Pause,
    /// The traffic of the replication port is held back.
    DelayWatermark,
    /// One direction of a node's links is cut: it is not heard, or it does not hear.
    OneWay,
    /// A machine loses power, and with it every write that was not synced.
    LoseUnsynced,
    /// A machine loses power, and of each write that was not synced some blocks are there.
    TornWrites,
    /// Several machines lose power at once, sometimes all.
    Blackout,
    /// There is no room on a disk any more.
    DiskFull,
    /// A disk says that a sync failed, which is the end of the process.
    SyncError,
    /// A disk is slow: each sync takes a large part of a second.
    SlowDisk,
    /// One port of a node is cut off, the others work: replication without the controller, or
    /// the controller without replication.
    PortPartition,
    /// Clients are cut off from a broker, or from all; brokers hear each other.
    ClientPartition,
    /// Every packet of a node takes longer, and not always the same.
    Latency,
    /// Some packets of a node are overtaken by later ones.
    Reorder,
    /// Some packets of a node are lost.
    Loss,
    /// A node's link carries so many bytes a second.
    Bandwidth,
    /// A node's link carries next to nothing: a large request takes very long.
    Trickle,
    /// Connections to a node's ports are reset.
    Reset,
    /// Connections that stand go silent; new ones work.
    HalfOpen,
    /// SIGTERM, and a start some seconds later.
    Stop,
    /// One broker after the other is stopped and started.
    RollingRestart,
    /// The leader is killed, and the next one as soon as it is elected.
    Chase,
    /// Busy threads take the processor from a broker.
    Cpu,
    /// Memory is taken, and held.
    Memory,
    /// Every read from a disk fails, for a while.
    ReadError,
    /// One bit of a broker's records turns over on its disk, and nobody is told.
    BitFlip,
    /// A killed broker's records end earlier than it left them.
    Truncation,
    /// A broker acts, its answer is lost, and then the connection.
    DropResponse,
    /// A broker acts, and its answer comes later.
    DelayResponse,
    /// A request reaches a broker twice.
    DuplicateRequest,
    /// A request is cut off from its client, and reaches the broker later.
    DelayRequest,
    /// Requests are answered with an error that is not so, in a broker's stead or after it.
    ErrorCode,
    /// Who asks who leads is told what was so before.
    StaleMetadata,
    /// A client of the workload is killed in the middle of an operation.
    ClientCrash,
    /// A client stands still while another takes its place, and then goes on.
    ZombieClient,
    /// One client is cut off from one broker, which all others reach.
    OneClient,
    /// A broker's time of day is wrong: it jumps, or runs too fast or too slow.
    Clock,
    /// SIGKILL to every in-sync follower of a partition at once: what its leader acknowledges then,
    /// it alone has.
    KillFollowers,
}

/// Where faults are done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Platform {
    /// Containers.
    Docker,
    /// Network namespaces.
    Namespaces,
    /// Plain processes behind links of ours.
    Local,
    /// Somebody else's cluster.
    External,
    /// Simulated time.
    Sim,
}

impl Platform {
    /// All of them.
    pub const ALL: [Self; 5] = [
        Self::Docker,
        Self::Namespaces,
        Self::Local,
        Self::External,
        Self::Sim,
    ];

    /// As `--runtime` names it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Docker => "docker",
            Self::Namespaces => "namespaces",
            Self::Local => "local",
            Self::External => "external",
            Self::Sim => "sim",
        }
    }
}

/// What is known of a kind: name, one line, and how it is done where it is done.
struct Entry {
    kind: FaultKind,
    name: &'static str,
    about: &'static str,
    /// In containers and in network namespaces alike.
    packets: Option<&'static str>,
    /// In simulated time.
    sim: Option<&'static str>,
}

const fn entry(
    kind: FaultKind,
    name: &'static str,
    about: &'static str,
    packets: Option<&'static str>,
    sim: Option<&'static str>,
) -> Entry {
    Entry {
        kind,
        name,
        about,
        packets,
        sim,
    }
}

const QUEUE: Option<&str> =
    Some("exact: each packet is held by NFQUEUE, TCP notices what it would");
const FUSE: Option<&str> =
    Some("exact: a file system (FUSE) under the data directory, mounted when it is asked for");
const SIGNALS: Option<&str> = Some("exact: the signal itself");
const DROPPED: Option<&str> = Some("exact: packets are dropped by nftables where they arrive");
const SEGMENTS: Option<&str> = Some("segments of simulated TCP: sent again when healed");
const LATE: Option<&str> = Some("segments of simulated TCP arrive late");
const TASKS: Option<&str> = Some("tasks of the simulated process end or stand still");
const WIRE: Option<&str> =
    Some("exact: a proxy of ours between the clients and the broker, request by request");
const DISKS: Option<&str> = Some("disks in memory that lose, tear and refuse");
const CLIENTS: Option<&str> =
    Some("exact: SIGKILL or SIGSTOP to librdkafka's client, which is a process of its own");
const ONE_CLIENT: Option<&str> = Some(
    "fair: a proxy of ours holds what goes to and fro; a connect seems to succeed, and what is held \
     arrives at once when healed",
);

/// In the order of [`FaultKind`].
const TABLE: &[Entry] = &[
    entry(
        FaultKind::Partition,
        "partition",
        "cuts links between brokers: a leader, one node, halves, a ring, a bridge",
        DROPPED,
        SEGMENTS,
    ),
    entry(
        FaultKind::Kill,
        "kill",
        "kill -9 of a broker, started again some seconds later",
        SIGNALS,
        TASKS,
    ),
    entry(
        FaultKind::Pause,
        "pause",
        "freezes a broker's process, its connections stay open",
        Some("exact: SIGSTOP, or the container's freezer"),
        TASKS,
    ),
    entry(
        FaultKind::DelayWatermark,
        "delay-watermark",
        "delays the traffic of the replication port, each way",
        QUEUE,
        LATE,
    ),
    entry(
        FaultKind::OneWay,
        "one-way",
        "cuts one direction of a node's links: it is not heard, or it does not hear",
        DROPPED,
        SEGMENTS,
    ),
    entry(
        FaultKind::LoseUnsynced,
        "lose-unsynced",
        "power loss of a machine: un-synced writes are gone",
        FUSE,
        DISKS,
    ),
    entry(
        FaultKind::TornWrites,
        "torn-writes",
        "power loss of a machine: un-synced writes are there in parts",
        FUSE,
        DISKS,
    ),
    entry(
        FaultKind::Blackout,
        "blackout",
        "power loss of several machines at once",
        FUSE,
        DISKS,
    ),
    entry(
        FaultKind::DiskFull,
        "disk-full",
        "a disk without room, for a while",
        FUSE,
        DISKS,
    ),
    entry(
        FaultKind::SyncError,
        "sync-error",
        "a sync that fails: the broker has to stop",
        FUSE,
        DISKS,
    ),
    entry(
        FaultKind::SlowDisk,
        "slow-disk",
        "a disk whose syncs take very long",
        FUSE,
        DISKS,
    ),
    entry(
        FaultKind::PortPartition,
        "port-partition",
        "cuts one port of a node: replication alone, or the controller alone",
        DROPPED,
        SEGMENTS,
    ),
    entry(
        FaultKind::ClientPartition,
        "client-partition",
        "cuts clients off from a broker, or from all; brokers hear each other",
        Some("exact, for all clients of a broker at once: they have one address"),
        SEGMENTS,
    ),
    entry(
        FaultKind::Latency,
        "latency",
        "every packet of a node takes longer, by a varying time (jitter)",
        QUEUE,
        None,
    ),
    entry(
        FaultKind::Reorder,
        "reorder",
        "some packets of a node are overtaken by later ones",
        QUEUE,
        None,
    ),
    entry(
        FaultKind::Loss,
        "loss",
        "some packets of a node are lost",
        QUEUE,
        None,
    ),
    entry(
        FaultKind::Bandwidth,
        "bandwidth",
        "a node's link carries few bytes a second",
        QUEUE,
        None,
    ),
    entry(
        FaultKind::Trickle,
        "trickle",
        "a node's link carries next to nothing: a large request takes very long",
        QUEUE,
        None,
    ),
    entry(
        FaultKind::Reset,
        "reset",
        "connections to a node are reset (RST), and new ones refused",
        Some("exact: nftables answers each packet with a TCP reset"),
        None,
    ),
    entry(
        FaultKind::HalfOpen,
        "half-open",
        "connections that stand go silent, and nobody is told; new ones work",
        Some("exact: packets of connections that stood are dropped; new ones pass"),
        None,
    ),
    entry(
        FaultKind::Stop,
        "stop",
        "SIGTERM to a broker, which ends in good order; started again later",
        SIGNALS,
        TASKS,
    ),
    entry(
        FaultKind::RollingRestart,
        "rolling-restart",
        "stops and starts one broker after the other",
        SIGNALS,
        TASKS,
    ),
    entry(
        FaultKind::Chase,
        "chase",
        "kills a leader, and the next one as soon as it is elected",
        SIGNALS,
        TASKS,
    ),
    entry(
        FaultKind::Cpu,
        "cpu",
        "busy threads beside a broker take the processor",
        Some("rough: the machine's processors, which all nodes share"),
        None,
    ),
    entry(
        FaultKind::Memory,
        "memory",
        "memory is taken beside a broker, and held",
        Some("rough: the machine's memory, which all nodes share"),
        None,
    ),
    entry(
        FaultKind::ReadError,
        "read-error",
        "every read from a disk fails with an I/O error, for a while",
        FUSE,
        DISKS,
    ),
    entry(
        FaultKind::BitFlip,
        "bit-flip",
        "one bit of a broker's records turns over on its disk, silently",
        FUSE,
        None,
    ),
    entry(
        FaultKind::Truncation,
        "truncation",
        "kill -9 of a broker, whose newest file of records then lacks some of its end",
        FUSE,
        None,
    ),
    entry(
        FaultKind::DropResponse,
        "drop-response",
        "a broker acts, its answer to a client is lost, and then the connection",
        WIRE,
        None,
    ),
    entry(
        FaultKind::DelayResponse,
        "delay-response",
        "a broker acts, and its answer to a client comes later",
        WIRE,
        None,
    ),
    entry(
        FaultKind::DuplicateRequest,
        "duplicate-request",
        "a produce request reaches a broker twice, with others between or at once",
        WIRE,
        None,
    ),
    entry(
        FaultKind::DelayRequest,
        "delay-request",
        "a produce request is cut off from its client, and reaches the broker later",
        WIRE,
        None,
    ),
    entry(
        FaultKind::ErrorCode,
        "error-code",
        "produce or fetch requests are answered with errors, instead of the broker or after it",
        WIRE,
        None,
    ),
    entry(
        FaultKind::StaleMetadata,
        "stale-metadata",
        "clients that ask who leads are told what was so before",
        WIRE,
        None,
    ),
    entry(
        FaultKind::ClientCrash,
        "client-crash",
        "kill -9 of a client in the middle of an operation; another takes its place",
        CLIENTS,
        None,
    ),
    entry(
        FaultKind::ZombieClient,
        "zombie-client",
        "freezes a client in an operation; it goes on when another has taken its place",
        CLIENTS,
        None,
    ),
    entry(
        FaultKind::OneClient,
        "one-client",
        "cuts one client off from one broker, which all other clients reach",
        ONE_CLIENT,
        None,
    ),
    entry(
        FaultKind::Clock,
        "clock",
        "a broker's time of day jumps by seconds to hours, or drifts; it waits as long as ever",
        Some(
            "fair: Apache Kafka (--target kafka) is told another time by libfaketime, and files \
             keep their true dates; the image of our broker does not have that library",
        ),
        Some("each machine has a time of day of its own"),
    ),
    entry(
        FaultKind::KillFollowers,
        "kill-followers",
        "kill -9 of all in-sync followers of a partition at once; their leader is left alone",
        SIGNALS,
        TASKS,
    ),
];

impl FaultKind {
    /// The four that the project began with, and that every runtime offers.
    pub const BASIC: [Self; 4] = [
        Self::Partition,
        Self::Kill,
        Self::Pause,
        Self::DelayWatermark,
    ];

    /// Every kind that some runtime offers, in the order of the documentation. What no measurement
    /// has shown to bite and to heal yet is not offered.
    pub fn every() -> impl Iterator<Item = Self> {
        let kinds = TABLE.iter().map(|entry| entry.kind);
        kinds.filter(|kind| kind.platforms().next().is_some())
    }

    /// The kinds that a runtime offers.
    pub fn offered(platform: Platform) -> impl Iterator<Item = Self> {
        Self::every().filter(move |kind| kind.fidelity(platform).is_some())
    }

    /// The kinds that `all` and `random` stand for: those under which a broker that keeps its
    /// promises loses nothing. What rots on a disk was promised, and is not there any more. And
    /// whether the clock of a process can be changed depends on the process. `kill-followers` came
    /// when seeds of these words were in use, and would change what they stand for.
    pub fn usual(platform: Platform) -> impl Iterator<Item = Self> {
        Self::offered(platform).filter(move |kind| match kind {
            Self::BitFlip | Self::Truncation | Self::KillFollowers => false,
            Self::Clock => platform == Platform::Sim,
            _ => true,
        })
    }

    fn entry(self) -> &'static Entry {
        let entry = &TABLE[self as usize];
        assert!(entry.kind == self, "the table is in the order of the enum");
        entry
    }

    /// The name on the command line and in the history.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.entry().name
    }

    /// One line for `harness list` and `--help`.
    #[must_use]
    pub fn about(self) -> &'static str {
        self.entry().about
    }

    /// How the fault is done on a runtime, and how much like the real thing; `None` where it is
    /// not offered.
    #[must_use]
    pub fn fidelity(self, platform: Platform) -> Option<&'static str> {
        match platform {
            // What runs there is our broker alone, without that library.
            Platform::Namespaces if self == Self::Clock => None,
            Platform::Docker | Platform::Namespaces => self.entry().packets,
            Platform::Sim => self.entry().sim,
            Platform::External => self.driven(),
            Platform::Local => self.between_processes(),
        }
    }

    /// How it is done to somebody else's processes.
    fn driven(self) -> Option<&'static str> {
        match self {
            // What no other runtime has shown is not offered here either.
            _ if self.entry().packets.is_none() => None,
            Self::Kill
            | Self::Pause
            | Self::Stop
            | Self::RollingRestart
            | Self::Chase
            | Self::KillFollowers => {
                Some("as a --driver's commands do it; measured over Kafka's protocol")
            }
            Self::Partition => Some(
                "as a --driver's commands do it, always both ways; measured by connections between the nodes",
            ),
            _ if self.is_of_clients() => CLIENTS,
            _ => None,
        }
    }

    /// How it is done to plain processes, and to links that are streams of bytes in a process of
    /// ours: a connection is accepted whatever its link does, and what is written is acknowledged.
    fn between_processes(self) -> Option<&'static str> {
        match self {
            Self::Kill | Self::Stop | Self::RollingRestart | Self::Chase | Self::KillFollowers => {
                SIGNALS
            }
            Self::Pause => Some("exact: SIGSTOP"),
            Self::Partition | Self::OneWay | Self::PortPartition => Some(
                "fair: our link holds every byte; a connect seems to succeed, and what is held \
                 arrives at once when healed",
            ),
            Self::ClientPartition => Some(
                "fair: our link holds every byte of all clients at once; a connect seems to succeed",
            ),
            Self::DelayWatermark | Self::Latency => Some(
                "fair: our link holds each portion of a stream for its time; acknowledgements of \
                 TCP are not delayed",
            ),
            Self::Bandwidth | Self::Trickle => Some(
                "fair: our link carries so many bytes a second; some hundred KiB more fit into \
                 the buffers of sockets",
            ),
            Self::Reset => Some(
                "fair: our link resets connections that stand, and new ones after they were \
                 accepted",
            ),
            Self::HalfOpen => Some(
                "fair: our link holds what arrives over connections that stood; their senders are \
                 acknowledged",
            ),
            Self::Cpu => Some("rough: the machine's processors, which all nodes share"),
            Self::Memory => Some("rough: the machine's memory, which all nodes share"),
            _ if self.is_of_the_wire() || self.is_of_clients() => self.entry().packets,
            _ => None,
        }
    }

    /// The runtimes that offer it.
    pub fn platforms(self) -> impl Iterator<Item = Platform> {
        let offers = move |platform: &Platform| self.fidelity(*platform).is_some();
        Platform::ALL.into_iter().filter(offers)
    }

    /// Whether it holds while processes fail inside it: links, disks that are slow, clocks.
    #[must_use]
    pub fn holds(self) -> bool {
        let alone = matches!(self, Self::SlowDisk | Self::Clock);
        alone || self.is_of_links() || self.is_of_the_wire()
    }

    /// Whether it needs a disk that does as it is told.
    #[must_use]
    pub fn is_of_disks(self) -> bool {
        matches!(
            self,
            Self::LoseUnsynced
                | Self::TornWrites
                | Self::Blackout
                | Self::DiskFull
                | Self::SyncError
                | Self::SlowDisk
                | Self::ReadError
                | Self::BitFlip
                | Self::Truncation
        )
    }

    /// Whether it acts on the network between nodes, or between nodes and clients.
    #[must_use]
    pub fn is_of_links(self) -> bool {
        matches!(
            self,
            Self::Partition
                | Self::OneWay
                | Self::DelayWatermark
                | Self::PortPartition
                | Self::ClientPartition
                | Self::Latency
                | Self::Reorder
                | Self::Loss
                | Self::Bandwidth
                | Self::Trickle
                | Self::Reset
                | Self::HalfOpen
        )
    }

    /// Whether it acts on requests and answers, and needs somebody between clients and brokers who
    /// understands them.
    #[must_use]
    pub fn is_of_the_wire(self) -> bool {
        matches!(
            self,
            Self::DropResponse
                | Self::DelayResponse
                | Self::DuplicateRequest
                | Self::DelayRequest
                | Self::ErrorCode
                | Self::StaleMetadata
                | Self::OneClient
        )
    }

    /// Whether it acts on clients of the workload, whatever the brokers are.
    #[must_use]
    pub fn is_of_clients(self) -> bool {
        matches!(self, Self::ClientCrash | Self::ZombieClient)
    }

    /// Whether it is about one client of the workload, told from the others.
    #[must_use]
    pub fn needs_places(self) -> bool {
        self.is_of_clients() || self == Self::OneClient
    }

    /// Whether it takes one broker down for a while, by itself.
    #[must_use]
    pub fn is_of_one_process(self) -> bool {
        matches!(self, Self::Kill | Self::Pause | Self::Stop)
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A word after `--nemesis` that is no fault kind.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "unknown nemesis `{0}`: `harness list nemeses` has them; \
     lists of them (partition,kill) and none are understood, too"
)]
pub struct UnknownFault(pub String);

impl FromStr for FaultKind {
    type Err = UnknownFault;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found = Self::every().find(|kind| kind.name() == text);
        found.ok_or_else(|| UnknownFault(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_whole_and_what_is_offered_has_a_name() {
        for (at, entry) in TABLE.iter().enumerate() {
            assert_eq!(entry.kind as usize, at, "{}", entry.name);
            let offered = entry.kind.platforms().next().is_some();
            assert_eq!(
                entry.name.parse() == Ok(entry.kind),
                offered,
                "{}",
                entry.name
            );
            // As serde names it, too: in schedules and journals there is one name.
            let json = serde_json::to_string(&entry.kind).expect("a name");
            assert_eq!(json, format!("\"{}\"", entry.name));
        }
        assert_eq!(TABLE.len(), FaultKind::KillFollowers as usize + 1);
    }
}
