//! Gives each draft its faults and its cause, and joins those of one event under one headline.

use std::collections::{BTreeMap, BTreeSet};

use checker_base::text::capitalised;
use checker_history::{History, KeyId, Moment};

use super::cause::{Circumstances, Diagnosis};
use super::draft::{Draft, OUTCOME, What, partition, plural};
use super::faults::{self, Suspect};
use super::groups::{Family, Group};
use super::library::{self, Attribution};
use super::records::{Fate, Sightings};
use super::stuck::Stuck;
use super::{Incident, Sources, Step, actors, effects, fetches, other, replicas};
use crate::blame::{Blame, Grounds};

/// The most further partitions that a story names.
const PARTITIONS_NAMED: usize = 5;
/// The verdict's word makes it 20.
const HEADLINE_WORDS: usize = 19;

/// What one event did to one partition.
pub(super) struct Part<'a> {
    draft: Draft,
    group: &'a Group,
    suspects: Vec<Suspect<'a>>,
    diagnosis: Diagnosis,
    blame: Option<Blame>,
}

impl Draft {
    pub fn examine<'a>(
        self,
        sources: &Sources<'a>,
        group: &'a Group,
        sightings: &Sightings,
    ) -> Part<'a> {
        let suspects = match self.scope.follows_restart {
            true => Vec::new(),
            false => faults::around(sources, group, &self.scope),
        };
        let lead = group.lead();
        let grounds = || Grounds::of(lead.kind, lead.to.time, sources.facts, sources.findings);
        let grounds = lead.kind.is_of_application().then(grounds);
        let circumstances = Circumstances {
            sources,
            history: sources.facts.history,
            group,
            lead,
            draft: &self,
            polls: sightings.polls(group),
            grounds,
        };
        Part {
            diagnosis: circumstances.diagnose(),
            draft: self,
            group,
            suspects,
            blame: grounds.map(Grounds::blame),
        }
    }
}

