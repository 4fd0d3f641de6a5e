//! Incidents: the findings that stem from one event, told once.
//!
//! [`groups`] decides which findings of a partition belong together, and [`effects`] which of them
//! merely follow from others. [`rewrite`] tells of records that were lost or replaced,
//! [`application`] of a user's application, and [`other`] of everything else. [`cause`] names a
//! cause whose preconditions the history shows, and [`join`] joins the partitions that one event
//! hit, under one headline. [`meanwhile`], [`stuck`], [`replicas`], [`fetches`] and [`inspected`]
//! add evidence that needs no rule about causes. An incident adds no finding and changes no
//! verdict.

mod actors;
mod administration;
mod application;
mod cause;
mod caveats;
mod draft;
mod effects;
mod faults;
mod fetches;
mod fingerprint;
mod groups;
mod inspected;
mod join;
mod library;
mod meanwhile;
mod other;
mod place;
mod records;
mod replicas;
mod rewrite;
mod scope;
mod stuck;

use checker_analysis::facts::Facts;
use checker_analysis::timeline::{Leaders, Timeline};
use checker_analysis::{Evidence, Findings, Kind};
use checker_base::text::moment;
use checker_history::KeyId;
use checker_history::requests::Request;
use serde::{Deserialize, Serialize};
use std::sync::LazyLock;

use crate::Blame;
pub use cause::listing::Rule;
pub use fingerprint::{Exception, ExceptionReader, Fingerprint};
use groups::Family;
pub(crate) use inspected::Inspection;
pub use place::Place;
pub use replicas::Replica;

/// The most groups of findings that are told, before those of one event are joined.
const GROUPS_MAX: usize = 300;

/// The findings that stem from one event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct Incident {
    /// What happened, and during which fault. With the verdict's word it has at most 20 words.
    pub headline: String,
    /// What the history shows, in chronological order.
    pub story: Vec<Step>,
    /// An explanation whose preconditions the history shows, without proving it; or empty.
    pub likely_cause: String,
    /// The published bug of Apache Kafka that the likely cause describes, such as `KAFKA-15591`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ticket: Option<String>,
    /// The preconditions of the likely cause.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub preconditions: Vec<String>,
    /// Without a likely cause: the candidates, and what would tell them apart.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub undecided: String,
    /// What the symptoms alone suggest, if further evidence has led to another likely cause.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub superseded: String,
    /// The identity of its bug. The verdicts of older releases have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<Fingerprint>,
    /// The name and the description of the known bug whose evidence it has. A check knows none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub known_bug: Option<String>,
    /// Where its findings showed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub places: Vec<Place>,
    /// The user's reason, if it was accepted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub accepted: Option<String>,
    /// The partition of the story, if it concerns one.
    pub key: Option<String>,
    /// Further partitions on which the same happened.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub other_keys: Vec<String>,
    /// The first and the last offset that it concerns.
    pub offsets: Option<(i64, i64)>,
    /// When it began, in ns.
    pub from: Option<i64>,
    /// When it first showed, in ns.
    pub to: Option<i64>,
    /// The brokers that took part, such as the old and the new leader.
    pub brokers: Vec<i64>,
    /// The ids of the faults around it, the most suspect first.
    pub faults: Vec<String>,
    /// The fault that the headline names, if any, as an index into the verdict's faults: imported
    /// histories give their faults no ids, or use one again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prime_fault: Option<usize>,
    /// Its first finding of each type, as `checker explain` names it: `lost-write/3`.
    pub findings: Vec<String>,
    /// Whose failure it is, if a user's application or a client library is under test.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blame: Option<Blame>,
    /// If progress has ended: what is stuck, where, since when, and with which last response.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub stuck: String,
    /// When that progress ended, in ns.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stuck_since: Option<i64>,
    /// What the replicas of its partition held when they were compared.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub replicas: String,
    /// The same for each replica.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replica_logs: Vec<Replica>,
    /// The lowest offset at which those replicas differ.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_difference: Option<i64>,
    /// How far its followers' logs reached, according to those of their fetches that were seen.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub fetches: String,
    /// Where the leader epochs ended in each replica's log, just after its election.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub election: String,
    /// Who coordinated its group or transaction, and in what state the coordinator's partition was.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub coordinator: String,
    /// What the logs hold of its transaction, refused batch or offset commit.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub stored: String,
    /// What the brokers reported about a stall, before the final restart and after it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reported: String,
    /// The id of the producer that it concerns.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub producer_id: Option<i64>,
    /// The broker or the supporting service that has ended, by the name of its log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_process: Option<String>,
    /// The log of the client that may be to blame, as a file name in the run's folder.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_log: Option<String>,
    /// How an earlier fault differed from the real thing, or what one did that missed its target.
    /// The incident may depend on that.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub caveat: String,
    /// The names that a broker's log may have for it: its partition, group and transactional id.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub subjects: Vec<String>,
    /// Lines of the brokers' logs about those. A check sees no log, and so leaves this empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub log_lines: Vec<Step>,
    /// The requests that concern it. A check sees no request, and so leaves this empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub requests: Vec<Request>,
}

/// One sentence of an incident's story.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Step {
    /// In ns; `None` for the outcome, or if the history has no times.
    pub time: Option<i64>,
    /// The sentence.
    pub says: String,
}

