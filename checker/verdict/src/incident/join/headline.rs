//! The headline of an incident: what happened, and after which event, in few words.

use crate::incident::faults::Doubt;
use checker_base::text::clip;

use super::Part;
use crate::blame::Blame;
use crate::incident::draft::{What, plural};
use crate::incident::other;

/// The verdict's word makes it 20.
const WORDS_MAX: usize = 19;

/// `alike` are the parts that tell the same, and `place` names their partitions.
pub(super) fn of(alike: &[Part], place: Option<&str>, has_faults: bool) -> String {
    let endings = [true, false].map(|with_target| when(alike, has_faults, with_target));
    let wordings = what(alike, place).into_iter().flat_map(|what| {
        let endings = endings.iter();
        endings.map(move |when| format!("{what}{when}."))
    });
    let mut words = Vec::new();
    for wording in wordings {
        words = wording.split_whitespace().map(str::to_owned).collect();
        if words.len() <= WORDS_MAX {
            return words.join(" ");
        }
    }
    words.truncate(WORDS_MAX);
    words.join(" ") + "…"
}

/// The best wording, and then ever shorter ones.
fn what(alike: &[Part], place: Option<&str>) -> Vec<String> {
    let first = &alike[0];
    let count = alike.iter().map(|part| part.draft.count).sum();
    let is_same = alike.iter().all(|part| part.draft.what == first.draft.what);
    let wordings = match first.draft.what {
        What::Records { noun, verb } => {
            let noun = if is_same { noun } else { "message" };
            let records = plural(count, noun, &format!("{noun}s"));
            let place = place.unwrap_or_default();
            let were = if count == 1 { "was" } else { "were" };
            vec![
                format!("{records} of {place} {were} {verb}"),
                format!("{records} {were} {verb}"),
            ]
        }
        What::Findings { is_exact } => other::what(first.group.lead(), (is_exact, count), place),
        What::Worded(ref wordings) => return wordings.clone(),
    };
    let beginning = match first.inspected.stopped_service() {
        Some(name) => format!("{} was not running, and ", clip(name, 40)),
        None if first.blame == Some(Blame::Library) => "in the client library, ".to_owned(),
        None => return wordings,
    };
    let continued = |wording| format!("{beginning}{wording}");
    wordings.into_iter().map(continued).collect()
}

fn when(alike: &[Part], has_faults: bool, with_target: bool) -> String {
    let part = &alike[0];
    let is_one_event = alike.iter().all(|other| other.event() == part.event());
    let first = if is_one_event { "" } else { ", first" };
    let suspect = part.suspects.first();
    match part.doubt.filter(|_| part.touching_fault().is_some()) {
        Some(Doubt::Restarts(count)) => {
            return format!("{first} after {count} restarts of brokers");
        }
        Some(Doubt::Election) => return format!("{first} after a leader change"),
        Some(Doubt::Tie) => return format!("{first} amid several faults"),
        None => {}
    }
    let shown = part.scope.to.seq.max(part.draft.scope.to.seq);
    match (part.prime_fault(), &part.administration) {
        (Some(fault), _) if fault.lasts_until(shown) && part.scope.change.is_none() => {
            format!("{first} during {}", fault.name(with_target))
        }
        (Some(fault), _) => format!("{first} after {}", fault.name(with_target)),
        (None, _) if part.scope.follows_restart => {
            format!("{first} after the restart of all brokers")
        }
        (None, Some(request)) => format!("{first} after {}", request.name),
        (None, None) if !has_faults => String::new(),
        (None, None) => {
            let first = if is_one_event { "" } else { "first " };
            match suspect.is_some_and(|suspect| suspect.lasts_until(part.scope.to.seq)) {
                true => format!(", {first}with faults only on other brokers"),
                false => format!(", {first}with no fault in effect"),
            }
        }
    }
}
