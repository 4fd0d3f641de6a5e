//! Verifies every witness and reason against the raw history before it is reported.
//!
//! The recheck does not use facts, logs, graphs or full reads. It takes a finding's details as they
//! will be printed, looks up the operations that they name, and verifies each claim. A witness that
//! fails is a bug in the checker and stops it: a wrong finding must fail loudly, and a silently
//! dropped one might have been right.

use checker_base::CheckError;
use checker_history::History;
use serde_json::Value as Json;

use crate::definition::{Anomaly, Recheck};
use crate::excuses::{Ruling, confirm};
use crate::findings::Findings;
use crate::lookup::{Listed, Lookup};

/// Rechecks every listed finding of a Kafka history, and the reasons for excused ones.
///
/// Returns [`CheckError::Witness`] for the first that does not hold.
pub fn kafka(history: &History, findings: &Findings) -> Result<(), CheckError> {
    all(history, findings, |anomaly| Some(anomaly.logs?.recheck))?;
    reasons(history, findings)
}

/// Confirms the reasons that were kept for each excuse.
fn reasons(history: &History, findings: &Findings) -> Result<(), CheckError> {
    for (_, kind, case) in findings.excused() {
        for (claim, ruling) in &case.examples {
            let Ruling::Excused(reason) = ruling else {
                continue;
            };
            confirm(history, claim, reason).map_err(|unmet| CheckError::Witness {
                anomaly: kind.name(),
                claim: unmet,
                detail: serde_json::json!(ruling.describe(history, claim.key)).to_string(),
            })?;
        }
    }
    Ok(())
}

/// Rechecks every listed finding of a list-append history. Fails like [`kafka`].
pub fn lists(history: &History, findings: &Findings) -> Result<(), CheckError> {
    all(history, findings, |anomaly| Some(anomaly.lists?.recheck))
}

fn all(
    history: &History,
    findings: &Findings,
    recheck_of: fn(&Anomaly) -> Option<Recheck>,
) -> Result<(), CheckError> {
    let mut listed = Vec::new();
    for (kind, found) in findings.forbidden().chain(findings.allowed()) {
        listed.extend(
            found
                .listed
                .iter()
                .map(|finding| (kind, Listed::from(finding))),
        );
    }
    let raw = Lookup::new(history, listed.iter().map(|(_, finding)| finding));
    for (kind, finding) in listed {
        let recheck = recheck_of(kind.definition());
        let recheck = recheck.unwrap_or(|_, _| Err("its type can be looked up"));
        recheck(&raw, &finding).map_err(|claim| CheckError::Witness {
            anomaly: kind.name(),
            claim,
            detail: Json::Object(finding.details).to_string(),
        })?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
