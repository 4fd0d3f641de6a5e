//! Gives each draft its faults and its cause, and joins those of one event into one incident.

mod headline;

use super::meanwhile::Meanwhile;
use checker_analysis::timeline::Fault;
use std::collections::{BTreeMap, BTreeSet};

use checker_analysis::Kind;
use checker_base::text::{capitalised, clip};
use checker_history::{History, KeyId, Moment, Op, Outcome};

use super::actors::Client;
use super::cause::{Circumstances, Diagnosis};
use super::draft::{Draft, OUTCOME, What, partition, plural};
use super::faults::{self, Doubt, Suspects};
use super::groups::{Family, Group};
use super::inspected::{Inspected, election};
use super::library::{self, Attribution};
use super::records::{Fate, Sightings};
use super::scope::Scope;
use super::stuck::Stuck;
use super::{
    Fingerprint, Incident, Place, Sources, Step, administration, effects, fetches, replicas,
};
use crate::blame::{Blame, Grounds};

/// The most further partitions that a story names.
const PARTITIONS_NAMED: usize = 5;

/// What one event did to one partition.
pub(super) struct Part<'a> {
    pub draft: Draft,
    pub group: &'a Group,
    /// The draft's scope with the coordinators. That of a stall is the time at which it began.
    pub scope: Scope,
    pub suspects: Vec<&'a Fault>,
    pub doubt: Option<Doubt>,
    meanwhile: Meanwhile<'a>,
    pub administration: Option<administration::Request>,
    pub inspected: Inspected<'a>,
    span_of_coordinator: (Moment, Moment),
    client: Client,
    client_log: Option<String>,
    stuck: Stuck,
    diagnosis: Diagnosis,
    pub blame: Option<Blame>,
}

impl Draft {
    pub fn examine<'a>(
        self,
        sources: &Sources<'a>,
        group: &'a Group,
        sightings: &Sightings,
    ) -> Part<'a> {
        let (history, lead) = (sources.facts.history, group.lead());
        let stuck = Stuck::of(sources, group);
        let key = group.key.or(stuck.key);
        let client = Client::of(history, group, self.writer);
        let inspected = Inspected::of(sources, group, &self, &client, key);

        let mut scope = self.scope.clone();
        // A transaction hangs from its end on, although it holds consumers back from its beginning.
        let onset = stuck.onset(sources);
        if let Some(onset) = onset.filter(|_| lead.kind != Kind::HangingTransaction) {
            (scope.from, scope.to) = onset;
        }
        let span_of_coordinator = self.span_of_coordinator(history, &scope);
        // A writer's coordinator has no part in a wrong high watermark, or in a loss from the log.
        let is_lost_from_log = self.rewrite.is_some() && !self.has_unserved();
        let is_party = group.family() != Family::Watermark && !is_lost_from_log;
        let coordinators = inspected.coordinators().filter(|_| is_party);
        for broker in coordinators.flat_map(|one| one.brokers(span_of_coordinator)) {
            if !scope.brokers.contains(&broker) {
                scope.brokers.push(broker);
            }
        }
        let mut meanwhile = Meanwhile::of(sources, key, &scope);
        // A transaction that its coordinator has aborted looks like records that were never stored.
        if is_party || self.fate() == Some(Fate::NeverPolled) {
            let coordinators = inspected.coordinators();
            let deposed = coordinators.flat_map(|one| one.deposed(span_of_coordinator));
            meanwhile.deposed_coordinators = deposed.collect();
        }
        let Suspects {
            all: suspects,
            doubt,
        } = match inspected.stopped_service() {
            Some(name) => Suspects {
                all: Vec::from_iter(faults::last_of_service(sources, name)),
                doubt: None,
            },
            None if scope.follows_restart => Suspects::default(),
            None => faults::around(sources, group, &scope, &meanwhile),
        };
        let grounds = || Grounds::of(lead.kind, lead.to.time, sources.facts, sources.findings);
        let grounds = lead.kind.is_of_application().then(grounds);
        let circumstances = Circumstances {
            sources,
            history,
            group,
            lead,
            draft: &self,
            polls: sightings.polls(group),
            grounds,
            inspected: &inspected,
            span_of_coordinator,
            began: stuck.since.unwrap_or(scope.from),
        };
        let diagnosis = circumstances.diagnose();
        let blame = grounds.map(Grounds::blame);
        let log = key.filter(|_| client.group.is_none());
        let may_blame_application = blame.is_some_and(|blame| blame != Blame::Broker);
        Part {
            administration: log.and_then(|key| administration::last_before(history, key, &scope)),
            client_log: may_blame_application.then(|| "application.log".to_owned()),
            diagnosis,
            draft: self,
            group,
            scope,
            suspects,
            doubt,
            meanwhile,
            inspected,
            span_of_coordinator,
            client,
            stuck,
            blame,
        }
    }

    /// A finding about a transaction may show long after it, when its coordinator matters no more.
    fn span_of_coordinator(&self, history: &History, scope: &Scope) -> (Moment, Moment) {
        let writer = self.writer.map(|writer| history.op(writer));
        let is_ended_transaction = |op: &&Op| op.transactional && op.outcome != Outcome::Open;
        match writer.filter(is_ended_transaction) {
            Some(op) => (op.invoked, op.completed),
            None => (scope.from, scope.to),
        }
    }
}

