//! Checks a history that does not fit into memory in parts: the file is read once for each subset
//! of its keys.
//!
//! A part is a history of its own: the operations on its keys, and all operations without a key. So
//! per-key analyses give the same result as on the whole history, and every finding is real.
//! Anomalies that span keys of two parts are not searched for, so such a history is never valid:
//! the verdict is `unknown`, and names the memory bound.

use std::collections::BTreeMap;
use std::path::Path;

use checker_analysis::Kind;
use checker_analysis::definition::Tag;
use checker_analysis::models;
use checker_base::text::capitalised;
use checker_base::{CheckError, Model, Options};
use checker_history::History;
use checker_history::read::read_part;
use checker_history::select::{self, Selection};
use rustc_hash::FxHashSet;
use serde_json::{Map, Value as Json};

use crate::messages::MISSING_LISTED;
use crate::phrase::{grouped, phrase};
use crate::{Conclusion, Criterion, Verdict, check, expired_limits};

/// Anomalies that can only be decided on the whole history.
const WHOLE_HISTORY_ONLY: [Kind; 1] = [Kind::EmptyTransactionGraph];

/// The share of the bound that a part fills, leaving room for keys larger than estimated.
const FILLED: f64 = 0.85;

/// One part, loaded into memory.
pub(crate) struct Part {
    pub history: History,
    pub selection: Selection,
}

/// The combined result of the parts checked so far.
struct Sum {
    verdict: Option<Verdict>,
    parts: usize,
    keys: usize,
    too_large: Vec<String>,
    /// Keys that could not be read again.
    unread: Vec<String>,
}

/// Checks the first part, which is already loaded, then loads and checks the others.
pub(crate) fn check_rest(
    first: Part,
    again: Option<&Path>,
    options: &Options,
    bound: usize,
) -> Result<Verdict, CheckError> {
    let mut sum = Sum {
        verdict: None,
        parts: 0,
        keys: first.history.keys().len(),
        too_large: Vec::new(),
        unread: Vec::new(),
    };
    let mut left = first.selection.left(&first.history);
    let mut per_record = sum.take(first, options)?;
    while !left.is_empty() {
        let Some(path) = again else {
            sum.unread = left.into_iter().map(|(name, _)| name).collect();
            break;
        };
        let wanted = fitting(&left, bound, per_record);
        left.retain(|(name, _)| !wanted.contains(name));
        let selection = Selection::new(bound, Some(wanted));
        let (history, selection) = read_part(path, selection)?;
        left.extend(selection.left(&history));
        let part = Part { history, selection };
        per_record = sum.take(part, options)?.or(per_record);
    }
    Ok(sum.conclude(options, bound))
}

/// The next keys that fit into the bound, at least one.
fn fitting(left: &[(String, u64)], bound: usize, per_record: Option<f64>) -> FxHashSet<String> {
    // The size of a record is unknown until a part has held one.
    let room = per_record.map_or(0.0, |bytes| bound as f64 * FILLED / bytes);
    let mut taken = 0;
    let mut names = FxHashSet::default();
    for (name, records) in left {
        taken += records;
        if names.is_empty() || taken as f64 <= room {
            names.insert(name.clone());
        }
    }
    names
}

impl Sum {
    /// Checks one part, and returns the memory used per record, in bytes.
    fn take(&mut self, part: Part, options: &Options) -> Result<Option<f64>, CheckError> {
        let Part {
            history,
            mut selection,
        } = part;
        self.too_large.append(&mut selection.too_large);
        let records = selection.kept_weight();
        let per_record = select::bytes(&history) as f64 / records as f64;
        if records == 0 && self.verdict.is_some() {
            return Ok(None);
        }
        let mut verdict = check(&history, options)?;
        let known = Kind::tagged(Tag::Keyless).filter(|_| self.parts > 0);
        for kind in known.chain(WHOLE_HISTORY_ONLY) {
            verdict.anomalies.remove(kind.name());
            verdict.allowed.remove(kind.name());
            verdict.totals.remove(kind.name());
            verdict.allowed_totals.remove(kind.name());
            verdict.clauses.remove(kind.name());
        }
        verdict
            .incidents
            .retain(|it| it.key.is_some() || self.parts == 0);
        self.parts += 1;
        match &mut self.verdict {
            None => self.verdict = Some(verdict),
            Some(sum) => add(sum, verdict, options),
        }
        Ok((records > 0).then_some(per_record))
    }

