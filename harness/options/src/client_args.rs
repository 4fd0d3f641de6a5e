//! Flags for how clients connect to a cluster, and which names they may use on it.

use std::path::PathBuf;

use harness_base::flag::{AnyFlag, Settings};
use harness_base::secrets;
use harness_kafka::secure::{Access, Source, concealed};
use harness_run::ClientConfig;

use super::Setting;
use super::flags::{CLIENT_CONFIG, CLIENT_CONFIG_FILE, PREFIX, SECURE, clap_args};

/// The values of the flags about the clients (docs/secured-clusters.md), which `bench` has too.
#[derive(Clone, Debug)]
pub struct ClientArgs {
    pub client_config_file: Option<PathBuf>,
    pub client_config: Vec<Setting>,
    pub secure: bool,
    pub prefix: String,
    /// What the settings come to, once they are read.
    pub access: Access,
}

static FLAGS: [&dyn AnyFlag; 4] = [&CLIENT_CONFIG_FILE, &CLIENT_CONFIG, &SECURE, &PREFIX];

clap_args!(ClientArgs, FLAGS.into_iter(), |_, arg| arg, |it| Ok(
    Self::of(&it, Access::default())
));

impl ClientArgs {
    pub fn of(settings: &Settings, access: Access) -> Self {
        Self {
            client_config_file: settings.get(&CLIENT_CONFIG_FILE),
            client_config: settings.get(&CLIENT_CONFIG),
            secure: settings.get(&SECURE),
            prefix: settings.get(&PREFIX),
            access,
        }
    }

    pub fn resolve(&self) -> ClientConfig {
        ClientConfig {
            access: self.access.clone(),
            secure: self.secure,
            prefix: self.prefix.clone(),
            ..ClientConfig::default()
        }
    }

    /// Reads and validates the client settings. `is_external` is true for an external cluster.
    pub fn read(&mut self, is_external: bool) -> Result<(), String> {
        let source = Source {
            dir: std::env::current_dir().unwrap_or_default(),
            file: self.client_config_file.clone(),
            settings: self.client_config.clone(),
        };
        self.access = source.read().map_err(|error| error.0)?;
        if is_external && self.secure {
            return Err(
                "--secure is for a cluster that the harness starts; for an external cluster, use \
                 --client-config-file FILE"
                    .to_owned(),
            );
        }
        if !is_external && self.access.connector.is_some() {
            return Err(
                "security.protocol is for an external cluster (--bootstrap, --driver or \
                 --compose); for a cluster that the harness starts, use --secure"
                    .to_owned(),
            );
        }
        let names_a_cluster = self
            .access
            .unused
            .iter()
            .any(|it| it == "bootstrap.servers");
        if let (Some(file), true) = (&self.client_config_file, names_a_cluster && !is_external) {
            return Err(format!(
                "{}: bootstrap.servers names a cluster, but this run would test a cluster that the \
                 harness starts; give the addresses with --bootstrap, or remove that line",
                file.display()
            ));
        }
        Ok(())
    }

    /// Whether any flag that needs real clients was given.
    pub fn is_given(&self) -> bool {
        self.secure || self.client_config_file.is_some() || !self.client_config.is_empty()
    }
}

/// Restores the values of masked broker settings. Fails if one is missing, or if a secret would be
/// passed to the reference broker as a flag.
pub fn read_broker_config(settings: &mut [Setting], of_reference: bool) -> Result<(), String> {
    concealed::recover(settings)?;
    match settings
        .iter()
        .find(|(key, value)| of_reference && secrets::remember_setting(key, value))
    {
        Some((key, _)) => Err(format!(
            "--broker-config {key}: the reference broker takes secrets in files only; see --secure"
        )),
        None => Ok(()),
    }
}
