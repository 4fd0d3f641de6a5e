//! The agent, which injects faults inside a node's network namespace, and its commands.
//!
//! It runs as `nemesis-agent`, or as the harness in that role ([`process`]). The `hold` command
//! owns the namespace. Every other command runs next to it, performs one operation, and prints an
//! [`AgentReply`] as one line of JSON. Rules are stored only in the kernel, so killing an agent
//! loses none. On a node that is reached by a driver's `exec`, one process does both: [`serve`].

pub mod cli;
mod connections;
pub mod counters;
mod delayer;
pub mod disk;
pub mod echo;
pub mod enter;
pub mod fetches;
pub mod hold;
mod host;
pub mod intercept;
pub mod kernel;
pub mod link;
mod netlink;
mod nfqueue;
mod nft;
pub mod pattern;
pub mod pod;
pub mod pressure;
mod probe;
pub mod process;
mod relay;
pub mod serve;
pub mod sidecar;
pub mod work;

use std::io::{self, ErrorKind, Write};
use std::net::{Ipv4Addr, SocketAddrV4};

use clap::{Args, Subcommand};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Anything that the agent can be asked to do. Commands are idempotent. A `tag` identifies the
/// fault that a rule belongs to, so that it can be healed separately.
#[derive(Clone, Debug, PartialEq, Eq, Subcommand)]
pub enum AgentCommand {
    /// Drops packets from these addresses.
    Cut(Cut),
    /// Drops packets in both directions, as if the machine had no power.
    Silence(Silence),
    /// Delays the packets of some ports.
    Delay(Delay),
    /// Removes the rules and delays of one tag, or everything the agent ever installed.
    Heal {
        /// The fault's tag. Without a tag, all faults are healed.
        #[arg(long)]
        tag: Option<String>,
    },
    /// Reports rules with their counters, and delays.
    Status,
    /// Connects to each address, and reports the results.
    Probe(Probe),
    /// Delays, reorders, drops or rate-limits this node's packets.
    Impair(Impair),
    /// Responds to packets for some ports with a TCP reset.
    Reset(PortsOf),
    /// Leaves the current connections at some ports half-open: drops their inbound packets.
    Strand(PortsOf),
    /// Connects, and measures how long it takes to send a number of bytes.
    Flood(Flood),
    /// Applies CPU and memory pressure.
    Press(Press),
    /// Measures how long a busy thread waits for the CPU.
    Strain,
    /// Injects a fault into the requests that other nodes send to a port.
    Intercept(intercept::Intercept),
    /// Lists the points of one node's HTTP requests to this service, or makes requests wait there.
    HttpPoints(disk::objects::HttpPoints),
    /// Lists the positions from which followers have fetched through this node's proxy.
    Fetches(fetches::Fetches),
    /// Reads how long the processes that listen on a port have waited for the CPU and for memory.
    ProcessCounters(counters::Listeners),
}

/// See [`AgentCommand::Cut`]: one-way, at the receiver.
#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub struct Cut {
    /// The fault it belongs to.
    #[arg(long)]
    pub tag: String,
    /// The senders whose packets are dropped.
    #[arg(long, value_delimiter = ',', required = true)]
    pub from: Vec<Ipv4Addr>,
    /// Connections with one of these TCP ports at either end are exempt.
    #[arg(long, value_delimiter = ',')]
    pub spare: Vec<u16>,
    /// If not empty: only connections with one of these TCP ports at either end are cut.
    #[arg(long, value_delimiter = ',')]
    pub only: Vec<u16>,
}

/// See [`AgentCommand::Silence`]: both ways, at this node.
#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub struct Silence {
    /// The fault it belongs to.
    #[arg(long)]
    pub tag: String,
    /// The peers to cut off. This node can still reach itself.
    #[arg(
        long = "peer",
        value_name = "PEER",
        value_delimiter = ',',
        required = true
    )]
    pub peers: Vec<Ipv4Addr>,
}

