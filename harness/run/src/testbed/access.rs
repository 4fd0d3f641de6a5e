//! The settings, proxy and secrets that clients need while the cluster under test is up.

use std::path::Path;
use std::sync::Arc;

use anyhow::Context as _;

use harness_cluster::artifacts::lacks_flag;
use harness_cluster::runtime::ClusterSpec;
use harness_cluster::target_file::TargetCluster;
use harness_kafka::secure::private::PrivateDir;
use harness_kafka::secure::{Access, Keys};
use harness_kafka::wire::Addresses;

use crate::config::ClientConfig;

/// The default is plaintext without authentication.
#[derive(Default)]
pub struct ClientAccess {
    pub access: Access,
    /// Handles TLS, SASL and request faults for an external cluster. A managed runtime has its own.
    proxy: Option<Arc<Addresses>>,
    /// The secrets of managed brokers.
    _private: Option<PrivateDir>,
}

impl ClientAccess {
    /// For a managed cluster. Secures it if requested.
    pub(super) fn to_managed(
        spec: &mut ClusterSpec,
        target: Option<&mut TargetCluster>,
        clients: &ClientConfig,
        broker_binary: Option<&Path>,
    ) -> anyhow::Result<Self> {
        let mut access = clients.access.clone();
        if !clients.secure {
            return Ok(Self {
                access,
                ..Self::default()
            });
        }
        let dir = PrivateDir::new().context("cannot create a private directory in $TMPDIR")?;
        let unwritable = || format!("{} cannot be written", dir.path().display());
        let keys = Keys::new()?;
        if let Some(target) = target {
            target.secure = Some(keys.for_target(&dir).with_context(unwritable)?);
        } else {
            let mut arguments = keys.for_reference(&dir).with_context(unwritable)?;
            let mutual_tls = "--inter-broker-tls-";
            if broker_binary.is_some_and(|path| lacks_flag(path, mutual_tls)) {
                arguments.retain(|flag| !flag.starts_with(mutual_tls));
            }
            spec.broker_args.splice(..0, arguments);
        }
        access.connector = Some(Arc::new(keys.connector()));
        spec.connector.clone_from(&access.connector);
        spec.wire = true;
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
