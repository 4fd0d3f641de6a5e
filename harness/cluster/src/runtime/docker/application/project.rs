//! The part of a Compose project that an application needs, and its copy for a run.

mod dependencies;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use checker_base::suggest::nearest;
use harness_base::containers::{ComposeService, InstanceSettings};
use serde_json::{Map, Value as Json, json};

use crate::runtime::docker::compose::copy::{self, Definition, ProjectCopy};
use crate::runtime::docker::compose::document::{self, remove};
use crate::runtime::docker::compose::rewrite::{self, Changes, escaped};
use crate::runtime::docker::gateway::Disguise;
use crate::runtime::docker::launcher::Launcher;
use crate::runtime::docker::{engine, own_container};

/// A service that depends on all that the application does, and exits at once. Compose starts it,
/// and so waits for the health checks and jobs that the project's author has asked for.
pub const STARTER: &str = "harness-starter";

pub struct Excerpt {
    /// It has only the application and its services.
    definition: Definition,
    application: String,
    /// The application's conditions, as in `depends_on`, with those of the services that it names.
    conditions: Map<String, Json>,
    pub disguise: Disguise,
    pub restart_policy: RestartPolicy,
    /// The services that are expected to exit, such as a migration.
    jobs: BTreeSet<String>,
}

/// That of the application, which the harness follows in the engine's place.
#[derive(Clone, Copy)]
pub enum RestartPolicy {
    Never,
    OnFailure { attempts: Option<u32> },
    Always,
}