    fn conclude(self, options: &Options, bound: usize) -> Verdict {
        let mut verdict = self
            .verdict
            .expect("the first part is taken whatever it holds");
        let unmet = verdict.criteria.iter().any(|criterion| !criterion.met);
        verdict.verdict = match verdict.verdict {
            Conclusion::Vacuous | Conclusion::Unknown | Conclusion::Valid if unmet => {
                Conclusion::Vacuous
            }
            Conclusion::Vacuous | Conclusion::Valid => Conclusion::Unknown,
            other => other,
        };
        let gib = bound as f64 / (1u64 << 30) as f64;
        let mut caveat = format!(
            "the history does not fit into {gib:.2} GiB of memory (--memory): its {} keys were \
             checked in {} parts, so anomalies that span parts were not checked: {}",
            self.keys,
            self.parts,
            spanning(options.model)
        );
        for (names, why) in [
            (self.too_large, "does not fit by itself"),
            (
                self.unread,
                "was dropped, and there is no file to reread it from",
            ),
        ] {
            if let Some(first) = names.first() {
                let more = match names.len() - 1 {
                    0 => String::new(),
                    more => format!(" (and {more} more)"),
                };
                caveat += &format!("; key {first}{more} was not checked: it {why}");
            }
        }
        if options.model == Model::ListAppend {
            let kinds = verdict.totals.keys().filter_map(|name| Kind::named(name));
            let (weakest, stronger) = models::ruled_out(kinds.map(Kind::name));
            // Cycles that span parts were not searched for.
            verdict.standing.clear();
            verdict.not = weakest.into_iter().map(str::to_owned).collect();
            verdict.also_not = stronger.into_iter().map(str::to_owned).collect();
        }
        verdict.sentence = sentence(&verdict, options.model, &caveat);
        let messages = verdict.messages.filter(|it| it.acknowledged > 0);
        if let Some(messages) = messages.filter(|_| verdict.verdict != Conclusion::Infrastructure) {
            verdict.sentence += &format!(" {}.", capitalised(&messages.clause()));
        }
        match verdict.verdict {
            Conclusion::Stalled => expired_limits::append_sentence(&mut verdict),
            _ => verdict.expired_limits.clear(),
        }
        verdict.notes.push(format!("{}.", capitalised(&caveat)));
        verdict
    }
}

/// Describes the anomalies that checking keys separately can miss.
fn spanning(model: Model) -> &'static str {
    match model {
        Model::Kafka => {
            "cycles (G0, G1c and their variants), transactions torn across such keys, and evidence \
             from another key about an indeterminate transaction or a fenced producer"
        }
        Model::ListAppend => {
            "cycles (G0, G1c, G-single, G-nonadjacent, G2 and their variants) through such keys"
        }
    }
}

/// Describes the forbidden findings, by type.
fn found(verdict: &Verdict, model: Model) -> Vec<String> {
    let total = |kind: Kind| verdict.totals.get(kind.name()).copied().unwrap_or(1);
    let found = verdict.anomalies.keys();
    let mut found: Vec<Kind> = found.filter_map(|name| Kind::named(name)).collect();
    found.sort();
    if model == Model::ListAppend {
        let counted = found
            .iter()
            .map(|&kind| (grouped(total(kind)), kind.name()));
        return counted.map(|(n, name)| format!("{n} {name}")).collect();
    }
    let (losses, others): (Vec<Kind>, Vec<Kind>) =
        found.into_iter().partition(|kind| kind.is(Tag::Loss));
    // One message may count as lost under several of these types.
    let lost = losses.iter().map(|&kind| total(kind)).max();
    let least = if losses.len() > 1 { "at least " } else { "" };
    let lost = lost.map(|lost| format!("{least}{}", phrase(Kind::LostWrite, lost)));
    let others = others.into_iter().map(|kind| phrase(kind, total(kind)));
    lost.into_iter().chain(others).collect()
}

fn sentence(verdict: &Verdict, model: Model, caveat: &str) -> String {
    let found = found(verdict, model);
    match verdict.verdict {
        Conclusion::Invalid => format!("Invalid: {}; {caveat}.", found.join(", ")),
        Conclusion::Stalled => format!(
            "Stalled: nothing is proven lost, but {}; {caveat}.",
            found.join(", ")
        ),
        Conclusion::Infrastructure => verdict.sentence.clone(),
        Conclusion::Vacuous => {
            format!("Vacuous: the run did not exercise what it was meant to; {caveat}.")
        }
        Conclusion::Unknown | Conclusion::Valid => {
            format!("Unknown: nothing wrong was found, but {caveat}.")
        }
    }
}

