//! Which services of a project a copy starts, and which of them start before the application.

use std::collections::BTreeSet;

use checker_base::suggest::nearest;
use harness_base::containers::ComposeService;
use serde_json::{Map, Value as Json, json};

use super::brokers;
use super::names::{is_named_in, settings};
use crate::runtime::docker::compose::document::{entries, fields, items, services};
use crate::runtime::docker::compose::rewrite;

const STARTED: &str = "service_started";
const HEALTHY: &str = "service_healthy";
const COMPLETED: &str = "service_completed_successfully";
/// The keys by which a service uses a part of another one's container.
const SHARING: [&str; 3] = ["network_mode", "pid", "ipc"];

pub struct Cast {
    pub started: BTreeSet<String>,
    pub replaced: BTreeSet<String>,
    pub omitted: BTreeSet<String>,
    /// The started services that are expected to exit, such as a migration.
    pub jobs: BTreeSet<String>,
}

impl Cast {
    /// What `compose up` would start, apart from the brokers and from the user's corrections.
    pub fn of(config: &Json, wanted: &ComposeService) -> Result<Self, String> {
        let needed = wanted.needed();
        let unwanted = wanted.replaces.iter().flatten().chain(&wanted.omits);
        for name in unwanted.chain(needed.iter().copied()) {
            check_known(config, name, wanted)?;
        }
        let replaced = match &wanted.replaces {
            Some(names) => BTreeSet::from_iter(names.iter().cloned()),
            None => {
                let mut found = brokers::find(config);
                for name in wanted
                    .starts
                    .iter()
                    .chain(&wanted.omits)
                    .chain([&wanted.name])
                {
                    found.remove(name);
                }
                found
            }
        };
        let successors = successors(config, &wanted.name);
        let why_left_out = |name: &String| match () {
            () if replaced.contains(name) => Some("the cluster takes its place (see `replaces`)"),
            () if wanted.omits.contains(name) => Some("it is in `omits`"),
            () if successors.contains(name) => Some("it waits until the application has completed"),
            () => None,
        };
        for name in &needed {
            if let Some(why) = why_left_out(name) {
                return Err(format!(
                    "service {name} does not run, because {why}; change that, or the \
                     `service`, `starts`, `durable` or `list-in` that names it"
                ));
            }
        }

        let active = services(config).filter(|(_, service)| service["profiles"].is_null());
        let mut open = Vec::from_iter(active.map(|(name, _)| name));
        open.extend(&needed);
        let mut started = BTreeSet::new();
        while let Some(name) = open.pop() {
            if why_left_out(name).is_none() && started.insert(name.clone()) {
                let all = fields(dependencies(config, name));
                let required = all.filter(|(_, how)| how["required"] != false);
                open.extend(required.map(|(name, _)| name));
            }
        }
        let mut omitted = BTreeSet::from_iter(services(config).map(|(name, _)| name.clone()));
        omitted.retain(|name| !started.contains(name) && !replaced.contains(name));
        let mut jobs = started.clone();
        jobs.retain(|name| !needed.contains(&name) && is_job(config, name));
        Ok(Self {
            started,
            replaced,
            omitted,
            jobs,
        })
    }

    /// Removes the services that do not start, and whatever only refers to them.
    pub fn apply(&self, config: &mut Json) -> Result<(), String> {
        if let Some(all) = config["services"].as_object_mut() {
            all.retain(|name, _| self.started.contains(name));
        }
        for (name, service) in entries(&mut config["services"]) {
            let checked = rewrite::check_contained(name, service);
            let checked = checked.and_then(|()| self.check_sharing(name, service));
            checked
                .map_err(|why| format!("{why}, or name that service in `omits` of [container]"))?;
            if let Some(needs) = service.get_mut("depends_on").and_then(Json::as_object_mut) {
                needs.retain(|name, _| self.started.contains(name));
            }
            if let Some(links) = service.get_mut("links").and_then(Json::as_array_mut) {
                links.retain(|link| self.started.contains(first_word(link)));
            }
        }
        let networks = services(config).flat_map(|(_, service)| fields(&service["networks"]));
        let used = BTreeSet::from_iter(networks.map(|(name, _)| name.clone()));
        if let Some(all) = config.get_mut("networks").and_then(Json::as_object_mut) {
            all.retain(|name, _| used.contains(name));
        }
        Ok(())
    }