/// See [`AgentCommand::Delay`].
#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub struct Delay {
    /// The fault it belongs to.
    #[arg(long)]
    pub tag: String,
    /// TCP ports of this node whose traffic is delayed.
    #[arg(
        long = "port",
        value_name = "PORT",
        value_delimiter = ',',
        required = true
    )]
    pub ports: Vec<u16>,
    /// The affected peers; empty for all.
    #[arg(long = "peer", value_name = "PEER", value_delimiter = ',')]
    pub peers: Vec<Ipv4Addr>,
    /// The delay of packets to these ports, in milliseconds.
    #[arg(long, default_value_t = 0)]
    pub inbound_ms: u32,
    /// The delay of packets from these ports, in milliseconds.
    #[arg(long, default_value_t = 0)]
    pub outbound_ms: u32,
}

/// See [`AgentCommand::Impair`]: packets to and from `peers`, over any TCP port but those spared.
#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub struct Impair {
    /// The fault it belongs to.
    #[arg(long)]
    pub tag: String,
    /// The affected peers. Other traffic, including this node's to itself, is unaffected.
    #[arg(
        long = "peer",
        value_name = "PEER",
        value_delimiter = ',',
        required = true
    )]
    pub peers: Vec<Ipv4Addr>,
    /// Connections with one of these TCP ports at either end are exempt.
    #[arg(long, value_delimiter = ',')]
    pub spare: Vec<u16>,
    /// The impairment, in each direction.
    #[command(flatten)]
    pub manner: Manner,
}

/// The delay, reordering, loss and rate limit of a packet queue. The default is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Args)]
#[serde(rename_all = "kebab-case", default)]
pub struct Manner {
    /// The delay of each packet, in milliseconds.
    #[arg(long, default_value_t = 0)]
    pub delay_ms: u32,
    /// The maximum random extra delay, in milliseconds. It does not reorder packets.
    #[arg(long, default_value_t = 0)]
    pub jitter_ms: u32,
    /// The percentage of packets that are held longer, so that others overtake them.
    #[arg(long, default_value_t = 0)]
    pub reorder_percent: u32,
    /// How much longer the overtaken packets are held, in milliseconds.
    #[arg(long, default_value_t = 0)]
    pub reorder_ms: u32,
    /// The percentage of packets that are dropped.
    #[arg(long, default_value_t = 0)]
    pub loss_percent: u32,
    /// The rate limit; 0 for none.
    #[arg(long, default_value_t = 0)]
    pub bytes_per_second: u32,
}

/// Selects the traffic from some peers to some ports of this node. See [`AgentCommand::Reset`] and
/// [`AgentCommand::Strand`].
#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub struct PortsOf {
    /// The fault it belongs to.
    #[arg(long)]
    pub tag: String,
    /// TCP ports of this node.
    #[arg(
        long = "port",
        value_name = "PORT",
        value_delimiter = ',',
        required = true
    )]
    pub ports: Vec<u16>,
    /// The affected peers.
    #[arg(
        long = "peer",
        value_name = "PEER",
        value_delimiter = ',',
        required = true
    )]
    pub peers: Vec<Ipv4Addr>,
}

/// See [`AgentCommand::Flood`].
#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub struct Flood {
    /// Where to connect.
    #[arg(long)]
    pub to: SocketAddrV4,
    /// The number of bytes to send. They begin a Kafka request that is never completed.
    #[arg(long)]
    pub bytes: u32,
    /// The timeout for the remote kernel to acknowledge them, in milliseconds.
    #[arg(long, default_value_t = 5_000)]
    pub timeout_ms: u32,
}

/// The CPU and memory pressure of [`AgentCommand::Press`].
#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub struct Press {
    /// The fault it belongs to.
    #[arg(long)]
    pub tag: String,
    /// Busy threads for each processor.
    #[arg(long, default_value_t = 0)]
    pub threads_per_cpu: u32,
    /// The memory to allocate and rewrite continually, in MiB.
    #[arg(long, default_value_t = 0)]
    pub mib: u32,
}

/// See [`AgentCommand::Probe`].
#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub struct Probe {
    /// The addresses, which are probed concurrently.
    #[arg(long, value_delimiter = ',', required = true)]
    pub to: Vec<SocketAddrV4>,
    /// How long to wait for each, in milliseconds.
    #[arg(long, default_value_t = 500)]
    pub timeout_ms: u32,
    /// Sent once connected; the probe then succeeds only when at least one byte comes back. In an
    /// argument, `\0` is a zero byte and `\\` a backslash.
    #[arg(long, value_parser = cli::unescaped)]
    pub say: Option<String>,
}

