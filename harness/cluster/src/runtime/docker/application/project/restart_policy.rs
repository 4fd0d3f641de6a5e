//! The restart policy of the application's service.

use serde_json::Value as Json;

use crate::runtime::docker::compose::document::remove;

/// The harness follows it in the engine's place, because it must see each exit.
#[derive(Clone, Copy)]
pub enum RestartPolicy {
    Never,
    OnFailure { attempts: Option<u32> },
    Always,
}

impl RestartPolicy {
    /// Removes the policy from a service. As in Compose, that of `deploy` takes precedence.
    pub fn take_from(service: &mut Json) -> Self {
        let plain = remove(service, "restart");
        let deployment = service.get_mut("deploy");
        let policy = deployment.and_then(|deploy| remove(deploy, "restart_policy"));
        let (condition, attempts) = match &policy {
            Some(policy) => {
                let attempts = serde_json::from_value(policy["max_attempts"].clone());
                (policy["condition"].as_str().unwrap_or("any"), attempts.ok())
            }
            None => {
                let text = plain.as_ref().and_then(Json::as_str).unwrap_or("no");
                let (condition, attempts) = text.split_once(':').unwrap_or((text, ""));
                (condition, attempts.parse().ok())
            }
        };
        // To the engine, a limit of 0 is none.
        let attempts = attempts.filter(|attempts| *attempts > 0);
        match condition {
            "no" | "none" => Self::Never,
            "on-failure" => Self::OnFailure { attempts },
            _ => Self::Always,
        }
    }

    /// `restarts` are those that the policy has made of this container so far.
    pub fn applies_to(self, exit_code: Option<i32>, restarts: u32) -> bool {
        match self {
            Self::Never => false,
            Self::OnFailure { attempts } => {
                exit_code != Some(0) && attempts.is_none_or(|attempts| restarts < attempts)
            }
            Self::Always => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_limit_on_the_attempts_is_kept() {
        let deploy = json!({"restart_policy": {"condition": "on-failure", "max_attempts": 2}});
        for mut service in [
            json!({"restart": "on-failure:2"}),
            json!({"deploy": deploy}),
        ] {
            let policy = RestartPolicy::take_from(&mut service);
            assert!(policy.applies_to(Some(1), 1));
            assert!(!policy.applies_to(Some(1), 2));
        }
        let unlimited = RestartPolicy::take_from(&mut json!({"restart": "on-failure"}));
        assert!(unlimited.applies_to(Some(1), 1_000));
    }
}
