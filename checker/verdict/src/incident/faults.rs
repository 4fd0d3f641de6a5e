//! Chooses the faults that an incident's story mentions, and says what each did.

mod aimed;

use std::cmp::Reverse;

use checker_analysis::Kind;
use checker_analysis::definition::Tag;
use checker_base::text::{capitalised, clip, in_words, moment};
use checker_history::fault_effects::FaultEffect;
use checker_history::{FaultStage, History, Moment};
use serde_json::Value as Json;

use super::Sources;
use super::groups::{Family, Group};
use super::leaders::Change;
use crate::faults::{Fault, fault_name, interrupting, is_of};

/// The most faults in one story.
const FAULTS_MAX: usize = 3;
/// A fault that was healed longer ago than this is not mentioned, unless the cluster never
/// recovered.
const AFTERMATH_NS: i64 = 10_000_000_000;
/// Retries and elections go on for this long after any fault.
const SETTLING_NS: i64 = 2_000_000_000;

/// A fault around an incident.
pub(super) struct Suspect<'a> {
    pub fault: &'a Fault,
    /// The value of its first event that names targets.
    value: &'a Json,
    /// Whether it was still in effect when the incident showed.
    pub is_in_effect: bool,
    /// When it ceased to act, if it did.
    over: Option<Moment>,
}

/// The part of a run in which faults are looked for.
#[derive(Clone)]
pub(super) struct Scope {
    pub from: Moment,
    pub to: Moment,
    pub change: Option<Change>,
    pub brokers: Vec<i64>,
    /// Whether the incident may show any time after its fault.
    pub lingers: bool,
    /// Whether it showed only after the run's final restart of all brokers.
    pub spans_restart: bool,
    /// Whether all was well between the last fault and that restart.
    pub follows_restart: bool,
}

/// When the run began to restart all brokers.
pub(super) fn restart(sources: &Sources) -> Option<Moment> {
    let mut phases = sources.facts.history.phases.iter();
    phases.find(|it| it.name == "restart").map(|it| it.at)
}

/// The faults around an incident, the most suspect first.
pub(super) fn around<'a>(sources: &Sources<'a>, group: &Group, scope: &Scope) -> Vec<Suspect<'a>> {
    let began = sources.faults.iter();
    // A broker that ignores a failed fsync leaves that fault without its measurable effect.
    let needs_effect = group.lead().kind != Kind::GoesOnAfterFailedSync;
    let began = began.filter(|it| !it.skipped && (it.effective.is_some() || !needs_effect));
    let began = began.filter(|it| it.asked <= scope.to.seq);
    let of_application = group.lead().kind.is_of_application();
    let began = began.filter(|it| of_application || !it.is_of_application());
    // A broker that is gone may be noticed only after faults of other brokers.
    let is_own = |it: &&Fault| brokers_of(it).iter().any(|id| scope.brokers.contains(id));
    let names_broker = group.lead().field("broker").is_some();
    let only_own = scope.lingers && names_broker && began.clone().any(|it| is_own(&it));
    let began = began.filter(|it| !only_own || is_own(it));
    let all = began.map(|fault| Suspect::of(sources, fault, scope.to.seq));
    let (mut suspects, earlier): (Vec<_>, Vec<_>) = all.partition(|it| it.overlaps(scope));
    if suspects.is_empty() {
        let is_recent = |it: &Suspect| scope.lingers || it.ended_within(AFTERMATH_NS, scope);
        let last = earlier
            .into_iter()
            .max_by_key(|it| it.over.map(|at| at.seq));
        suspects.extend(last.filter(is_recent));
    }
    // Earlier faults of the old leader did not depose it.
    let deposing = suspects.iter().rfind(|it| it.can_have_deposed(scope));
    let prime = if of_application && !scope.lingers {
        interrupting(sources.faults, (group.lead().from, group.lead().to))
    } else {
        deposing.map(|it| it.fault.asked)
    };
    let fit = |it: &Suspect| (it.has_touched(group, scope), it.weight(group, scope, prime));
    suspects.sort_by_cached_key(|it| Reverse(fit(it)));
    // A slow disk only widens the window for another fault.
    if suspects.iter().any(|it| !it.is_slow_disk()) {
        suspects.retain(|it| !it.is_slow_disk());
    }
    suspects.truncate(FAULTS_MAX);
    suspects
}

