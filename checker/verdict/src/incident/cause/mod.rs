//! The likely cause of an incident: the first of [`rules`] whose [`conditions`] the history shows.
//!
//! Naming none is better than naming a wrong one. So a rule has as its conditions all that its
//! sentence presupposes, and where the history fits several causes, it says how to tell them apart.
//!
//! The likely cause is only a caption. The rules that are *invariants* are also tested each by
//! itself, and those that hold are evidence in the incident's fingerprint.

mod conditions;
pub(super) mod listing;
mod rules;

use checker_analysis::Kind;
use checker_analysis::timeline::Fault;
use checker_analysis::timeline::Leaders;
use checker_base::text::moment;
use checker_history::fault_effects::FaultEffect;
use checker_history::{History, Moment, Op, OpId};

use super::Sources;
use super::draft::Draft;
use super::groups::{Group, Member};
use super::inspected::Inspected;
use super::records::{Polls, Rewrite};
use crate::blame::Grounds;

/// The rule of an incident that is blamed on the client library under test.
pub(super) const CLIENT_LIBRARY: &str = "client-library";
/// That of an incident to which no rule applies.
pub(super) const NO_RULE: &str = "no-rule";

/// A fact about an incident.
struct Condition {
    name: &'static str,
    /// `{old}` and `{new}` are the two leaders.
    says: &'static str,
    test: fn(&Circumstances) -> bool,
}

impl Condition {
    const fn new(name: &'static str, says: &'static str, test: fn(&Circumstances) -> bool) -> Self {
        Self { name, says, test }
    }

    fn holds(&self, circumstances: &Circumstances) -> bool {
        (self.test)(circumstances)
    }
}

struct Rule {
    name: &'static str,
    /// The types of the leading finding to which it applies.
    kinds: &'static [Kind],
    conditions: &'static [Condition],
    /// Evidence that contradicts it.
    unless: &'static [Condition],
    /// It gives the likely cause without these, but as an invariant it needs them.
    distinctions: &'static [Condition],
    says: &'static str,
    /// Whether it names one cause, or else candidates.
    decides: bool,
    is_invariant: bool,
    /// The published bug of Apache Kafka that it describes.
    ticket: Option<&'static str>,
}

fn all_rules() -> impl Iterator<Item = &'static Rule> {
    let tables = rules::OF_SYMPTOMS.into_iter().chain(rules::SUPERSEDING);
    tables.flatten()
}

/// The fields of an [`Incident`](super::Incident) that concern its cause.
#[derive(Default)]
pub(super) struct Diagnosis {
    /// The names of those that were broken.
    pub invariants: Vec<&'static str>,
    /// The name of the rule that applied.
    pub rule: Option<&'static str>,
    /// The names of its conditions.
    pub conditions: Vec<&'static str>,
    pub likely: String,
    pub ticket: Option<String>,
    pub preconditions: Vec<String>,
    pub undecided: String,
    pub superseded: String,
}

impl Diagnosis {
    /// The name of its rule, if that names one cause.
    pub fn cause(&self) -> Option<&'static str> {
        self.rule.filter(|_| !self.likely.is_empty())
    }
}

/// All that conditions can look at.
pub(super) struct Circumstances<'a> {
    pub sources: &'a Sources<'a>,
    pub history: &'a History,
    pub group: &'a Group,
    pub lead: &'a Member,
    pub draft: &'a Draft,
    /// Those of the leading finding's message.
    pub polls: &'a Polls,
    pub grounds: Option<Grounds>,
    pub inspected: &'a Inspected<'a>,
    /// The time in which a change of the coordinator counts.
    pub span_of_coordinator: (Moment, Moment),
    /// When it began. A stall may have begun long before it showed.
    pub began: Moment,
}

impl<'a> Circumstances<'a> {
    pub(crate) fn diagnose(&self) -> Diagnosis {
        // The rules for an application would blame it alone.
        if let Some(grounds) = self.grounds.filter(|grounds| grounds.implicates_brokers()) {
            let undecided = grounds.sentence().trim().to_owned();
            return Diagnosis {
                undecided,
                ..Diagnosis::default()
            };
        }

        let is_broken = |rule: &&Rule| {
            rule.is_invariant && self.applies(rule) && self.shows_all(rule.distinctions)
        };
        let broken = all_rules().filter(is_broken);
        Diagnosis {
            invariants: broken.map(|rule| rule.name).collect(),
            ..self.caption()
        }
    }

    fn shows_all(&self, conditions: &[Condition]) -> bool {
        conditions.iter().all(|condition| condition.holds(self))
    }

    fn applies(&self, rule: &Rule) -> bool {
        rule.kinds.contains(&self.lead.kind)
            && self.shows_all(rule.conditions)
            && !rule.unless.iter().any(|condition| condition.holds(self))
    }

    fn caption(&self) -> Diagnosis {
        let of_symptoms = self.diagnose_by(rules::OF_SYMPTOMS.into_iter().flatten());
        let superseding = self.diagnose_by(rules::SUPERSEDING.into_iter().flatten());
        // The conditions of a published bug have their own evidence, such as a delayed request.
        if superseding.likely.is_empty() || of_symptoms.ticket.is_some() {
            return of_symptoms;
        }
        Diagnosis {
            superseded: of_symptoms.likely + &of_symptoms.undecided,
            ..superseding
        }
    }

