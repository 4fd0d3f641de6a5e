//! The value of `--kubernetes`: a namespace, and the context of the cluster that it is in.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// A namespace of one Kubernetes cluster, written `CONTEXT/NAMESPACE`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Namespace {
    pub context: String,
    pub name: String,
}

impl FromStr for Namespace {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // The contexts of EKS and OpenShift contain slashes, and a namespace cannot.
        let (context, name) = text.rsplit_once('/').unwrap_or_default();
        if context.trim().is_empty() || name.is_empty() {
            let why = "write CONTEXT/NAMESPACE, such as staging/kafka. The current context is \
                       never assumed; `kubectl config get-contexts` lists the contexts";
            return Err(why.to_owned());
        }
        let is_allowed = |letter: char| matches!(letter, 'a'..='z' | '0'..='9' | '-');
        if name.len() > 63 || !name.chars().all(is_allowed) || name.trim_matches('-') != name {
            return Err(format!(
                "`{name}` is not the name of a namespace, which has up to 63 lowercase letters, \
                 digits and inner dashes"
            ));
        }
        Ok(Self {
            context: context.to_owned(),
            name: name.to_owned(),
        })
    }
}

impl fmt::Display for Namespace {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.context, self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_context_may_contain_slashes_and_is_never_left_out() {
        let text = "arn:aws:eks:eu-west-1:1:cluster/staging/kafka";
        let namespace: Namespace = text.parse().unwrap();
        assert_eq!(namespace.name, "kafka");
        assert_eq!(namespace.to_string(), text);
        for wrong in ["kafka", "/kafka", " /kafka", "staging/", "staging/Kafka"] {
            assert!(wrong.parse::<Namespace>().is_err(), "{wrong}");
        }
    }
}