/// Merges a part's verdict into that of the earlier parts.
fn add(sum: &mut Verdict, part: Verdict, options: &Options) {
    let own_total = |name: &String| (name.clone(), part.allowed_total(name));
    let allowed_in_part: BTreeMap<_, _> = part.allowed.keys().map(own_total).collect();
    if part.verdict < sum.verdict {
        sum.verdict = part.verdict;
        sum.sentence = part.sentence;
    }
    for limit in part.expired_limits {
        if !sum.expired_limits.contains(&limit) {
            sum.expired_limits.push(limit);
        }
    }
    for mut incident in part.incidents {
        // Findings are numbered on from those of the earlier parts.
        for finding in &mut incident.findings {
            let (name, number) = finding.split_once('/').unwrap_or((finding, "1"));
            let earlier = sum.anomalies.get(name).and_then(Json::as_array);
            let number = number.parse().unwrap_or(1) + earlier.map_or(0, Vec::len);
            *finding = format!("{name}/{number}");
        }
        sum.incidents.push(incident);
    }
    sum.incidents.sort_by_key(|incident| {
        let first = incident
            .findings
            .first()
            .and_then(|it| it.split('/').next());
        first.and_then(Kind::named)
    });
    let allowed = |name: &String| {
        (
            name.clone(),
            sum.allowed_total(name) + allowed_in_part.get(name).unwrap_or(&0),
        )
    };
    let mut allowed_totals: BTreeMap<_, _> = sum
        .allowed
        .keys()
        .chain(part.allowed.keys())
        .map(allowed)
        .collect();
    add_types(&mut sum.anomalies, part.anomalies, options.limit);
    allowed_totals.retain(|name, _| sum.anomalies.contains_key(name));
    sum.allowed_totals = allowed_totals;
    add_types(&mut sum.allowed, part.allowed, options.limit);
    for (name, total) in part.excused {
        *sum.excused.entry(name).or_insert(0) += total;
    }
    for (name, total) in part.totals {
        *sum.totals.entry(name).or_insert(0) += total;
    }
    sum.messages = sum.messages.zip(part.messages).map(|(a, b)| a.plus(b));
    sum.missing.extend(part.missing);
    sum.missing.truncate(MISSING_LISTED);
    sum.explained.extend(part.explained);
    // Every part has all errors.
    for errors in part.excused_errors {
        if !sum.excused_errors.contains(&errors) {
            sum.excused_errors.push(errors);
        }
    }
    // Every part counts all events, but only the messages of its own keys.
    let (counts, more) = (&mut sum.counts, &part.counts);
    counts.acknowledged += more.acknowledged;
    counts.polled += more.polled;
    counts.deleted += more.deleted;
    counts.lost += more.lost;
    counts.indeterminate += more.indeterminate;
    counts.leader_changes += more.leader_changes;
    counts.passes = counts.passes.min(more.passes);
    let lag = |verdict: &Verdict| verdict.worst_realtime_lag.as_ref().map(|lag| lag.lag);
    if part.worst_realtime_lag.as_ref().map(|lag| lag.lag) > lag(sum) {
        sum.worst_realtime_lag = part.worst_realtime_lag;
    }
    sum.clauses.extend(part.clauses);
    sum.permitted_by_protocol.extend(part.permitted_by_protocol);
    sum.not_checked
        .retain(|name, _| part.not_checked.contains_key(name));
    for cause in part.info_txn_causes {
        if !sum.info_txn_causes.contains(&cause) {
            sum.info_txn_causes.push(cause);
        }
    }
    add_criteria(&mut sum.criteria, part.criteria);
    let room = options.stories.saturating_sub(sum.stories.len());
    sum.stories.extend(part.stories.into_iter().take(room));
    let known = std::mem::take(&mut sum.notes);
    let fresh = part.notes.into_iter().filter(|note| !known.contains(note));
    let fresh: Vec<String> = fresh.collect();
    sum.notes = known.into_iter().chain(fresh).collect();
}

/// A criterion is met if any part meets it.
fn add_criteria(sum: &mut Vec<Criterion>, part: Vec<Criterion>) {
    for criterion in part {
        match sum.iter_mut().find(|known| known.name == criterion.name) {
            Some(known) if criterion.achieved > known.achieved => *known = criterion,
            Some(_) => {}
            None => sum.push(criterion),
        }
    }
}

fn add_types(sum: &mut Map<String, Json>, part: Map<String, Json>, limit: usize) {
    for (name, found) in part {
        match (sum.get_mut(&name), found) {
            (Some(Json::Array(known)), Json::Array(more)) => {
                let room = limit.saturating_sub(known.len());
                known.extend(more.into_iter().take(room));
            }
            (Some(Json::Object(known)), Json::Object(more)) => add_unseen(known, more),
            (Some(_), _) => {}
            (None, found) => {
                sum.insert(name, found);
            }
        }
    }
}

/// `unseen` is one object: counts and messages by key, at the time of the last operation.
fn add_unseen(known: &mut Map<String, Json>, more: Map<String, Json>) {
    for (field, value) in more {
        match (known.get_mut(&field), value) {
            (Some(Json::Object(of_keys)), Json::Object(more)) => of_keys.extend(more),
            (Some(time), value) if value.as_i64() > time.as_i64() => *time = value,
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests;
