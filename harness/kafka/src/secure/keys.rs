//! `--secure`: an authority, a certificate and a password for one cluster of our own.

use std::io;

use harness_security::{Authority, Connector, Issued, Properties, secrets};

use super::private::PrivateDir;

/// In every broker's certificate, which is made before any has an address.
const NAME: &str = "broker.harness.test";
const USER: &str = "harness";
const MECHANISM: &str = "SCRAM-SHA-512";

/// What brokers and clients of one run know.
pub struct Keys {
    authority: String,
    broker: Issued,
    password: String,
}

impl Keys {
    /// New ones, which no seed tells.
    ///
    /// # Errors
    /// Where the system has no random numbers.
    pub fn new() -> anyhow::Result<Self> {
        let authority = Authority::new()?;
        Ok(Self {
            authority: authority.certificate(),
            broker: authority.issue(NAME)?,
            password: secrets::random(),
        })
    }

    /// The clients' side.
    ///
    /// # Panics
    /// Never: the settings are ours.
    #[must_use]
    pub fn connector(&self) -> Connector {
        let mut properties = Properties::default();
        for (key, value) in [
            ("security.protocol", "SASL_SSL"),
            ("ssl.ca.pem", &self.authority),
            ("sasl.mechanism", MECHANISM),
            ("sasl.username", USER),
            ("sasl.password", &self.password),
        ] {
            properties.set("--secure", key, value);
        }
        let connector = Connector::take(&mut properties).ok().flatten();
        connector
            .expect("these settings are complete")
            .expecting(NAME)
    }

    /// Writes the files of the reference broker, and gives its flags.
    ///
    /// # Errors
    /// Where they cannot be written.
    pub fn for_reference(&self, dir: &PrivateDir) -> io::Result<Vec<String>> {
        let certificate = dir.write("certificate.pem", &self.broker.certificate)?;
        let key = dir.write("key.pem", &self.broker.key)?;
        let users = dir.write("users", &format!("{USER}={}\n", self.password))?;
        Ok(vec![
            format!("--tls-certificate-file={certificate}"),
            format!("--tls-key-file={key}"),
            format!("--sasl-mechanisms={MECHANISM}"),
            format!("--sasl-users-file={users}"),
        ])
    }

    /// Writes the files of Apache Kafka, and gives the arguments of `targets/kafka/start.sh`.
    ///
    /// # Errors
    /// Where they cannot be written.
    pub fn for_kafka(&self, dir: &PrivateDir) -> io::Result<Vec<String>> {
        let Issued { key, certificate } = &self.broker;
        let store = dir.write("key.pem", &format!("{key}{certificate}"))?;
        let users = format!(
            "--add-scram {MECHANISM}=[name={USER},password={}]\n",
            self.password
        );
        Ok(vec![
            "listener.security.protocol.map=CLIENT:SASL_SSL,REPLICATION:PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned(),
            "ssl.keystore.type=PEM".to_owned(),
            format!("ssl.keystore.location={store}"),
            format!("sasl.enabled.mechanisms={MECHANISM}"),
            format!("listener.name.client.{}.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;", MECHANISM.to_lowercase()),
            format!("format@{}", dir.write("users", &users)?),
        ])
    }
}
