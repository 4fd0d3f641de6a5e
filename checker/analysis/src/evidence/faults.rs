//! What the faults of a history may have done, to which brokers, and between which events.

use checker_history::observation::BROKER_EXIT;
use checker_history::{FaultStage, History, KeyId, Moment, NemesisStep};
use rustc_hash::FxHashMap;
use serde_json::Value as Json;

use crate::excuses::Event;

/// The exit codes after SIGTERM. The second is that of the JVM, whose shutdown hooks have run.
const GRACEFUL_EXITS: [i64; 2] = [0, 128 + 15];

/// The worst that a fault can do to a broker. From `Shutdown` on, each includes the one before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Effect {
    /// Nothing: it hits a client or an application.
    None,
    /// Its time of day is wrong.
    Clock,
    /// It gains or loses replicas.
    Move,
    /// Packets or requests are lost or delayed, maybe also those of other brokers.
    Network,
    /// It is paused or slow.
    Slowness,
    /// It restarts, after it has synced everything.
    Shutdown,
    /// It restarts without what it had only in memory.
    Kill,
    /// It loses what it had not synced.
    PowerLoss,
    /// It may lose anything.
    Damage,
}

/// The words in a fault's name that show its effect. The first row with a match counts, so that
/// `kill-partition-leader` is a kill, and `client-partition` is a fault of the network.
const WORDS: &[(Effect, &[&str])] = &[
    (
        Effect::Network,
        &["client-partition", "one-client", "http-"],
    ),
    (
        Effect::None,
        &["client", "consumer", "producer", "application"],
    ),
    (
        Effect::Damage,
        &[
            "new-disk", "wipe", "erase", "corrupt", "bit-flip", "truncat",
        ],
    ),
    (
        Effect::PowerLoss,
        &["power", "unsynced", "torn", "blackout", "reboot"],
    ),
    (
        Effect::PowerLoss,
        &["sync-error", "read-error", "disk-full"],
    ),
    (Effect::Kill, &["kill", "crash", "chase"]),
    (Effect::Clock, &["clock", "skew"]),
    (
        Effect::Move,
        &["reassign", "move-", "add-broker", "decommission"],
    ),
    (
        Effect::Slowness,
        &["pause", "freeze", "sigstop", "cpu", "memory", "slow-disk"],
    ),
    (
        Effect::Shutdown,
        &["stop", "shutdown", "restart", "upgrade"],
    ),
    (
        Effect::Network,
        &[
            "partition",
            "isolat",
            "network",
            "one-way",
            "half-open",
            "reset",
        ],
    ),
    (
        Effect::Network,
        &[
            "latency",
            "reorder",
            "bandwidth",
            "trickle",
            "packet",
            "delay",
        ],
    ),
    (
        Effect::Network,
        &["request", "response", "error-code", "stale-metadata"],
    ),
];

impl Effect {
    /// The effect of a fault with that name. One that says nothing may do anything to a disk.
    pub fn of_name(name: &str) -> Effect {
        let name = name.to_lowercase().replace(['_', ' '], "-");
        // `loss` is that of packets, and Jepsen ends a partition with `stop-partition`.
        if name == "loss" || name == "stop-partition" {
            return Effect::Network;
        }
        let mut rows = WORDS.iter();
        let row = rows.find(|(_, words)| words.iter().any(|word| name.contains(word)));
        row.map_or(Effect::Damage, |&(effect, _)| effect)
    }
}

/// One fault, a restart of all brokers, or a broker's exit.
#[derive(Clone, Debug)]
pub(crate) struct Fault {
    pub event: Event,
    pub effect: Effect,
    pub began: Moment,
    /// Its last step. A broker that it stopped is taken to have started again by then.
    pub last_step: u32,
    /// When it was healed; `None` if that is not recorded.
    pub ended: Option<Moment>,
    /// `None` stands for any.
    brokers: Option<Vec<i64>>,
    /// The name of the only partition that it moves.
    partition: Option<String>,
    /// It is a phase of the run, which begins only when the cluster has recovered.
    pub is_planned: bool,
}

impl Fault {
    /// Whether it may have hit that broker. `None` is a broker that the history does not name.
    pub fn may_hit(&self, broker: Option<i64>) -> bool {
        let both = self.brokers.as_ref().zip(broker);
        both.is_none_or(|(all, one)| all.contains(&one))
    }

