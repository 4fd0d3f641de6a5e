//! Renders a target file for one node of a cluster.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use harness_base::source::SourceError;
use harness_kafka::secure::concealed;
use harness_security::secrets;
use serde::Serialize;
use serde_json::json;

use super::model::{CONTAINER_CONFIG, Process, TargetFile, Task};
use crate::target::{DurabilityName, Setting};
use harness_base::template::{NEXT_ARGUMENT, Template, Value};

const SHELLS: [&str; 6] = ["sh", "bash", "dash", "ash", "zsh", "ksh"];

/// A target file, and the flags of a run that its templates can read.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TargetCluster {
    pub file: Arc<TargetFile>,
    pub durability: DurabilityName,
    pub min_insync_replicas: u32,
    /// The template variable `secure`: the key files and the user of `--secure`.
    pub secure: Option<BTreeMap<String, String>>,
    /// `--upgrade-image`.
    pub upgrade_image: Option<String>,
    /// Whether the run upgrades its brokers.
    pub upgrades: bool,
    /// Whether the run adds a broker, which needs an address from the start.
    pub adds_broker: bool,
}

/// A broker, or an instance of a service, as templates see it.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Instance {
    /// A broker's id. For a service it is the same as `index`.
    pub id: u32,
    /// Its number among the brokers, or among the instances of its service, from 1.
    pub index: u32,
    pub ip: Ipv4Addr,
}

/// One node, and its cluster.
pub struct Site<'a> {
    pub process: &'a Process,
    pub instance: Instance,
    /// All instances, by the name of their process.
    pub instances: &'a BTreeMap<String, Vec<Instance>>,
    /// The address that a broker must advertise to clients.
    pub advertised: SocketAddr,
    pub data: &'a [String],
    pub config: &'a str,
    pub in_container: bool,
    /// Whether it runs the second release.
    pub is_upgraded: bool,
    /// `--image` and `--broker-config`.
    pub image: Option<&'a str>,
    pub settings: &'a [Setting],
}

/// What one node runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Launch {
    pub image: Option<String>,
    pub entrypoint: Vec<String>,
    pub command: Vec<String>,
    /// A whole command line, which runs before a start on empty data directories.
    pub init: Vec<String>,
    /// Whole command lines too.
    pub tasks: BTreeMap<Task, Vec<String>>,
    pub env: BTreeMap<String, String>,
    /// The texts of configuration files, by absolute path.
    pub files: BTreeMap<String, String>,
}

impl TargetCluster {
    /// A cluster with the file's defaults.
    #[must_use]
    pub fn new(file: TargetFile) -> Self {
        Self {
            durability: file.durability.unwrap_or(DurabilityName::Replicated),
            min_insync_replicas: 1,
            secure: None,
            upgrade_image: None,
            upgrades: false,
            adds_broker: false,
            file: Arc::new(file),
        }
    }

    /// Renders every node with placeholder addresses, to find mistakes before anything starts.
    pub fn check(
        &self,
        brokers: u32,
        in_container: bool,
        image: Option<&str>,
        settings: &[Setting],
    ) -> Result<(), SourceError> {
        self.rehearse(brokers, in_container, image, settings)
            .map(drop)
    }

    /// The same, and returns what each node would run.
    pub(crate) fn rehearse(
        &self,
        brokers: u32,
        in_container: bool,
        image: Option<&str>,
        settings: &[Setting],
    ) -> Result<Vec<Launch>, SourceError> {
        let mut launches = Vec::new();
        let (file, ip) = (&self.file, Ipv4Addr::new(192, 0, 2, 1));
        let instances = |process: &Process| {
            let (count, first) = match process.name == file.broker.name {
                true => (brokers, file.first_id),
                false => (process.count, 1),
            };
            let all = (first..).zip(1..=count);
            let all = all.map(|(id, index)| Instance { id, index, ip });
            (process.name.clone(), all.collect())
        };
        let instances = &file
            .processes()
            .map(instances)
            .collect::<BTreeMap<_, Vec<_>>>();
        for process in file.processes() {
            let is_broker = process.name == file.broker.name;
            let added = (is_broker && self.adds_broker).then_some(Instance {
                id: file.first_id + brokers,
                index: brokers + 1,
                ip,
            });
            let all = instances[&process.name].iter().copied().chain(added);
            let releases = [false, true]
                .into_iter()
                .filter(|it| !it || is_broker && self.upgrades);
            for (instance, is_upgraded) in
                all.flat_map(|it| releases.clone().map(move |release| (it, release)))
            {
                launches.push(self.render(&Site {
                    process,
                    instance,
                    instances,
                    advertised: (ip, file.ports.client).into(),
                    data: &process.data,
                    config: CONTAINER_CONFIG,
                    in_container,
                    is_upgraded,
                    image,
                    settings,
                })?);
            }
        }
        Ok(launches)
    }

