//! The rules that faults have given to the agents of a cluster.
//!
//! The cluster records every command here. A host whose agents end with their container or pod
//! gives each new agent the rules that are in effect.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use nemesis_core::NodeId;
use nemesis_core::agent::{AgentCommand, AgentReply};

use super::lock;

#[derive(Debug)]
struct Rule {
    command: AgentCommand,
    /// Its removal has been asked for, and is not confirmed yet.
    is_healing: bool,
}

/// By node and tag. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Rules(Arc<Mutex<BTreeMap<(NodeId, String), Rule>>>);

impl Rules {
    /// Records a command around its `execution`. An agent that starts meanwhile may get a new rule
    /// twice, which does no harm, but never gets one that is being healed.
    pub async fn record<E>(
        &self,
        node: NodeId,
        command: &AgentCommand,
        execution: impl Future<Output = Result<AgentReply, E>>,
    ) -> Result<AgentReply, E> {
        let is_healed = |(at, own): &(NodeId, String)| match command {
            AgentCommand::Heal { tag } => *at == node && tag.as_ref().is_none_or(|tag| tag == own),
            _ => false,
        };
        for (place, rule) in lock(&self.0).iter_mut() {
            rule.is_healing |= is_healed(place);
        }
        if let Some(tag) = tag_of(command) {
            let rule = Rule {
                command: command.clone(),
                is_healing: false,
            };
            lock(&self.0).insert((node, tag.to_owned()), rule);
        }
        let reply = execution.await?;
        if reply.ok {
            lock(&self.0).retain(|place, rule| !(rule.is_healing && is_healed(place)));
        }
        Ok(reply)
    }

    /// What a node's new agent must be given. Half-open connections do not outlive a namespace.
    pub fn to_restore(&self, node: NodeId) -> Vec<AgentCommand> {
        let all = lock(&self.0);
        let of_node = all.iter().filter(|((at, _), _)| *at == node);
        let in_effect = of_node.filter(|(_, rule)| !rule.is_healing);
        let commands = in_effect.map(|(_, rule)| rule.command.clone());
        commands
            .filter(|command| !matches!(command, AgentCommand::Strand(_)))
            .collect()
    }

    /// Whether no fault has a rule on any node.
    pub fn is_empty(&self) -> bool {
        lock(&self.0).is_empty()
    }

    /// The nodes and tags of the rules that may block traffic.
    pub fn of_network(&self) -> BTreeSet<(NodeId, String)> {
        let all = lock(&self.0);
        let of_network = all
            .iter()
            .filter(|(_, rule)| !matches!(rule.command, AgentCommand::Press(_)));
        of_network.map(|(place, _)| place.clone()).collect()
    }
}

fn tag_of(command: &AgentCommand) -> Option<&str> {
    Some(match command {
        AgentCommand::Cut(it) => &it.tag,
        AgentCommand::Silence(it) => &it.tag,
        AgentCommand::Delay(it) => &it.tag,
        AgentCommand::Impair(it) => &it.tag,
        AgentCommand::Reset(it) | AgentCommand::Strand(it) => &it.tag,
        AgentCommand::Press(it) => &it.tag,
        AgentCommand::Intercept(it) => &it.tag,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use nemesis_core::agent::Silence;

    use super::*;

    const NODE: NodeId = NodeId(1);

    async fn execute(rules: &Rules, command: AgentCommand, ok: bool) {
        let reply = AgentReply {
            ok,
            ..AgentReply::default()
        };
        let execution = async { Ok::<_, String>(reply) };
        rules.record(NODE, &command, execution).await.unwrap();
    }

    #[tokio::test]
    async fn a_rule_is_not_restored_once_healing_begins_and_is_known_until_it_succeeds() {
        let rules = Rules::default();
        let silence = AgentCommand::Silence(Silence {
            tag: "f1".to_owned(),
            peers: Vec::new(),
        });
        execute(&rules, silence.clone(), true).await;
        let tag = Some("f2".to_owned());
        execute(&rules, AgentCommand::Heal { tag }, true).await;
        assert_eq!(rules.to_restore(NODE), [silence]);
        assert_eq!(rules.to_restore(NodeId(2)), []);

        execute(&rules, AgentCommand::Heal { tag: None }, false).await;
        assert_eq!(rules.to_restore(NODE), []);
        assert_eq!(rules.of_network(), [(NODE, "f1".to_owned())].into());
        execute(&rules, AgentCommand::Heal { tag: None }, true).await;
        assert!(rules.is_empty());
    }
}
