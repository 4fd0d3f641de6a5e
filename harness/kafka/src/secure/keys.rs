//! `--secure`: a CA, a certificate and a password for a cluster that the harness starts.

use std::collections::BTreeMap;
use std::io;

use crate::security::{Authority, Connector, Issued, Properties};
use harness_base::secrets;

use super::private::PrivateDir;

/// The name in every broker's certificate, which is issued before any broker has an address.
const NAME: &str = "broker.harness.test";
const USER: &str = "harness";
const MECHANISM: &str = "SCRAM-SHA-512";

/// The credentials of one run's brokers and clients.
pub struct Keys {
    authority: String,
    broker: Issued,
    password: String,
}

impl Keys {
    /// Generates credentials from the system's randomness, never from the seed.
    pub fn new() -> anyhow::Result<Self> {
        let authority = Authority::new()?;
        Ok(Self {
            authority: authority.certificate(),
            broker: authority.issue(NAME)?,
            password: secrets::random(),
        })
    }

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

    /// Writes the reference broker's files, and returns its flags.
    pub fn for_reference(&self, dir: &PrivateDir) -> io::Result<Vec<String>> {
        let certificate = dir.write("certificate.pem", &self.broker.certificate)?;
        let key = dir.write("key.pem", &self.broker.key)?;
        let authority = dir.write("authority.pem", &self.authority)?;
        let users = dir.write("users", &format!("{USER}={}\n", self.password))?;
        Ok(vec![
            format!("--tls-certificate-file={certificate}"),
            format!("--tls-key-file={key}"),
            format!("--sasl-mechanisms={MECHANISM}"),
            format!("--sasl-users-file={users}"),
            format!("--inter-broker-tls-certificate-file={certificate}"),
            format!("--inter-broker-tls-key-file={key}"),
            format!("--inter-broker-tls-ca-file={authority}"),
            format!("--inter-broker-tls-name={NAME}"),
        ])
    }

    /// Writes the key files, and returns the variable `secure` of a target file.
    pub fn for_target(&self, dir: &PrivateDir) -> io::Result<BTreeMap<String, String>> {
        let Issued { key, certificate } = &self.broker;
        let keystore = format!("{key}{certificate}");
        let all = [
            ("certificate", dir.write("certificate.pem", certificate)?),
            ("key", dir.write("key.pem", key)?),
            ("keystore", dir.write("keystore.pem", &keystore)?),
            ("mechanism", MECHANISM.to_owned()),
            ("user", USER.to_owned()),
            ("password", self.password.clone()),
        ];
        Ok(all.map(|(name, value)| (name.to_owned(), value)).into())
    }
}
