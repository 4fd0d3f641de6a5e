//! The variables from which a project's secrets and configs come. `compose config` prints only
//! their names.

use std::collections::{BTreeMap, BTreeSet};

use harness_base::{secrets, source};
use serde_json::{Value as Json, json};

use super::cli::Cli;
use super::document::{fields, items, services};
use super::rewrite::unescaped;

const KINDS: [&str; 2] = ["secrets", "configs"];

/// The values of those that are set, by name.
pub type Variables = BTreeMap<String, String>;

/// Asks Compose for them, through a project whose only service inherits them.
pub async fn of_secrets_and_configs(cli: &Cli, config: &Json) -> Result<Variables, String> {
    let declared = KINDS.iter().flat_map(|kind| fields(&config[kind]));
    let names = BTreeSet::from_iter(declared.filter_map(|(_, it)| it["environment"].as_str()));
    if names.is_empty() {
        return Ok(Variables::new());
    }
    let service = json!({"image": "none", "environment": names});
    let question = json!({"name": "variables", "services": {"reader": service}}).to_string();
    let cli = cli.clone().with("--file", ["-"]);
    let answer = cli.config(question.as_bytes()).await?;
    let all = fields(&answer["services"]["reader"]["environment"]);
    let set = all.filter(|(_, value)| value.is_string());
    Ok(set
        .map(|(name, value)| (name.clone(), unescaped(value)))
        .collect())
}

/// Registers a project's secrets: those in its settings, and its `secrets`.
pub fn remember_secrets(config: &Json, variables: &Variables) {
    secrets::remember_document(config);
    for (_, secret) in fields(&config["secrets"]) {
        let of_file = secret["file"]
            .as_str()
            .map(|path| source::read(path.as_ref()).ok());
        let of_variable = || variables.get(secret["environment"].as_str()?).cloned();
        if let Some(text) = of_file.unwrap_or_else(of_variable) {
            secrets::remember(text.trim());
        }
    }
}

/// Fails if a service uses a variable that is not set. That of an included project's own `.env`
/// does not reach a copy.
pub fn check(config: &Json, variables: &Variables) -> Result<(), String> {
    for (name, service) in services(config) {
        for kind in KINDS {
            let used = items(&service[kind]).filter_map(|it| it["source"].as_str());
            let mut needed = used.filter_map(|it| config[kind][it]["environment"].as_str());
            if let Some(unset) = needed.find(|it| !variables.contains_key(*it)) {
                return Err(format!(
                    "`{kind}` of service {name} needs the variable {unset}; set it in your shell, \
                     or in the `.env` beside the first Compose file"
                ));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_variable_that_a_service_uses_must_be_set() {
        let config = json!({
            "services": {"db": {"secrets": [{"source": "login"}]}},
            "secrets": {"login": {"environment": "LOGIN"}, "other": {"environment": "OTHER"}},
        });
        let why = check(&config, &Variables::new()).unwrap_err();
        assert!(why.starts_with("`secrets` of service db needs the variable LOGIN"));
        let set = [("LOGIN".to_owned(), String::new())].into();
        assert_eq!(check(&config, &set), Ok(()));
    }
}
