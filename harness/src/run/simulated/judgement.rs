//! The verdict on a simulated run: the checker's, and what only a simulation sees.

use anyhow::Context as _;
use checker::verdict::Conclusion;
use checker::{History, Options, Verdict};

use super::one::Simulated;
use crate::args::RunArgs;
use crate::clients::Breach;
use crate::run::verdict;

pub(super) fn is_bad(simulated: &Simulated, verdict: &Verdict) -> bool {
    !simulated.panics.is_empty()
        || !simulated.broken.is_empty()
        || !simulated.breaches.is_empty()
        || !matches!(verdict.verdict, Conclusion::Valid | Conclusion::Vacuous)
}

/// The checker's verdict on a seed's history.
///
/// # Errors
/// Where our own history cannot be read: a defect of ours.
pub fn judge(args: &RunArgs, simulated: &Simulated) -> anyhow::Result<Verdict> {
    judged(args, simulated).map(|(_, verdict)| verdict)
}

pub(super) fn judged(args: &RunArgs, simulated: &Simulated) -> anyhow::Result<(History, Verdict)> {
    let options = Options {
        profile: verdict::profile(args).to_owned(),
        recovery_limit: Some(args.recovery_limit),
        ..Options::default()
    };
    let history = checker::history::read::read_from(&simulated.history[..], "history")
        .context("our own history is bad")?;
    let mut verdict = checker::check(&history, &options)?;
    let broken = simulated.panics.iter().chain(&simulated.broken);
    verdict.notes.extend(broken.cloned());
    if let Some(first) = simulated.panics.first().or(simulated.broken.first())
        && Conclusion::Infrastructure < verdict.verdict
    {
        verdict.verdict = Conclusion::Infrastructure;
        verdict.sentence = format!("Infrastructure: {first}");
    }
    convict(simulated, &mut verdict);
    Ok((history, verdict))
}

/// What no correct broker does, and no anomaly tells.
fn convict(simulated: &Simulated, verdict: &mut Verdict) {
    for Breach { name, what } in &simulated.breaches {
        verdict.notes.push(format!("{name}: {what}"));
    }
    if let Some(Breach { name, what }) = simulated.breaches.first()
        && Conclusion::Invalid < verdict.verdict
    {
        verdict.verdict = Conclusion::Invalid;
        verdict.sentence = format!("Invalid: {name}: {what}");
    }
}
