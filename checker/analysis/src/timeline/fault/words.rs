//! How a fault is named, and what it did, in words.

use checker_base::text::{clip, in_words, moment};
use serde_json::Value as Json;

use checker_history::Moment;

use super::{Fault, aimed};

/// The names of fault kinds in prose. Each is a noun phrase with a regular plural.
const NAMES: &[(&str, &str)] = &[
    ("partition", "network partition"),
    ("kill", "kill"),
    ("pause", "pause"),
    ("delay-watermark", "replication delay"),
    ("one-way", "one-way network partition"),
    ("lose-unsynced", "power loss"),
    ("torn-writes", "torn-write power loss"),
    ("blackout", "multi-broker power loss"),
    ("disk-full", "full disk"),
    ("sync-error", "fsync failure"),
    ("slow-disk", "slow disk"),
    ("port-partition", "single-port network partition"),
    ("client-partition", "client network partition"),
    ("latency", "network delay"),
    ("reorder", "packet reordering"),
    ("loss", "packet loss"),
    ("bandwidth", "bandwidth limit"),
    ("trickle", "severe bandwidth limit"),
    ("reset", "connection reset"),
    ("half-open", "half-open connection"),
    ("stop", "graceful shutdown"),
    ("rolling-restart", "rolling restart"),
    ("chase", "repeated leader kill"),
    ("cpu", "CPU overload"),
    ("memory", "memory shortage"),
    ("read-error", "disk read error"),
    ("bit-flip", "bit flip"),
    ("truncation", "file truncation"),
    ("drop-response", "dropped response"),
    ("delay-response", "delayed response"),
    ("duplicate-request", "duplicated request"),
    ("delay-request", "delayed request"),
    ("error-code", "injected error code"),
    ("stale-metadata", "stale Metadata response"),
    ("client-crash", "client crash"),
    ("zombie-client", "client pause"),
    ("one-client", "single-client network partition"),
    ("clock", "clock skew"),
    ("kill-followers", "follower kill"),
    ("new-disk", "disk replacement"),
    ("application-kill", "application kill"),
    ("application-pause", "application pause"),
    ("application-stop", "application shutdown"),
    ("http-error", "injected HTTP error"),
    ("http-drop-response", "dropped HTTP response"),
    ("http-delay-request", "delayed HTTP request"),
    ("http-slow-body", "slow HTTP transfer"),
    ("http-cut-body", "cut-off HTTP transfer"),
    ("reassign", "reassignment"),
    ("upgrade", "broker upgrade"),
    ("rollout-restart", "rollout restart"),
    ("add-broker", "added broker"),
    ("elect-leaders", "leader election"),
    ("kill-at-point", "aimed kill"),
    ("power-loss-at-point", "aimed power loss"),
    ("io-error-at-point", "I/O error"),
    ("park-at-point", "parked thread"),
    ("hold-request", "held request"),
    ("hold-response", "held response"),
];

fn known_name(kind: &str) -> Option<&'static str> {
    let known = NAMES.iter().find(|(known, _)| *known == kind);
    known.map(|(_, name)| *name)
}

/// The name of a fault kind in prose: `network partition` for `partition`, which readers would take
/// for a topic's partition. An unknown kind keeps its name.
pub fn fault_name(kind: &str) -> String {
    known_name(kind).unwrap_or(kind).to_owned()
}

/// The name of one fault in prose: `fault 4 (network partition)`.
pub fn fault_label(id: &str, kind: &str) -> String {
    format!("fault {id} ({})", fault_name(kind))
}

/// A number of faults of one kind: `4 network partitions`, `1 power loss`.
pub fn fault_count(count: usize, kind: &str) -> String {
    let name = known_name(kind).map_or_else(|| format!("{kind} fault"), str::to_owned);
    match count {
        1 => format!("1 {name}"),
        _ if name.ends_with('s') || name.ends_with("sh") => format!("{count} {name}es"),
        _ => format!("{count} {name}s"),
    }
}

/// Numbers are the ids of brokers.
fn nodes(targets: &Json) -> String {
    let parts: Vec<String> = match targets {
        Json::Number(node) => vec![format!("broker {node}")],
        Json::Array(all) => all.iter().map(nodes).collect(),
        Json::Object(all) => all
            .iter()
            .map(|(name, value)| format!("{name} {}", nodes(value)))
            .collect(),
        other => vec![in_words(other)],
    };
    parts.join(", ")
}

impl Fault {
    /// The name for readers: `fault 3 (network partition)`.
    pub fn label(&self) -> String {
        fault_label(&self.id, &self.kind)
    }