/// The last fault of a supporting service.
pub(super) fn last_of_service<'a>(sources: &Sources<'a>, name: &str) -> Option<Suspect<'a>> {
    let has_hit = |fault: &&Fault| {
        let mut targets = fault.window.targets.as_array().into_iter().flatten();
        fault.has_acted() && targets.any(|target| target == name)
    };
    let fault = sources.faults.iter().rfind(has_hit)?;
    Some(Suspect::of(sources, fault, u32::MAX))
}

/// The healing of a chain's faults is verified only at the end of the chain, which may be a minute
/// later.
fn over(history: &History, fault: &Fault) -> Option<Moment> {
    let is_chained = fault.steps(history).any(|it| it.value["chain"].is_object());
    let seq = fault.healed.filter(|_| is_chained).unwrap_or(fault.end());
    let mut moments = fault.steps(history).map(|step| step.at);
    moments.find(|at| at.seq == seq)
}

/// Whether a follower's fault can bear on this type of finding, and not only the leader's.
fn involves_followers(group: &Group) -> bool {
    let kind = group.lead().kind;
    let is_of_one_response = matches!(
        kind,
        Kind::SearchSkip | Kind::FetchSkip | Kind::AnswersMixedUp | Kind::MalformedResponse
    );
    !is_of_one_response && !matches!(kind, Kind::BrokerExit | Kind::BrokerUnavailable)
}

fn brokers_of(fault: &Fault) -> Vec<i64> {
    let targets = fault.window.targets.as_array().into_iter().flatten();
    targets.filter_map(Json::as_i64).collect()
}

impl<'a> Suspect<'a> {
    /// `shown` is the event at which the incident showed.
    pub fn of(sources: &Sources<'a>, fault: &'a Fault, shown: u32) -> Self {
        let mut steps = fault.steps(sources.facts.history);
        let step = steps.find(|it| it.step == FaultStage::Effective);
        Suspect {
            fault,
            value: step.map_or(&Json::Null, |it| &it.value),
            is_in_effect: fault.healed.unwrap_or(fault.end()) >= shown,
            over: over(sources.facts.history, fault),
        }
    }

    fn overlaps(&self, scope: &Scope) -> bool {
        // Whatever deposed the old leader was at work after its last response.
        let from = scope.change.map_or(scope.from.seq, |it| it.old.last.seq);
        self.over
            .is_none_or(|at| at.seq >= from.min(scope.from.seq))
    }

    fn ended_within(&self, ns: i64, scope: &Scope) -> bool {
        let is_within = |at: Moment| at.time >= 0 && scope.from.time.saturating_sub(at.time) <= ns;
        self.over.is_some_and(is_within)
    }

    /// Whether it touched the parties of an incident at its time. Only then may a headline name it.
    pub(crate) fn has_touched(&self, group: &Group, scope: &Scope) -> bool {
        let kind = group.lead().kind;
        let links = self.value["links"].as_array().into_iter().flatten();
        let ends = links.filter_map(Json::as_array).flatten();
        let mut hit = self.brokers();
        hit.extend(ends.filter_map(Json::as_i64));
        let hits_party = hit.is_empty()
            || scope.brokers.is_empty()
            || involves_followers(group)
            || hit.iter().any(|broker| scope.brokers.contains(broker));
        // What a broker has forgotten, or has lost from its disk, stays lost.
        let has_lasting_effect = self.is_restart() || self.has_any(&[FaultEffect::Damage]);
        // A stall is a failure to recover from the last fault, however long ago that was.
        let is_unrecovered = kind.is(Tag::Liveness) || kind.is_of_application();
        let is_in_time = self.overlaps(scope) || self.ended_within(SETTLING_NS, scope);
        hits_party && (is_in_time || has_lasting_effect || is_unrecovered)
    }

    pub fn is(&self, kinds: &[&str]) -> bool {
        is_of(&self.fault.window.fault, kinds)
    }

    pub fn has_any(&self, effects: &[FaultEffect]) -> bool {
        self.fault.effects.has_any(effects)
    }

    /// Whether it pauses one of several instances of an application.
    pub(crate) fn makes_a_zombie(&self) -> bool {
        self.is(&["application-pause"]) && self.value["instance"].is_u64()
    }

    /// The application, or the instance of it that the fault hit.
    fn application(&self) -> String {
        match self.value["instance"].as_u64() {
            Some(instance) => format!("instance {instance} of the application"),
            None => "the application".to_owned(),
        }
    }

    pub fn is_crash(&self) -> bool {
        self.has_any(&[FaultEffect::Kill, FaultEffect::PowerLoss]) && !self.is_of_service()
    }

