//! Executes one [`AgentCommand`] in this process's network namespace.
//!
//! Healing must follow this order: set delays to zero, drain the queues, delete the rules, close
//! the queues.

use std::io;
use std::net::Ipv4Addr;

use super::counters::ProcessCounters;
use super::hold::{self, Request};
use super::nft::{Hook, Rule, Rules, Test, Verdict};
use super::{
    AgentCommand, AgentReply, Cut, Delay, Impair, PortsOf, Press, RuleStatus, Silence, Strain,
    connections, intercept, pressure, probe,
};

/// Executes the command. Any failure is reported in the response.
pub fn execute(command: &AgentCommand) -> AgentReply {
    let done = match command {
        AgentCommand::Cut(command) => cut(command),
        AgentCommand::Silence(command) => silence(command),
        AgentCommand::Delay(command) => delay(command),
        AgentCommand::Heal { tag } => heal(tag.as_deref()),
        AgentCommand::Status => status(None),
        AgentCommand::Probe(command) => Ok(AgentReply {
            ok: true,
            probes: probe::run(command),
            ..AgentReply::default()
        }),
        AgentCommand::Impair(command) => impair(command),
        AgentCommand::Reset(command) => reset(command),
        AgentCommand::Strand(command) => half_open(command),
        AgentCommand::Flood(command) => Ok(AgentReply {
            ok: true,
            probes: vec![probe::flood(command)],
            ..AgentReply::default()
        }),
        AgentCommand::Press(command) => apply_pressure(command),
        AgentCommand::Strain => measure_cpu_wait(),
        AgentCommand::Intercept(command) => {
            intercept::begin(command).and_then(|()| status(Some(&command.tag)))
        }
        AgentCommand::HttpPoints(points) => intercept::points(points),
        AgentCommand::Fetches(fetches) => intercept::fetches(fetches),
        AgentCommand::ProcessCounters(listeners) => Ok(ProcessCounters::reply_to(*listeners)),
    };
    done.unwrap_or_else(failure)
}

pub(crate) fn failure(error: io::Error) -> AgentReply {
    AgentReply {
        error: Some(error.to_string()),
        ..AgentReply::default()
    }
}

fn cut(command: &Cut) -> io::Result<AgentReply> {
    let rules: Vec<Rule> = command
        .from
        .iter()
        .flat_map(|ip| rules_of(command, *ip))
        .collect();
    Rules::open()?.install(&command.tag, &rules)?;
    status(Some(&command.tag))
}

fn rules_of(command: &Cut, from: Ipv4Addr) -> Vec<Rule> {
    let rule = |what: String, more: Vec<Test>| {
        let mut tests = vec![Test::Source(from)];
        tests.extend(more);
        tests.extend(command.spare.iter().map(|port| Test::NotPort(*port)));
        Rule {
            tag: command.tag.clone(),
            what,
            hook: Hook::Input,
            tests,
            verdict: Verdict::Drop,
        }
    };
    let spare = if command.spare.is_empty() {
        String::new()
    } else {
        format!(" but ports {:?}", command.spare)
    };
    if command.only.is_empty() {
        return vec![rule(format!("drop from {from}{spare}"), Vec::new())];
    }
    let both_ends = |port: &u16| {
        [
            rule(
                format!("drop from {from} to port {port}{spare}"),
                vec![Test::DestinationPort(*port)],
            ),
            rule(
                format!("drop from {from}, port {port}{spare}"),
                vec![Test::SourcePort(*port)],
            ),
        ]
    };
    command.only.iter().flat_map(both_ends).collect()
}

fn silence(command: &Silence) -> io::Result<AgentReply> {
    let mut rules = Vec::new();
    for peer in &command.peers {
        let ways = [
            (Hook::Input, Test::Source(*peer), "from"),
            (Hook::Output, Test::Destination(*peer), "to"),
        ];
        rules.extend(ways.map(|(hook, test, word)| Rule {
            tag: command.tag.clone(),
            what: format!("drop {word} {peer}"),
            hook,
            tests: vec![test],
            verdict: Verdict::Drop,
        }));
    }
    Rules::open()?.install(&command.tag, &rules)?;
    status(Some(&command.tag))
}

fn delay(command: &Delay) -> io::Result<AgentReply> {
    let lines = hold::ask(&Request::Open {
        tag: command.tag.clone(),
        inbound_ms: command.inbound_ms,
        outbound_ms: command.outbound_ms,
    })
    .map_err(no_holder)?;
    let peers: Vec<Option<Ipv4Addr>> = if command.peers.is_empty() {
        vec![None]
    } else {
        command.peers.iter().copied().map(Some).collect()
    };
    let mut rules = Vec::new();
    for port in &command.ports {
        for peer in &peers {
            if let Some(queue) = lines.inbound {
                let tests = vec![peer.map(Test::Source), Some(Test::DestinationPort(*port))];
                let ms = command.inbound_ms;
                rules.push(delay_rule(
                    command,
                    Hook::Input,
                    tests,
                    queue,
                    *port,
                    *peer,
                    ms,
                ));
            }
            if let Some(queue) = lines.outbound {
                let tests = vec![peer.map(Test::Destination), Some(Test::SourcePort(*port))];
                let ms = command.outbound_ms;
                rules.push(delay_rule(
                    command,
                    Hook::Output,
                    tests,
                    queue,
                    *port,
                    *peer,
                    ms,
                ));
            }
        }
    }
    Rules::open()?.install(&command.tag, &rules)?;
    status(Some(&command.tag))
}