    pub(crate) fn render(&self, site: &Site<'_>) -> Result<Launch, SourceError> {
        let (file, variables) = (&self.file, self.variables(site));
        let upgraded = file.upgraded.as_ref().filter(|_| site.is_upgraded);
        let process = upgraded.unwrap_or(site.process);
        let render = |template: &Template, is_script| {
            let text = template.render(&file.source(), &variables, is_script)?;
            let why = "`arguments` is only for `command`, `entrypoint` and `init`; use `commas` \
                       or `lines`";
            match text.contains(NEXT_ARGUMENT) {
                true => Err(file.error_at(&template.at, why)),
                false => Ok(text),
            }
        };
        let text = |template: &Template| render(template, false);
        let mut launch = Launch::default();
        let mut line = Vec::new();
        self.extend(&mut line, &process.entrypoint, site, &variables)?;
        let entrypoint = line.len();
        self.extend(&mut line, &process.command, site, &variables)?;
        launch.command = line.split_off(entrypoint);
        launch.entrypoint = line;
        self.extend(&mut launch.init, &process.init, site, &variables)?;
        let of_brokers = file
            .tasks
            .iter()
            .filter(|_| process.name == file.broker.name);
        for (task, words) in of_brokers.chain([(&Task::Ready, &process.ready)]) {
            let line = launch.tasks.entry(*task).or_default();
            self.extend(line, words, site, &variables)?;
        }
        launch.tasks.retain(|_, line| !line.is_empty());
        for (name, template) in &process.env {
            launch.env.insert(name.clone(), text(template)?);
        }
        for (name, template) in &process.files {
            if name.starts_with('/') && !site.in_container {
                let why = format!(
                    "{name} is an absolute path, which needs a container; give only a name, and \
                     refer to the file as {{{{ config }}}}/NAME"
                );
                return Err(file.error_at(&template.at, why));
            }
            let path = Path::new(site.config).join(name).display().to_string();
            launch
                .files
                .insert(path, render(template, is_script(name, template))?);
        }
        let name = &process.name;
        if !site.in_container {
            if launch.entrypoint.is_empty() && launch.command.is_empty() {
                let why = format!("the {name} has no `command`, so it needs --runtime docker");
                return Err(file.error_at(&process.at, why));
            }
            return Ok(launch);
        }
        // A service without an image of its own runs in the broker's.
        let of_file = file.broker.image.as_ref().map(|it| &it.at);
        let own = process.image.as_ref().filter(|it| Some(&it.at) != of_file);
        let second = self.upgrade_image.as_ref().filter(|_| site.is_upgraded);
        launch.image = match (own, site.image) {
            _ if second.is_some() => second.cloned(),
            (None, Some(image)) => Some(image.to_owned()),
            _ => own.or(file.broker.image.as_ref()).map(text).transpose()?,
        };
        let why = format!("the {name} has no `image`; add one, or use --runtime namespaces");
        match launch.image {
            Some(_) => Ok(launch),
            None => Err(file.error_at(&process.at, why)),
        }
    }