impl Part<'_> {
    /// Decides between the broker and a client library, if one is under test.
    pub fn attributed(mut self, sources: &Sources, attribution: Option<&Attribution>) -> Self {
        let Some(attribution) = attribution.filter(|_| self.blame.is_none()) else {
            return self;
        };
        let (blame, lead) = (attribution.blame(self.group), self.group.lead());
        self.diagnosis = library::diagnose(self.diagnosis, blame, lead, self.draft.fate());
        self.blame = Some(blame);
        if blame != Blame::Broker {
            let client = library::client_of(sources, lead, self.draft.writer);
            self.client_log = client.map(|name| format!("{}.log", clip(name, 40)));
        }
        self
    }

    /// The steps of its story, in no order.
    fn steps(&self, sources: &Sources) -> Vec<(Moment, String)> {
        let mut steps = Vec::from_iter(self.suspects.iter().map(|it| (it.began, it.sentence())));
        let restart = sources
            .timeline
            .final_restart
            .filter(|_| self.scope.spans_restart);
        let restarted = "All brokers were restarted, as at the end of every run.";
        steps.extend(restart.map(|at| (at, restarted.to_owned())));
        let request = self.administration.iter();
        steps.extend(request.map(|request| (request.sent, request.sentence.clone())));
        steps.extend(
            self.meanwhile
                .steps(self.draft.scope.change, &self.suspects),
        );
        steps.extend(
            self.inspected
                .coordinators()
                .flat_map(|one| one.steps(self.span_of_coordinator)),
        );
        if let Some(name) = self.inspected.stopped_service() {
            // It was found stopped only after the stall that it has caused.
            let at = self.suspects.first().map_or(OUTCOME, |fault| fault.began);
            let at = Moment { time: -1, ..at };
            let name = clip(name, 60);
            steps.push((
                at,
                format!("The supporting service {name} was not running at the end."),
            ));
        }
        steps.extend(self.draft.steps.iter().cloned());
        steps
    }

    /// The broker or service that has ended, by the name of its log.
    fn ended_process(&self) -> Option<String> {
        let lead = self.group.lead();
        let is_gone = matches!(lead.kind, Kind::BrokerExit | Kind::BrokerUnavailable);
        let broker = lead.finding.broker.filter(|_| is_gone);
        let service = self.inspected.stopped_service().map(str::to_owned);
        service.or(broker.map(|id| id.to_string()))
    }

    /// Whether it is about the records of a partition, and not about a group or an application.
    fn is_of_log(&self) -> bool {
        let lead = self.group.lead();
        lead.finding.group.is_none() && !lead.kind.is_of_application()
    }

    /// The fault that a headline may name.
    pub fn prime_fault(&self) -> Option<&Fault> {
        self.touching_fault().filter(|_| self.doubt.is_none())
    }

    /// The most suspect fault, if it has touched the incident's parties.
    pub fn touching_fault(&self) -> Option<&Fault> {
        let first = self.suspects.first().copied();
        first.filter(|fault| faults::has_touched(fault, self.group, &self.scope))
    }

    /// The restart, or the fault that fits best.
    pub fn event(&self) -> (bool, Option<u32>) {
        (
            self.draft.scope.follows_restart,
            self.suspects.first().map(|it| it.began.seq),
        )
    }

    fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(self.group.lead(), &self.diagnosis)
    }

    fn places(&self, sources: &Sources) -> Vec<Place> {
        let group = self.group;
        let key = group.key.or(self.stuck.key);
        let transactional_id = self.client.transactional_id.clone();
        let lead = Place::of_lead(sources.facts.history, key, group.lead(), transactional_id);
        let members = group.members.iter();
        let others = members.filter_map(|member| lead.beside(sources, group.key, member));
        others.chain([lead.clone()]).collect()
    }

    /// Whether the other part tells the same. Records are lost in single events, but a wrong
    /// response recurs whatever the faults.
    fn is_like(&self, other: &Part) -> bool {
        if self.group.lead().is_wrong_error() {
            return self.fingerprint() == other.fingerprint() && self.blame == other.blame;
        }
        let (own, theirs) = (&self.draft, &other.draft);
        let is_alike = match (&own.what, &theirs.what) {
            (What::Records { verb, .. }, What::Records { verb: other, .. }) => verb == other,
            (What::Findings { .. }, What::Findings { .. }) => {
                self.group.family() == other.group.family()
            }
            _ => false,
        };
        let recurs = self.group.family() != Family::Rewrite
            || matches!(own.fate(), Some(Fate::WrongOffset | Fate::NotServed));
        let is_one_event = self.event() == other.event() && self.group.key != other.group.key;
        // A known bug must not be blamed for what it does not explain.
        let names_same_bug = self.diagnosis.cause() == other.diagnosis.cause();
        is_alike
            && names_same_bug
            && self.blame == other.blame
            && self.group.key.and(other.group.key).is_some()
            && (is_one_event || recurs && self.diagnosis.likely == other.diagnosis.likely)
    }

    fn explains(&self, other: &Part) -> bool {
        let lead = other.group.lead();
        let of_offsets = effects::OF_WRONG_OFFSETS.contains(&lead.kind)
            && other.draft.fate() != Some(Fate::Gone);
        self.draft.fate() == Some(Fate::WrongOffset) && of_offsets
            || effects::explains(
                self.group.lead().kind,
                lead,
                self.group.key == other.group.key,
            )
    }
}

