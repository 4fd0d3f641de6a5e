//! An application's Compose project, with the cluster in place of its brokers, and its copy for a
//! run.

mod brokers;
mod cast;
mod contents;
mod names;
mod restart_policy;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use harness_base::containers::{ComposeService, InstanceSettings};
use serde_json::{Map, Value as Json, json};

use self::cast::Cast;
use self::restart_policy::RestartPolicy;
use crate::runtime::docker::compose::copy::{Definition, ProjectCopy};
use crate::runtime::docker::compose::document::{self, remove};
use crate::runtime::docker::compose::rewrite::{self, Changes, escaped};
use crate::runtime::docker::compose::storage::{self, Content};
use crate::runtime::docker::gateway::Disguise;
use crate::runtime::docker::launcher::Launcher;
use crate::runtime::docker::subnets::Subnet;
use crate::runtime::docker::{engine, own_container};

/// A service that waits for what the application waits for, and exits at once. The harness must act
/// in between, and a second `compose up` with dependencies would run the project's jobs again.
pub const STARTER: &str = "harness-starter";

pub struct Project {
    /// It has only the services that start.
    definition: Definition,
    application: String,
    cast: Cast,
    /// The services that start after the application.
    pub dependents: BTreeSet<String>,
    /// The `depends_on` of [`STARTER`].
    conditions: Map<String, Json>,
    pub disguise: Disguise,
    /// By network, the fixed address of a replaced broker.
    broker_addresses: BTreeMap<String, Ipv4Addr>,
    pub restart_policy: RestartPolicy,
}

impl Project {
    /// Fails if a run could not start the application.
    pub async fn read(wanted: &ComposeService) -> Result<Self, String> {
        for file in &wanted.files {
            if let Err(error) = file.metadata() {
                let file = file.display();
                return Err(format!("{file}: {error}; correct `compose` in [container]"));
            }
        }
        warn_of_override(&wanted.files);
        let needed = wanted.needed();
        let mut definition = Definition::of_files(&wanted.files, None, &needed).await?;
        if let Some(name) = name_for_user(&definition.config, &wanted.files[0]) {
            definition = Definition::of_files(&wanted.files, Some(&name), &needed).await?;
        }
        let project = Self::of(definition, wanted)?;
        let config = &project.definition.config;
        let mut copy = rewrite::copy(config.clone(), &project.changes())?;
        rewrite::translate_paths(&mut copy, own_container::path_for_engine)?;
        check_images(&copy, config, &wanted.files).await?;
        project.definition.check_variables()?;
        storage::check_originals(config, &project.definition.contents).await?;
        Ok(project)
    }

    fn of(mut definition: Definition, wanted: &ComposeService) -> Result<Self, String> {
        let config = &mut definition.config;
        let cast = Cast::of(config, wanted)?;
        let disguise = brokers::disguise(config, &cast.replaced);
        let broker_addresses = brokers::fixed_addresses(config, &cast.replaced).collect();
        cast.apply(config)?;
        let dependents = cast::dependents(config, &wanted.name);
        let conditions = cast::conditions(config, wanted, &dependents);
        let restart_policy = RestartPolicy::take_from(&mut config["services"][&wanted.name]);
        definition.contents = contents::decide(config, wanted)?;
        Ok(Self {
            definition,
            application: wanted.name.clone(),
            cast,
            dependents,
            conditions,
            disguise,
            broker_addresses,
            restart_policy,
        })
    }

    /// Every service that is left is copied, whatever its profile is.
    fn changes(&self) -> Changes {
        Changes {
            running: self.cast.started.clone(),
            ..Changes::default()
        }
    }

    /// What the copy does with the project, as clauses such as `omits tracing`.
    pub fn account(&self) -> Vec<String> {
        let names = |all: &BTreeSet<String>| Vec::from_iter(all.iter().cloned());
        let stored = |content| self.definition.contents.named(content);
        let mut published = names(&self.cast.started);
        published.retain(|name| self.service(name)["ports"].is_array());
        let mut replaced = names(&self.cast.replaced);
        if replaced.is_empty() {
            replaced.push(
                "no service, so only $KAFKA_BOOTSTRAP_SERVERS leads to the cluster".to_owned(),
            );
        }
        let own = self.service(&self.application);
        let counts = [&own["scale"], &own["deploy"]["replicas"]];
        let is_scaled = counts.iter().any(|count| count.as_u64() > Some(1));
        let scaled = Vec::from_iter(is_scaled.then(|| self.application.clone()));
        let parts = [
            ("starts", names(&self.cast.started)),
            ("replaces", replaced),
            ("omits", names(&self.cast.omitted)),
            ("empties", stored(Content::Empty)),
            ("keeps a private copy of", stored(Content::Copied)),
            ("makes read-only", stored(Content::ReadOnly)),
            ("publishes no port of", published),
            ("takes from `instances` the number of replicas of", scaled),
        ];
        let present = parts.into_iter().filter(|(_, names)| !names.is_empty());
        present
            .map(|(verb, names)| format!("{verb} {}", names.join(", ")))
            .collect()
    }

    fn service(&self, name: &str) -> &Json {
        &self.definition.config["services"][name]
    }

