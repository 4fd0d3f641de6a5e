//! The agent's command line: [`AgentCommand::arguments`] builds it, and `Invocation` parses it.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::PathBuf;

use clap::{Args, Parser};

use super::disk::{DiskSpec, WithDiskArgs};
use super::{AgentCommand, Impair};

/// What the agent's program is started to do.
#[derive(Debug, Parser)]
#[command(name = "nemesis-agent", version, about, disable_help_subcommand = true)]
#[command(after_help = "`nemesis-agent serve` stays on a node, and reads these commands.")]
pub(crate) enum Invocation {
    /// Owns the network namespace: runs the delayer, reaps, and waits for SIGTERM.
    Hold(HoldArgs),
    #[command(flatten)]
    Request(AgentCommand),
    /// Sets up a link of this network namespace.
    Link(LinkArgs),
    /// Runs a command inside fresh user, network, mount and process namespaces.
    Enter(EnterArgs),
    /// Serves a disk that loses writes, tears them, fills up, fails and slows down on request.
    Disk(DiskSpec),
    /// Becomes a command whose calls of `sync` and `syncfs` go to such a disk.
    WithDisk(WithDiskArgs),
    /// Sends back what it receives, in place of a broker in tests.
    Echo(EchoArgs),
    /// Forwards connections to other addresses.
    Relay(RelayArgs),
}

/// `relay`
#[derive(Debug, Args)]
pub struct RelayArgs {
    /// The port that leads to the first address; the next port leads to the next one
    #[arg(long)]
    pub first_port: u16,
    /// Where connections go
    #[arg(long, value_delimiter = ',', required = true)]
    pub to: Vec<SocketAddrV4>,
}

/// `hold`
#[derive(Debug, Args)]
pub struct HoldArgs {
    /// Begin by making a network namespace of its own
    #[arg(long)]
    pub new_network: bool,
}

/// Process arguments cannot contain zero bytes, but Kafka requests do.
fn escaped(say: &str) -> String {
    say.replace('\\', r"\\").replace('\0', r"\0")
}

pub(crate) fn unescaped(text: &str) -> Result<String, String> {
    let mut said = String::with_capacity(text.len());
    let mut rest = text.chars();
    while let Some(c) = rest.next() {
        said.push(match (c, (c == '\\').then(|| rest.next()).flatten()) {
            ('\\', Some('0')) => '\0',
            ('\\', Some('\\')) => '\\',
            ('\\', _) => return Err(format!(r"`{text}`: a backslash stands before 0 or \ only")),
            (plain, _) => plain,
        });
    }
    Ok(said)
}

/// `link`
#[derive(Debug, Args)]
pub struct LinkArgs {
    /// Its name
    #[arg(long)]
    pub name: String,
    /// Its address
    #[arg(long)]
    pub address: Ipv4Addr,
    /// Length of the network's prefix
    #[arg(long, default_value_t = 24)]
    pub prefix: u8,
}

/// `enter`
#[derive(Debug, Args)]
pub struct EnterArgs {
    /// Only say whether it would work
    #[arg(long)]
    pub check: bool,
    /// Do without a process namespace, as where the kernel refuses a fresh /proc
    #[arg(long)]
    pub no_process_namespace: bool,
    /// What to run
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub command: Vec<String>,
}

impl DiskSpec {
    /// The arguments that make `nemesis-agent` serve this disk.
    pub fn arguments(&self) -> Vec<std::ffi::OsString> {
        let option = |name: &str, value: &std::ffi::OsStr| {
            let mut word = std::ffi::OsString::from(name);
            word.push(value);
            word
        };
        let mut words = vec![
            "disk".into(),
            option("--at=", self.at.as_os_str()),
            option("--backing=", self.backing.as_os_str()),
            format!("--seed={}", self.seed).into(),
        ];
        if self.ordered {
            words.push("--ordered".into());
        }
        words
    }
}

/// `echo`
#[derive(Debug, Args)]
pub struct EchoArgs {
    /// Ports to listen on
    #[arg(long, value_delimiter = ',', required = true)]
    pub port: Vec<u16>,
    /// Address to listen on [default: all]
    #[arg(long, default_value_t = Ipv4Addr::UNSPECIFIED)]
    pub address: Ipv4Addr,
    /// Peers to whom a connection is kept in use
    #[arg(long, value_delimiter = ',')]
    pub peer: Vec<SocketAddrV4>,
    /// Where to write lines, some synced and some not
    #[arg(long)]
    pub data: Option<PathBuf>,
}