    /// The brokers that it hit, with `None` for any.
    pub fn brokers(&self) -> Vec<Option<i64>> {
        match &self.brokers {
            Some(all) => all.iter().copied().map(Some).collect(),
            None => vec![None],
        }
    }

    /// Whether it may have been in effect at some time between two events.
    pub fn overlaps(&self, from: u32, to: u32) -> bool {
        self.began.seq <= to && self.ended.is_none_or(|it| from <= it.seq)
    }

    /// Whether it may have restarted a broker between two events.
    pub fn restarts_between(&self, from: u32, to: u32) -> bool {
        self.effect >= Effect::Shutdown && self.began.seq <= to && from <= self.last_step
    }

    /// Whether it may have moved a replica of the partition with that name.
    pub fn may_move(&self, partition: &str) -> bool {
        self.effect == Effect::Move && self.partition.as_ref().is_none_or(|it| it == partition)
    }

    /// `steps` are positions in the history's list. Returns `None` if it was never applied.
    fn of_steps(history: &History, steps: &[usize]) -> Option<Fault> {
        let all = || steps.iter().map(|&at| &history.nemesis[at]);
        let (first, last) = (all().next()?, all().next_back()?);
        let mut effect = Effect::of_name(&first.fault);
        if effect == Effect::Shutdown && !all().any(is_graceful) {
            effect = Effect::Kill;
        }
        let measured = &last.value["measured"];
        let is_verified_move = effect == Effect::Move && last.step == FaultStage::Verified;
        let was_refused = is_verified_move
            && first.value["partition"].is_string()
            && !measured.is_null()
            && measured["finished"].is_null();
        if last.step == FaultStage::Skipped || was_refused {
            return None;
        }
        let goes_on = is_verified_move && measured["finished"] == false;
        let is_healed = matches!(last.step, FaultStage::Healed | FaultStage::Verified);
        Some(Fault {
            event: Event::Fault(steps[0] as u32),
            effect,
            began: first.at,
            last_step: last.at.seq,
            ended: (is_healed && !goes_on).then_some(last.at),
            brokers: brokers_of(all()),
            partition: first.value["partition"].as_str().map(str::to_owned),
            is_planned: false,
        })
    }
}

/// A shutdown that takes too long ends in a kill, so what the nemesis measured must rule that out.
fn is_graceful(step: &NemesisStep) -> bool {
    let exited = |it: &Json| GRACEFUL_EXITS.iter().any(|code| it["exit-code"] == *code);
    let measured = &step.value["measured"];
    let rounds = measured["restarted"].as_array();
    step.step == FaultStage::Effective
        && !step.failed
        && (measured.is_null()
            || exited(measured)
            || rounds.is_some_and(|it| it.iter().all(exited)))
}

/// The brokers that a fault's steps name. Through a supporting service it may hit any.
fn brokers_of<'h>(steps: impl Iterator<Item = &'h NemesisStep>) -> Option<Vec<i64>> {
    let (mut brokers, mut is_complete) = (Vec::new(), true);
    for step in steps {
        // A chase goes on to the next leaders, and only its measurement says which those were.
        let killed = step.value["measured"]["killed"].as_array();
        if step.step == FaultStage::Asked {
            is_complete = step.fault != "chase";
        }
        is_complete |= killed.is_some();
        for target in step.targets.as_array().into_iter().chain(killed).flatten() {
            brokers.push(target.as_i64()?);
        }
    }
    brokers.sort_unstable();
    brokers.dedup();
    (is_complete && !brokers.is_empty()).then_some(brokers)
}

/// The positions of each fault's steps. Imported histories give their faults no ids.
fn steps_by_fault(history: &History) -> Vec<Vec<usize>> {
    let mut faults: Vec<Vec<usize>> = Vec::new();
    let mut open: FxHashMap<(&str, &str), (usize, FaultStage)> = FxHashMap::default();
    for (at, step) in history.nemesis.iter().enumerate() {
        let name = (step.fault.as_str(), step.id.as_str());
        let is_again = |stage| step.step == FaultStage::Asked && stage != FaultStage::Asked;
        let known = open.get(&name).filter(|&&(_, stage)| {
            !matches!(stage, FaultStage::Verified | FaultStage::Skipped) && !is_again(stage)
        });
        let fault = known.map_or(faults.len(), |&(fault, _)| fault);
        if fault == faults.len() {
            faults.push(Vec::new());
        }
        faults[fault].push(at);
        open.insert(name, (fault, step.step));
    }
    faults
}

