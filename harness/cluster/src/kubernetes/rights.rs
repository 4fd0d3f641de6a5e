//! Asks the API server which rights the user lacks, and writes the Role that grants them.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::{Value, json};

use super::{Kubectl, KubectlError, Namespace};

/// One verb on one kind of resource, in a namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Right {
    /// The API group, which is empty for pods.
    pub group: &'static str,
    /// As in a Role: `pods`, `pods/exec`.
    pub resource: &'static str,
    pub verb: &'static str,
}

impl Right {
    pub const fn new(verb: &'static str, group: &'static str, resource: &'static str) -> Self {
        Self {
            group,
            resource,
            verb,
        }
    }

    fn review(&self, namespace: &Namespace) -> Value {
        let (resource, subresource) = self.resource.split_once('/').unwrap_or((self.resource, ""));
        json!({
            "apiVersion": "authorization.k8s.io/v1",
            "kind": "SelfSubjectAccessReview",
            "spec": { "resourceAttributes": {
                "namespace": namespace.name,
                "verb": self.verb,
                "group": self.group,
                "resource": resource,
                "subresource": subresource,
            }},
        })
    }
}

impl fmt::Display for Right {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.verb, self.resource)
    }
}

impl Kubectl {
    /// Those of `rights` that the user lacks. It takes one call, and stores nothing in the cluster.
    pub async fn missing_rights(&self, rights: &[Right]) -> Result<Vec<Right>, KubectlError> {
        let reviews = Vec::from_iter(rights.iter().map(|right| right.review(self.namespace())));
        let list = json!({ "apiVersion": "v1", "kind": "List", "items": reviews }).to_string();
        let format = "--output=jsonpath={.status.allowed} ";
        let arguments = ["create", "--filename=-", "--validate=false", format];
        let output = self.run_with_input(&arguments, list.as_bytes()).await?;
        let output = String::from_utf8_lossy(&output);
        let answers = Vec::from_iter(output.split_whitespace());
        if answers.len() != rights.len() {
            let why = format!("kubectl answered a question about rights with `{output}`");
            return Err(KubectlError::Failed(why));
        }
        let answered = rights.iter().zip(answers);
        let missing = answered.filter(|(_, is_allowed)| *is_allowed != "true");
        Ok(missing.map(|(right, _)| *right).collect())
    }

    /// Fails if the user lacks one of `rights`, with a sentence and the Role that is missing.
    pub async fn require_rights(
        &self,
        role_name: &str,
        rights: &[Right],
    ) -> Result<(), KubectlError> {
        let missing = self.missing_rights(rights).await?;
        if missing.is_empty() {
            return Ok(());
        }
        let explanation = self.explain_missing(role_name, &missing);
        Err(KubectlError::Forbidden(explanation))
    }

    /// A sentence that names the missing rights, and then the Role that grants them.
    pub(crate) fn explain_missing(&self, role_name: &str, missing: &[Right]) -> String {
        let namespace = self.namespace();
        let listed = Vec::from_iter(missing.iter().map(Right::to_string)).join(", ");
        format!(
            "in {namespace} you lack the right to {listed}; have this Role bound to your user:\n{}",
            role(role_name, namespace, missing)
        )
    }
}

/// The Role that grants `rights`, as YAML.
pub fn role(name: &str, namespace: &Namespace, rights: &[Right]) -> String {
    let mut verbs = BTreeMap::<_, Vec<_>>::new();
    for right in rights {
        let of_resource = verbs.entry((right.group, right.resource)).or_default();
        of_resource.push(right.verb);
    }
    let namespace = &namespace.name;
    let mut lines = vec![
        "apiVersion: rbac.authorization.k8s.io/v1".to_owned(),
        "kind: Role".to_owned(),
        format!("metadata: {{ name: {name}, namespace: \"{namespace}\" }}"),
        "rules:".to_owned(),
    ];
    for ((group, resource), verbs) in verbs {
        let verbs = verbs.join(", ");
        lines.push(format!(
            "  - {{ apiGroups: [\"{group}\"], resources: [{resource}], verbs: [{verbs}] }}"
        ));
    }
    lines.join("\n")
}