/// The parts of one incident.
struct Joined<'a> {
    /// The first has the story.
    alike: Vec<Part<'a>>,
    effects: Vec<Part<'a>>,
}

/// Joins the parts, which come in the order of their severity.
pub(super) fn join<'a>(sources: &Sources, parts: impl Iterator<Item = Part<'a>>) -> Vec<Incident> {
    let mut all: Vec<Joined> = Vec::new();
    for part in parts {
        if let Some(home) = all.iter_mut().find(|it| it.alike[0].is_like(&part)) {
            home.alike.push(part);
        } else if let Some(home) = all
            .iter_mut()
            .find(|it| it.alike.iter().any(|it| it.explains(&part)))
        {
            home.effects.push(part);
        } else {
            all.push(Joined {
                alike: vec![part],
                effects: Vec::new(),
            });
        }
    }
    all.iter()
        .take(Incident::MAX)
        .map(|it| it.finish(sources))
        .collect()
}

impl Joined<'_> {
    fn finish(&self, sources: &Sources) -> Incident {
        let index_of = |fault: &Fault| {
            let mut all = sources.timeline.faults.iter();
            all.position(|one| one.position == fault.position)
        };
        let (first, history) = (&self.alike[0], sources.facts.history);
        let Part {
            scope,
            suspects,
            stuck,
            inspected,
            ..
        } = first;
        let offsets = first.draft.offsets;
        let keys = self.alike.iter().filter_map(|it| it.group.key);
        let others = BTreeSet::from_iter(keys.filter(|it| Some(*it) != first.group.key));
        let mut steps = first.steps(sources);
        steps.extend(self.elsewhere(history, &others).map(|it| (OUTCOME, it)));
        steps.extend(self.rest_of_type(sources).map(|says| (OUTCOME, says)));
        steps.sort_by_key(|(at, _)| at.seq);
        let time = |at: Moment| (at.time >= 0).then_some(at.time);
        let step = |(at, says): (Moment, String)| Step {
            time: time(at),
            says: capitalised(&says),
        };
        let place = match others.len() {
            0 => first.group.key.map(|key| partition(history, key)),
            more => Some(format!("{} partitions", more + 1)),
        };
        let name = |key| history.keys().name(key).to_owned();
        let key = first.group.key.or(stuck.key);
        let first_offset = offsets.map(|(first, _)| first);
        let log = key.filter(|_| first.is_of_log());
        let replicas = log.map(|key| replicas::compare(sources.facts, key, first_offset));
        let replicas = replicas.unwrap_or_default();
        let fetches = log.map(|key| fetches::tell(history, key, first_offset));
        let elected = log.zip(scope.change.and_then(|change| change.new.epoch));
        let election = elected.and_then(|(key, epoch)| {
            election::tell(&sources.inspection.elections, &name(key), epoch)
        });
        let mut subjects = Vec::from_iter(key.map(name));
        let coordinator = inspected.coordinator.as_ref();
        subjects.extend(
            first
                .client
                .subjects(coordinator.map(|one| one.key.as_str())),
        );
        let coordinators = inspected.coordinators();
        let coordinators: Vec<_> = coordinators
            .map(|one| one.tell(history, first.span_of_coordinator))
            .collect();
        let reported = inspected.reported.as_ref().map(|it| it.tell(history));
        Incident {
            headline: headline::of(
                &self.alike,
                place.as_deref(),
                !sources.timeline.faults.is_empty(),
            ),
            story: steps.into_iter().map(step).collect(),
            likely_cause: first.diagnosis.likely.clone(),
            fetches: fetches.unwrap_or_default(),
            election: election.unwrap_or_default(),
            caveat: super::caveats::before(sources, first.draft.scope.to),
            ticket: first.diagnosis.ticket.clone(),
            preconditions: first.diagnosis.preconditions.clone(),
            undecided: first.diagnosis.undecided.clone(),
            superseded: first.diagnosis.superseded.clone(),
            fingerprint: Some(self.fingerprint()),
            known_bug: None,
            places: self.places(sources),
            accepted: None,
            key: first.group.key.map(name),
            other_keys: others.into_iter().map(name).collect(),
            offsets,
            from: time(scope.from),
            to: time(first.draft.scope.to),
            brokers: scope.brokers.clone(),
            faults: Vec::from_iter(suspects.iter().map(|it| it.id.clone())),
            prime_fault: first.prime_fault().and_then(index_of),
            findings: self.first_findings(),
            blame: first.blame,
            stuck: stuck.text(),
            stuck_since: stuck.since.and_then(time),
            replicas: replicas.text,
            replica_logs: replicas.replicas,
            first_difference: replicas.first_difference,
            coordinator: coordinators.join(" "),
            stored: inspected.stored.tell(history),
            reported: reported.unwrap_or_default(),
            producer_id: first.client.producer_id,
            ended_process: first.ended_process(),
            client_log: first.client_log.clone(),
            subjects,
            log_lines: Vec::new(),
            requests: Vec::new(),
        }
    }

    /// An invariant counts only if each part has broken it.
    fn fingerprint(&self) -> Fingerprint {
        let mut fingerprint = self.alike[0].fingerprint();
        for part in &self.alike {
            let broken = &part.diagnosis.invariants;
            let invariants = &mut fingerprint.invariants;
            invariants.retain(|name| broken.contains(&name.as_str()));
        }
        fingerprint
    }

    fn places(&self, sources: &Sources) -> Vec<Place> {
        let is_elsewhere = |effect: &&Part| {
            let mut own = self.alike.iter();
            own.all(|part| part.group.key != effect.group.key)
        };
        let parts = self
            .alike
            .iter()
            .chain(self.effects.iter().filter(is_elsewhere));
        Place::without_repetitions(parts.flat_map(|part| part.places(sources)).collect())
    }

    fn elsewhere(&self, history: &History, others: &BTreeSet<KeyId>) -> Option<String> {
        let keys = BTreeSet::from_iter(self.alike[1..].iter().filter_map(|it| it.group.key));
        let mut names = Vec::from_iter(
            keys.iter()
                .take(PARTITIONS_NAMED)
                .map(|it| partition(history, *it)),
        );
        names.extend((keys.len() > names.len()).then(|| "others".to_owned()));
        if names.len() > 1 {
            names
                .iter_mut()
                .for_each(|it| *it = it.replacen("partition ", "", 1));
            names[0].insert_str(0, "partitions ");
        }
        let count: u64 = self.alike[1..].iter().map(|it| it.draft.count).sum();
        let more = match self.alike[0].draft.what {
            What::Records { .. } => {
                format!("to {}", plural(count, "more message", "more messages"))
            }
            _ => "again".to_owned(),
        };
        let clients = self.alike.len() as u64 - 1;
        if self.alike[0].group.lead().is_wrong_error() && clients > 0 {
            let clients = plural(clients, "other client", "other clients");
            return Some(format!("The same happened to {clients}."));
        }
        match others.is_empty() {
            true => (!keys.is_empty()).then(|| format!("Later the same happened {more}.")),
            false => Some(format!(
                "The same happened {more}, on {}.",
                crate::phrase::joined(&names)
            )),
        }
    }

    /// Reconciles the count in its headline with that of the whole run.
    fn rest_of_type(&self, sources: &Sources) -> Option<String> {
        let first = Some(&self.alike[0])
            .filter(|part| part.draft.what == What::Findings { is_exact: true })?;
        let kind = first.group.lead().kind;
        let total = sources.findings.get(kind)?.total;
        let members = |part: &Part| part.group.of_kind(kind).count() as u64;
        let told = |part: &Part| match part.group.lead().kind == kind {
            true => part.draft.count,
            false => members(part),
        };
        let alike = self.alike.iter().map(told);
        let own: u64 = alike.chain(self.effects.iter().map(members)).sum();
        (own < total).then(|| {
            let rest = plural(total - own, "belongs", "belong");
            format!(
                "Of the run's {} findings of this type, {rest} to other events.",
                crate::phrase::grouped(total)
            )
        })
    }

    fn first_findings(&self) -> Vec<String> {
        let (mut first, lead) = (BTreeMap::new(), self.alike[0].group.lead());
        let members = self
            .alike
            .iter()
            .chain(&self.effects)
            .flat_map(|it| &it.group.members);
        for member in [lead].into_iter().chain(members) {
            if let Some(number) = member.number {
                first
                    .entry((member.kind != lead.kind, member.kind))
                    .or_insert(number);
            }
        }
        first
            .iter()
            .map(|((_, kind), number)| format!("{}/{number}", kind.name()))
            .collect()
    }
}
