//! Flags for how clients connect to a cluster, and which names they may use on it.

use std::path::PathBuf;

use clap::Args;
use harness_security::secrets;

use super::Setting;
use super::target_args::parse_setting;
use harness_kafka::secure::{Access, Source, concealed};

/// Leaves room for the rest of a topic's name.
const PREFIX_BYTES_MAX: usize = 150;

/// Flags about the clients (docs/secured-clusters.md).
#[derive(Clone, Debug, Args)]
pub struct ClientArgs {
    /// TLS, SASL and other settings for every client: a `client.properties` as for Kafka's tools,
    /// or with librdkafka's names (docs/secured-clusters.md). Only its path is stored.
    #[arg(long, value_name = "FILE")]
    pub client_config_file: Option<PathBuf>,
    /// A setting for every client, such as `compression.type=lz4`, which overrides the file's. May
    /// be repeated. Secrets are refused: put them in --client-config-file.
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_setting)]
    pub client_config: Vec<Setting>,
    /// Require TLS and SCRAM-SHA-512 on the cluster that the harness starts. A certificate
    /// authority, a certificate and a password are generated for it.
    #[arg(long)]
    pub secure: bool,
    /// The prefix of topic names, group ids and transactional ids on an external cluster.
    #[arg(long, default_value = "harness-", value_name = "TEXT", value_parser = parse_prefix)]
    pub prefix: String,
    /// What the settings come to, once they are read.
    #[arg(skip)]
    pub access: Access,
}

impl ClientArgs {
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
                "{}: bootstrap.servers names a cluster, but this run would test one that the \
                 harness starts; give the addresses with --bootstrap, or remove that line",
                file.display()
            ));
        }
        Ok(())
    }

    /// Whether any flag that needs real clients was given.
    #[must_use]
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

fn parse_prefix(text: &str) -> Result<String, String> {
    let legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    match (1..=PREFIX_BYTES_MAX).contains(&text.len()) && text.chars().all(legal) {
        true => Ok(text.to_owned()),
        false => Err(format!(
            "a prefix has 1 to {PREFIX_BYTES_MAX} letters, digits, `.`, `_` and `-`"
        )),
    }
}
