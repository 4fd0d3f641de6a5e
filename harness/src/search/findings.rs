//! Groups the failures of a hunt, so that each defect is stored and shrunk about once.

use std::collections::BTreeSet;
use std::path::PathBuf;

use checker_report::glossary;
use checker_verdict::Conclusion;
use checker_verdict::Verdict;
use harness_search::Plan;
use nemesis_core::FaultKind;
use serde::Serialize;

use super::files::ShrinkFile;

/// The anomalies for which a verdict blames the broker, the most severe first.
pub fn anomalies(verdict: &Verdict) -> Vec<String> {
    let blames = matches!(verdict.verdict, Conclusion::Invalid | Conclusion::Stalled);
    let mut names = Vec::from_iter(verdict.anomalies.keys().filter(|_| blames).cloned());
    names.sort_by_key(|name| glossary::severity(name));
    names
}

/// The published bugs of Apache Kafka that a verdict gives as likely causes, such as `15591`.
pub fn published_bugs(verdict: &Verdict) -> BTreeSet<u32> {
    let causes = verdict.incidents.iter().map(|it| &it.likely_cause);
    let number = |rest: &str| {
        rest.split(|c: char| !c.is_ascii_digit())
            .next()?
            .parse()
            .ok()
    };
    causes
        .flat_map(|it| it.split("KAFKA-").skip(1).filter_map(number))
        .collect()
}

/// Failures that probably have one cause.
#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Group {
    /// The anomalies of its first failure, the most severe first.
    pub anomalies: Vec<String>,
    /// The conformance cases that fail.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cases: Vec<String>,
    pub verdict: Conclusion,
    pub sentence: String,
    pub runs: u64,
    pub seed: u64,
    /// When it was found, in seconds since the hunt began.
    pub found_after_seconds: f64,
    pub folder: PathBuf,
    pub report: String,
    pub replay: String,
    pub shrunk: Option<ShrinkFile>,
    /// The fault kinds of the shrunk plan.
    pub faults: Vec<FaultKind>,
    /// Those of the plan that found it.
    #[serde(skip)]
    pub drawn: Vec<FaultKind>,
    /// See [`published_bugs`].
    #[serde(skip)]
    pub published: BTreeSet<u32>,
}

impl Group {
    /// The fewest fault kinds that are known to describe it, and that its first failure had.
    pub fn known_kinds(&self) -> &[FaultKind] {
        let needs_none = self.shrunk.iter().any(|it| it.faults.is_empty());
        let were_drawn = self.faults.iter().all(|kind| self.drawn.contains(kind));
        match were_drawn && (needs_none || !self.faults.is_empty()) {
            true => &self.faults,
            false => &self.drawn,
        }
    }

    /// Whether a failure belongs to it: it shows nothing worse, and has the sorts of faults that
    /// the shrunk plan needs. A published bug must not hide another with the same anomaly.
    pub fn covers(&self, anomalies: &[String], published: &BTreeSet<u32>, plan: &Plan) -> bool {
        let sorts = |kinds: &[FaultKind]| BTreeSet::from_iter(kinds.iter().flat_map(sorts));
        self.cases.is_empty()
            && self.published == *published
            && anomalies
                .first()
                .is_some_and(|it| self.anomalies.contains(it))
            && sorts(&self.faults).is_subset(&sorts(&plan.kinds()))
    }
}

/// Faults of one sort can stand in for each other.
fn sorts(kind: &FaultKind) -> &'static [&'static str] {
    match kind {
        _ if kind.is_power_loss() => &["outage", "disk"],
        _ if kind.is_of_disks() => &["disk"],
        _ if kind.is_of_the_wire() => &["request"],
        _ if kind.is_of_clients() => &["client"],
        // Nearly any of the others can cause an election or make a follower lag.
        _ => &["outage"],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn causes(texts: &[&str]) -> BTreeSet<u32> {
        let history = checker_history::script::script("0 ok send x=1@0");
        let mut verdict = checker_verdict::check(&history, &Default::default()).unwrap();
        for text in texts {
            let mut incident = checker_verdict::Incident::default();
            incident.likely_cause = (*text).to_owned();
            verdict.incidents.push(incident);
        }
        published_bugs(&verdict)
    }

    #[test]
    fn a_published_bug_does_not_hide_another_with_its_anomaly() {
        let known = causes(&["It was overtaken (KAFKA-15591).", "A replica was behind."]);
        assert_eq!(known, [15591].into());
        let group = Group {
            anomalies: vec!["vanished".to_owned()],
            cases: Vec::new(),
            verdict: Conclusion::Invalid,
            sentence: String::new(),
            runs: 1,
            seed: 1,
            found_after_seconds: 0.0,
            folder: PathBuf::new(),
            report: String::new(),
            replay: String::new(),
            shrunk: None,
            faults: Vec::new(),
            drawn: Vec::new(),
            published: known.clone(),
        };
        let covers = |published| group.covers(&group.anomalies, &published, &Plan::default());
        assert!(covers(known));
        assert!(!covers(causes(&["A replica was behind."])));
        assert!(!covers(causes(&["It came late (KAFKA-17754)."])));
    }
}
