//! A scheduled fault: its timing, its [`Action`], and what it requires of the history.
//!
//! The fault kinds are defined in `faults/`. Targets and partition shapes are in [`crate::shape`].

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::agent::disk::UsageRequest;
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Inapplicable, NOTHING, with_timeout};
pub use crate::faults::{Action, Impairment};
pub use crate::kind::{FaultKind, Platform, UnknownFault};
use crate::node::NodeId;
pub use crate::shape::{Shape, Target};

impl Action {
    /// Returns the fault kind. For some actions it depends on the parameters.
    pub fn kind(&self) -> FaultKind {
        self.behavior().kind()
    }

    /// Describes it, without its kind: `isolate leader of partition 3; clients too`.
    pub fn describe(&self) -> String {
        self.behavior().describe()
    }

    /// Returns what the fault must cause for the run to count as having tested it.
    pub fn requires(&self) -> Option<Requirement> {
        let Some(&Target::Leader { partition }) = self.target() else {
            return None;
        };
        let forces_election = self.behavior().forces_election();
        forces_election.then_some(Requirement::LeaderEpochChange { partition })
    }

    /// Whether it chooses its nodes by the replicas of a partition.
    pub fn names_a_partition(&self) -> bool {
        use Target::{Follower, InSync, Leader, Replica};
        self.behavior().partition().is_some()
            || matches!(
                self.target(),
                Some(Leader { .. } | Follower { .. } | InSync { .. } | Replica { .. })
            )
    }

    /// Returns the next simpler fault to try in its place when a plan is shrunk.
    pub fn milder(&self) -> Option<Self> {
        self.behavior().milder()
    }

    /// How many brokers may restart without a graceful shutdown, if a partition has this many
    /// replicas. A hunt draws no more of them at once than the cluster promises to survive.
    pub fn unclean_restarts(&self, replicas: u32) -> u32 {
        self.behavior().unclean_restarts(replicas)
    }

    /// Returns a field whose value is out of range, as named in a schedule file, and the message.
    pub fn invalid_field(&self) -> Option<(&'static str, &'static str)> {
        self.behavior().invalid_field()
    }

    /// Checks that the action fits a cluster of that size. [`crate::Layout::check`] knows more
    /// about the cluster.
    ///
    /// # Errors
    /// A message for the author of the schedule file.
    pub fn validate(&self, brokers: u32, partitions: u32) -> Result<(), String> {
        self.check_numbers(brokers, partitions)?;
        match self {
            Self::Partition { .. } if brokers < 2 => Err(
                "a network partition needs two brokers, and there is one (--brokers)".to_owned(),
            ),
            _ => Ok(()),
        }
    }

    /// Checks the partitions and nodes that it names.
    pub(crate) fn check_numbers(&self, brokers: u32, partitions: u32) -> Result<(), String> {
        let behavior = self.behavior();
        let (mut partition, mut nodes) = (behavior.partition(), behavior.nodes().to_vec());
        match self.target() {
            Some(
                Target::Leader { partition: number }
                | Target::Follower { partition: number }
                | Target::InSync { partition: number },
            ) => partition = Some(*number),
            Some(Target::Node { node }) => nodes.push(*node),
            _ => {}
        }
        if let Some(partition) = partition.filter(|partition| *partition >= partitions) {
            let last = partitions.saturating_sub(1);
            return Err(format!(
                "there is no partition {partition}: they are 0 to {last} (--partitions)"
            ));
        }
        if let Some(NodeId(node)) = nodes.iter().find(|node| !(1..=brokers).contains(&node.0)) {
            return Err(format!(
                "there is no node {node}: they are 1 to {brokers} (--brokers)"
            ));
        }
        nodes.sort_unstable();
        if nodes.windows(2).any(|pair| pair[0] == pair[1]) {
            return Err("a node is named twice".to_owned());
        }
        behavior.validate(brokers).map_err(str::to_owned)
    }
}

/// What the history must show for a fault to count as exercised. Otherwise the run is vacuous
/// rather than valid.
///
/// The steps of such a fault carry `"requires": "leader-epoch-change"`, along with `"role":
/// "leader"`, `"partition"` and `"epoch"` (the epoch before the fault).
///
/// A fault has this requirement if it forces an election: for example killing or pausing a leader,
/// or isolating it from all brokers and the controller. A delay does not. Nor does a cut that
/// spares the controller's port, which only shrinks the ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Requirement {
    /// The partition's leader epoch increases between the fault's effect and the end of the run.
    LeaderEpochChange {
        /// The partition.
        partition: u32,
    },
}

