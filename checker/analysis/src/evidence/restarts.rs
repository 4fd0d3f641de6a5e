//! When brokers may have restarted, and when they may have lost unsynced state in doing so.

use std::collections::BTreeMap;

use checker_history::observation::BROKER_EXIT;
use checker_history::{FaultStage, History, NemesisStep};
use serde_json::Value as Json;

/// The exit codes after SIGTERM. The second is that of the JVM, whose shutdown hooks have run.
const GRACEFUL_EXITS: [i64; 2] = [0, 128 + 15];

/// Whether a fault leaves every broker process running. An unknown one may do anything.
fn leaves_brokers_up(fault: &str) -> bool {
    let kinds = [
        "delay-watermark",
        "one-way",
        "latency",
        "reorder",
        "loss",
        "bandwidth",
        "trickle",
        "reset",
        "half-open",
        "cpu",
        "memory",
        "slow-disk",
        "error-code",
        "stale-metadata",
        "reassign",
        "add-broker",
    ];
    let words = [
        "partition",
        "pause",
        "clock",
        "client",
        "response",
        "request",
        "application",
        "http-",
    ];
    kinds.contains(&fault) || words.iter().any(|word| fault.contains(word))
}

/// A shutdown that takes too long ends in a kill, so what the nemesis measured must rule that out.
fn is_graceful(step: &NemesisStep) -> bool {
    let exited = |it: &Json| GRACEFUL_EXITS.iter().any(|code| it["exit-code"] == *code);
    let measured = &step.value["measured"];
    let rounds = measured["restarted"].as_array();
    ["stop", "rolling-restart", "upgrade"].contains(&step.fault.as_str())
        && step.step == FaultStage::Effective
        && !step.failed
        && (measured.is_null()
            || exited(measured)
            || rounds.is_some_and(|it| it.iter().all(exited)))
}

/// The brokers that a fault hit, if that is certain. A chase, for one, goes on to the next leaders.
fn brokers(step: &NemesisStep) -> Option<Vec<i64>> {
    let precise = ["kill", "stop", "upgrade", "lose-unsynced", "torn-writes"];
    let targets = step.targets.as_array()?;
    let is_known = precise.contains(&step.fault.as_str()) && !targets.is_empty();
    is_known.then(|| targets.iter().map(Json::as_i64).collect())?
}

/// The events between which some brokers may have restarted.
#[derive(Clone, Debug)]
struct Period {
    from: u32,
    to: u32,
    /// `None` stands for all.
    brokers: Option<Vec<i64>>,
    is_graceful: bool,
    /// It is a phase of the run, which begins only when the cluster has recovered.
    is_planned: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Restarts(Vec<Period>);

impl Restarts {
    pub fn of(history: &History) -> Self {
        let period = |from, to, brokers| Period {
            from,
            to,
            brokers,
            is_graceful: false,
            is_planned: false,
        };
        let mut faults: BTreeMap<_, Vec<&NemesisStep>> = BTreeMap::new();
        for step in history
            .nemesis
            .iter()
            .filter(|it| !leaves_brokers_up(&it.fault))
        {
            faults
                .entry((&step.fault, &step.id))
                .or_default()
                .push(step);
        }
        let mut periods = Vec::new();
        let was_applied = |steps: &&Vec<&NemesisStep>| steps[0].step != FaultStage::Skipped;
        for steps in faults.values().filter(was_applied) {
            let is_graceful = steps.iter().any(|it| is_graceful(it));
            for (at, step) in steps.iter().enumerate() {
                let until = steps
                    .get(at + 1)
                    .filter(|_| step.step != FaultStage::Verified);
                let until = until
                    .filter(|it| it.step != FaultStage::Asked)
                    .unwrap_or(step);
                periods.push(Period {
                    is_graceful,
                    ..period(step.at.seq, until.at.seq, brokers(until))
                });
            }
        }
        // To read a follower, the test bed may shut the other brokers down.
        let audit = history.phases.iter().find(|it| it.name == "audit");
        for (from, to) in history.restarts().chain(audit.map(|it| (it.at.seq, None))) {
            periods.push(Period {
                is_planned: true,
                ..period(from, to.unwrap_or(u32::MAX), None)
            });
        }
        // An exit may be noticed long after it.
        for exit in history.observed(BROKER_EXIT) {
            let broker = exit.value["broker"].as_i64().map(|it| vec![it]);
            periods.push(period(0, exit.op.completed.seq, broker));
        }
        Self(periods)
    }

    /// Leaves out graceful shutdowns, which sync everything.
    pub fn unclean(mut self) -> Self {
        self.0.retain(|it| !it.is_graceful);
        self
    }

    /// Whether the broker, or any if it is not known, may have restarted between two events.
    pub fn any_of(&self, broker: Option<i64>, from: u32, to: u32) -> bool {
        self.0.iter().any(|it| {
            let both = it.brokers.as_ref().zip(broker);
            it.from <= to && it.to >= from && both.is_none_or(|(all, one)| all.contains(&one))
        })
    }
}

/// The events between which a fault may have cost a broker its unsynced records. A history that
/// says nothing about faults may have had any.
pub(crate) fn crashes(history: &History) -> Vec<(u32, u32)> {
    if history.nemesis.is_empty() && !history.config.contains_key("nemesis") {
        return vec![(0, u32::MAX)];
    }
    let crashes = Restarts::of(history).unclean().0.into_iter();
    crashes
        .filter(|it| !it.is_planned)
        .map(|it| (it.from, it.to))
        .collect()
}

/// The last event of a fault that may have taken away what a process had written.
pub(crate) fn last_disk_fault(history: &History) -> Option<u32> {
    let of_processes = [
        "kill",
        "kill-followers",
        "chase",
        "stop",
        "rolling-restart",
        "upgrade",
    ];
    let is_of_disk = |fault: &str| !leaves_brokers_up(fault) && !of_processes.contains(&fault);
    Some(
        history
            .nemesis
            .iter()
            .rfind(|it| is_of_disk(&it.fault))?
            .at
            .seq,
    )
}

/// Whether the settings let a replica outside the ISR become the leader.
#[must_use]
pub fn elects_uncleanly(history: &History) -> bool {
    let of = |field: &str| {
        history
            .config
            .get(field)?
            .get("unclean.leader.election.enable")
    };
    let setting = of("topic-config").or_else(|| of("broker-config"));
    setting.is_some_and(|it| *it == true || it == "true")
}