    /// Whether it ends a broker's process.
    pub fn is_restart(&self) -> bool {
        self.is_crash() || self.has_any(&[FaultEffect::Shutdown]) && !self.is_of_service()
    }

    pub fn is_of_service(&self) -> bool {
        let mut targets = self.fault.window.targets.as_array().into_iter().flatten();
        targets.any(Json::is_string) && !self.fault.is_of_application()
    }

    /// Whether it hit a service on which the application depends, such as its database.
    pub(crate) fn is_of_applications_service(&self) -> bool {
        self.fault.is_of_application() && self.value["service"].is_string()
    }

    /// Whether it delayed, stopped or failed a broker's request to its object store.
    pub fn is_of_http(&self) -> bool {
        self.is(&["http"]) || aimed::is_at_http_point(self.value)
    }

    /// Whether it kept a follower from fetching from a leader. `None` stands for any broker.
    pub fn separates(&self, leader: Option<i64>, follower: Option<i64>) -> bool {
        let is = |wanted: Option<i64>, it: &Json| wanted.is_none_or(|id| *it == id);
        let joins = |a: &Json, b: &Json| is(leader, a) && is(follower, b);
        let mut links = self.value["links"].as_array().into_iter().flatten();
        let mut spared = self.value["spares"].as_array().into_iter().flatten();
        let is_cut = links.any(|it| joins(&it[0], &it[1]) || joins(&it[1], &it[0]));
        let is_hit = self
            .brokers()
            .iter()
            .any(|it| Some(*it) != leader && is(follower, &(*it).into()));
        is_cut && !self.is_only("controller") && !spared.any(|it| it == "replication")
            || is_hit && (self.is_restart() || self.has_any(&[FaultEffect::Pause]))
    }

    pub fn brokers(&self) -> Vec<i64> {
        brokers_of(self.fault)
    }

    fn is_slow_disk(&self) -> bool {
        self.fault.window.fault == "slow-disk"
    }

    /// The API whose requests it hit, if it is a request fault.
    pub fn api(&self) -> Option<String> {
        let wire = &self.value["wire"];
        let words = wire["request"].as_str().unwrap_or("produce").split('-');
        let api = String::from_iter(words.map(capitalised));
        wire["percent"].is_number().then(|| clip(&api, 40))
    }

    pub fn is_power_loss(&self) -> bool {
        self.has_any(&[FaultEffect::PowerLoss])
    }

    /// Whether it kept this broker's followers from fetching.
    pub(crate) fn cuts_replication_of(&self, broker: i64) -> bool {
        let links = self.value["links"].as_array().into_iter().flatten();
        let mut ends = links.filter_map(Json::as_array).flatten();
        ends.any(|it| it.as_i64() == Some(broker)) && !self.is_only("controller")
    }

    fn is_only(&self, listener: &str) -> bool {
        self.value["only"] == Json::from(vec![listener])
    }

    /// Whether it can make a leader lose its leadership.
    fn can_depose(&self) -> bool {
        use FaultEffect::{Move, PartialPartition, Partition, Pause};
        let spares_controller = self.is_only("replication")
            || self.value["spares"]
                .as_array()
                .is_some_and(|it| !it.is_empty());
        self.is_restart()
            || self.has_any(&[Pause, Move])
            || self.has_any(&[Partition, PartialPartition]) && !spares_controller
    }

    fn can_have_deposed(&self, scope: &Scope) -> bool {
        scope.change.is_some_and(|it| {
            let is_in_time = self.fault.asked <= it.new.first.seq;
            let hits_leader = self.can_depose() && self.brokers().contains(&it.old.broker);
            is_in_time && (hits_leader || self.fault.effects.is_only(FaultEffect::Election))
        })
    }

    /// Orders faults by how well they fit an incident. This decides only which are mentioned.
    /// `prime` is the one that deposed the leader, or interrupted the application.
    fn weight(&self, group: &Group, scope: &Scope, prime: Option<u32>) -> (u8, usize, u32) {
        let (fault, targets) = (self.fault, self.brokers());
        let is_later_crash = self.is_crash() && fault.healed >= Some(scope.from.seq);
        let is_of_sends = group.family() == Family::Rewrite
            || matches!(group.lead().kind, Kind::SequenceRefused | Kind::Duplicate);
        let role = match scope.change {
            Some(it) if fault.asked > it.new.first.seq => 0,
            Some(it) if self.is_power_loss() && targets.contains(&it.new.broker) => 4,
            _ if prime == Some(fault.asked) => 3,
            Some(it) if self.cuts_replication_of(it.new.broker) => 2,
            None if is_later_crash && group.family() == Family::Rewrite => 2,
            None if is_of_sends && self.api().is_some_and(|api| api == "Produce") => 2,
            _ => u8::from(scope.brokers.iter().any(|it| targets.contains(it))),
        };
        let members = group.members.iter().filter(|_| scope.change.is_none());
        let met = members.filter(|it| fault.asked <= it.to.seq && it.from.seq <= fault.end());
        (role, met.count(), fault.asked)
    }

