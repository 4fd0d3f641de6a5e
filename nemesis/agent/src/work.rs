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
        AgentCommand::Probe(command) => Ok(AgentReply::probed(probe::run(command))),
        AgentCommand::Impair(command) => impair(command),
        AgentCommand::Reset(command) => reset(command),
        AgentCommand::Strand(command) => half_open(command),
        AgentCommand::Flood(command) => Ok(AgentReply::probed(vec![probe::flood(command)])),
        AgentCommand::Press(command) => apply_pressure(command),
        AgentCommand::Strain => measure_cpu_wait(),
        AgentCommand::Intercept(command) => {
            intercept::begin(command).and_then(|()| status(Some(&command.tag)))
        }
        AgentCommand::HttpPoints(points) => intercept::points(points),
        AgentCommand::Fetches(fetches) => intercept::fetches(fetches),
        AgentCommand::ProcessCounters(listeners) => Ok(ProcessCounters::reply_to(*listeners)),
    };
    done.unwrap_or_else(AgentReply::failed)
}

/// Installs the rules of a fault, and reports them.
fn install(tag: &str, rules: &[Rule]) -> io::Result<AgentReply> {
    Rules::open()?.install(tag, rules)?;
    status(Some(tag))
}

fn cut(command: &Cut) -> io::Result<AgentReply> {
    let rules = Vec::from_iter(command.from.iter().flat_map(|ip| rules_of(command, *ip)));
    install(&command.tag, &rules)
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
    install(&command.tag, &rules)
}

fn delay(command: &Delay) -> io::Result<AgentReply> {
    let lines = ask_holder(&Request::Open {
        tag: command.tag.clone(),
        inbound_ms: command.inbound_ms,
        outbound_ms: command.outbound_ms,
    })?;
    let peers: Vec<Option<Ipv4Addr>> = if command.peers.is_empty() {
        vec![None]
    } else {
        command.peers.iter().copied().map(Some).collect()
    };
    let rule = |what, hook, tests: [Option<Test>; 2], queue| Rule {
        tag: command.tag.clone(),
        what,
        hook,
        tests: tests.into_iter().flatten().collect(),
        verdict: Verdict::Queue(queue),
    };
    let mut rules = Vec::new();
    for port in &command.ports {
        for peer in &peers {
            let name = peer.map_or("anybody".to_owned(), |peer| peer.to_string());
            if let Some(queue) = lines.inbound {
                let tests = [peer.map(Test::Source), Some(Test::DestinationPort(*port))];
                let ms = command.inbound_ms;
                let what = format!("delay from {name} to port {port} by {ms} ms");
                rules.push(rule(what, Hook::Input, tests, queue));
            }
            if let Some(queue) = lines.outbound {
                let tests = [peer.map(Test::Destination), Some(Test::SourcePort(*port))];
                let ms = command.outbound_ms;
                let what = format!("delay from port {port} to {name} by {ms} ms");
                rules.push(rule(what, Hook::Output, tests, queue));
            }
        }
    }
    install(&command.tag, &rules)
}

fn impair(command: &Impair) -> io::Result<AgentReply> {
    let lines = ask_holder(&Request::Impair {
        tag: command.tag.clone(),
        manner: command.manner,
    })?;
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
    install(&command.tag, &rules)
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
    install(&command.tag, &rules)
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
    ask_holder(&Request::Press {
        tag: command.tag.clone(),
        threads_per_cpu: command.threads_per_cpu,
        mib: command.mib,
    })?;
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

fn ask_holder(request: &Request) -> io::Result<hold::Response> {
    hold::ask(request).map_err(|error| match error.kind() {
        io::ErrorKind::ConnectionRefused => io::Error::other(
            "no `nemesis-agent hold` runs in this network namespace, and this command needs that \
             process",
        ),
        _ => error,
    })
}