/// The response to any command: one line of JSON on standard output.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct AgentReply {
    /// Whether the command succeeded.
    pub ok: bool,
    /// The reason if it failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The installed rules with the command's tag, or all rules for `status`.
    pub rules: Vec<RuleStatus>,
    /// One for each address probed, in order.
    pub probes: Vec<ProbeResult>,
    /// Packets that the delayer holds now.
    pub held: u64,
    /// The packet counters of each line.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lines: Vec<LineStatus>,
    /// See [`AgentCommand::Strain`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub strain: Option<Strain>,
    /// What a command that only reads has found: see [`AgentReply::report`].
    #[serde(skip_serializing_if = "serde_json::Value::is_null")]
    pub report: serde_json::Value,
}

/// The counters of one line of the delayer: the packet queue of one fault and direction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct LineStatus {
    /// The fault it belongs to.
    pub tag: String,
    /// Packets released.
    pub passed: u64,
    /// Packets dropped.
    pub lost: u64,
    /// Packets released after one that arrived later.
    pub overtaken: u64,
}

/// The CPU contention on a machine, and the resources that the agent holds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct Strain {
    /// A busy thread's wall time divided by its CPU time, in thousandths (1000: no contention).
    pub stretch: u64,
    /// The agent's busy threads.
    pub threads: u64,
    /// The memory that the agent holds, in MiB.
    pub mib: u64,
}

/// One rule in the kernel, as read back from it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct RuleStatus {
    /// The fault it belongs to.
    pub tag: String,
    /// A description of the rule.
    pub what: String,
    /// The number of packets matched.
    pub packets: u64,
    /// The number of bytes matched.
    pub bytes: u64,
}

/// The result of probing one address.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct ProbeResult {
    /// The probed address.
    pub to: SocketAddrV4,
    /// The time to connect, in microseconds; absent if the connection failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connect_us: Option<u64>,
    /// The time from sending to the first response byte, in microseconds, if a request was sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answer_us: Option<u64>,
    /// Why it failed (`timeout`, `refused`, ...).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

impl ProbeResult {
    /// The result of a probe that has not connected yet.
    pub fn new(to: SocketAddrV4) -> Self {
        Self {
            to,
            connect_us: None,
            answer_us: None,
            error: None,
        }
    }

    /// The name of a socket error in [`Self::error`].
    pub fn error_name(error: &io::Error) -> String {
        match error.kind() {
            ErrorKind::TimedOut | ErrorKind::WouldBlock => TIMEOUT.to_owned(),
            ErrorKind::ConnectionRefused => "refused".to_owned(),
            ErrorKind::ConnectionReset => "reset".to_owned(),
            ErrorKind::UnexpectedEof => "closed".to_owned(),
            _ => error.to_string(),
        }
    }

    /// Whether the probe timed out, as opposed to being refused.
    pub fn is_too_late(&self) -> bool {
        self.error.as_deref() == Some(TIMEOUT)
    }
}

/// The [`ProbeResult::error`] of a probe that timed out.
pub(crate) const TIMEOUT: &str = "timeout";

/// Writes a message as a line of JSON, in one piece, so that the lines of threads do not mix.
fn write_line(mut to: impl Write, message: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    to.write_all(&line)?;
    to.flush()
}

impl AgentReply {
    /// A successful reply with the results of probes.
    pub fn probed(probes: Vec<ProbeResult>) -> Self {
        Self {
            ok: true,
            probes,
            ..Self::default()
        }
    }

    /// The reply to a command that has failed.
    pub fn failed(why: impl ToString) -> Self {
        Self {
            error: Some(why.to_string()),
            ..Self::default()
        }
    }

    /// A successful reply with a report.
    pub fn reporting(report: impl Serialize) -> Self {
        Self {
            ok: true,
            report: serde_json::json!(report),
            ..Self::default()
        }
    }

    /// Reads the report, or returns the agent's reason for having none.
    pub fn report<T: DeserializeOwned>(&self) -> Result<T, String> {
        match &self.error {
            Some(why) => Err(why.clone()),
            None => T::deserialize(&self.report).map_err(|error| error.to_string()),
        }
    }
}
