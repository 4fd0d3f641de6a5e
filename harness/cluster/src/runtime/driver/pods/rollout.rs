//! Asks the controller of each workload to replace its pods in turn.

use std::collections::BTreeMap;

use serde_json::Value as Json;

use super::objects::{Pod, Workload};
use super::selection::{GET_SETS, PATCH_PODS, PATCH_SETS};
use crate::kubernetes::{Kubectl, Right};

const STRIMZI_ANNOTATION: &str = "strimzi.io/manual-rolling-update=true";

pub fn by_workload(pods: Vec<Pod>) -> BTreeMap<Workload, Vec<Pod>> {
    let mut workloads = BTreeMap::<_, Vec<_>>::new();
    for pod in pods {
        if let Some(workload) = pod.workload().cloned() {
            workloads.entry(workload).or_default().push(pod);
        }
    }
    workloads
}

/// Checks that a rollout would replace these pods, and no others.
pub async fn check(kubectl: &Kubectl, pods: Vec<Pod>, missing: &[Right]) -> Result<(), String> {
    let require = |rights: &[Right]| {
        let mut lacking = rights.to_vec();
        lacking.retain(|right| missing.contains(right));
        match lacking.is_empty() {
            true => Ok(()),
            false => Err(kubectl.explain_missing("harness-rollout", &lacking)),
        }
    };
    for (Workload { kind, name }, pods) in by_workload(pods) {
        if kind == Workload::STRIMZI {
            require(&[PATCH_PODS])?;
            continue;
        }
        if kind != Workload::STATEFUL_SET {
            return Err(format!(
                "it needs a StatefulSet or Strimzi, and {name} is a {kind}; use rolling-restart"
            ));
        }
        require(&[GET_SETS, PATCH_SETS])?;
        let set: Json = kubectl.json(&["get", "statefulset", &name]).await?;
        let strategy = &set["spec"]["updateStrategy"];
        let is_partial = strategy["rollingUpdate"]["partition"].as_u64() > Some(0);
        if strategy["type"] == "OnDelete" || is_partial {
            return Err(format!(
                "the updateStrategy of StatefulSet {name} does not replace every pod; use \
                 rolling-restart"
            ));
        }
        if set["spec"]["replicas"] != pods.len() {
            return Err(format!(
                "the selector does not match every pod of StatefulSet {name}"
            ));
        }
    }
    Ok(())
}

pub async fn begin(kubectl: &Kubectl, workload: &Workload, pods: &[Pod]) -> Result<(), String> {
    let mut arguments = vec!["rollout", "restart", "statefulset", &workload.name];
    if workload.kind == Workload::STRIMZI {
        arguments = vec!["annotate", "--overwrite", "pods"];
        arguments.extend(pods.iter().map(Pod::name));
        arguments.push(STRIMZI_ANNOTATION);
    }
    kubectl.run(&arguments).await?;
    Ok(())
}
