//! The most that a fault, an exit or a planned restart can have done, to which brokers, and
//! between which events. An excuse needs this upper bound, where a story needs what was observed.

mod effect;
mod outage;

use checker_history::fault_effects::FaultEffect;
use checker_history::observation::{BROKER_EXIT, BROKER_RETURNED, EXPECTED_EXIT, Observation};
use checker_history::{FaultStage, History, KeyId, Moment, NemesisStep, Op};
use serde_json::Value as Json;

use super::Fault;
use super::event::Event;
pub(crate) use effect::Effect;
pub(crate) use outage::Outage;

/// The exit codes after SIGTERM. The second is that of the JVM, whose shutdown hooks have run.
const GRACEFUL_EXITS: [i64; 2] = [0, 128 + 15];

/// An exit is taken to be noticed within this many ns, if the broker responds meanwhile.
const EXIT_NOTICED_WITHIN: i64 = 60_000_000_000;
/// The same for an expected exit, which only a runtime that watches its brokers records.
const EXPECTED_EXIT_NOTICED_WITHIN: i64 = 2_000_000_000;

/// The most ns by which a fault puts a clock ahead, and behind.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClockError {
    pub ahead: i64,
    pub behind: i64,
}

impl ClockError {
    /// From the `skew` of a fault that lasted for that many ns.
    fn of(skew: &Json, duration: i64) -> Option<Self> {
        let jump = skew["jump-ms"].as_f64()? * 1e6;
        let drift = skew["drift-ppm"].as_f64().unwrap_or(0.0) / 1e6 * duration as f64;
        Some(Self {
            ahead: (jump + drift.max(0.0)).max(0.0) as i64,
            behind: (-jump - drift.min(0.0)).max(0.0) as i64,
        })
    }

    /// The most by which these faults together can falsify a measured duration.
    pub fn sum<'f>(faults: impl Iterator<Item = &'f Disturbance>) -> i64 {
        let size = |it: ClockError| it.ahead.saturating_add(it.behind);
        let sizes = faults.map(|it| it.clock_error.map_or(i64::MAX, size));
        sizes.fold(0, i64::saturating_add)
    }
}

/// One fault, a restart of all brokers, or a broker's exit.
#[derive(Clone, Debug)]
pub(crate) struct Disturbance {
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
    /// `None` if it is not recorded.
    pub clock_error: Option<ClockError>,
    pub is_of_clients: bool,
    /// It makes reads, writes or syncs fail while it lasts.
    pub fails_disk: bool,
    /// It may leave corrupt data on a disk for good.
    pub corrupts: bool,
    /// The event by which its brokers certainly had empty disks.
    emptied_at: Option<u32>,
    /// It may delay requests, whatever else it does.
    pub delays: bool,
    /// It may repeat single requests or falsify responses, without the client's knowledge.
    pub is_of_requests: bool,
    /// `None` if its brokers may have run at any time during it.
    pub outage: Option<Outage>,
    /// The event by which the nemesis had ended every process that this fault ends, if it is known.
    stopped_at: Option<u32>,
}

impl Disturbance {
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

    /// Whether the nemesis had stopped all its brokers before an event. A broker that exits by
    /// itself may do so again and again until it has returned.
    pub fn has_struck_before(&self, event: u32) -> bool {
        self.stopped_at.is_some_and(|stopped| stopped < event)
    }

    /// Whether it had given that broker an empty disk before an event.
    pub fn has_replaced_disk(&self, broker: i64, event: u32) -> bool {
        let is_hit = self.brokers.iter().flatten().any(|hit| *hit == broker);
        is_hit && self.emptied_at.is_some_and(|emptied| emptied < event)
    }

    /// The event after which it ended no process.
    pub fn struck_by(&self) -> u32 {
        self.stopped_at.unwrap_or(self.last_step)
    }

    /// Whether it may have moved a replica of the partition with that name.
    pub fn may_move(&self, partition: &str) -> bool {
        self.effect == Effect::Move && self.partition.as_ref().is_none_or(|it| it == partition)
    }

    /// A kill of any broker that no injected fault made, and that has not ended.
    fn kill(event: Event, began: Moment, last_step: u32) -> Disturbance {
        Disturbance {
            event,
            effect: Effect::Kill,
            began,
            last_step,
            ended: None,
            brokers: None,
            partition: None,
            is_planned: false,
            clock_error: None,
            is_of_clients: false,
            fails_disk: false,
            corrupts: false,
            emptied_at: None,
            delays: false,
            is_of_requests: false,
            outage: None,
            stopped_at: None,
        }
    }

