//! The settings, proxy and secrets that clients need while the cluster under test is up.

use std::sync::Arc;

use anyhow::Context as _;
use harness_security::secrets;

use harness_cluster::runtime::{ClusterSpec, Program};
use harness_kafka::secure::private::PrivateDir;
use harness_kafka::secure::{Access, Keys};
use harness_kafka::wire::Addresses;

use crate::config::ClientConfig;

/// The default is plaintext without authentication.
#[derive(Default)]
#[non_exhaustive]
pub struct ClientAccess {
    pub access: Access,
    /// Handles TLS, SASL and request faults for an external cluster. A managed runtime has its own.
    proxy: Option<Arc<Addresses>>,
    /// The secrets of managed brokers.
    _private: Option<PrivateDir>,
}

impl ClientAccess {
    /// For a managed cluster. Secures it if requested, and moves secrets from arguments to files.
    pub(super) fn to_managed(
        spec: &mut ClusterSpec,
        clients: &ClientConfig,
    ) -> anyhow::Result<Self> {
        let mut access = clients.access.clone();
        let kafka = spec.program == Program::Kafka;
        let is_secret = |line: &str| {
            kafka
                && line
                    .split_once('=')
                    .is_some_and(|(key, value)| secrets::remember_setting(key, value))
        };
        if !clients.secure && !spec.broker_args.iter().any(|line| is_secret(line)) {
            return Ok(Self {
                access,
                ..Self::default()
            });
        }
        let dir = PrivateDir::new().context("no private directory can be made in $TMPDIR")?;
        let unwritable = || format!("{} cannot be written", dir.path().display());
        for (number, line) in spec
            .broker_args
            .iter_mut()
            .filter(|line| is_secret(line))
            .enumerate()
        {
            let file = dir.write(&format!("{number}.properties"), &format!("{line}\n"));
            *line = format!("@{}", file.with_context(unwritable)?);
        }
        if clients.secure {
            let keys = Keys::new()?;
            let arguments = if kafka {
                keys.for_kafka(&dir)
            } else {
                keys.for_reference(&dir)
            };
            spec.broker_args
                .splice(..0, arguments.with_context(unwritable)?);
            access.connector = Some(Arc::new(keys.connector()));
            spec.connector.clone_from(&access.connector);
            spec.wire = true;
        }
        spec.private = Some(dir.path().to_owned());
        Ok(Self {
            access,
            proxy: None,
            _private: Some(dir),
        })
    }

    /// Returns the proxies of the external cluster at `named`. If there are none yet, opens them
    /// and replaces `bootstrap` by their addresses.
    pub(super) async fn proxies(
        &mut self,
        named: &str,
        bootstrap: &mut String,
    ) -> anyhow::Result<Arc<Addresses>> {
        if let Some(proxy) = &self.proxy {
            return Ok(proxy.clone());
        }
        let proxy = Addresses::new();
        *bootstrap = proxy
            .begin(named)
            .await
            .context("opening the Kafka proxy")?;
        Ok(self.proxy.insert(proxy).clone())
    }

    /// For an external cluster. Also returns the bootstrap addresses that clients must use.
    pub(super) async fn to_external(
        bootstrap: &str,
        access: &Access,
    ) -> anyhow::Result<(Self, String)> {
        let proxy = access
            .connector
            .is_some()
            .then(|| Addresses::secured(access.connector.clone()));
        let bootstrap = match &proxy {
            Some(proxy) => proxy
                .begin(bootstrap)
                .await
                .context("no proxy for TLS and SASL")?,
            None => bootstrap.to_owned(),
        };
        Ok((
            Self {
                access: access.clone(),
                proxy,
                _private: None,
            },
            bootstrap,
        ))
    }
}
