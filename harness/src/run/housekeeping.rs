//! The machine before and after runs: what it can do, and what killed runs left on it.

use std::path::{Path, PathBuf};

use super::threads::block_on;
use crate::exit::Exit;
use crate::runtime;
use crate::runtime::doctor::Health;
use crate::secure::claim;

/// Where the journals of faults are.
pub(crate) fn journal_dir(out: &Path) -> PathBuf {
    out.join(".journal")
}

/// Takes back what killed harnesses left.
pub(super) fn heal_others(out: &Path) -> anyhow::Result<()> {
    let healed = block_on(runtime::heal(&journal_dir(out), false))??;
    for line in &healed.removed {
        say!("left by a killed run, removed: {line}");
    }
    Ok(())
}

/// `harness heal`.
#[must_use]
pub fn heal(out: &Path, json: bool) -> Exit {
    let (healed, left) = match block_on(heal_all(&journal_dir(out))) {
        Ok(Ok(done)) => done,
        Ok(Err(error)) => {
            say!("error: {error}");
            return Exit::Infrastructure;
        }
        Err(error) => {
            say!("error: {error:#}");
            return Exit::Internal;
        }
    };
    let (removed, alive) = (&healed.removed, &healed.alive);
    if json {
        tell!(
            "{}",
            serde_json::json!({"removed": removed, "left-alone": alive})
        );
    } else {
        removed.iter().for_each(|line| tell!("removed {line}"));
        alive.iter().for_each(|line| tell!("left alone: {line}"));
        if removed.is_empty() && left.is_empty() {
            tell!("nothing was left behind");
        }
    }
    left.iter().for_each(|line| say!("error: {line}"));
    if left.is_empty() {
        Exit::Valid
    } else {
        Exit::Infrastructure
    }
}

/// What was healed, and what is left on somebody else's cluster. Topics are tried twice: healing
/// stops brokers that were started for the run, and starts those that it had killed.
async fn heal_all(dir: &Path) -> Result<(runtime::Healed, Vec<String>), runtime::RuntimeError> {
    let (before, _) = claim::heal(dir).await;
    let mut healed = runtime::heal(dir, true).await?;
    let (after, left) = claim::heal(dir).await;
    healed.removed.extend(before.into_iter().chain(after));
    Ok((healed, left))
}

/// `harness doctor`: exit 0 where a run is possible.
#[must_use]
pub fn doctor(json: bool) -> Exit {
    let findings = match block_on(runtime::doctor::examine()) {
        Ok(findings) => findings,
        Err(error) => {
            say!("error: {error:#}");
            return Exit::Internal;
        }
    };
    let word = |health| match health {
        Health::Good => "good",
        Health::Missing => "missing",
        Health::Needed => "needed",
    };
    if json {
        let list: Vec<_> = findings
            .iter()
            .map(|finding| {
                serde_json::json!({
                    "what": finding.what,
                    "health": word(finding.health),
                    "detail": finding.detail,
                    "for": finding.for_what,
                })
            })
            .collect();
        tell!("{}", serde_json::json!(list));
    } else {
        for finding in &findings {
            let (what, for_what) = (finding.what, finding.for_what);
            tell!(
                "{:8} {what:12} {} (for {for_what})",
                word(finding.health),
                finding.detail
            );
        }
    }
    if findings
        .iter()
        .any(|finding| finding.health == Health::Needed)
    {
        return Exit::Infrastructure;
    }
    Exit::Valid
}
