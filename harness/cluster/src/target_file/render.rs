//! Renders a target file for one node of a cluster.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use harness_base::java_properties::{escaped_key, escaped_value};
use harness_base::secrets;
use harness_base::source::SourceError;
use harness_kafka::secure::concealed;
use serde::Serialize;
use serde_json::{Value as Json, json};

use super::model::{CONTAINER_CONFIG, Process, TargetFile, Task};
use super::renderer::{Renderer, Syntax};
use crate::target::{DurabilityName, Setting};
use harness_base::template::Template;

/// A target file, and the flags of a run that its templates can read.
#[derive(Clone, Debug)]
pub struct TargetCluster {
    pub file: Arc<TargetFile>,
    pub durability: DurabilityName,
    pub min_insync_replicas: u32,
    /// The template variable `secure`: the key files and the user of `--secure`.
    pub secure: Option<BTreeMap<String, String>>,
    /// `--broker-binary`, which replaces the first word of the broker's command line.
    pub program: Option<String>,
    /// `--upgrade-image`.
    pub upgrade_image: Option<String>,
    /// Whether the run upgrades its brokers.
    pub upgrades: bool,
    /// Whether the run adds a broker, which needs an address from the start.
    pub adds_broker: bool,
    /// How a properties file is to spell the values of some settings, instead of escaping them.
    pub spellings: BTreeMap<Setting, String>,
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
    pub fn new(file: TargetFile) -> Self {
        Self {
            durability: file.durability.unwrap_or(DurabilityName::Replicated),
            min_insync_replicas: 1,
            secure: None,
            program: None,
            upgrade_image: None,
            upgrades: false,
            adds_broker: false,
            spellings: BTreeMap::new(),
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
    pub fn rehearse(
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
        let file = &self.file;
        let upgraded = file.upgraded.as_ref().filter(|_| site.is_upgraded);
        let process = upgraded.unwrap_or(site.process);
        let renderer = Renderer::new(file, site.settings, |syntax| self.variables(site, syntax));
        let text = |template: &Template| renderer.text(template, Syntax::Plain);
        let mut launch = Launch::default();
        let mut line = Vec::new();
        renderer.extend(&mut line, &process.entrypoint)?;
        let entrypoint = line.len();
        renderer.extend(&mut line, &process.command)?;
        let is_replaceable = process.name == file.broker.name && !site.is_upgraded;
        let program = self.program.as_ref().filter(|_| is_replaceable);
        if let Some((first, program)) = line.first_mut().zip(program) {
            first.clone_from(program);
        }
        launch.command = line.split_off(entrypoint);
        launch.entrypoint = line;
        renderer.extend(&mut launch.init, &process.init)?;
        let of_brokers = file
            .tasks
            .iter()
            .filter(|_| process.name == file.broker.name);
        for (task, words) in of_brokers.chain([(&Task::Ready, &process.ready)]) {
            renderer.extend(launch.tasks.entry(*task).or_default(), words)?;
        }
        launch.tasks.retain(|_, line| !line.is_empty());
        for (name, template) in &process.env {
            let value = text(template)?;
            secrets::remember_variable(name, &value);
            launch.env.insert(name.clone(), value);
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
            launch.files.insert(path, renderer.file(name, template)?);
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
        let why = format!("the {name} has no `image`; add that key, or use --runtime namespaces");
        match launch.image {
            Some(_) => Ok(launch),
            None => Err(file.error_at(&process.at, why)),
        }
    }

    fn variables(&self, site: &Site<'_>, syntax: Syntax) -> Json {
        let file = &self.file;
        let Instance { id, index, ip } = site.instance;
        let mut services = site.instances.clone();
        let brokers = services.remove(&file.broker.name).unwrap_or_default();
        let mut peers = site.instances[&site.process.name].clone();
        peers.retain(|peer| peer.index != index);
        let replicas = brokers.len().min(3) as u32;
        let settings = site.settings.iter().map(|setting| {
            let (key, value) = setting;
            let (escaped_key, escaped_value) = self.property(setting);
            let line = format!("{escaped_key}={escaped_value}");
            match syntax {
                Syntax::Properties => {
                    json!({"key": escaped_key, "value": escaped_value, "property": line})
                }
                Syntax::Plain | Syntax::Script => {
                    json!({"key": key, "value": value, "property": line})
                }
            }
        });
        let path = |path: &str| match syntax {
            Syntax::Properties => escaped_value(path),
            Syntax::Plain | Syntax::Script => path.to_owned(),
        };
        let data_dirs = Vec::from_iter(site.data.iter().map(|dir| path(dir)));
        let text = |text: std::ffi::OsString| text.into_string().ok();
        let env = std::env::vars_os().filter_map(|(k, v)| Some((text(k)?, text(v)?)));
        let env = env.filter(|(name, _)| !name.starts_with(concealed::VARIABLES));
        let env = BTreeMap::from_iter(env);
        let mut all = json!({
            "id": id,
            "index": index,
            "added": site.process.name == file.broker.name && index as usize > brokers.len(),
            "ip": ip,
            "advertised": site.advertised,
            "advertised_host": site.advertised.ip(),
            "advertised_port": site.advertised.port(),
            "ports": file.ports,
            "data_dirs": data_dirs,
            "config": path(site.config),
            "here": path(&file.dir.display().to_string()),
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
        if let Some(data) = data_dirs.first() {
            all["data"] = json!(data);
        }
        all
    }

    /// A setting as a Java properties file spells it.
    fn property(&self, setting: &Setting) -> Setting {
        let (key, value) = setting;
        let spelling = self.spellings.get(setting).cloned();
        (
            escaped_key(key),
            spelling.unwrap_or_else(|| escaped_value(value)),
        )
    }
}
