//! Why the pods of a cluster cannot have some kinds of faults.

use std::collections::BTreeMap;

use nemesis_core::cluster::ProcessCommand;
use nemesis_core::{Capability, FaultKind};

use crate::runtime::driver::Survival;

/// Each field has the reasons against one thing that faults may need.
#[derive(Debug, Default)]
pub struct Obstacles {
    /// Against deleting pods, which any restart may need.
    pub replacement: Vec<String>,
    pub kill: Vec<String>,
    pub pause: Vec<String>,
    pub rollout: Vec<String>,
    pub memory: Vec<String>,
    pub network_agents: Vec<String>,
    pub links: Vec<String>,
    pub clients: Vec<String>,
    pub replication_port: Vec<String>,
    pub separate_ports: Vec<String>,
    /// By the name of each pod, what the files of its server show.
    pub survival: BTreeMap<String, Survival>,
}

impl Obstacles {
    pub fn against_command(&self, command: ProcessCommand) -> Option<&String> {
        match command {
            ProcessCommand::Kill | ProcessCommand::Stop => {
                self.replacement.first().or(self.kill.first())
            }
            ProcessCommand::Pause => self.pause.first(),
            ProcessCommand::Start | ProcessCommand::Resume => None,
        }
    }

    pub fn against(&self, kind: FaultKind) -> Option<String> {
        if kind.needs_data() {
            let why = "the harness does not own the pods' disks; that needs --target FILE";
            return Some(why.to_owned());
        }
        if kind.needs(Capability::SecondRelease) || kind.needs(Capability::MembershipCommands) {
            return Some("it needs the commands of a --driver or a --target FILE".to_owned());
        }
        let why = kind.why_not(|capability| match capability {
            Capability::Commands(commands) => commands
                .iter()
                .find_map(|command| self.against_command(*command)),
            Capability::Rollouts => self.replacement.first().or(self.rollout.first()),
            Capability::Agent | Capability::Cuts => self.network_agents.first(),
            Capability::Links => self.links.first(),
            Capability::ClientAddresses => self.clients.first(),
            Capability::ReplicationPort => self.replication_port.first(),
            Capability::SeparatePorts => self.separate_ports.first(),
            _ => None,
        });
        let of_memory = self.memory.first().filter(|_| kind == FaultKind::Memory);
        why.or(of_memory).cloned()
    }
}
