//! Explains one finding step by step, or traces one message.

use std::path::Path;

use checker_base::CheckError;
use checker_draw::Scene;
use checker_explain as product;
pub use checker_explain::{Name, Operation, Step, Witness};
use checker_history::History;
use checker_verdict::Evidence;
use serde::Serialize;

use super::freeze::frozen_struct;
use super::options::Options;
use super::verdict::Story;

frozen_struct! {
    #[derive(Clone, Debug, Serialize)]
    #[serde(rename_all = "kebab-case")]
    Explanation = product::Explanation, on Self::default(), {
        anomaly: String,
        number: u64,
        total: u64,
        allowed: bool,
        profile: String,
        clause: String,
        sentence: String,
        steps: Vec<Step>,
        operations: Vec<Operation>,
        witness: Vec<i64>,
        witness_is_minimal: bool,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        evidence: Vec<Evidence>,
        detail: serde_json::Value,
        #[serde(skip)]
        picture: Scene,
        #[serde(skip)]
        part: History,
    }
}

frozen_struct! {
    #[derive(Clone, Debug, Serialize)]
    Trace = product::Trace, on Self::default(), {
        story: Story,
        findings: Vec<String>,
        operations: Vec<Operation>,
        #[serde(skip)]
        picture: Scene,
    }
}

/// The released form of [`product::explain`].
pub fn explain(
    history: &History,
    options: &Options,
    name: &Name,
) -> Result<Explanation, CheckError> {
    product::explain(history, &options.into(), name).map(Explanation::from)
}

/// The released form of [`product::explain_path`].
pub fn explain_path(
    path: &Path,
    options: &Options,
    name: &Name,
) -> Result<Explanation, CheckError> {
    product::explain_path(path, &options.into(), name).map(Explanation::from)
}

/// The released form of [`product::trace`].
pub fn trace(
    history: &History,
    options: &Options,
    key: &str,
    value: &str,
) -> Result<Trace, CheckError> {
    product::trace(history, &options.into(), key, value).map(Trace::from)
}

/// The released form of [`product::trace_path`].
pub fn trace_path(
    path: &Path,
    options: &Options,
    key: &str,
    value: &str,
) -> Result<Trace, CheckError> {
    product::trace_path(path, &options.into(), key, value).map(Trace::from)
}