impl AgentCommand {
    /// The arguments that make `nemesis-agent` execute this command.
    pub fn arguments(&self) -> Vec<String> {
        let mut words = Words::of(self.name());
        match self {
            Self::Cut(cut) => {
                words.option("--tag", &cut.tag);
                words.list("--from", &cut.from);
                words.list("--spare", &cut.spare).list("--only", &cut.only);
            }
            Self::Silence(silence) => {
                words.option("--tag", &silence.tag);
                words.list("--peer", &silence.peers);
            }
            Self::Delay(delay) => {
                words.option("--tag", &delay.tag);
                words.list("--port", &delay.ports);
                words.list("--peer", &delay.peers);
                words.option("--inbound-ms", delay.inbound_ms);
                words.option("--outbound-ms", delay.outbound_ms);
            }
            Self::Heal { tag } => {
                if let Some(tag) = tag {
                    words.option("--tag", tag);
                }
            }
            Self::Status | Self::Strain => {}
            Self::Probe(probe) => {
                words.list("--to", &probe.to);
                words.option("--timeout-ms", probe.timeout_ms);
                if let Some(say) = &probe.say {
                    words.option("--say", escaped(say));
                }
            }
            Self::Impair(impair) => words.impair(impair),
            Self::Reset(it) | Self::Strand(it) => {
                words.option("--tag", &it.tag);
                words.list("--port", &it.ports).list("--peer", &it.peers);
            }
            Self::Flood(flood) => {
                words.option("--to", flood.to);
                words.option("--bytes", flood.bytes);
                words.option("--timeout-ms", flood.timeout_ms);
            }
            Self::Press(press) => {
                words.option("--tag", &press.tag);
                words.option("--threads-per-cpu", press.threads_per_cpu);
                words.option("--mib", press.mib);
            }
            Self::Intercept(it) => {
                words.option("--tag", &it.tag);
                words.option("--at", it.at).list("--peer", &it.peers);
                words.option("--fault", &it.fault);
            }
            Self::HttpPoints(points) => {
                words.option("--sender", points.sender);
                words.option("--request", serde_json::json!(points.request));
            }
            Self::Fetches(fetches) => {
                words.option("--topic", fetches.topics.join(","));
            }
            Self::ProcessCounters(listeners) => {
                words.option("--port", listeners.port);
            }
        }
        words.0
    }

    /// The command's name in messages.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Cut(_) => "cut",
            Self::Silence(_) => "silence",
            Self::Delay(_) => "delay",
            Self::Heal { .. } => "heal",
            Self::Status => "status",
            Self::Probe(_) => "probe",
            Self::Impair(_) => "impair",
            Self::Reset(_) => "reset",
            Self::Strand(_) => "strand",
            Self::Flood(_) => "flood",
            Self::Press(_) => "press",
            Self::Strain => "strain",
            Self::Intercept(_) => "intercept",
            Self::HttpPoints(_) => "http-points",
            Self::Fetches(_) => "fetches",
            Self::ProcessCounters(_) => "process-counters",
        }
    }
}

/// A subcommand and its options.
struct Words(Vec<String>);

impl Words {
    fn of(subcommand: &str) -> Self {
        Self(vec![subcommand.to_owned()])
    }

    /// Uses one argument, so that a value that begins with `-` is not parsed as a flag.
    fn option(&mut self, name: &str, value: impl ToString) -> &mut Self {
        self.0.push(format!("{name}={}", value.to_string()));
        self
    }

    fn list<T: ToString>(&mut self, name: &str, values: &[T]) -> &mut Self {
        if values.is_empty() {
            return self;
        }
        let values: Vec<String> = values.iter().map(ToString::to_string).collect();
        self.option(name, values.join(","))
    }