impl Step {
    /// `time` is in ns.
    pub fn at(time: i64, says: String) -> Self {
        let time = Some(time);
        Self { time, says }
    }
}

impl Incident {
    /// The most incidents of a verdict. Its `anomalies` still list the findings of any others.
    pub const MAX: usize = 50;

    /// The story, its likely cause and its evidence, as lines of plain text.
    pub fn lines(&self) -> Vec<String> {
        self.lines_quoting(&[])
    }

    /// The same with the quotes from the logs, which are not meant for files that get published.
    pub fn lines_with_logs(&self) -> Vec<String> {
        self.lines_quoting(&self.log_lines)
    }

    fn lines_quoting(&self, log_lines: &[Step]) -> Vec<String> {
        let line = |step: &Step| {
            let time = step.time.map(moment).unwrap_or_default();
            format!("{time:>9}  {}", step.says)
        };
        let mut lines = Vec::from_iter(self.story.iter().map(line));
        lines.extend(
            self.cause()
                .iter()
                .map(|(label, text)| format!("{label}: {text}")),
        );
        if !self.requests.is_empty() {
            lines.push("Requests:".to_owned());
            let step = |request: &Request| Step::at(request.time, request.sentence());
            lines.extend(self.requests.iter().map(|request| line(&step(request))));
        }
        if !log_lines.is_empty() {
            lines.push(format!("{}:", self.heading_of_log_lines()));
            lines.extend(log_lines.iter().map(line));
        }
        if !self.findings.is_empty() {
            lines.push(format!("Evidence: {}", self.findings.join(", ")));
        }
        lines
    }

    /// The heading of the lines that are quoted from logs.
    pub fn heading_of_log_lines(&self) -> &'static str {
        match self.client_log {
            Some(_) => "From the logs",
            None => "From the brokers' logs",
        }
    }

    /// What is known about its cause, as labelled sentences.
    pub fn cause(&self) -> Vec<(&'static str, String)> {
        let fingerprint = self.fingerprint.as_ref().map(Fingerprint::with_caveat);
        let mut parts = vec![
            ("Stuck", self.stuck.clone()),
            ("Followers' fetches that were seen", self.fetches.clone()),
            ("Replicas after the election", self.election.clone()),
            ("Replicas at the end", self.replicas.clone()),
            ("Coordinator", self.coordinator.clone()),
            ("Stored", self.stored.clone()),
            ("Reported by the brokers", self.reported.clone()),
            ("Likely cause", self.likely_cause.clone()),
            ("Because", self.preconditions.join("; ") + "."),
            ("Cause not shown", self.undecided.clone()),
            (
                "The client's log",
                self.client_log.clone().unwrap_or_default(),
            ),
            ("Caveat", self.caveat.clone()),
            ("Fingerprint", fingerprint.unwrap_or_default()),
            ("Known bug", self.known_bug.clone().unwrap_or_default()),
            ("Accepted", self.accepted.clone().unwrap_or_default()),
        ];
        parts.retain(|(_, text)| text.len() > 1);
        parts
    }

    /// Whether a finding of this type is among its evidence.
    pub fn has(&self, anomaly: &str) -> bool {
        self.anomalies().any(|name| name == anomaly)
    }

    /// The types of the findings among its evidence, the leading one first.
    pub fn anomalies(&self) -> impl Iterator<Item = &str> {
        let findings = self.findings.iter();
        findings.filter_map(|finding| finding.split('/').next())
    }
}

/// What incidents are told from.
pub(crate) struct Sources<'a> {
    pub facts: &'a Facts<'a>,
    pub findings: &'a Findings<'a>,
    pub evidence: &'a Evidence,
    pub timeline: &'a Timeline,
    pub inspection: &'a Inspection,
}

impl<'a> Sources<'a> {
    /// Those of an incident's partition. Without one, there are none.
    fn leaders(&self, key: Option<KeyId>) -> &'a Leaders {
        static NONE: LazyLock<Leaders> = LazyLock::new(Leaders::default);
        key.map_or(&NONE, |key| self.timeline.leaders(key))
    }
}

/// Tells the incidents, the most severe first, and the earlier of two that are equally severe.
pub(crate) fn incidents(sources: &Sources) -> Vec<Incident> {
    let mut members = groups::members(sources);
    effects::mark(sources, &mut members);
    let mut groups = groups::of(sources, members);
    groups.truncate(GROUPS_MAX);
    let sightings = records::Sightings::collect(sources.facts, &groups);
    let attribution = library::Attribution::of(sources, &groups);
    let tell = |group| {
        let draft = match groups::Group::family(group) {
            Family::Rewrite => rewrite::tell(sources, group, &sightings),
            Family::Only(kind) if kind.is_of_application() => {
                Some(application::tell(sources, group))
            }
            Family::Only(Kind::ClientFailed | Kind::ClientStalled) => {
                Some(library::tell(sources, group))
            }
            Family::Watermark | Family::Only(_) => None,
        };
        let draft = draft.unwrap_or_else(|| other::tell(sources, group, &sightings));
        let part = draft.examine(sources, group, &sightings);
        part.attributed(sources, attribution.as_ref())
    };
    join::join(sources, groups.iter().map(tell))
}

#[cfg(test)]
mod dating_test;
#[cfg(test)]
mod tests;