    fn diagnose_by(&self, mut rules: impl Iterator<Item = &'static Rule>) -> Diagnosis {
        let filled = |text: &str| match self.leaders() {
            Some((old, new)) => text
                .replace("{old}", &old.to_string())
                .replace("{new}", &new.to_string()),
            None => text.to_owned(),
        };
        let mut diagnosis = Diagnosis::default();
        let Some(rule) = rules.find(|rule| self.applies(rule)) else {
            diagnosis.undecided = self.where_to_look();
            return diagnosis;
        };
        diagnosis.rule = Some(rule.name);
        let distinctions = rule.distinctions.iter().filter(|one| one.holds(self));
        let conditions = rule.conditions.iter().chain(distinctions);
        diagnosis.conditions = conditions.clone().map(|one| one.name).collect();
        if rule.decides {
            diagnosis.likely = filled(rule.says);
            diagnosis.ticket = rule.ticket.map(str::to_owned);
            diagnosis.preconditions = conditions.map(|one| filled(one.says)).collect();
        } else {
            diagnosis.undecided = filled(rule.says);
        }
        diagnosis
    }

    fn where_to_look(&self) -> String {
        let scope = &self.draft.scope;
        let when = match self.began.time {
            0.. => format!(" from {} on", moment(self.began.time)),
            _ => String::new(),
        };
        let logs = format!("Several defects look like this. See the brokers' logs{when}");
        match self.faults(0, scope.to.seq).next() {
            Some(_) => logs + "; `harness cause` tells which faults and settings it needs.",
            None if self.sources.timeline.faults.is_empty() => logs + ".",
            None => logs + "; it showed before any fault.",
        }
    }

    /// The old and the new leader.
    fn leaders(&self) -> Option<(i64, i64)> {
        self.draft
            .scope
            .change
            .map(|it| (it.old.broker, it.new.broker))
    }

    fn terms(&self) -> &'a Leaders {
        self.sources.leaders(self.group.key)
    }

    fn writer(&self) -> Option<&'a Op> {
        self.draft.writer.map(|it| self.history.op(it))
    }

    fn rewrite(&self, test: impl FnOnce(&Rewrite) -> bool) -> bool {
        self.draft.rewrite.as_ref().is_some_and(test)
    }

    /// When a client first learned that the records were committed.
    fn committed(&self) -> Moment {
        let displaced = self.draft.rewrite.iter().flat_map(|it| &it.displaced);
        let named = self
            .lead
            .ops
            .iter()
            .map(|it| self.history.op(*it).completed);
        let first = displaced.map(|it| it.1.first).min_by_key(|it| it.seq);
        first
            .or_else(|| named.min_by_key(|it| it.seq))
            .unwrap_or(self.lead.from)
    }

    /// The faults that were in effect at some time between two events.
    fn faults(&self, from: u32, to: u32) -> impl Iterator<Item = &'a Fault> + use<'a> {
        let faults = self.sources.timeline.effective_faults();
        faults.filter(move |fault| fault.began.seq <= to && fault.lasts_until(from))
    }

    fn faults_meanwhile(&self) -> impl Iterator<Item = &'a Fault> + use<'a> {
        self.faults(self.draft.scope.from.seq, self.draft.scope.to.seq)
    }

    /// The faults that kept a broker from fetching at some time between two events. A restart is
    /// healed when the process starts, but lasts until the broker responds.
    fn absences(&self, broker: i64, from: u32, to: u32) -> impl Iterator<Item = &'a Fault> {
        self.faults(0, to).filter(move |it| {
            // A broker whose disk has failed stores nothing, and may need a restart.
            let has_failed_disk = it.has_any(&[FaultEffect::DiskFailure]);
            let healed = (it.healed).filter(|_| !it.is_restart() && !has_failed_disk);
            healed.map_or(it.end(), |healed| healed.seq) >= from
                && (has_failed_disk || it.separates(None, Some(broker)))
                && it.brokers().contains(&broker)
        })
    }

    fn faults_of_writer(&self) -> impl Iterator<Item = &'a Fault> {
        let writer = self.writer().into_iter();
        writer.flat_map(|it| self.faults(it.invoked.seq, it.completed.seq))
    }

    /// The faults of the records' broker that were in effect between their commit and the proof.
    fn later_faults_of_leader(&self) -> impl Iterator<Item = &'a Fault> + use<'a> {
        let (from, to) = (self.committed().seq, self.draft.scope.to.seq);
        let leader = self
            .leaders()
            .map(|it| it.1)
            .or(self.terms().at(to).map(|it| it.broker));
        let faults = self.faults(from, to);
        faults.filter(move |it| leader.is_none_or(|id| it.brokers().contains(&id)))
    }

    fn completed(&self, op: Option<&OpId>) -> Option<u32> {
        op.map(|it| self.history.op(*it).completed.seq)
    }

    fn in_run(&self, kind: Kind) -> bool {
        self.sources.findings.get(kind).is_some()
    }

    fn in_incident(&self, kind: Kind) -> bool {
        self.group.of_kind(kind).next().is_some()
    }

    fn setting(&self, name: &str) -> &serde_json::Value {
        self.history
            .config
            .get(name)
            .unwrap_or(&serde_json::Value::Null)
    }
}
