//! Recognises a run that could not test a drawn setting, because the cluster lacks it.

use checker_verdict::Conclusion;
use harness_base::flag::Definition;

use crate::options::flags::{COMPACTION, COMPRESSION, TOPIC_CONFIG};
use crate::search::executor::Ran;

/// What not to draw again, as flags with a part of their values, and the reason.
pub(super) type Refusal = (Vec<(&'static str, String)>, String);

pub(super) fn of(ran: &Ran) -> Option<Refusal> {
    let (drawn, summary, verdict) = (
        &ran.trial.plan.settings,
        &ran.outcome.summary,
        &ran.outcome.verdict,
    );
    let entry = |flag: &Definition, part: &str| (flag.name, part.to_owned());
    let compaction = drawn.get(&COMPACTION).then(|| entry(&COMPACTION, ""));
    let is_uncleaned = verdict
        .criteria
        .iter()
        .any(|it| it.name == COMPACTION.name && !it.met);
    let (settings, why) = if let Some(why) = &summary.settings_refused {
        let mut names = Vec::from_iter(drawn.get(&TOPIC_CONFIG).into_iter().map(|it| it.0));
        let words = why.split(|it: char| !it.is_alphanumeric() && it != '.');
        let is_named = |name: &String| words.clone().any(|it| it.trim_end_matches('.') == name);
        let names_one = names.iter().any(is_named);
        // `--compaction` stands for further settings, so it is the first suspect.
        names.retain(|it| is_named(it) || !names_one && compaction.is_none());
        let names = names.iter().map(|it| entry(&TOPIC_CONFIG, it));
        (
            names.chain(compaction.filter(|_| !names_one)).collect(),
            why.as_str(),
        )
    } else if let Some(codecs) = drawn.get(&COMPRESSION).filter(|_| summary.codec_refused) {
        let part = if codecs.contains("zstd") { "zstd" } else { "" };
        (
            vec![entry(&COMPRESSION, part)],
            "UNSUPPORTED_COMPRESSION_TYPE",
        )
    } else if is_uncleaned
        && verdict.verdict == Conclusion::Vacuous
        && ran.args.aging_settings().is_empty()
    {
        (
            Vec::from_iter(compaction),
            "nothing was cleaned within a run; a target file's [aging] can hasten the cleaner",
        )
    } else {
        return None;
    };
    (!settings.is_empty()).then(|| (settings, why.to_owned()))
}

/// Why a run has shown that no service can have HTTP faults.
pub(super) fn of_http(ran: &Ran) -> Option<String> {
    let executed = ran.outcome.summary.executed.iter().flatten();
    let mut reasons = executed.filter_map(|it| it.skipped.as_ref());
    reasons.next().cloned()
}

/// Why a run has shown that this cluster accepts no reassignment.
pub(super) fn of_reassignments(ran: &Ran) -> Option<&str> {
    let codes = [
        "AUTHORIZATION_FAILED",
        "POLICY_VIOLATION",
        "does not support API",
    ];
    let executed = ran.outcome.summary.executed.iter().flatten();
    let moves = executed.filter(|it| it.fault.action.kind() == nemesis_core::FaultKind::Reassign);
    let mut reasons = moves.filter_map(|it| it.skipped.as_deref());
    reasons.find(|why| codes.iter().any(|code| why.contains(code)))
}
