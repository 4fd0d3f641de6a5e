//! The machine before and after runs: what it can do, and what killed runs left on it.

use std::path::{Path, PathBuf};

use super::threads::block_on;
use crate::exit::Exit;
use crate::runtime;
use crate::runtime::doctor::Health;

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
    match block_on(runtime::heal(&journal_dir(out), true)) {
        Ok(Ok(healed)) if json => {
            let (removed, alive) = (&healed.removed, &healed.alive);
            tell!(
                "{}",
                serde_json::json!({"removed": removed, "left-alone": alive})
            );
            Exit::Valid
        }
        Ok(Ok(healed)) => {
            for line in &healed.removed {
                tell!("removed {line}");
            }
            for line in &healed.alive {
                tell!("left alone: {line}");
            }
            if healed.removed.is_empty() {
                tell!("nothing was left behind");
            }
            Exit::Valid
        }
        Ok(Err(error)) => {
            say!("error: {error}");
            Exit::Infrastructure
        }
        Err(error) => {
            say!("error: {error:#}");
            Exit::Internal
        }
    }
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
