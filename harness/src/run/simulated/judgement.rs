//! The checker's verdict on a simulated run.

use anyhow::Context as _;
use checker::verdict::Conclusion;
use checker::{History, Options, Verdict};

use super::one::Simulated;
use crate::args::RunArgs;

pub(super) fn is_bad(verdict: &Verdict) -> bool {
    !matches!(verdict.verdict, Conclusion::Valid | Conclusion::Vacuous)
}

/// The checker's verdict on a seed's history, which states the settings of the run itself.
///
/// # Errors
/// Where our own history cannot be read: a defect of ours.
pub fn judge(_args: &RunArgs, simulated: &Simulated) -> anyhow::Result<Verdict> {
    judged(simulated).map(|(_, verdict)| verdict)
}

pub(super) fn judged(simulated: &Simulated) -> anyhow::Result<(History, Verdict)> {
    let history = checker::history::read::read_from(&simulated.history[..], "history")
        .context("our own history is bad")?;
    let verdict = checker::check(&history, &Options::default())?;
    Ok((history, verdict))
}
