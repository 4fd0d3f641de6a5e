//! Recognises a run that could not test a drawn setting or fault, because the cluster lacks it.

use checker_verdict::Conclusion;
use harness_base::flag::Settings;
use harness_options::flags::{COMPACTION, COMPRESSION, MIN_INSYNC_REPLICAS, TOPIC_CONFIG};
use harness_run::{MIN_ISR, Summary};
use nemesis_core::executor::ExecutedFault;
use nemesis_core::{Capability, FaultKind};

use crate::Ran;
use crate::draw::Exclusion;

/// One hold may have met a follower that was down.
const HOLDS_IN_VAIN: usize = 2;

/// What not to draw again, and the reason.
pub(super) struct RefusedSettings {
    pub settings: Vec<Exclusion>,
    pub why: String,
}

/// The drawn settings that a run has shown to be unsupported.
pub(super) fn settings(ran: &Ran) -> Option<RefusedSettings> {
    let drawn = &ran.trial.plan.settings;
    let summary = &ran.outcome.summary;
    let refused = if let Some(brokers_error) = &summary.settings_refused {
        RefusedSettings {
            settings: blamed_topic_settings(drawn, brokers_error),
            why: brokers_error.clone(),
        }
    } else if let Some(codecs) = drawn.get(&COMPRESSION).filter(|_| summary.codec_refused) {
        // A broker that lacks only one codec lacks the newest.
        let suspect = match codecs.contains("zstd") {
            true => Exclusion::of_values(&COMPRESSION, "zstd"),
            false => Exclusion::of_flag(&COMPRESSION),
        };
        RefusedSettings {
            settings: vec![suspect],
            why: "UNSUPPORTED_COMPRESSION_TYPE".to_owned(),
        }
    } else if drawn.get(&COMPACTION) && cleans_too_slowly(ran) {
        let why =
            "nothing was cleaned within a run; a target file's [aging] can hasten the cleaner";
        RefusedSettings {
            settings: vec![Exclusion::of_flag(&COMPACTION)],
            why: why.to_owned(),
        }
    } else {
        return None;
    };
    Some(refused).filter(|refused| !refused.settings.is_empty())
}

/// The drawn topic settings that a broker's error names, or else the likeliest ones.
fn blamed_topic_settings(drawn: &Settings, brokers_error: &str) -> Vec<Exclusion> {
    let is_separator = |character: char| !character.is_alphanumeric() && character != '.';
    let words = brokers_error.split(is_separator);
    let words = Vec::from_iter(words.map(|word| word.trim_end_matches('.')));

    let mut all = Vec::from_iter(drawn.get(&TOPIC_CONFIG).into_iter().map(|(name, _)| name));
    all.extend(drawn.get(&MIN_INSYNC_REPLICAS).map(|_| MIN_ISR.to_owned()));
    let named = Vec::from_iter(all.iter().filter(|name| words.contains(&name.as_str())));
    let exclusion = |name: &String| match name == MIN_ISR {
        true => Exclusion::of_flag(&MIN_INSYNC_REPLICAS),
        false => Exclusion::of_values(&TOPIC_CONFIG, name),
    };
    if !named.is_empty() {
        named.into_iter().map(exclusion).collect()
    } else if drawn.get(&COMPACTION) {
        // It stands for further settings, so it is the first suspect.
        vec![Exclusion::of_flag(&COMPACTION)]
    } else {
        all.iter().map(exclusion).collect()
    }
}

fn cleans_too_slowly(ran: &Ran) -> bool {
    let verdict = &ran.outcome.verdict;
    let mut unmet = verdict.criteria.iter().filter(|criterion| !criterion.met);
    verdict.verdict == Conclusion::Vacuous
        && unmet.any(|criterion| criterion.name == COMPACTION.name)
        && ran.args.aging_settings().is_empty()
}