impl Part<'_> {
    /// Decides between the broker and a client library, if one is under test.
    pub fn attributed(mut self, attribution: Option<&Attribution>) -> Self {
        if let Some(attribution) = attribution.filter(|_| self.blame.is_none()) {
            let blame = attribution.blame(self.group);
            self.diagnosis = library::diagnose(self.diagnosis, blame, self.group.lead());
            self.blame = Some(blame);
        }
        self
    }

    /// Whether it is about the records of a partition, and not about a group or an application.
    fn is_of_log(&self) -> bool {
        let lead = self.group.lead();
        lead.details["group"].is_null() && !lead.kind.is_of_application()
    }

    /// The restart, or the fault that fits best.
    fn event(&self) -> (bool, Option<u32>) {
        (
            self.draft.scope.follows_restart,
            self.suspects.first().map(|it| it.fault.asked),
        )
    }

    /// Whether the other part tells the same. Records are lost in single events, but a wrong
    /// response recurs whatever the faults.
    fn is_like(&self, other: &Part) -> bool {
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
        // A published bug must not be blamed for what it does not explain.
        let names_same_bug = self.diagnosis.ticket == other.diagnosis.ticket;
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
        let (first, history) = (&self.alike[0], sources.facts.history);
        let (Draft { scope, offsets, .. }, suspects) = (&first.draft, &first.suspects);
        let keys = self.alike.iter().filter_map(|it| it.group.key);
        let others = BTreeSet::from_iter(keys.filter(|it| Some(*it) != first.group.key));
        let mut steps = Vec::from_iter(suspects.iter().map(|it| (it.began(), it.sentence())));
        let restart = faults::restart(sources).filter(|_| scope.spans_restart);
        steps.extend(restart.map(|at| {
            (
                at,
                "All brokers were restarted, as at the end of every run.".to_owned(),
            )
        }));
        steps.extend(first.draft.steps.iter().cloned());
        steps.extend(self.elsewhere(history, &others).map(|it| (OUTCOME, it)));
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
        let stuck = Stuck::of(sources, first.group);
        let key = first.group.key.or(stuck.key);
        let first_offset = offsets.map(|(first, _)| first);
        let log = key.filter(|_| first.is_of_log());
        let replicas = log.map(|key| replicas::tell(sources.facts, key, first_offset));
        let fetches = log.map(|key| fetches::tell(history, key, first_offset));
        let mut subjects = Vec::from_iter(key.map(name));
        subjects.extend(actors::names(history, first.group, first.draft.writer));
        Incident {
            headline: self.headline(place.as_deref(), !sources.faults.is_empty()),
            story: steps.into_iter().map(step).collect(),
            likely_cause: first.diagnosis.likely.clone(),
            fetches: fetches.unwrap_or_default(),
            caveat: super::caveats::before(sources, scope.to),
            ticket: first.diagnosis.ticket.clone(),
            preconditions: first.diagnosis.preconditions.clone(),
            undecided: first.diagnosis.undecided.clone(),
            key: first.group.key.map(name),
            other_keys: others.into_iter().map(name).collect(),
            offsets: *offsets,
            from: time(scope.from),
            to: time(scope.to),
            brokers: scope.brokers.clone(),
            faults: Vec::from_iter(suspects.iter().map(|it| it.fault.window.id.clone())),
            findings: self.first_findings(),
            blame: first.blame,
            stuck: stuck.text(),
            stuck_since: stuck.since.and_then(time),
            replicas: replicas.unwrap_or_default(),
            subjects,
            log_lines: Vec::new(),
        }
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
        match others.is_empty() {
            true => (!keys.is_empty()).then(|| format!("Later the same happened {more}.")),
            false => Some(format!(
                "The same happened {more}, on {}.",
                crate::phrase::joined(&names)
            )),
        }
    }

    fn what(&self, place: Option<&str>) -> Vec<String> {
        let first = &self.alike[0];
        let count = self.alike.iter().map(|it| it.draft.count).sum();
        let is_same = self
            .alike
            .iter()
            .all(|it| it.draft.what == first.draft.what);
        let wordings = match first.draft.what {
            What::Records { noun, verb } => {
                let noun = if is_same { noun } else { "message" };
                let records = plural(count, noun, &format!("{noun}s"));
                let (place, were) = (
                    place.unwrap_or_default(),
                    if count == 1 { "was" } else { "were" },
                );
                vec![
                    format!("{records} of {place} {were} {verb}"),
                    format!("{records} {were} {verb}"),
                ]
            }
            What::Findings { is_exact } => {
                other::what(first.group.lead(), (is_exact, count), place)
            }
            What::Worded(ref wordings) => return wordings.clone(),
        };
        if first.blame != Some(Blame::Library) {
            return wordings;
        }
        let blamed = |wording| format!("in the client library, {wording}");
        wordings.into_iter().map(blamed).collect()
    }

    fn headline(&self, place: Option<&str>, has_faults: bool) -> String {
        let Part {
            draft, suspects, ..
        } = &self.alike[0];
        let is_one_event = self
            .alike
            .iter()
            .all(|it| it.event() == self.alike[0].event());
        let first = if is_one_event { "" } else { ", first" };
        let when = |with_target| match suspects.first() {
            Some(it) if it.is_in_effect && draft.scope.change.is_none() => {
                format!("{first} during {}", it.name(with_target))
            }
            Some(it) => format!("{first} after {}", it.name(with_target)),
            None if draft.scope.follows_restart => {
                format!("{first} after the restart of all brokers")
            }
            None if has_faults && is_one_event => ", with no fault in effect".to_owned(),
            None if has_faults => ", first with no fault in effect".to_owned(),
            None => String::new(),
        };
        let endings = [when(true), when(false)];
        let wordings = self.what(place).into_iter().flat_map(|what| {
            let endings = endings.iter();
            endings.map(move |when| format!("{what}{when}."))
        });
        let mut words = Vec::new();
        for wording in wordings {
            words = wording.split_whitespace().map(str::to_owned).collect();
            if words.len() <= HEADLINE_WORDS {
                return words.join(" ");
            }
        }
        words.truncate(HEADLINE_WORDS);
        words.join(" ") + "…"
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