impl RestartPolicy {
    /// Removes the policy from a service. As in Compose, that of `deploy` takes precedence.
    fn take_from(service: &mut Json) -> Self {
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

impl Excerpt {
    /// Fails if a run could not start the application.
    pub async fn read(wanted: &ComposeService) -> Result<Self, String> {
        if let Some((file, Err(error))) = wanted
            .files
            .iter()
            .map(|file| (file, file.metadata()))
            .find(|(_, found)| found.is_err())
        {
            return Err(format!(
                "{}: {error}; correct `compose` in [container]",
                file.display()
            ));
        }
        warn_of_override(&wanted.files);
        let mut definition = Definition::read(&wanted.files, &[]).await?;
        name_as_for_user(&mut definition.config, &wanted.files[0]);
        let excerpt = Self::of(definition, wanted)?;
        let changes = excerpt.changes();
        let mut copy = rewrite::copy(excerpt.definition.config.clone(), &changes)?;
        rewrite::translate_paths(&mut copy, own_container::path_for_engine)?;
        check_images(&copy, &excerpt.definition.config, &wanted.files).await?;
        Ok(excerpt)
    }

    fn of(mut definition: Definition, wanted: &ComposeService) -> Result<Self, String> {
        let config = &mut definition.config;
        let named = [&wanted.durable, &wanted.listed_in].map(|names| names.iter());
        let named = Vec::from_iter(named.into_iter().flatten());
        let replaced = wanted.replaces.iter().flatten();
        for name in replaced.chain(named.iter().copied()).chain([&wanted.name]) {
            check_known(config, name, &wanted.files[0])?;
        }
        let replaced = match &wanted.replaces {
            Some(names) => BTreeSet::from_iter(names.iter().cloned()),
            None => dependencies::brokers(config),
        };
        let mut needed = named.iter().copied().chain([&wanted.name]);
        if let Some(name) = needed.find(|name| replaced.contains(*name)) {
            return Err(format!(
                "the cluster takes the place of service {name}, so it does not run; remove it from \
                 `service`, `durable` or `list-in`, or name the project's brokers with `replaces`"
            ));
        }
        let disguise = dependencies::disguise(config, &replaced);
        let mut jobs = dependencies::jobs(config);
        jobs.retain(|job| !named.contains(&job));
        let conditions = dependencies::keep_needed(config, &wanted.name, &named, &replaced);
        let restart_policy = RestartPolicy::take_from(&mut config["services"][&wanted.name]);
        Ok(Self {
            definition,
            application: wanted.name.clone(),
            conditions,
            disguise,
            restart_policy,
            jobs,
        })
    }

    /// Every service is copied, whatever its profile is.
    fn changes(&self) -> Changes {
        let names = document::services(&self.definition.config).map(|(name, _)| name.clone());
        Changes {
            running: names.collect(),
            ..Changes::default()
        }
    }

    /// The services, without the jobs.
    pub(crate) fn lasting_services(&self) -> Vec<String> {
        let config = &self.definition.config;
        let names = document::services(config).map(|(name, _)| name.clone());
        names
            .filter(|name| *name != self.application && !self.jobs.contains(name))
            .collect()
    }

    pub(crate) fn has_fixed_subnet(&self, network: &str) -> bool {
        self.definition.config["networks"][network]["ipam"]["config"].is_array()
    }

    /// Creates the copy's networks and containers. Returns it with the containers of the instances.
    pub async fn create(
        &self,
        launcher: &Launcher,
        command: Option<&[String]>,
        instances: &[InstanceSettings],
        may_reach_outside: bool,
    ) -> Result<(ProjectCopy, Vec<String>), String> {
        let mut definition = self.definition.clone();
        definition.may_reach_outside = may_reach_outside;
        // Podman has no other means, and the application publishes no port.
        for (_, network) in document::entries(&mut definition.config["networks"]) {
            if !may_reach_outside {
                network["internal"] = json!(true);
            }
        }
        let mut changes = self.changes();
        let project = definition.config["name"]
            .as_str()
            .unwrap_or_default()
            .to_owned();
        let services = &mut definition.config["services"];
        let mut original = services[&self.application].clone();
        if original["image"].is_null() {
            original["image"] = json!(format!("{project}-{}", self.application));
        }
        if let Some(words) = command {
            original["command"] = words.iter().map(|word| escaped(word)).collect();
        }
        let mut names = Vec::new();
        for (number, instance) in (1..).zip(instances) {
            let name = match number {
                1 => self.application.clone(),
                _ => format!("{}-instance-{number}", self.application),
            };
            services[&name] = as_instance(original.clone(), instance);
            if number > 1 {
                let networks = services[&name]
                    .get_mut("networks")
                    .and_then(Json::as_object_mut);
                for network in networks.into_iter().flat_map(Map::values_mut) {
                    remove(network, "ipv4_address");
                }
            }
            if let Some(folder) = &instance.shared_folder {
                let place = (name.clone(), folder.display().to_string());
                changes.disks.insert(place, folder.clone());
            }
            changes.running.insert(name.clone());
            names.push(name);
        }
        let command = launcher.image.brief_command();
        services[STARTER] = json!({
            "image": launcher.image.name,
            "entrypoint": command,
            "network_mode": "none",
            "depends_on": self.conditions,
        });
        let copy = definition.copy(launcher, changes).await?;
        copy.up(launcher, &["--no-start"]).await?;

        let created = copy::list(launcher, true).await?;
        let container_of = |service: &String| {
            let found = created
                .iter()
                .find(|container| container.service == *service);
            let missing = || format!("Compose has created no container for service {service}");
            found
                .map(|container| container.name.clone())
                .ok_or_else(missing)
        };
        let containers: Result<_, _> = names.iter().map(container_of).collect();
        Ok((copy, containers?))
    }
}

/// Compose reads such a file by itself, but not when it is given its files.
fn warn_of_override(files: &[PathBuf]) {
    let overrides = ["override.yml", "override.yaml"].map(|end| files[0].with_extension(end));
    for file in overrides
        .iter()
        .filter(|file| file.exists() && !files.contains(file))
    {
        warning!(
            UnusualValue,
            "{} is not read; to test with it, add it to `compose` in [container]",
            file.display()
        );
    }
}

/// The application's service with one container, and the harness's variables.
fn as_instance(mut service: Json, instance: &InstanceSettings) -> Json {
    remove(&mut service, "scale");
    if let Some(deploy) = service.get_mut("deploy") {
        remove(deploy, "replicas");
    }
    for (name, value) in &instance.variables {
        service["environment"][name] = json!(escaped(value));
    }
    service
}

/// A project is named after its folder by default, and so are the images that it builds. In the
/// harness's own container, that folder has another name.
fn name_as_for_user(config: &mut Json, file: &Path) {
    let name_of = |file: &Path| {
        let folder = file.parent()?.file_name()?.to_string_lossy().to_lowercase();
        let is_allowed = |letter: &char| letter.is_ascii_alphanumeric() || "_-".contains(*letter);
        let name = String::from_iter(folder.chars().filter(is_allowed));
        Some(name.trim_start_matches(['_', '-']).to_owned())
    };
    let for_user = own_container::path_for_user(file).and_then(|file| name_of(&file));
    if let Some(name) = for_user.filter(|_| config["name"] == json!(name_of(file))) {
        config["name"] = json!(name);
    }
}

fn check_known(config: &Json, name: &str, file: &Path) -> Result<(), String> {
    let known = Vec::from_iter(document::services(config).map(|(name, _)| name.as_str()));
    if known.contains(&name) {
        return Ok(());
    }
    let hint = match nearest(name, known.iter().copied()) {
        Some(near) => format!("did you mean `{near}`?"),
        None => format!("it has {}", known.join(", ")),
    };
    Err(format!(
        "{} has no service `{name}`; {hint}",
        file.display()
    ))
}

/// The harness neither pulls nor builds an image, so that a run changes nothing of the user's.
async fn check_images(copy: &Json, original: &Json, files: &[PathBuf]) -> Result<(), String> {
    let docker = engine::connect().await?;
    for (name, service) in document::services(copy) {
        let image = service["image"].as_str().unwrap_or_default();
        match docker.inspect_image(image).await {
            Ok(_) => {}
            Err(error) if engine::is_missing(&error) => {
                let is_built = original["services"][name].get("build").is_some();
                let verb = if is_built { "build" } else { "pull" };
                let flag = |file: &PathBuf| {
                    let file = own_container::path_for_user(file).unwrap_or(file.clone());
                    format!("-f {} ", file.display())
                };
                let flags = String::from_iter(files.iter().map(flag));
                return Err(format!(
                    "the engine lacks the image {image} of service {name}; run `docker compose \
                     {flags}{verb} {name}`"
                ));
            }
            Err(error) => return Err(format!("the image {image}: {}", engine::message(&error))),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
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