    /// Returns `None` if the fault was never applied.
    fn of_fault(history: &History, fault: &Fault) -> Option<Disturbance> {
        let all = || fault.steps.iter();
        let first = all().next()?;
        let last = all().next_back()?;
        let side_effects = all().find_map(NemesisStep::side_effects);
        let effects = side_effects.unwrap_or_else(|| first.effects());
        let mut effect = Effect::worst_of(effects);
        if effect == Effect::Shutdown && !all().any(is_graceful) {
            effect = Effect::Kill;
        }
        if effect >= Effect::Slowness && hits_only_metadata_store(first) {
            effect = Effect::Network;
        } else if hits_only_metadata_store(first) && effect == Effect::Clock {
            return None;
        }
        let measured = &last.value["measured"];
        let is_verified_move = effect == Effect::Move && last.step == FaultStage::Verified;
        let was_refused = is_verified_move
            && first.value["partition"].is_string()
            && !measured.is_null()
            && measured["finished"].is_null();
        // A move that Metadata never showed is skipped, and may still have happened.
        let was_skipped = last.step == FaultStage::Skipped
            || effect != Effect::Move && all().any(|step| step.step == FaultStage::Skipped);
        if was_skipped && side_effects.is_none() || was_refused {
            return None;
        }
        let goes_on = is_verified_move && measured["finished"] == false;
        let is_healed = matches!(last.step, FaultStage::Healed | FaultStage::Verified);
        let end = (!is_healed).then(|| history.time_span()).flatten();
        let duration = end
            .map_or(last.at.time, |(_, end)| end)
            .saturating_sub(first.at.time);
        let outage = Outage::of(all());
        let stopped_at = outage.as_ref().map(|outage| outage.from.seq);
        let is_new_disk = fault.kind == "new-disk";
        let effective = all().find(|step| step.step == FaultStage::Effective && !step.failed);
        Some(Disturbance {
            stopped_at: stopped_at.or_else(|| healing_at_point(all())),
            clock_error: ClockError::of(&first.value["skew"], duration),
            is_of_clients: effects.has_any(&[FaultEffect::Clients, FaultEffect::Application]),
            fails_disk: effects.has(FaultEffect::DiskFailure),
            corrupts: effects.has(FaultEffect::Damage) && !is_new_disk,
            emptied_at: effective.filter(|_| is_new_disk).map(|step| step.at.seq),
            delays: effect == Effect::Network || Effect::may_delay(effects),
            is_of_requests: effects.has_any(&[FaultEffect::Requests, FaultEffect::Unknown]),
            event: Event::Fault(fault.position),
            effect,
            began: first.at,
            last_step: last.at.seq,
            ended: (is_healed && !goes_on).then_some(last.at),
            brokers: brokers_of(all()),
            partition: first.value["partition"].as_str().map(str::to_owned),
            is_planned: false,
            outage,
        })
    }
}

/// The event at which a fault at a disk point was healed. Its broker may stop at any time before,
/// but not afterwards.
fn healing_at_point<'h>(mut steps: impl Iterator<Item = &'h NemesisStep> + Clone) -> Option<u32> {
    let has_failed = steps.clone().any(|step| step.failed);
    let healed = steps.find(|step| step.step == FaultStage::Healed)?;
    (healed.fault.ends_with("-at-point") && !has_failed).then_some(healed.at.seq)
}