impl Requirement {
    /// Returns its name in the history.
    pub fn name(self) -> &'static str {
        match self {
            Self::LeaderEpochChange { .. } => "leader-epoch-change",
        }
    }
}

/// One fault of a schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Fault {
    /// Counted from 1 in order of time.
    pub id: u32,
    /// The start time, in milliseconds since the main phase began.
    #[serde(rename = "at-ms")]
    pub at_ms: u64,
    /// How long it stays active after taking effect, in milliseconds.
    #[serde(rename = "for-ms")]
    pub for_ms: u64,
    /// What it does.
    #[serde(flatten)]
    pub action: Action,
    /// The topic whose partition the action names, unless that is the workload's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
}

/// A fault whose roles have been resolved to nodes.
pub(crate) struct Resolved {
    /// The nodes that had the role, or that the action names.
    pub targets: Vec<NodeId>,
    /// The nodes that the effect changes, for the journal.
    pub changed: Vec<NodeId>,
    /// Fields for the history: role, partition, epoch, ...
    pub about: Map<String, Value>,
    pub effect: Box<dyn Effect>,
}

impl Fault {
    /// Schedules an action.
    pub fn new(id: u32, at_ms: u64, for_ms: u64, action: Action) -> Self {
        Self {
            id,
            at_ms,
            for_ms,
            action,
            topic: None,
        }
    }

    /// Describes its action, with the topic if it names one.
    pub fn describe(&self) -> String {
        match &self.topic {
            Some(topic) => format!("{}; topic {topic}", self.action.describe()),
            None => self.action.describe(),
        }
    }

    /// Whether `other` is nested in this fault: it starts later and ends no later.
    pub fn holds_around(&self, other: &Self) -> bool {
        let ends = |fault: &Self| fault.at_ms + fault.for_ms;
        self.id != other.id && self.at_ms < other.at_ms && ends(other) <= ends(self)
    }

    /// Resolves the target and builds the effect. Returns `None` if no node has the role now.
    pub(crate) async fn resolve(&self, context: &Context, tag: &str) -> Option<Resolved> {
        let mut about = Map::new();
        let target = match self.action.target() {
            Some(target) => Some(context.resolve_target(self.id, target, &mut about).await?),
            None => None,
        };
        let mut resolution = Resolution {
            context,
            tag,
            duration: Duration::from_millis(self.for_ms),
            target,
            targets: target.into_iter().collect(),
            about,
        };
        // Always recorded, because the checker guesses when the field is missing.
        // Leader epochs are sampled only in the workload's topic.
        let requires = self.action.requires().filter(|_| self.topic.is_none());
        let requires = requires.map_or(NOTHING, Requirement::name);
        resolution.record("requires", requires);
        let mut effect = self.action.behavior().resolve(&mut resolution).await?;
        if let Some(why) = self.why_inapplicable(context, &resolution.targets).await {
            effect = Box::new(Inapplicable(why));
        }
        Some(Resolved {
            changed: effect.changed_nodes(&resolution.targets),
            targets: resolution.targets,
            about: resolution.about,
            effect,
        })
    }

    /// Returns the reason why the fault cannot be applied to these nodes, if there is one.
    async fn why_inapplicable(&self, context: &Context, nodes: &[NodeId]) -> Option<String> {
        for &node in nodes.iter().filter(|node| !context.is_reference(**node)) {
            if context.is_service(node)
                && let Some(why) = self.action.why_not_on_a_service()
            {
                return Some(why);
            }
            if self.action.kind().is_of_disks() {
                let report = context.cluster.disk_report(node);
                if let Ok(None) = with_timeout(node, "the disk's report", report).await {
                    return Some(format!("{node:#} has no data directory"));
                }
            }
            if self.needs_used_disk(context, node)
                && let Some(usage) = context.disk_usage(node, UsageRequest::Report).await
                && !usage.is_used
            {
                return Some(format!(
                    "{node:#} has written no file to its disk; check that `data` names the \
                     directory that it uses"
                ));
            }
        }
        None
    }

    /// A fault at a point shows by itself that it was reached. With shared storage, a broker must
    /// survive the loss of its machine whether or not it has a file there.
    fn needs_used_disk(&self, context: &Context, node: NodeId) -> bool {
        let kind = self.action.kind();
        let loses_machine = kind.is_power_loss() || kind == FaultKind::NewDisk;
        let is_stateless = context.roles.has_shared_storage() && !context.is_service(node);
        kind.needs_data() && !kind.is_at_points() && !(loses_machine && is_stateless)
    }
}