    /// Appends arguments to a command line. A template that renders to nothing adds none.
    fn extend(
        &self,
        line: &mut Vec<String>,
        templates: &[Template],
        site: &Site<'_>,
        variables: &Value,
    ) -> Result<(), SourceError> {
        for template in templates {
            let text = template.render(&self.file.source(), variables, expects_script(line))?;
            let is_exposed = |(key, value): &&Setting| {
                let is_there = template.uses("settings") && text.contains(value.as_str());
                is_there && secrets::remember_setting(key, value)
            };
            if let Some((key, _)) = site.settings.iter().find(is_exposed) {
                let why = format!(
                    "--broker-config {key} is a secret, and every user can read a command line; \
                     pass `settings` in a file"
                );
                return Err(self.file.error_at(&template.at, why));
            }
            if !text.is_empty() || template.source().is_empty() {
                line.extend(text.split(NEXT_ARGUMENT).map(str::to_owned));
            }
        }
        Ok(())
    }

    fn variables(&self, site: &Site<'_>) -> Value {
        let (file, Instance { id, index, ip }) = (&self.file, site.instance);
        let mut services = site.instances.clone();
        let brokers = services.remove(&file.broker.name).unwrap_or_default();
        let mut peers = site.instances[&site.process.name].clone();
        peers.retain(|peer| peer.index != index);
        let replicas = brokers.len().min(3) as u32;
        let settings = site.settings.iter();
        let settings = settings.map(|(key, value)| json!({"key": key, "value": value}));
        let text = |text: std::ffi::OsString| text.into_string().ok();
        let env = std::env::vars_os().filter_map(|(k, v)| Some((text(k)?, text(v)?)));
        let env = env.filter(|(name, _)| !name.starts_with(concealed::VARIABLES));
        let env = BTreeMap::from_iter(env);
        for (name, value) in &env {
            // So that a secret which the file passes on is hidden in the logs.
            if site
                .process
                .templates()
                .any(|it| it.uses("env") && it.source().contains(name))
            {
                secrets::remember_setting(name, value);
            }
        }
        let mut all = json!({
            "id": id,
            "index": index,
            "added": site.process.name == file.broker.name && index as usize > brokers.len(),
            "ip": ip,
            "advertised": site.advertised,
            "advertised_host": site.advertised.ip(),
            "advertised_port": site.advertised.port(),
            "ports": file.ports,
            "data_dirs": site.data,
            "config": site.config,
            "here": file.dir.display().to_string(),
            "brokers": brokers,
            "peers": peers,
            "services": services,
            "replicas": replicas,
            "min_insync_replicas": self.min_insync_replicas.min(replicas),
            "durability": self.durability.name(),
            "settings": Vec::from_iter(settings),
            "secure": self.secure,
            "in_container": site.in_container,
            "env": env,
        });
        if let Some(data) = site.data.first() {
            all["data"] = json!(data);
        }
        Value::from_serialize(all)
    }
}

/// Whether the next argument of this command line is the script of `sh -c`.
fn expects_script(line: &[String]) -> bool {
    // The script is the first word that is neither an option nor the value of `-o`.
    let is_option = |at: &usize| {
        let follows_o = *at > 0 && line[at - 1].starts_with('-') && line[at - 1].ends_with('o');
        line[*at].starts_with(['-', '+']) || follows_o
    };
    let first = (0..line.len()).rev().take_while(is_option).last();
    let (before, options) = line.split_at(first.unwrap_or(line.len()));
    let is_c =
        |word: &String| word.starts_with('-') && !word.starts_with("--") && word.contains('c');
    // A line that begins with `-c` follows an image's entrypoint, which may be a shell.
    options.iter().any(is_c) && before.last().is_none_or(|program| is_shell(program))
}

fn is_shell(program: &str) -> bool {
    SHELLS.contains(&program.rsplit('/').next().unwrap_or_default())
}

/// Whether a file is a shell script, by its name or its first line.
fn is_script(name: &str, template: &Template) -> bool {
    let interpreter = template
        .source()
        .lines()
        .next()
        .and_then(|it| it.strip_prefix("#!"));
    name.ends_with(".sh") || interpreter.is_some_and(|it| it.split_whitespace().any(is_shell))
}
