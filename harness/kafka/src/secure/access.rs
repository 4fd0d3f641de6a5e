//! Turns `--client-config-file` and `--client-config` into the settings that clients need.

use std::path::PathBuf;
use std::sync::Arc;

use crate::security::{Connector, Properties, SettingError};
use harness_base::secrets;
use serde::{Deserialize, Serialize};

use super::tuning::{self, Use};

const FLAG: &str = "--client-config";
const LOGIN_WITHIN_MS: &str = "15000";

/// Where the client settings come from. It holds no secret, and is stored for `harness heal`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Source {
    /// The working directory.
    pub dir: PathBuf,
    /// A `client.properties`.
    pub file: Option<PathBuf>,
    /// Settings that override the file's.
    pub settings: Vec<(String, String)>,
}

/// How clients connect to a cluster; by default in plaintext, without authentication.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(into = "Source", try_from = "Source")]
pub struct Access {
    /// What it was read from.
    pub source: Source,
    /// TLS and SASL.
    pub connector: Option<Arc<Connector>>,
    /// Further settings of librdkafka.
    pub tuning: Vec<(String, String)>,
    /// Names in the file that have no effect here.
    pub unused: Vec<String>,
}

impl Source {
    /// Reads the file and those that it refers to, and fails on the first invalid setting. The file
    /// may serve other tools too, so it may have unused settings; a flag may not.
    pub fn read(self) -> Result<Access, SettingError> {
        let mut properties = Properties::within(&self.dir);
        if let Some(file) = &self.file {
            properties.read(file)?;
        }
        for (key, value) in &self.settings {
            if secrets::remember_setting(key, value) {
                return Err(SettingError(format!(
                    "{FLAG} {key}: flags are visible and stored, so they must not hold secrets; \
                     put it in a file, and use --client-config-file FILE"
                )));
            }
            properties.set(FLAG, key, value);
        }
        let connector = Connector::take(&mut properties)?.map(Arc::new);
        let (mut tuning, mut unused) = (Vec::new(), Vec::new());
        let mut rest: Vec<_> = properties.rest().collect();
        // A flag also overrides a synonym in the file.
        rest.sort_by_key(|set| set.place == FLAG);
        for set in rest {
            match tuning::use_of(&set)? {
                Use::As(name, value) => tuning.push((name.to_owned(), value)),
                Use::None(why) if set.place == FLAG => return Err(set.wrong(why)),
                Use::None(_) => unused.push(set.shown().to_owned()),
            }
        }
        Ok(Access {
            source: self,
            connector,
            tuning,
            unused,
        })
    }
}

impl From<Access> for Source {
    fn from(access: Access) -> Self {
        access.source
    }
}

impl TryFrom<Source> for Access {
    type Error = SettingError;

    fn try_from(source: Source) -> Result<Self, SettingError> {
        source.read()
    }
}

impl Access {
    /// The settings that librdkafka gets in addition to the harness's defaults.
    pub fn for_librdkafka(&self) -> Vec<(String, String)> {
        // To librdkafka, TLS and the login are part of one request. Clients that time out and
        // reconnect slow a slow broker further, until none gets in.
        let limits = [
            "socket.connection.setup.timeout.ms",
            "api.version.request.timeout.ms",
        ];
        let limits = limits.into_iter().filter(|_| self.connector.is_some());
        limits
            .map(|name| (name.to_owned(), LOGIN_WITHIN_MS.to_owned()))
            .chain(self.tuning.iter().cloned())
            .collect()
    }

    /// Reports the security protocol and the unused settings, if any.
    pub fn report(&self) {
        if let Some(connector) = &self.connector {
            notice!("clients: {connector}");
        }
        if !self.unused.is_empty() {
            note!(
                NeedlessSetting,
                "clients: ignored settings: {}",
                self.unused.join(", ")
            );
        }
    }

    /// See [`Connector::take_refusals`].
    pub fn take_refusals(&self) -> Vec<String> {
        self.connector
            .as_deref()
            .map(Connector::take_refusals)
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(file: &str, (key, value): (&str, &str)) -> Result<Access, SettingError> {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("f"), file).unwrap();
        let settings = vec![(key.to_owned(), value.to_owned())];
        Source {
            dir: dir.path().to_owned(),
            file: Some("f".into()),
            settings,
        }
        .read()
    }

    #[test]
    fn java_s_special_values_are_translated() {
        let access = read("connections.max.idle.ms=-1", ("batch.size", "0")).unwrap();
        assert_eq!(
            format!("{:?}", access.tuning),
            r#"[("connections.max.idle.ms", "0"), ("batch.size", "1")]"#
        );
    }

    #[test]
    fn nothing_that_a_verdict_rests_on_reaches_librdkafka() {
        let access = read(
            "acks=0\nlinger.ms=1\nfetch.max.wait.ms=7\nsasl.password=sesame",
            ("linger.ms", "2"),
        )
        .unwrap();
        assert_eq!(
            format!("{:?}", access.tuning),
            r#"[("fetch.wait.max.ms", "7"), ("linger.ms", "2")]"#
        );
        assert_eq!(access.unused, ["acks", "sasl.password"]);
        for (flag, expected) in [
            (("acks", "0"), "--acks"),
            (("isolation.level", "read_uncommitted"), "verdict"),
            (("lingr.ms", "1"), "did you mean `linger.ms`"),
            (("compression.type", "sesame"), "rejects this value"),
            (("sasl.password", "sesame"), "--client-config-file"),
            (("ssl.ca.location", "ca.pem"), "security.protocol"),
        ] {
            let said = read("", flag).unwrap_err().0;
            assert!(
                said.contains(expected) && !said.contains("sesame"),
                "{said}"
            );
        }
    }
}