    /// What it has done although it does not count, such as `killed a broker`.
    pub fn side_effect(&self) -> Option<&'static str> {
        use checker_history::fault_effects::FaultEffect::{Kill, Network, Shutdown, Slowness};
        let effects = self.side_effects?;
        let phrases = [
            (Kill, "killed a broker"),
            (Shutdown, "restarted a broker"),
            (Network, "reset connections between nodes"),
            (Slowness, "put load on a machine"),
        ];
        let known = phrases.iter().find(|(effect, _)| effects.has(*effect));
        Some(known.map_or("disturbed the cluster", |(_, phrase)| phrase))
    }

    /// The application, or the instance of it that the fault hit.
    fn application(&self) -> String {
        match self.details()["instance"].as_u64() {
            Some(instance) => format!("instance {instance} of the application"),
            None => "the application".to_owned(),
        }
    }

    /// `fault 3 (network partition)`, or with its only target `fault 3 (kill, broker 2)`.
    pub fn name(&self, with_target: bool) -> String {
        let target = match (self.api(), &self.brokers()[..]) {
            (Some(api), _) if with_target => format!(", {api}"),
            (None, [broker]) if with_target => format!(", broker {broker}"),
            _ => String::new(),
        };
        let (id, kind) = (clip(&self.id, 20), clip(&fault_name(&self.kind), 40));
        format!("fault {id} ({kind}{target})")
    }

    /// `broker 2, broker 3`, or nothing.
    pub fn targets_in_words(&self) -> String {
        nodes(&self.targets)
    }

    /// The role at which it was aimed, such as `leader of batch-3`.
    pub fn role(&self) -> Option<String> {
        let mut values = self.steps.iter().rev().map(|step| &step.value);
        let value = values.find(|value| value.get("role").is_some())?;
        // A node that is named by its id has no role.
        let role = Some(in_words(&value["role"])).filter(|role| role != "node")?;
        match &value["partition"] {
            Json::Null => Some(role),
            _ if role.contains(' ') => Some(role),
            partition => Some(format!("{role} of {}", in_words(partition))),
        }
    }

    /// `fault 3 (network partition) isolated broker 2, until 18.10 s.`
    pub fn sentence(&self) -> String {
        let until = self
            .healed
            .and_then(Moment::ns)
            .map(|it| format!(", until {}", moment(it)));
        format!(
            "{} {}{}.",
            self.name(false),
            self.action(),
            until.unwrap_or_default()
        )
    }

    fn action(&self) -> String {
        let (kind, whom) = (self.kind.as_str(), self.whom());
        if let Some(action) = aimed::action(kind, self.details(), &whom) {
            return action;
        }
        match (kind, self.details()["shape"].as_str()) {
            ("reset", _) if self.is_of_applications_service() => {
                format!("reset the connections to {whom}")
            }
            (_, Some("isolate")) if self.is_only("controller") => {
                format!("cut {whom} off from the controller")
            }
            (_, Some("isolate")) if !self.can_depose() => format!("cut the replication of {whom}"),
            (_, Some("isolate")) => format!("isolated {whom}"),
            (_, Some("clients")) => format!("cut {whom} off from the clients"),
            (_, Some(_)) => self.links().unwrap_or_else(|| format!("hit {whom}")),
            _ if self.is_power_loss() => format!("cut the power of {whom}"),
            _ if self.is(&["kill"]) => format!("killed {whom}"),
            ("application-kill", _) => format!("killed {}", self.application()),
            ("application-pause", _) => format!("paused {}", self.application()),
            ("application-stop", _) => format!("shut {} down", self.application()),
            ("client-crash", _) => format!("killed a {}", self.role_of_client()),
            ("zombie-client", _) => format!("paused a {}", self.role_of_client()),
            ("upgrade", _) if self.details()["back"] == true => format!("downgraded {whom}"),
            ("upgrade", _) => format!("upgraded {whom}"),
            ("add-broker", _) => format!(
                "added broker {}",
                in_words(&self.details()["measured"]["broker"])
            ),
            ("reassign", _) => {
                let [partition, from, to] =
                    ["partition", "from", "to"].map(|it| clip(&in_words(&self.details()[it]), 60));
                format!("moved {partition} from brokers {from} to {to}")
            }
            ("pause", _) => format!("paused {whom}"),
            ("stop", _) => format!("shut {whom} down gracefully"),
            _ => self.requests().unwrap_or_else(|| format!("hit {whom}")),
        }
    }

    /// A fault's number of a client wraps around, so it may not be the one in the history.
    fn role_of_client(&self) -> String {
        let role = self.details()["client"]["role"].as_str();
        clip(role.unwrap_or("client"), 20)
    }

    fn links(&self) -> Option<String> {
        let links = self.details()["links"]
            .as_array()
            .filter(|it| !it.is_empty())?;
        let link = |it: &Json| format!("{}→{}", in_words(&it[0]), in_words(&it[1]));
        let links = Vec::from_iter(links.iter().map(link)).join(", ");
        let listener = ["replication", "controller"]
            .into_iter()
            .find(|it| self.is_only(it));
        let which = listener.map(|it| format!("{it} ")).unwrap_or_default();
        Some(format!("cut the {which}links {}", clip(&links, 100)))
    }

    fn requests(&self) -> Option<String> {
        let (percent, api) = (&self.details()["wire"]["percent"], self.api()?);
        Some(format!(
            "hit {percent} % of the {api} requests to {}",
            self.whom()
        ))
    }

    fn whom(&self) -> String {
        let numbers = Vec::from_iter(self.brokers().iter().map(i64::to_string));
        let named = in_words(&self.targets);
        match &numbers[..] {
            [] if named.is_empty() => "the cluster".to_owned(),
            [] => clip(&named, 60),
            [one] => match self.details()["role"].as_str() {
                Some("group-coordinator") => format!("broker {one} (the group's coordinator)"),
                Some("transaction-coordinator") => {
                    format!("broker {one} (a transaction coordinator)")
                }
                _ => format!("broker {one}"),
            },
            [others @ .., last] => format!("brokers {} and {last}", clip(&others.join(", "), 60)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_are_named_and_counted_in_prose() {
        assert_eq!(fault_label("4", "partition"), "fault 4 (network partition)");
        assert_eq!(fault_name("stop"), "graceful shutdown");
        assert_eq!(fault_count(4, "partition"), "4 network partitions");
        assert_eq!(fault_count(1, "kill"), "1 kill");
        assert_eq!(fault_count(2, "lose-unsynced"), "2 power losses");
        assert_eq!(fault_count(2, "client-crash"), "2 client crashes");
    }

    #[test]
    fn an_unknown_kind_keeps_its_name() {
        assert_eq!(fault_name("start-majority"), "start-majority");
        assert_eq!(fault_count(2, "start-majority"), "2 start-majority faults");
    }
}
