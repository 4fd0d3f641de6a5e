//! Every witness is checked a second time, against the raw history, before it is reported.
//!
//! This knows nothing of facts, logs, graphs or passes: it takes a finding's detail as it will be
//! printed, looks up the operations that it names, and reads off them what the detail claims. A
//! witness that fails is a fault of the checker, and stops it: a wrong finding must be loud, and
//! one that is quietly dropped might have been right.

use checker_base::CheckError;
use checker_history::History;
use serde_json::Value as Json;

use crate::definition::{Anomaly, Recheck};
use crate::findings::Findings;
use crate::lookup::Lookup;

/// Checks every listed finding of a Kafka history.
///
/// [`CheckError::Witness`] for the first that does not hold.
pub fn kafka(history: &History, findings: &Findings) -> Result<(), CheckError> {
    all(history, findings, |anomaly| Some(anomaly.logs?.recheck))
}

/// Checks every listed finding of a list-append history.
///
/// As [`kafka`].
pub fn lists(history: &History, findings: &Findings) -> Result<(), CheckError> {
    all(history, findings, |anomaly| Some(anomaly.lists?.recheck))
}

fn all(
    history: &History,
    findings: &Findings,
    recheck_of: fn(&Anomaly) -> Option<Recheck>,
) -> Result<(), CheckError> {
    let raw = Lookup::new(history, findings);
    for (kind, found) in findings.forbidden().chain(findings.allowed()) {
        let recheck = recheck_of(kind.definition());
        let recheck = recheck.unwrap_or(|_, _| Err("its type can be looked up"));
        for finding in &found.listed {
            recheck(&raw, finding).map_err(|claim| CheckError::Witness {
                anomaly: kind.name(),
                claim,
                detail: Json::Object(finding.details.clone()).to_string(),
            })?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