    fn check_sharing(&self, name: &str, service: &Json) -> Result<(), String> {
        let owner = |key| Some((key, service[key].as_str()?.strip_prefix("service:")?));
        let of_volumes =
            items(&service["volumes_from"]).map(|from| ("volumes_from", first_word(from)));
        let mut shared = SHARING.into_iter().filter_map(owner).chain(of_volumes);
        match shared.find(|(_, other)| !self.started.contains(*other)) {
            Some((key, other)) => Err(format!(
                "`{key}` of service {name} needs the container of service {other}, which the copy \
                 does not have; remove that key"
            )),
            None => Ok(()),
        }
    }
}

/// The service in `db:alias` or `db:ro`.
fn first_word(reference: &Json) -> &str {
    let text = reference.as_str().unwrap_or_default();
    text.split_once(':').map_or(text, |(name, _)| name)
}

/// Compose lists here what `links`, `volumes_from` and `network_mode` imply, too.
fn dependencies<'c>(config: &'c Json, name: &str) -> &'c Json {
    &config["services"][name]["depends_on"]
}

/// The services that cannot start before the application does.
pub fn dependents(config: &Json, application: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mut open = vec![application];
    while let Some(needed) = open.pop() {
        for (name, service) in services(config) {
            if service["depends_on"].get(needed).is_some() && found.insert(name.clone()) {
                open.push(name);
            }
        }
    }
    found
}

/// The services that would start only after the application has completed, which ends the run.
fn successors(config: &Json, application: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for (name, service) in services(config) {
        if service["depends_on"][application]["condition"] == COMPLETED {
            found.insert(name.clone());
            found.extend(dependents(config, name));
        }
    }
    found
}

/// As in `depends_on`, what the application, its `dependents` and the harness await of all other
/// services.
pub fn conditions(
    config: &Json,
    wanted: &ComposeService,
    dependents: &BTreeSet<String>,
) -> Map<String, Json> {
    let is_late = |name: &String| *name == wanted.name || dependents.contains(name);
    let condition = |name: &String, service: &Json| {
        let late = dependents.iter().chain([&wanted.name]);
        let mut declared = late.filter_map(|late| dependencies(config, late).get(name));
        let is_used_by_harness = wanted.durable.contains(name) || wanted.listed_in.contains(name);
        match declared.find(|how| how["condition"] != STARTED) {
            Some(how) => how.clone(),
            None if is_used_by_harness && has_health_check(service) => {
                json!({"condition": HEALTHY})
            }
            None => json!({"condition": STARTED}),
        }
    };
    let early = services(config).filter(|(name, _)| !is_late(name));
    early
        .map(|(name, service)| (name.clone(), condition(name, service)))
        .collect()
}

fn has_health_check(service: &Json) -> bool {
    let check = &service["healthcheck"];
    check["test"].is_array() && check["disable"] != true && check["test"][0] != "NONE"
}

/// Many projects do not wait for their jobs. Such a job is a command that needs another service,
/// and that nothing addresses or watches.
fn is_job(config: &Json, name: &str) -> bool {
    let service = &config["services"][name];
    let has_any = |keys: &[&str]| keys.iter().any(|key| !service[*key].is_null());
    let others = || services(config).filter(|(other, _)| *other != name);
    let is_awaited = others().any(|(_, other)| other["depends_on"][name]["condition"] == COMPLETED);
    let is_addressed = others().any(|(_, other)| is_named_in(&settings(other), name, service));
    is_awaited
        || has_any(&["command", "entrypoint"])
            && has_any(&["depends_on"])
            && !has_any(&["ports", "expose", "healthcheck"])
            && !is_addressed
}