    fn impair(&mut self, command: &Impair) {
        let manner = &command.manner;
        self.option("--tag", &command.tag);
        self.list("--peer", &command.peers)
            .list("--spare", &command.spare);
        self.option("--delay-ms", manner.delay_ms);
        self.option("--jitter-ms", manner.jitter_ms);
        self.option("--reorder-percent", manner.reorder_percent);
        self.option("--reorder-ms", manner.reorder_ms);
        self.option("--loss-percent", manner.loss_percent);
        self.option("--bytes-per-second", manner.bytes_per_second);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{Cut, Delay, Flood, Manner, PortsOf, Press, Probe, Silence};

    fn ips() -> impl Strategy<Value = Vec<Ipv4Addr>> {
        prop::collection::vec(any::<u32>().prop_map(Ipv4Addr::from), 0..4)
    }

    fn commands() -> impl Strategy<Value = AgentCommand> {
        let ports = || prop::collection::vec(any::<u16>(), 0..3);
        let tag = || "[a-z0-9 =,-]{1,12}";
        let some_ip = any::<u32>().prop_map(Ipv4Addr::from);
        let cut = (tag(), ips(), some_ip, ports(), ports()).prop_map(
            |(tag, mut from, one, spare, only)| {
                from.push(one);
                AgentCommand::Cut(Cut {
                    tag,
                    from,
                    spare,
                    only,
                })
            },
        );
        let delay = (
            tag(),
            ports(),
            any::<u16>(),
            ips(),
            any::<u32>(),
            any::<u32>(),
        )
            .prop_map(|(tag, mut ports, port, peers, inbound_ms, outbound_ms)| {
                ports.push(port);
                AgentCommand::Delay(Delay {
                    tag,
                    ports,
                    peers,
                    inbound_ms,
                    outbound_ms,
                })
            });
        let heal = prop::option::of(tag()).prop_map(|tag| AgentCommand::Heal { tag });
        let probe = (
            any::<(u32, u16)>(),
            any::<u32>(),
            prop::option::of("[\0-~]{0,20}"),
        )
            .prop_map(|((ip, port), timeout_ms, say)| {
                AgentCommand::Probe(Probe {
                    to: vec![SocketAddrV4::new(ip.into(), port)],
                    timeout_ms,
                    say,
                })
            });
        let more = further();
        prop_oneof![cut, delay, heal, Just(AgentCommand::Status), probe, more]
    }

    fn further() -> impl Strategy<Value = AgentCommand> {
        let tag = || "[a-z0-9 =,-]{1,12}";
        let numbers = any::<[u32; 6]>();
        let address = || any::<(u32, u16)>();
        (0..7, tag(), address(), numbers).prop_map(|(which, tag, (ip, port), numbers)| {
            let command = PortsOf {
                tag: tag.clone(),
                ports: vec![port],
                peers: vec![ip.into()],
            };
            match which {
                0 => AgentCommand::Impair(Impair {
                    tag,
                    peers: command.peers,
                    spare: command.ports,
                    manner: Manner {
                        delay_ms: numbers[0],
                        jitter_ms: numbers[1],
                        reorder_percent: numbers[2],
                        reorder_ms: numbers[3],
                        loss_percent: numbers[4],
                        bytes_per_second: numbers[5],
                    },
                }),
                1 => AgentCommand::Reset(command),
                2 => AgentCommand::Strand(command),
                3 => AgentCommand::Flood(Flood {
                    to: SocketAddrV4::new(ip.into(), port),
                    bytes: numbers[0],
                    timeout_ms: numbers[1],
                }),
                4 => AgentCommand::Press(Press {
                    tag,
                    threads_per_cpu: numbers[0],
                    mib: numbers[1],
                }),
                5 => AgentCommand::Silence(Silence {
                    tag,
                    peers: command.peers,
                }),
                _ => AgentCommand::Strain,
            }
        })
    }

    proptest! {
        #[test]
        fn what_is_written_is_what_is_read(command in commands()) {
            let mut words = vec!["nemesis-agent".to_owned()];
            words.extend(command.arguments());
            prop_assert!(words.iter().all(|word| !word.contains('\0')), "exec takes none");
            let Ok(Invocation::Request(parsed)) = Invocation::try_parse_from(&words) else {
                panic!("{words:?} is no request");
            };
            prop_assert_eq!(parsed, command);
        }
    }

    #[test]
    fn the_command_line_is_consistent() {
        use clap::CommandFactory;
        Invocation::command().debug_assert();
    }
}
