//! The verdict: the findings of a check, their conclusion, and its wording.

use std::collections::BTreeMap;

use checker_verdict as product;
pub use checker_verdict::{
    Blame, Conclusion, Criterion, Evidence, FaultWindow, Incident, Lag, Step, fault_count,
    fault_label, fault_name,
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

use super::freeze::{each, frozen_enum, frozen_struct};

/// Profiles: which anomalies a configuration allows, and why.
pub mod profile {
    pub use crate::compat::profile::*;
}

/// The run's settings that a verdict depends on.
pub mod settings {
    pub use checker_verdict::settings::Setting;

    /// The settings of the first release.
    pub static SETTINGS: [Setting; 16] =
        *(checker_verdict::settings::SETTINGS.first_chunk()).expect("no setting is removed");
}

frozen_struct! {
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
    #[serde(rename_all = "kebab-case", from = "product::Counts")]
    Counts = product::Counts, on Self::default(), {
        ops: u64,
        ok: u64,
        fail: u64,
        info: u64,
        acknowledged: u64,
        polled: u64,
        deleted: u64,
        lost: u64,
        indeterminate: u64,
        passes: u64,
        leader_changes: u64,
    }
}

frozen_enum! {
    #[derive(Serialize, Deserialize)]
    #[serde(rename_all = "kebab-case", from = "product::Whereabouts")]
    Whereabouts = product::Whereabouts, {
        NotYetVisible, ServedElsewhere, OnNoReplica, Replaced, Unknown,
    }
}

impl From<product::Whereabouts> for Whereabouts {
    fn from(place: product::Whereabouts) -> Whereabouts {
        Whereabouts::of(place).unwrap_or(Whereabouts::Unknown)
    }
}

frozen_struct! {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(rename_all = "kebab-case", from = "product::Story")]
    Story = product::Story, on Self::default(), {
        anomaly: String,
        key: String,
        value: Json,
        offset: Option<i64>,
        whereabouts: Whereabouts,
        sentence: String,
        faults: Vec<String>,
        evidence: Vec<Evidence>,
    }
}

frozen_struct! {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(rename_all = "kebab-case", from = "product::Verdict")]
    Verdict = product::Verdict, on Self::default(), {
        schema: u32,
        verdict: Conclusion,
        sentence: String,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        incidents: Vec<Incident>,
        anomalies: Map<String, Json>,
        allowed: Map<String, Json>,
        totals: BTreeMap<String, u64>,
        counts: Counts,
        worst_realtime_lag: Option<Lag>,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        info_txn_causes: Vec<Json>,
        profile: String,
        clauses: BTreeMap<String, String>,
        criteria: Vec<Criterion>,
        faults: Vec<FaultWindow>,
        stories: Vec<Story> => each,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        not: Vec<String>,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        also_not: Vec<String>,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        standing: Vec<String>,
        #[serde(skip_serializing_if = "BTreeMap::is_empty")]
        not_checked: BTreeMap<String, String>,
        notes: Vec<String>,
    }
}

impl Verdict {
    /// The verdict and its first incident in at most 20 words; without one, its sentence.
    #[must_use]
    pub fn headline(&self) -> String {
        product::Verdict::from(self).headline()
    }

    /// The sentence as it follows the incidents: `In all: 3 messages were lost.`
    #[must_use]
    pub fn in_all(&self) -> String {
        product::Verdict::from(self).in_all()
    }

    /// The checks that could not have failed, with one line for each reason.
    #[must_use]
    pub fn not_checked_lines(&self) -> Vec<String> {
        product::Verdict::from(self).not_checked_lines()
    }
}
