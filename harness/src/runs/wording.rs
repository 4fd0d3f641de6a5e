//! How the terminal names phases and faults, and how its progress line is laid out.

use nemesis_core::{Action, Fault, FaultKind, Shape, Step, StepKind, Target};
use serde_json::Value as Json;

/// The history's names of the first two phases.
pub const SETUP: &str = "setup";
pub const MAIN: &str = "main";

/// The width of the bar, without its brackets.
const BAR: usize = 20;

/// A phase of a run.
#[derive(Clone, Copy)]
pub struct Phase<'a> {
    /// Its name beside the progress bar.
    pub title: &'a str,
    /// The line that announces it.
    pub line: &'a str,
    /// How full the bar is when it begins: about the share of a default run's time before it.
    begins: f64,
}

/// Describes the phase that has this name in the history.
pub fn phase(name: &str) -> Phase<'_> {
    let (title, line, begins) = match name {
        SETUP => ("waiting for the cluster", "waiting for the cluster", 0.0),
        MAIN => ("main phase", "main phase: producing and consuming", 0.05),
        "healed" => (
            "recovery",
            "recovery: waiting for leaders, full ISRs and acknowledged writes",
            0.85,
        ),
        "conformance" => ("conformance cases", "running the conformance cases", 0.5),
        "drain" => ("final read", "final read of every partition", 0.88),
        "restart" => ("restart", "restart: killing and starting all brokers", 0.91),
        "drain-again" => ("final read", "second final read, after the restart", 0.94),
        "audit" => ("audit", "audit: comparing the replicas' logs", 0.97),
        other => (other, other, 1.0),
    };
    Phase {
        title,
        line,
        begins,
    }
}

/// The share of the run that is over, when `of_main` of the main phase's time has passed.
pub fn share_done(name: &str, of_main: f64) -> f64 {
    let begins = phase(name).begins;
    match name {
        MAIN => begins + (phase("healed").begins - begins) * of_main.min(1.0),
        _ => begins,
    }
}

pub fn stamped(seconds: f64, text: &str) -> String {
    format!("[{seconds:5.1} s] {text}")
}

/// `fault 4 (network partition)`
pub fn fault_name(fault: &Fault) -> String {
    checker_analysis::timeline::fault_label(&fault.id.to_string(), fault.action.kind().name())
}

/// The lasting line of a fault: what it did when it took effect, or why it does not count. One that
/// later turns out to have missed gets a second line.
pub fn fault_line(step: &Step) -> Option<String> {
    let what = match step.kind {
        StepKind::Effective => effect(step),
        StepKind::Skipped if step.value["side-effects"].is_array() => {
            format!("does not count: {}", step.value["why"].as_str()?)
        }
        StepKind::Skipped => format!("was skipped: {}", step.value["why"].as_str()?),
        StepKind::Verified => format!("does not count: {}", step.value["missed"].as_str()?),
        _ => return None,
    };
    Some(format!("{} {what}", fault_name(&step.fault)))
}

fn effect(step: &Step) -> String {
    let action = &step.fault.action;
    if action.kind() == FaultKind::AddBroker {
        let measured = &step.value["measured"];
        let (broker, replicas) = (&measured["broker"], &measured["replicas"]);
        return format!("added broker {broker}, which got {replicas} replicas of this run");
    }
    let application = || match step.value["instance"].as_u64() {
        Some(instance) => format!("instance {instance} of the application"),
        None => action.describe(),
    };
    let Some(nodes) = targets(step).or_else(|| action.kind().is_of_application().then(application))
    else {
        return format!("took effect: {}", action.describe());
    };
    let who = match action.target() {
        None | Some(Target::Node { .. } | Target::Broker { .. } | Target::Service { .. }) => {
            nodes.clone()
        }
        Some(role) => format!("{nodes} ({role})"),
    };
    let point = step.value["point"].as_str().unwrap_or_default();
    match (action, action.kind()) {
        (Action::Partition { shape, .. }, _) => match shape {
            Shape::Isolate { .. } => format!("isolated {who}"),
            Shape::OneWay { deaf: true, .. } => format!("dropped packets to {who}"),
            Shape::OneWay { .. } => format!("dropped packets from {who}"),
            Shape::Halves { .. } => format!("split {who} from the others"),
            Shape::Bridge { .. } => format!("split {who} from the others, except one bridge"),
            Shape::Ring { .. } => format!("put {who} in a majorities ring"),
            Shape::Clients { .. } | Shape::AllClients => format!("cut clients off from {who}"),
            _ => format!("took effect on {who}"),
        },
        (_, FaultKind::Kill | FaultKind::KillFollowers | FaultKind::ApplicationKill) => {
            format!("killed {who}")
        }
        (_, FaultKind::Pause | FaultKind::ApplicationPause) => format!("paused {who}"),
        (_, FaultKind::ApplicationStop) => format!("shut down {who}"),
        (Action::Upgrade { back: true, .. }, _) => format!("shut down {who} to downgrade it"),
        (Action::Upgrade { .. }, _) => format!("shut down {who} to upgrade it"),
        (Action::Reassign { partition, .. }, _) => {
            let (from, to) = (&step.value["from"], &step.value["to"]);
            format!("reassigned partition {partition} from {from} to {to}")
        }
        (_, FaultKind::KillAtPoint) => format!("killed {who} at `{point}`"),
        (_, FaultKind::PowerLossAtPoint) => format!("cut the power of {who} at `{point}`"),
        (_, FaultKind::IoErrorAtPoint) => format!("gave {who} an I/O error at `{point}`"),
        (_, kind) if kind.is_hold() => format!("held {}", action.describe()),
        (_, FaultKind::Stop) => format!("shut down {who} gracefully"),
        _ => format!("took effect on {who}"),
    }
}

