//! The agent's frozen command line, and former names in the agent.

use clap::{Args, Parser, Subcommand};

use crate::agent::AgentCommand;
use crate::agent::cli::{EchoArgs, EnterArgs, HoldArgs, LinkArgs, RelayArgs};
pub use crate::agent::disk::DiskSpec as DiskArgs;
use crate::agent::intercept::Intercept;
pub use crate::agent::pressure::{Pressure as Pressed, stretch};
pub use crate::agent::{
    Cut as CutArgs, Delay as DelayArgs, Flood as FloodArgs, Impair as ImpairArgs,
    PortsOf as PortsArgs, Press as PressArgs, Probe as ProbeArgs, Silence as SilenceArgs,
};

/// Acts inside a node's network namespace: cuts, delays, probes. Prints one line of JSON.
#[derive(Debug, Parser)]
#[command(name = "nemesis-agent", version, disable_help_subcommand = true)]
#[command(after_help = "`nemesis-agent serve` stays on a node, and reads these commands.")]
pub struct Cli {
    /// What to do.
    #[command(subcommand)]
    pub order: Order,
}

/// What the agent can do.
#[derive(Debug, Subcommand)]
pub enum Order {
    /// Own the network namespace: run the delayer, reap, wait for SIGTERM
    Hold(HoldArgs),
    /// Drop what arrives from some addresses
    Cut(CutArgs),
    /// Drop all that arrives from some peers and all that goes to them
    Silence(SilenceArgs),
    /// Hold back the packets of some ports of this node
    Delay(DelayArgs),
    /// Remove the rules and delays of one fault, or all
    Heal(TagArg),
    /// Print the rules with their counters
    Status,
    /// Connect to addresses and measure how that goes
    Probe(ProbeArgs),
    /// Delay, reorder, lose or slow down all packets between this node and some peers
    Impair(ImpairArgs),
    /// Answer what arrives at some ports of this node with a TCP reset
    Reset(PortsArgs),
    /// Leave the current connections at some ports half-open
    Strand(PortsArgs),
    /// Connect, send so many bytes, and measure how long that takes
    Flood(FloodArgs),
    /// Apply CPU and memory pressure until healed
    Press(PressArgs),
    /// Measure how long a busy thread waits for a processor
    Strain,
    /// Set up a link of this network namespace
    Link(LinkArgs),
    /// Run a command inside fresh user, network, mount and process namespaces
    Enter(EnterArgs),
    /// Be a disk that loses, tears, fills up, fails and slows down on request
    Disk(DiskArgs),
    /// Send back what is sent (stands in for a broker in tests)
    Echo(EchoArgs),
    /// Pass connections on to other addresses
    Relay(RelayArgs),
    /// Inject a fault into the Kafka requests that other nodes send to a port of this node
    Intercept(Intercept),
}

/// `heal`
#[derive(Debug, Args)]
pub struct TagArg {
    /// The fault's name (default: everything)
    #[arg(long)]
    tag: Option<String>,
}

impl Order {
    /// Converts to an [`AgentCommand`] if this is one that a cluster's runtime sends.
    pub fn command(self) -> Result<AgentCommand, Self> {
        Ok(match self {
            Self::Cut(args) => AgentCommand::Cut(args),
            Self::Silence(args) => AgentCommand::Silence(args),
            Self::Delay(args) => AgentCommand::Delay(args),
            Self::Probe(args) => AgentCommand::Probe(args),
            Self::Impair(args) => AgentCommand::Impair(args),
            Self::Reset(args) => AgentCommand::Reset(args),
            Self::Strand(args) => AgentCommand::Strand(args),
            Self::Flood(args) => AgentCommand::Flood(args),
            Self::Press(args) => AgentCommand::Press(args),
            Self::Intercept(args) => AgentCommand::Intercept(args),
            Self::Heal(TagArg { tag }) => AgentCommand::Heal { tag },
            Self::Status => AgentCommand::Status,
            Self::Strain => AgentCommand::Strain,
            other => return Err(other),
        })
    }
}