fn check_known(config: &Json, name: &str, wanted: &ComposeService) -> Result<(), String> {
    let known = Vec::from_iter(services(config).map(|(name, _)| name.as_str()));
    if known.contains(&name) {
        return Ok(());
    }
    let hint = match nearest(name, known.iter().copied()) {
        Some(near) => format!("did you mean `{near}`?"),
        None => format!("it has {}", known.join(", ")),
    };
    let file = wanted.files[0].display();
    Err(format!("{file} has no service `{name}`; {hint}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shop() -> Json {
        let started = json!({"condition": STARTED});
        let healthy = json!({"condition": HEALTHY});
        let checked = json!({"healthcheck": {"test": ["CMD", "true"]}});
        json!({"services": {
            "sink": {"links": ["kafka:broker", "db"], "depends_on": {
                "kafka": healthy,
                "db": started,
                "migrate": {"condition": COMPLETED},
                "tracing": {"condition": STARTED, "required": false},
            }},
            "kafka": {"image": "apache/kafka", "depends_on": {"metrics": started}},
            "db": checked, "cache": checked, "ui": checked,
            "migrate": {"profiles": ["tools"]},
            "topics": {"command": ["create"], "depends_on": {"kafka": started}},
            "proxy": {"depends_on": {"sink": healthy, "cache": healthy}},
            "tests": {"depends_on": {"proxy": started}},
            "report": {"depends_on": {"sink": {"condition": COMPLETED}}},
            "upload": {"depends_on": {"report": started}},
            "tracing": {"profiles": ["debug"]},
            "metrics": {"profiles": ["debug"]},
        }})
    }

    fn sink() -> ComposeService {
        ComposeService {
            files: vec!["compose.yaml".into()],
            name: "sink".to_owned(),
            listed_in: vec!["db".to_owned()],
            ..ComposeService::default()
        }
    }

    #[test]
    fn a_copy_starts_what_compose_would_but_no_broker() {
        let mut config = shop();
        let cast = Cast::of(&config, &sink()).unwrap();
        assert_eq!(Vec::from_iter(&cast.replaced), ["kafka"]);
        let omitted = Vec::from_iter(&cast.omitted);
        assert_eq!(omitted, ["metrics", "report", "tracing", "upload"]);
        assert_eq!(Vec::from_iter(&cast.jobs), ["migrate", "topics"]);
        cast.apply(&mut config).unwrap();
        let needs = fields(dependencies(&config, "sink")).map(|(name, _)| name);
        assert_eq!(
            BTreeSet::from_iter(needs),
            ["db", "migrate"].map(String::from).iter().collect()
        );
        assert_eq!(config["services"]["sink"]["links"], json!(["db"]));

        let late = dependents(&config, "sink");
        assert_eq!(Vec::from_iter(&late), ["proxy", "tests"]);
        let expected = json!({
            "cache": {"condition": HEALTHY}, "db": {"condition": HEALTHY},
            "migrate": {"condition": COMPLETED},
            "topics": {"condition": STARTED}, "ui": {"condition": STARTED},
        });
        assert_eq!(json!(conditions(&config, &sink(), &late)), expected);
    }

    #[test]
    fn the_application_file_corrects_each_choice() {
        let mut wanted = sink();
        wanted.starts = vec!["tracing".to_owned(), "kafka".to_owned()];
        wanted.omits = vec!["ui".to_owned()];
        let cast = Cast::of(&shop(), &wanted).unwrap();
        assert!(cast.replaced.is_empty());
        assert_eq!(Vec::from_iter(&cast.omitted), ["report", "ui", "upload"]);
    }

    #[test]
    fn a_broker_is_not_started_for_being_durable() {
        let mut wanted = sink();
        wanted.durable = vec!["kafka".to_owned()];
        let why = Cast::of(&shop(), &wanted).err().unwrap();
        assert!(why.contains("the cluster takes its place"), "{why}");
    }

    #[test]
    fn a_part_of_a_replaced_container_is_refused_by_its_key() {
        for (key, value) in [
            ("network_mode", json!("service:kafka")),
            ("volumes_from", json!(["db", "kafka:ro"])),
        ] {
            let mut config = shop();
            config["services"]["ui"][key] = value;
            let cast = Cast::of(&config, &sink()).unwrap();
            let why = cast.apply(&mut config).unwrap_err();
            assert!(
                why.starts_with(&format!("`{key}` of service ui needs")),
                "{why}"
            );
        }
    }
}