    /// `fault 3 (network partition)`, or with its only target `fault 3 (kill, broker 2)`.
    pub fn name(&self, with_target: bool) -> String {
        let window = &self.fault.window;
        let target = match (self.api(), &self.brokers()[..]) {
            (Some(api), _) if with_target => format!(", {api}"),
            (None, [broker]) if with_target => format!(", broker {broker}"),
            _ => String::new(),
        };
        let (id, kind) = (clip(&window.id, 20), clip(&fault_name(&window.fault), 40));
        format!("fault {id} ({kind}{target})")
    }

    /// When it began.
    pub fn began(&self) -> Moment {
        let window = &self.fault.window;
        Moment {
            seq: self.fault.asked,
            time: window.asked.or(window.effective).unwrap_or(-1),
        }
    }

    /// `fault 3 (network partition) isolated broker 2, until 18.10 s.`
    pub fn sentence(&self) -> String {
        let until = self
            .fault
            .window
            .healed
            .map(|it| format!(", until {}", moment(it)));
        format!(
            "{} {}{}.",
            self.name(false),
            self.action(),
            until.unwrap_or_default()
        )
    }

    fn action(&self) -> String {
        let (kind, whom) = (self.fault.window.fault.as_str(), self.targets());
        if let Some(action) = aimed::action(kind, self.value, &whom) {
            return action;
        }
        match (kind, self.value["shape"].as_str()) {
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
            _ if is_of(kind, &["kill"]) => format!("killed {whom}"),
            ("application-kill", _) => format!("killed {}", self.application()),
            ("application-pause", _) => format!("paused {}", self.application()),
            ("application-stop", _) => format!("shut {} down", self.application()),
            ("client-crash", _) => format!("killed a {}", self.role_of_client()),
            ("zombie-client", _) => format!("paused a {}", self.role_of_client()),
            ("upgrade", _) if self.value["back"] == true => format!("downgraded {whom}"),
            ("upgrade", _) => format!("upgraded {whom}"),
            ("add-broker", _) => format!(
                "added broker {}",
                in_words(&self.value["measured"]["broker"])
            ),
            ("reassign", _) => {
                let [partition, from, to] =
                    ["partition", "from", "to"].map(|it| clip(&in_words(&self.value[it]), 60));
                format!("moved {partition} from brokers {from} to {to}")
            }
            ("pause", _) => format!("paused {whom}"),
            ("stop", _) => format!("shut {whom} down gracefully"),
            _ => self.requests().unwrap_or_else(|| format!("hit {whom}")),
        }
    }

    /// A fault's number of a client wraps around, so it may not be the one in the history.
    fn role_of_client(&self) -> String {
        let role = self.value["client"]["role"].as_str();
        clip(role.unwrap_or("client"), 20)
    }

    fn links(&self) -> Option<String> {
        let links = self.value["links"].as_array().filter(|it| !it.is_empty())?;
        let link = |it: &Json| format!("{}→{}", in_words(&it[0]), in_words(&it[1]));
        let links = Vec::from_iter(links.iter().map(link)).join(", ");
        let listener = ["replication", "controller"]
            .into_iter()
            .find(|it| self.is_only(it));
        let which = listener.map(|it| format!("{it} ")).unwrap_or_default();
        Some(format!("cut the {which}links {}", clip(&links, 100)))
    }

    fn requests(&self) -> Option<String> {
        let (percent, api) = (&self.value["wire"]["percent"], self.api()?);
        Some(format!(
            "hit {percent} % of the {api} requests to {}",
            self.targets()
        ))
    }

    fn targets(&self) -> String {
        let numbers = Vec::from_iter(self.brokers().iter().map(i64::to_string));
        let named = in_words(&self.fault.window.targets);
        match &numbers[..] {
            [] if named.is_empty() => "the cluster".to_owned(),
            [] => clip(&named, 60),
            [one] => match self.value["role"].as_str() {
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
