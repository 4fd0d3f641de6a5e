//! An incident while it is being told. Finishing it adds the faults and the headline.

use std::collections::BTreeMap;

use checker_analysis::Kind;
use checker_base::text::{capitalised, clip};
use checker_history::{History, KeyId, Moment};

use super::faults::{self, Scope, Suspect};
use super::groups::Group;
use super::{Incident, Sources, Step};
use crate::Blame;
use crate::phrase::grouped;

/// The verdict's word makes it 20.
const HEADLINE_WORDS: usize = 19;

/// A step that comes after all others, and has no time.
pub(super) const OUTCOME: Moment = Moment {
    seq: u32::MAX,
    time: -1,
};

type Cause = Box<dyn FnOnce(&[Suspect]) -> String>;

pub(super) struct Draft {
    /// What happened, as a clause: the best wording first, and then ever shorter ones.
    pub what: Vec<String>,
    pub steps: Vec<(Moment, String)>,
    pub scope: Scope,
    pub offsets: Option<(i64, i64)>,
    /// Derives the likely cause from the faults around it.
    pub cause: Cause,
}

impl Draft {
    pub fn finish(mut self, sources: &Sources, group: &Group) -> Incident {
        let restart = faults::restart(sources).filter(|_| self.scope.follows_restart);
        let suspects = match restart {
            Some(_) => Vec::new(),
            None => faults::around(sources, group, &self.scope),
        };
        let mut steps = Vec::from_iter(suspects.iter().map(|it| (it.began(), it.sentence())));
        steps.extend(restart.map(|at| (at, "All brokers were restarted.".to_owned())));
        steps.append(&mut self.steps);
        steps.sort_by_key(|(at, _)| at.seq);
        let time = |at: Moment| (at.time >= 0).then_some(at.time);
        let step = |(at, says): (Moment, String)| Step {
            time: time(at),
            says: capitalised(&says),
        };
        let (keys, lead) = (sources.facts.history.keys(), group.lead().kind);
        Incident {
            headline: self.headline(suspects.first(), !sources.faults.is_empty()),
            story: steps.into_iter().map(step).collect(),
            likely_cause: (self.cause)(&suspects) + of_cleaner(sources, group),
            key: group.key.map(|key| keys.name(key).to_owned()),
            offsets: self.offsets,
            from: time(self.scope.from),
            to: time(self.scope.to),
            brokers: self.scope.brokers,
            faults: Vec::from_iter(suspects.iter().map(|it| it.fault.window.id.clone())),
            findings: first_findings(group),
            blame: (lead.is_of_application()).then(|| Blame::of(lead, sources.findings)),
        }
    }

    fn headline(&self, suspect: Option<&Suspect>, has_faults: bool) -> String {
        let when = |with_target| match suspect {
            Some(it) if it.is_in_effect && self.scope.change.is_none() => {
                format!(" during {}", it.name(with_target))
            }
            Some(it) => format!(" after {}", it.name(with_target)),
            None if self.scope.follows_restart => " after the restart of all brokers".to_owned(),
            None if has_faults => ", with no fault in effect".to_owned(),
            None => String::new(),
        };
        let endings = [when(true), when(false)];
        let wordings = self.what.iter().flat_map(|what| {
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
}

/// What a cleaner can have to do with an incident in a compacted log.
fn of_cleaner(sources: &Sources, group: &Group) -> &'static str {
    let (lead, is_set) = (group.lead(), |name| !group.lead().details[name].is_null());
    match lead.kind {
        _ if !sources.facts.compaction().is_judged() => "",
        Kind::G1a | Kind::TornTransaction | Kind::HangingTransaction => {
            " Or compaction removed a transaction marker before every replica had it, or before \
             its data."
        }
        Kind::ResurrectedKey => "",
        _ if is_set("tombstone") => " Or the cleaner removed a tombstone before it had expired.",
        _ if is_set("failed-successor") => {
            " Or the cleaner let a write that was not committed replace the key's latest value."
        }
        _ if is_set("record-key") => " Or the cleaner removed the latest value of a key.",
        _ => "",
    }
}

fn first_findings(group: &Group) -> Vec<String> {
    let (mut first, lead) = (BTreeMap::new(), group.lead().kind);
    for member in &group.members {
        let kind = member.kind;
        let order = (kind != lead, kind);
        if let Some(number) = member.number {
            first.entry(order).or_insert(number);
        }
    }
    let names = first
        .iter()
        .map(|(order, number)| format!("{}/{number}", order.1.name()));
    names.collect()
}

/// `partition 3`, or with the whole key if that number is ambiguous.
pub(super) fn partition(history: &History, key: KeyId) -> String {
    let keys = history.keys();
    let number = |key| keys.name(key).rsplit_once('-')?.1.parse::<u32>().ok();
    let is_unique = |it: &u32| keys.iter().filter(|key| number(*key) == Some(*it)).count() == 1;
    match number(key).filter(is_unique) {
        Some(number) => format!("partition {number}"),
        None => format!("partition {}", clip(keys.name(key), 60)),
    }
}

/// `1 message`, or `1,200 messages`. Unlike the report's thin space, a comma makes no second word.
pub(super) fn plural(count: u64, one: &str, many: &str) -> String {
    format!("{} {}", grouped(count), if count == 1 { one } else { many })
}

/// `offset 3`, or `offsets 3 to 7`.
pub(super) fn range((low, high): (i64, i64)) -> String {
    if low == high {
        format!("offset {low}")
    } else {
        format!("offsets {low} to {high}")
    }
}
