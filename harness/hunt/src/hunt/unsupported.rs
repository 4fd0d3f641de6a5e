//! Recognises a run that could not test a drawn setting or fault, because the cluster lacks it.

use checker_verdict::Conclusion;
use harness_base::flag::Settings;
use harness_options::flags::{COMPACTION, COMPRESSION, TOPIC_CONFIG};
use harness_run::Summary;
use nemesis_core::FaultKind;
use nemesis_core::executor::ExecutedFault;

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

    let all = Vec::from_iter(drawn.get(&TOPIC_CONFIG).into_iter().map(|(name, _)| name));
    let named = Vec::from_iter(all.iter().filter(|name| words.contains(&name.as_str())));
    let exclusion = |name: &String| Exclusion::of_values(&TOPIC_CONFIG, name);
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
