//! Executes the nemesis agent's commands on the simulated network.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use broker_rules::controller::image::Endpoint;
use broker_runtime::sim::{Cut, Delay, World, process};
use futures_util::future::join_all;
use nemesis_core::agent::{AgentCommand, AgentReply, Probe, ProbeResult, RuleStatus};

use crate::runtime::probing;

pub async fn execute(world: &World, here: Ipv4Addr, command: &AgentCommand) -> AgentReply {
    let mut reply = AgentReply {
        ok: true,
        ..AgentReply::default()
    };
    match command {
        AgentCommand::Cut(cut) => {
            let cut = Cut {
                tag: cut.tag.clone(),
                from: cut.from.clone(),
                spare: cut.spare.clone(),
                only: cut.only.clone(),
            };
            world.cut(here, cut);
        }
        AgentCommand::Delay(delay) => {
            let delay = Delay {
                tag: delay.tag.clone(),
                ports: delay.ports.clone(),
                peers: delay.peers.clone(),
                inbound: Duration::from_millis(u64::from(delay.inbound_ms)),
                outbound: Duration::from_millis(u64::from(delay.outbound_ms)),
            };
            world.delay(here, delay);
        }
        AgentCommand::Heal { tag } => world.heal(here, tag.as_deref()),
        AgentCommand::Status | AgentCommand::Intercept(_) => {}
        AgentCommand::Probe(probe) => reply.probes = probes(here, probe).await,
        other => {
            reply.ok = false;
            reply.error = Some(format!("a simulated network has no `{}`", other.name()));
        }
    }
    let rules = world.rules(here).into_iter().map(|rule| RuleStatus {
        tag: rule.tag,
        what: rule.what,
        packets: rule.packets,
        bytes: 0,
    });
    reply.rules = rules.collect();
    reply
}

pub fn endpoint(host: Ipv4Addr, port: u16) -> Endpoint {
    Endpoint {
        host: host.to_string(),
        port,
    }
}

async fn probes(here: Ipv4Addr, probe: &Probe) -> Vec<ProbeResult> {
    let within = Duration::from_millis(u64::from(probe.timeout_ms.max(1)));
    let each = probe.to.iter().map(|to| {
        let probing = one(*to, within, probe.say.as_deref());
        process::on_machine(here, probing)
    });
    join_all(each).await
}

async fn one(to: SocketAddrV4, within: Duration, say: Option<&str>) -> ProbeResult {
    let connect = async {
        let stream = broker_runtime::net::connect(&endpoint(*to.ip(), to.port()), within).await;
        stream.map_err(|error| ProbeResult::error_name(&error))
    };
    probing::measure(to, connect, say, within).await
}