fn delay_rule(
    command: &Delay,
    hook: Hook,
    tests: Vec<Option<Test>>,
    queue: u16,
    port: u16,
    peer: Option<Ipv4Addr>,
    ms: u32,
) -> Rule {
    let peer = peer.map_or("anybody".to_owned(), |peer| peer.to_string());
    let way = match hook {
        Hook::Input | Hook::Prerouting => format!("from {peer} to port {port}"),
        Hook::Output => format!("from port {port} to {peer}"),
    };
    Rule {
        tag: command.tag.clone(),
        what: format!("delay {way} by {ms} ms"),
        hook,
        tests: tests.into_iter().flatten().collect(),
        verdict: Verdict::Queue(queue),
    }
}

fn impair(command: &Impair) -> io::Result<AgentReply> {
    let lines = hold::ask(&Request::Impair {
        tag: command.tag.clone(),
        manner: command.manner,
    })
    .map_err(no_holder)?;
    let mut rules = Vec::new();
    for peer in &command.peers {
        let ways = [
            (Hook::Input, Test::Source(*peer), lines.inbound, "from"),
            (Hook::Output, Test::Destination(*peer), lines.outbound, "to"),
        ];
        for (hook, test, queue, word) in ways {
            let queue = queue.ok_or_else(|| io::Error::other("the holder opened no line"))?;
            let mut tests = vec![test];
            tests.extend(command.spare.iter().map(|port| Test::NotPort(*port)));
            rules.push(Rule {
                tag: command.tag.clone(),
                what: format!("impair what goes {word} {peer}"),
                hook,
                tests,
                verdict: Verdict::Queue(queue),
            });
        }
    }
    Rules::open()?.install(&command.tag, &rules)?;
    status(Some(&command.tag))
}

fn reset(command: &PortsOf) -> io::Result<AgentReply> {
    let mut rules = Vec::new();
    for port in &command.ports {
        rules.extend(command.peers.iter().map(|peer| Rule {
            tag: command.tag.clone(),
            what: format!("reset what comes from {peer} to port {port}"),
            hook: Hook::Input,
            tests: vec![Test::Source(*peer), Test::DestinationPort(*port)],
            verdict: Verdict::Reset,
        }));
    }
    Rules::open()?.install(&command.tag, &rules)?;
    status(Some(&command.tag))
}

fn half_open(command: &PortsOf) -> io::Result<AgentReply> {
    let connections = connections::connections(&command.ports, &command.peers)?;
    let rule = |(ours, theirs): &(std::net::SocketAddrV4, std::net::SocketAddrV4)| Rule {
        tag: command.tag.clone(),
        what: format!("drop from {theirs} to port {}", ours.port()),
        hook: Hook::Input,
        tests: vec![
            Test::Source(*theirs.ip()),
            Test::SourcePort(theirs.port()),
            Test::DestinationPort(ours.port()),
        ],
        verdict: Verdict::Drop,
    };
    let rules: Vec<Rule> = connections.iter().map(rule).collect();
    if !rules.is_empty() {
        Rules::open()?.install(&command.tag, &rules)?;
    }
    status(Some(&command.tag))
}

fn apply_pressure(command: &Press) -> io::Result<AgentReply> {
    hold::ask(&Request::Press {
        tag: command.tag.clone(),
        threads_per_cpu: command.threads_per_cpu,
        mib: command.mib,
    })
    .map_err(no_holder)?;
    status(Some(&command.tag))
}

fn measure_cpu_wait() -> io::Result<AgentReply> {
    let held = hold::ask(&Request::Count).unwrap_or_default();
    let strain = Strain {
        stretch: pressure::stretch()?,
        threads: held.threads,
        mib: held.mib,
    };
    Ok(AgentReply {
        ok: true,
        strain: Some(strain),
        ..AgentReply::default()
    })
}

fn heal(tag: Option<&str>) -> io::Result<AgentReply> {
    let owned = tag.map(str::to_owned);
    // The holder responds after it has released all held packets.
    let holder = hold::ask(&Request::Release { tag: owned.clone() });
    let mut rules = Rules::open()?;
    match tag {
        Some(tag) => rules.remove(tag)?,
        None => rules.remove_all()?,
    }
    intercept::end(tag)?;
    if holder.is_ok() {
        hold::ask(&Request::Close { tag: owned })?;
    }
    status(tag)
}

fn status(tag: Option<&str>) -> io::Result<AgentReply> {
    let mut rules = Rules::open()?.status()?;
    rules.extend(intercept::counters()?);
    rules.retain(|rule: &RuleStatus| tag.is_none_or(|tag| tag == rule.tag));
    let mut count = hold::ask(&Request::Count).unwrap_or_default();
    count
        .lines
        .retain(|line| tag.is_none_or(|tag| tag == line.tag));
    Ok(AgentReply {
        ok: true,
        rules,
        held: count.held,
        lines: count.lines,
        ..AgentReply::default()
    })
}

fn no_holder(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => io::Error::other(
            "no `nemesis-agent hold` runs in this network namespace, and this command needs that \
             process",
        ),
        _ => error,
    }
}