/// ZooKeeper and etcd hold no records. Without them, brokers can only lose their sessions.
fn hits_only_metadata_store(step: &NemesisStep) -> bool {
    let is_store = |name: &str| name.starts_with("zookeeper") || name.starts_with("etcd");
    let targets = step.targets.as_array().filter(|it| !it.is_empty());
    targets.is_some_and(|all| all.iter().all(|it| it.as_str().is_some_and(is_store)))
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
    let mut brokers = Vec::new();
    let mut is_complete = true;
    for step in steps {
        // A chase goes on to the next leaders, and only its measurement says which those were.
        let killed = step.value["measured"]["killed"].as_array();
        if step.step == FaultStage::Asked {
            let effects = step.effects();
            is_complete = !(effects.has(FaultEffect::Kill) && effects.has(FaultEffect::Election));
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

/// The final restart, and the audit: to read a follower, the test bed may stop the other brokers.
fn planned_restarts(history: &History) -> impl Iterator<Item = Disturbance> {
    let phases = history.phases.iter().enumerate();
    phases.filter_map(|(at, phase)| {
        let ended = match phase.name.as_str() {
            "audit" => None,
            name if name.contains("restart") => history.phases.get(at + 1).map(|next| next.at),
            _ => return None,
        };
        let last_step = ended.map_or(u32::MAX, |it| it.seq);
        Some(Disturbance {
            ended,
            is_planned: true,
            ..Disturbance::kill(Event::Phase(at as u32), phase.at, last_step)
        })
    })
}

fn exits(history: &History) -> impl Iterator<Item = Disturbance> {
    let unexpected = history.observed(BROKER_EXIT);
    let unexpected = unexpected.map(|exit| fault_of_exit(history, &exit, EXIT_NOTICED_WITHIN));
    let expected = history.observed(EXPECTED_EXIT).map(|exit| {
        let mut returns = history.observed(BROKER_RETURNED);
        let returned = returns.find(|it| {
            it.value["broker"] == exit.value["broker"]
                && it.op.completed.seq > exit.op.completed.seq
        });
        let ended = returned.map(|it| it.op.completed);
        let mut fault = fault_of_exit(history, &exit, EXPECTED_EXIT_NOTICED_WITHIN);
        fault.last_step = ended.unwrap_or(exit.op.completed).seq;
        fault.ended = ended;
        if let Some(outage) = &mut fault.outage {
            outage.until = ended;
        }
        fault
    });
    unexpected.chain(expected)
}

fn fault_of_exit(history: &History, exit: &Observation, noticed_within: i64) -> Disturbance {
    let broker = exit.value["broker"].as_i64();
    let unnoticed_from = exit.op.completed.time.saturating_sub(noticed_within);
    let responses = history
        .samples
        .iter()
        .filter(|it| broker.is_some() && it.asked == broker);
    let mut requests = responses.map(|it| history.op(it.op).completed);
    let last_alive = requests.rfind(|it| (0..unnoticed_from).contains(&{ it.time }));
    let after = |it: Moment| Moment {
        seq: it.seq.saturating_add(1),
        time: it.time,
    };
    let began = last_alive.map_or(Moment { seq: 0, time: 0 }, after);
    Disturbance {
        brokers: broker.map(|it| vec![it]),
        outage: broker.map(|broker| Outage {
            brokers: vec![broker],
            from: exit.op.completed,
            until: None,
        }),
        ..Disturbance::kill(Event::Op(exit.id), began, exit.op.completed.seq)
    }
}

/// All faults that can concern a broker, in the order in which they began.
#[derive(Clone, Debug)]
pub(crate) struct Disturbances {
    all: Vec<Disturbance>,
    /// The history lists its faults, or says that there were none.
    pub are_recorded: bool,
}

impl Disturbances {
    pub(super) fn of(history: &History, faults: &[Fault]) -> Self {
        let injected = faults
            .iter()
            .filter_map(|fault| Disturbance::of_fault(history, fault));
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

    /// For code that the recheck of reasons uses too, which may rely on nothing but the history.
    pub fn from_history(history: &History) -> Self {
        Self::of(history, &super::fault::all(history))
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Disturbance> {
        self.all.iter()
    }

    /// The faults that may have restarted a broker between two events.
    pub fn restarts(
        &self,
        broker: Option<i64>,
        from: u32,
        to: u32,
    ) -> impl DoubleEndedIterator<Item = &Disturbance> {
        self.iter()
            .filter(move |it| it.restarts_between(from, to) && it.may_hit(broker))
    }

    /// The faults that may have repeated a request of an operation, or falsified a response.
    pub(crate) fn of_requests_during(&self, op: &Op) -> impl Iterator<Item = &Disturbance> {
        let (invoked, completed) = (op.invoked.seq, op.completed.seq);
        self.iter()
            .filter(move |fault| fault.is_of_requests && fault.overlaps(invoked, completed))
    }

    /// The faults that changed some broker's clock between two events.
    pub(crate) fn of_clocks(&self, from: u32, to: u32) -> impl Iterator<Item = &Disturbance> {
        self.iter()
            .filter(move |it| it.effect == Effect::Clock && it.overlaps(from, to))
    }

    /// The moves of a partition's replicas, at any time.
    pub fn moves<'f>(
        &'f self,
        history: &'f History,
        key: KeyId,
    ) -> impl Iterator<Item = &'f Disturbance> {
        let name = history.keys().name(key);
        self.iter().filter(move |it| it.may_move(name))
    }

    /// The first event by which no fault has been in effect for `limit` ns since the time `from`.
    pub fn recovered_by(&self, history: &History, from: i64, limit: i64) -> u32 {
        let time = self.time_of_recovery(from, limit);
        time.map_or(u32::MAX, |it| history.first_event_from(it))
    }

    /// That event, with the time at which the limit had passed.
    pub(crate) fn moment_of_recovery(
        &self,
        history: &History,
        from: Moment,
        limit: i64,
    ) -> Option<Moment> {
        let time = self.time_of_recovery(from.time, limit)?;
        let seq = history.first_event_from(time);
        (seq != u32::MAX).then_some(Moment { seq, time })
    }

    fn time_of_recovery(&self, from: i64, limit: i64) -> Option<i64> {
        if from < 0 {
            return None;
        }
        let mut calm_since = from;
        for fault in &self.all {
            if fault.began.time >= calm_since.saturating_add(limit) {
                break;
            }
            calm_since = calm_since.max(fault.ended?.time);
        }
        Some(calm_since.saturating_add(limit))
    }
}
