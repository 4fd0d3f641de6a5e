//! `--broker-config-file`: the settings of a user's own `server.properties`.

mod destinations;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, Once};

use harness_base::java_properties;
use harness_base::java_properties::Entry;
use harness_base::secrets;
use harness_base::threads::lock;
use harness_cluster::runtime::namespaces;
use harness_cluster::target::Setting;
use harness_kafka::security::harmless::is_harmless;
use nemesis_core::Platform;
use user_file::lossy_text_of;

use self::destinations::TestCluster;
use super::{RunOptions, flags, settings};

const FILE_MIB_MAX: u64 = 1;
/// Apache Kafka has about 400 settings.
const SETTINGS_MAX: usize = 5_000;

/// The beginnings of the names that belong to one machine of the user's, or need its files. The
/// target file decides these, and `port`.
const OF_THE_DEPLOYMENT: [&str; 24] = [
    "node.id",
    "broker.id",
    "broker.rack",
    "process.roles",
    "log.dir",
    "metadata.log.dir",
    "listener",
    "advertised.",
    "early.start.listeners",
    "controller.listener.names",
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
    "control.plane.listener.name",
    "inter.broker.listener.name",
    "host.name",
    "zookeeper.connect",
    "security.",
    "ssl.",
    "sasl.",
    "super.users",
    "principal.builder.class",
    "authorizer.class.name",
    "metric.reporters",
    "kafka.metrics.reporters",
];

/// The settings of a file, in the order of their names.
pub struct BrokerConfigFile {
    path: PathBuf,
    for_brokers: Vec<Entry>,
    /// Those that the target file decides.
    left_out: Vec<Entry>,
}

impl BrokerConfigFile {
    /// An error never quotes the file.
    pub fn read(path: &Path) -> Result<Self, String> {
        let name = path.display();
        let bytes = read_bytes(path).map_err(|error| match error.kind() {
            ErrorKind::NotFound => format!(
                "{name} cannot be read: it does not exist, and a run stores only its path; if it \
                 is elsewhere, name it with --broker-config-file FILE"
            ),
            _ => format!("{name} cannot be read: {error}"),
        })?;
        let text = lossy_text_of(&bytes);
        if text.contains('\0') || text.starts_with("-----BEGIN") {
            return Err(format!(
                "{name} has no NAME=VALUE lines; name a server.properties, saved as UTF-8"
            ));
        }
        let entries = java_properties::entries(&text).map_err(|error| format!("{name}:{error}"))?;
        let mut by_name = BTreeMap::new();
        for mut entry in entries {
            check(&entry).map_err(|why| format!("{name}:{}: {why}", entry.line))?;
            if entry.is_name_alone {
                secrets::remember_stray(&entry.key);
            }
            // Kafka trims its own settings, but a broker that takes them as flags may not.
            if is_harmless(&entry.key, &entry.value) {
                entry.value = entry.value.trim().to_owned();
            }
            by_name.insert(entry.key.clone(), entry);
        }
        if by_name.len() > SETTINGS_MAX {
            return Err(format!(
                "{name} has more than the limit of {SETTINGS_MAX} settings; check that it is the \
                 right file"
            ));
        }
        let (left_out, for_brokers) = by_name.into_values().partition(is_of_the_deployment);
        Ok(Self {
            path: path.to_owned(),
            for_brokers,
            left_out,
        })
    }

    /// The settings that the brokers get.
    pub fn settings(&self) -> impl Iterator<Item = Setting> {
        let entries = self.for_brokers.iter();
        entries.map(|entry| (entry.key.clone(), entry.value.clone()))
    }

    /// Java reads UTF-8 as Latin-1, so it sees `é` and `\u00e9` as different values. A value with
    /// the former must keep its spelling for a test broker to see what the user's brokers see.
    fn spellings(self) -> BTreeMap<Setting, String> {
        let entries = self.for_brokers.into_iter();
        entries
            .filter(|entry| !entry.is_spelled_in_ascii)
            .map(|entry| {
                let spelling = java_properties::value_in_utf_8(&entry.value);
                ((entry.key, entry.value), spelling)
            })
            .collect()
    }

    fn mention_left_out(&self) {
        // The harness that started this one has printed them.
        let is_child = namespaces::inside() || std::env::var_os(settings::NONE).is_some();
        if is_child || self.left_out.is_empty() {
            return;
        }
        // A hunt reads the file again for each plan.
        static PRINTED: Once = Once::new();
        PRINTED.call_once(|| {
            let names = Vec::from_iter(self.left_out.iter().map(|entry| entry.key.as_str()));
            let path = self.path.display();
            notice!("{path}: the target keeps its own {}", names.join(", "));
        });
    }

