//! A check sees only the history, so it cannot know which incidents a hunt has accepted. The
//! stored verdict does.

use std::path::Path;

use checker_verdict::Incident;
use serde::Deserialize;

use crate::stored;

#[derive(Deserialize)]
struct StoredVerdict {
    incidents: Vec<Incident>,
}

/// Gives each accepted incident its reason, and puts it after the others.
pub(crate) fn mark(incidents: &mut [Incident], dir: &Path) {
    let Ok(Some(StoredVerdict { incidents: stored })) =
        stored::json(&dir.join(stored::VERDICT_FILE))
    else {
        return;
    };
    for incident in incidents.iter_mut().filter(|one| one.accepted.is_none()) {
        let same = stored.iter().find(|one| one.findings == incident.findings);
        incident.accepted = same.and_then(|one| one.accepted.clone());
        incident.known_bug = same.and_then(|one| one.known_bug.clone());
    }
    incidents.sort_by_key(|incident| incident.accepted.is_some());
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_accepted_incident_gets_its_reason_and_comes_last() {
        let folder = tempfile::tempdir().unwrap();
        let stored = json!({"incidents": [{"findings": ["vanished/1"], "accepted": "filed"}]});
        std::fs::write(folder.path().join("verdict.json"), stored.to_string()).unwrap();
        let checked = json!([{"findings": ["vanished/1"]}, {"findings": ["vanished/7"]}]);
        let mut incidents: Vec<Incident> = serde_json::from_value(checked).unwrap();
        mark(&mut incidents, folder.path());
        assert_eq!(incidents[0].findings, ["vanished/7"]);
        assert_eq!(incidents[1].accepted.as_deref(), Some("filed"));
    }
}
