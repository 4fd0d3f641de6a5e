//! The fatal errors that have a reason.

use std::collections::BTreeMap;

use checker_analysis::Findings;
use checker_analysis::excuses::{Description, Ruling};
use checker_history::{History, KeyId};
use serde::{Deserialize, Serialize};

/// The errors with one code, from one broker, that one excuse and one fault explain.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct ExcusedErrors {
    /// Kafka's name of the code.
    pub error: String,
    /// The APIs from which it may have come.
    pub apis: Vec<String>,
    /// The broker that responded, if the history names it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub broker: Option<i64>,
    /// The `index` of each operation or observation that has such an error.
    pub operations: Vec<i64>,
    /// The reason for the first of them.
    pub reason: Description,
}

impl ExcusedErrors {
    /// In the order of their first operations.
    pub(crate) fn list(history: &History, findings: &Findings) -> Vec<Self> {
        let mut groups = BTreeMap::new();
        for error in &findings.excused_errors {
            let apis: Vec<&str> = error.apis.iter().map(|api| api.name()).collect();
            let cause = (error.reason.excuse, error.reason.fault());
            let group = groups.entry((&error.code, apis.clone(), error.broker, cause));
            let group = group.or_insert_with(|| {
                let reason = Ruling::Excused(error.reason).describe(history, KeyId(0));
                Self {
                    error: error.code.clone(),
                    apis: apis.into_iter().map(str::to_owned).collect(),
                    broker: error.broker,
                    operations: Vec::new(),
                    reason: reason.unwrap_or_default(),
                }
            });
            group.operations.push(history.op(error.op).index);
        }
        let mut all: Vec<Self> = groups.into_values().collect();
        all.sort_by_key(|group| group.operations[0]);
        all
    }
}