/// The nodes that a fault acts on: `broker 1`, `brokers 1 and 3`, or a service's name.
pub fn targets(step: &Step) -> Option<String> {
    let labels = step.value["targets"].as_array()?;
    let (noun, each) = match labels.len() > 1 && labels.iter().all(Json::is_number) {
        true => ("brokers ", ""),
        false => ("", "broker "),
    };
    let name = |label: &Json| match label.as_str() {
        Some(service) => service.to_owned(),
        None => format!("{each}{label}"),
    };
    let names = Vec::from_iter(labels.iter().map(name));
    Some(match names.split_last()? {
        (only, []) => only.clone(),
        (last, others) => format!("{noun}{} and {last}", others.join(", ")),
    })
}

/// What the progress line shows.
pub struct Status {
    pub seconds: f64,
    /// The share of the run that is over.
    pub done: f64,
    /// The active faults, or else the phase.
    pub doing: String,
    pub counts: Vec<(&'static str, u64)>,
}

impl Status {
    /// The line for a log, which has no bar.
    pub fn plain(&self) -> String {
        self.with_counts(self.counts.len())
    }

    fn with_counts(&self, kept: usize) -> String {
        let counts = self.counts[..kept].iter();
        let counts = Vec::from_iter(counts.map(|(name, count)| format!("{name} {count}")));
        match kept {
            0 => self.doing.clone(),
            _ => format!("{}: {}", self.doing, counts.join(", ")),
        }
    }

    /// The line for a terminal. Where it is too wide, the counts give way, and then the bar, so
    /// that the faults' names stay whole.
    pub fn fitted(&self, width: usize) -> String {
        let full = (self.done.clamp(0.0, 1.0) * BAR as f64) as usize;
        let bar = format!("[{}{}]", "#".repeat(full), "-".repeat(BAR - full));
        let with_bar = (0..=self.counts.len()).rev();
        let with_bar = with_bar.map(|kept| format!("{bar} {}", self.with_counts(kept)));
        let lines = with_bar.chain([self.doing.clone()]);
        let mut lines = lines.map(|text| stamped(self.seconds, &text));
        let fitting = lines.find(|line| line.chars().count() <= width);
        fitting.unwrap_or_else(|| self.doing.chars().take(width).collect())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn line(kind: StepKind, mut fault: Json, value: Json) -> Option<String> {
        (fault["id"], fault["at-ms"], fault["for-ms"]) = (json!(3), json!(0), json!(1));
        let fault = serde_json::from_value(fault).expect("a fault");
        fault_line(&Step::new(fault, kind, Vec::new(), value))
    }

    #[test]
    fn a_fault_has_one_line_with_its_number_its_kind_and_its_brokers() {
        let leader = json!({"role": "leader", "partition": 4});
        let isolate = json!({"kind": "partition", "shape": "isolate", "target": leader});
        let halves = json!({"kind": "partition", "shape": "halves", "side": [1, 3]});
        let kill = json!({"kind": "kill", "target": {"role": "service", "name": "zookeeper"}});
        for (fault, targets, expected) in [
            (
                &isolate,
                json!([1]),
                "fault 3 (network partition) isolated broker 1 (leader of partition 4)",
            ),
            (
                &halves,
                json!([1, 3]),
                "fault 3 (network partition) split brokers 1 and 3 from the others",
            ),
            (
                &kill,
                json!(["zookeeper"]),
                "fault 3 (kill) killed zookeeper",
            ),
        ] {
            let of = |kind| line(kind, fault.clone(), json!({"targets": targets}));
            assert_eq!(of(StepKind::Effective).as_deref(), Some(expected));
            for quiet in [StepKind::Asked, StepKind::Healed, StepKind::Verified] {
                assert_eq!(of(quiet), None);
            }
        }
        let skipped = line(StepKind::Skipped, kill, json!({"why": "it is down"}));
        assert_eq!(skipped.unwrap(), "fault 3 (kill) was skipped: it is down");
    }

    #[test]
    fn the_bar_never_goes_back_and_is_not_full_before_the_end() {
        let mut shares = vec![share_done(SETUP, 0.0)];
        shares.extend([0.0, 0.5, 1.0, 7.0].map(|time| share_done(MAIN, time)));
        let later = ["healed", "drain", "restart", "drain-again", "audit"];
        shares.extend(later.map(|name| share_done(name, 0.0)));
        assert!(shares.is_sorted() && shares[9] < 1.0, "{shares:?}");
        assert!((0.4..0.5).contains(&shares[2]), "{shares:?}");
    }

    #[test]
    fn a_narrow_terminal_loses_counts_and_the_bar_before_a_faults_name() {
        let status = Status {
            seconds: 12.4,
            done: 0.5,
            doing: "fault 3 (network partition) on broker 1".to_owned(),
            counts: vec![
                ("acknowledged", 45_210),
                ("polled", 45_100),
                ("unseen", 110),
            ],
        };
        for width in 0..130 {
            let line = status.fitted(width);
            assert!(line.len() <= width, "{width}: {line}");
            let is_whole = line.contains(&status.doing);
            assert_eq!(is_whole, width >= status.doing.len(), "{width}: {line}");
        }
        assert_eq!(
            status.fitted(100),
            "[ 12.4 s] [##########----------] fault 3 (network partition) on broker 1: \
             acknowledged 45210"
        );
    }
}