/// The final restart, and the audit: to read a follower, the test bed may stop the other brokers.
fn planned_restarts(history: &History) -> impl Iterator<Item = Fault> {
    let phases = history.phases.iter().enumerate();
    phases.filter_map(|(at, phase)| {
        let ended = match phase.name.as_str() {
            "audit" => None,
            name if name.contains("restart") => history.phases.get(at + 1).map(|next| next.at),
            _ => return None,
        };
        Some(Fault {
            event: Event::Phase(at as u32),
            effect: Effect::Kill,
            began: phase.at,
            last_step: ended.map_or(u32::MAX, |it| it.seq),
            ended,
            brokers: None,
            partition: None,
            is_planned: true,
        })
    })
}

/// An exit may be noticed long after it happened.
fn exits(history: &History) -> impl Iterator<Item = Fault> {
    history.observed(BROKER_EXIT).map(|exit| Fault {
        event: Event::Op(exit.id),
        effect: Effect::Kill,
        began: Moment { seq: 0, time: 0 },
        last_step: exit.op.completed.seq,
        ended: None,
        brokers: exit.value["broker"].as_i64().map(|it| vec![it]),
        partition: None,
        is_planned: false,
    })
}

/// All faults that can concern a broker, in the order in which they began.
#[derive(Clone, Debug)]
pub(crate) struct Faults {
    all: Vec<Fault>,
    /// The history lists its faults, or says that there were none.
    pub are_recorded: bool,
}

impl Faults {
    pub fn of(history: &History) -> Self {
        let steps = steps_by_fault(history);
        let injected = steps.iter().filter_map(|it| Fault::of_steps(history, it));
        let all = injected
            .chain(planned_restarts(history))
            .chain(exits(history));
        let mut all = Vec::from_iter(all.filter(|it| it.effect != Effect::None));
        all.sort_by_key(|it| it.began.seq);
        Self {
            all,
            are_recorded: !history.nemesis.is_empty() || history.config.contains_key("nemesis"),
        }
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Fault> {
        self.all.iter()
    }

    /// The faults that may have restarted a broker between two events.
    pub fn restarts(
        &self,
        broker: Option<i64>,
        from: u32,
        to: u32,
    ) -> impl DoubleEndedIterator<Item = &Fault> {
        self.iter()
            .filter(move |it| it.restarts_between(from, to) && it.may_hit(broker))
    }

    /// The faults that changed some broker's clock between two events.
    pub fn of_clocks(&self, from: u32, to: u32) -> impl Iterator<Item = &Fault> {
        self.iter()
            .filter(move |it| it.effect == Effect::Clock && it.overlaps(from, to))
    }

    /// The moves of a partition's replicas, at any time.
    pub fn moves<'f>(
        &'f self,
        history: &'f History,
        key: KeyId,
    ) -> impl Iterator<Item = &'f Fault> {
        let name = history.keys().name(key);
        self.iter().filter(move |it| it.may_move(name))
    }

    /// The first event by which no fault has been in effect for `limit` ns since the time `from`.
    pub fn recovered_by(&self, history: &History, from: i64, limit: i64) -> u32 {
        if from < 0 {
            return u32::MAX;
        }
        let mut calm_since = from;
        for fault in &self.all {
            if fault.began.time >= calm_since.saturating_add(limit) {
                break;
            }
            let Some(ended) = fault.ended else {
                return u32::MAX;
            };
            calm_since = calm_since.max(ended.time);
        }
        history.first_event_from(calm_since.saturating_add(limit))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_shows_the_effect() {
        for (effect, names) in [
            (
                Effect::None,
                "client-crash zombie-client application-kill kill-consumer",
            ),
            (Effect::Clock, "clock bump-clock clock_skew"),
            (Effect::Move, "reassign add-broker reassign-partition"),
            (
                Effect::Network,
                "partition loss client-partition stop-partition drop-response",
            ),
            (Effect::Slowness, "pause pause-partition-leader slow-disk"),
            (
                Effect::Shutdown,
                "stop rolling-restart stop-partition-leader",
            ),
            (Effect::Kill, "kill kill-partition-leader KillLeader chase"),
            (Effect::PowerLoss, "lose-unsynced power-loss blackout"),
            (Effect::Damage, "new-disk truncation something-else"),
        ] {
            for name in names.split(' ') {
                assert_eq!(Effect::of_name(name), effect, "{name}");
            }
        }
    }
}