    pub fn is_job(&self, service: &str) -> bool {
        self.cast.jobs.contains(service)
    }

    /// The services that faults can hit. Each keeps running, and has an address of its own.
    pub fn lasting_services(&self) -> Vec<String> {
        let is_lasting = |name: &&String| {
            let service = self.service(name);
            let has_container = service["scale"] != 0 && service["deploy"]["replicas"] != 0;
            let mode = service["network_mode"].as_str().unwrap_or_default();
            let has_address = mode != "none" && !mode.starts_with("service:");
            **name != self.application && !self.is_job(name) && has_container && has_address
        };
        self.cast
            .started
            .iter()
            .filter(is_lasting)
            .cloned()
            .collect()
    }

    /// The gateway's address on a network that the project gives a subnet, which in the copy is
    /// `subnet`. Fixed addresses mostly are low ones, so without a broker's it takes a high one.
    pub fn gateway_address(&self, network: &str, (first, length): Subnet) -> Option<Ipv4Addr> {
        self.definition.config["networks"][network]["ipam"]["config"].as_array()?;
        let host_bits = u32::MAX.checked_shr(length)?;
        let host = match self.broker_addresses.get(network) {
            Some(address) => address.to_bits() & host_bits,
            // The last address is often the router's.
            None => host_bits.checked_sub(2)?,
        };
        Some(Ipv4Addr::from_bits(first.to_bits() | host))
    }

    /// The service of the instance with this number, which counts from 1.
    pub fn instance(&self, number: usize) -> String {
        match number {
            1 => self.application.clone(),
            _ => format!("{}-instance-{number}", self.application),
        }
    }

    /// Creates the copy's networks and containers.
    pub async fn create(
        &self,
        launcher: &Launcher,
        command: Option<&[String]>,
        instances: &[InstanceSettings],
        may_reach_outside: bool,
    ) -> Result<ProjectCopy, String> {
        let mut definition = self.definition.clone();
        definition.may_reach_outside = may_reach_outside;
        // Podman has no other means, and the application publishes no port.
        for (_, network) in document::entries(&mut definition.config["networks"]) {
            if !may_reach_outside {
                network["internal"] = json!(true);
            }
        }
        // The images exist, and a build may name a service that the copy lacks.
        for (_, service) in document::entries(&mut definition.config["services"]) {
            remove(service, "build");
        }
        let mut original = definition.config["services"][&self.application].clone();
        if original["image"].is_null() {
            let project = definition.config["name"].as_str().unwrap_or_default();
            original["image"] = json!(format!("{project}-{}", self.application));
        }
        if let Some(words) = command {
            original["command"] = words.iter().map(|word| escaped(word)).collect();
        }
        let mut changes = self.changes();
        let services = &mut definition.config["services"];
        for (number, instance) in (1..).zip(instances) {
            let name = self.instance(number);
            services[&name] = as_instance(original.clone(), instance);
            if number > 1 {
                let networks = services[&name].get_mut("networks");
                for (_, network) in networks.into_iter().flat_map(document::entries) {
                    remove(network, "ipv4_address");
                    // As for replicas, the service's name stands for all instances.
                    rewrite::add_alias(network, json!(self.application));
                }
            }
            if let Some(folder) = &instance.shared_folder {
                let place = (name.clone(), folder.display().to_string());
                changes.disks.insert(place, folder.clone());
            }
            changes.running.insert(name);
        }
        services[STARTER] = json!({
            "image": launcher.image.name,
            "entrypoint": launcher.image.brief_command(),
            "network_mode": "none",
            "depends_on": self.conditions,
        });
        let copy = definition.copy(launcher, changes).await?;
        copy.run(&["up", "--no-start"]).await?;
        Ok(copy)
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

/// A project is named after its folder by default, and so are its images and volumes. In the
/// harness's own container, that folder has another name.
fn name_for_user(config: &Json, file: &Path) -> Option<String> {
    let name_of = |file: &Path| {
        let folder = file.parent()?.file_name()?.to_string_lossy().to_lowercase();
        let is_allowed = |letter: &char| letter.is_ascii_alphanumeric() || "_-".contains(*letter);
        let name = String::from_iter(folder.chars().filter(is_allowed));
        Some(name.trim_start_matches(['_', '-']).to_owned())
    };
    let for_user = own_container::path_for_user(file).and_then(|file| name_of(&file));
    for_user.filter(|_| config["name"] == json!(name_of(file)))
}

/// The harness neither pulls nor builds an image, so that a run changes nothing of the user's.
async fn check_images(copy: &Json, original: &Json, files: &[PathBuf]) -> Result<(), String> {
    let docker = engine::connect().await?;
    let mut images = Vec::new();
    for (name, service) in document::services(copy) {
        let users = document::items(&service["pre_start"]).chain([service]);
        images.extend(users.filter_map(|user| Some((name, user["image"].as_str()?))));
    }
    for (name, image) in images {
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
                     {flags}{verb} {name}`, or name that service in `omits` of [container]"
                ));
            }
            Err(error) => return Err(format!("the image {image}: {}", engine::message(&error))),
        }
    }
    Ok(())
}