/// Why a run has shown that the cluster can never have faults of some kinds.
pub(super) fn faults(run: &Summary, is_wanted: impl Fn(FaultKind) -> bool) -> Option<&str> {
    let unsupported = executed(run, is_wanted).find(|fault| fault.unsupported)?;
    unsupported.skipped.as_deref()
}

/// Selects some kinds of faults.
type Kinds = fn(FaultKind) -> bool;

/// The reassignments or elections that a run has shown to be impossible, and why. An election
/// begins with a reassignment, but a reassignment can do without ElectLeaders.
pub(super) fn admin_faults(run: &Summary) -> Option<(Kinds, &str)> {
    let needs_reassignments: Kinds = |kind| kind.needs(Capability::Reassignments);
    let is_election: Kinds = |kind| kind == FaultKind::ElectLeaders;
    let only_reassigns = |kind| needs_reassignments(kind) && !is_election(kind);
    if let Some(why) = faults(run, only_reassigns) {
        return Some((needs_reassignments, why));
    }
    let why = faults(run, is_election)?;
    Some((is_election, why))
}

/// Why nothing can be held, if a run has waited in vain for requests that followers always send.
pub(super) fn holds(run: &Summary) -> Option<&str> {
    let is_of_fetch =
        |fault: &&ExecutedFault| fault.measured["about"]["request"] == "replica-fetch";
    let holds = executed(run, FaultKind::is_hold).filter(is_of_fetch);
    let reasons = Vec::from_iter(holds.filter_map(|fault| fault.skipped.as_deref()));
    reasons.get(HOLDS_IN_VAIN - 1).copied()
}

/// Whether a fault of some kinds took effect.
pub(super) fn had_effect(run: &Summary, is_wanted: impl Fn(FaultKind) -> bool) -> bool {
    executed(run, is_wanted).any(|fault| fault.effective_ms.is_some())
}

fn executed(
    run: &Summary,
    is_wanted: impl Fn(FaultKind) -> bool,
) -> impl Iterator<Item = &ExecutedFault> {
    let all = run.executed.iter().flatten();
    all.filter(move |executed| is_wanted(executed.fault.action.kind()))
}

#[cfg(test)]
mod tests {
    use nemesis_core::Fault;
    use serde_json::json;

    use super::*;

    /// The kinds that a hunt gives up after a fault of this kind has turned out to be unsupported.
    fn given_up_after(kind: FaultKind) -> Vec<FaultKind> {
        let mut record = json!(Fault::new(1, 0, 0, kind.draw_action(0, 3, 1)));
        record["targets"] = json!([]);
        record["skipped"] = json!("the broker lacks the API");
        record["unsupported"] = json!(true);
        record["measured"] = json!({});
        let run = Summary {
            executed: Some(vec![serde_json::from_value(record).unwrap()]),
            ..Summary::default()
        };
        let (is_given_up, _) = admin_faults(&run).unwrap();
        let kinds = FaultKind::every().filter(|kind| is_given_up(*kind));
        kinds.collect()
    }

    #[test]
    fn a_refused_minimum_of_in_sync_replicas_is_not_drawn_again() {
        let mut drawn = Settings::default();
        drawn.set(&MIN_INSYNC_REPLICAS, 1);
        let minimum = [Exclusion::of_flag(&MIN_INSYNC_REPLICAS)];
        assert_eq!(blamed_topic_settings(&drawn, "INVALID_CONFIG"), minimum);
        drawn.set(&TOPIC_CONFIG, ("segment.ms".to_owned(), "1".to_owned()));
        let error = "unknown config: min.insync.replicas.";
        assert_eq!(blamed_topic_settings(&drawn, error), minimum);
    }

    #[test]
    fn a_cluster_without_elections_keeps_its_reassignments() {
        use FaultKind::{ElectLeaders, Reassign};
        assert_eq!(given_up_after(ElectLeaders), [ElectLeaders]);
        let without_reassignments = given_up_after(Reassign);
        assert!(without_reassignments.contains(&Reassign));
        assert!(without_reassignments.contains(&ElectLeaders));
    }
}