    /// Refuses a setting that names something outside the test cluster. It quotes no value.
    fn check_contained(&self, given: &[Setting], cluster: &TestCluster) -> Result<(), String> {
        let in_force = Vec::from_iter(self.settings().chain(given.iter().cloned()));
        for entry in &self.for_brokers {
            let Entry { key, value, .. } = entry;
            if let Some(destination) = destinations::outside(key, value, &in_force, cluster) {
                return Err(refusal!(
                    OutsideStorage,
                    "{}:{}: {key} names {destination} outside the test cluster, where the test \
                     brokers may write or delete data; remove it, override it with \
                     --broker-config, or add --allow-outside-access if that data is expendable",
                    self.path.display(),
                    entry.line
                ));
            }
        }
        Ok(())
    }
}

/// The contents of the files that were pipes, and so could be read only once.
pub fn piped_files() -> MutexGuard<'static, BTreeMap<PathBuf, Vec<u8>>> {
    static PIPES: Mutex<BTreeMap<PathBuf, Vec<u8>>> = Mutex::new(BTreeMap::new());
    lock(&PIPES)
}

fn read_bytes(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut pipes = piped_files();
    if let Some(bytes) = pipes.get(path) {
        return Ok(bytes.clone());
    }
    let bytes = user_file::read(path, FILE_MIB_MAX)?;
    if std::fs::metadata(path)?.file_type().is_fifo() {
        pipes.insert(path.to_owned(), bytes.clone());
    }
    Ok(bytes)
}

fn check(entry: &Entry) -> Result<(), &'static str> {
    let is_of_name = |c: char| c != '=' && (c == ' ' || c.is_ascii_graphic() || c.is_alphabetic());
    if entry.key.is_empty() || !entry.key.chars().all(is_of_name) {
        return Err("write a setting as NAME=VALUE; this name is empty, or has a stray character");
    }
    if entry.value.contains('\0') {
        return Err("a value cannot contain a NUL character");
    }
    Ok(())
}

fn is_of_the_deployment(entry: &Entry) -> bool {
    let name = &entry.key;
    let is_listed = OF_THE_DEPLOYMENT
        .iter()
        .any(|start| name.starts_with(start));
    let is_timeout = name.ends_with(".ms");
    name == "port" || is_listed && !is_timeout
}

/// Keeps a file's setting out of results and logs, unless it is known to be harmless.
pub fn conceal_unless_harmless(key: &str, value: &str) {
    if !is_harmless(key, value) {
        secrets::remember_confidential(key, value);
    }
}

impl RunOptions {
    /// Puts the settings of `--broker-config-file` before those of `--broker-config`, which
    /// override them.
    pub(super) fn read_broker_config_file(&mut self) -> Result<(), String> {
        let Some(path) = self.get(&flags::BROKER_CONFIG_FILE) else {
            return Ok(());
        };
        let mut file =
            BrokerConfigFile::read(&path).map_err(|why| format!("--broker-config-file: {why}"))?;
        for entry in file.left_out.iter().chain(&file.for_brokers) {
            secrets::remember_setting(&entry.key, &entry.value);
        }
        let given = self.get(&flags::BROKER_CONFIG);
        file.for_brokers
            .retain(|entry| given.iter().all(|(key, _)| *key != entry.key));
        for (key, value) in file.settings() {
            conceal_unless_harmless(&key, &value);
        }
        if !self.get(&flags::ALLOW_OUTSIDE_ACCESS) {
            let services = self.target_file().map(|target| target.service_instances());
            let cluster = TestCluster {
                services: services.unwrap_or_default(),
                has_own_loopback: self.platform() != Platform::Local,
            };
            file.check_contained(&given, &cluster)?;
        }
        file.mention_left_out();
        self.derive(
            &flags::BROKER_CONFIG,
            file.settings().chain(given).collect(),
        );
        self.check_templates()
    }

    /// The values of `--broker-config-file` that a properties file must spell as the user did.
    pub(super) fn broker_config_spellings(&self) -> BTreeMap<Setting, String> {
        let path = self.get(&flags::BROKER_CONFIG_FILE);
        // `read_broker_config_file` reports an error.
        let file = path.and_then(|path| BrokerConfigFile::read(&path).ok());
        file.map(BrokerConfigFile::spellings).unwrap_or_default()
    }
}
