//! The client listener's TLS configuration, reloaded when its files change.

use std::sync::Arc;

use arc_swap::ArcSwap;
use broker_rules::config::security::SecurityConfig;
use rustls::ServerConfig;
use tokio_rustls::TlsAcceptor;

use crate::security::tls_files::{Files, Paths, provider};

/// The current TLS configuration for new connections.
pub struct Tls(Arc<ArcSwap<ServerConfig>>);

impl Tls {
    /// Loads the files and watches them until this is dropped. `None` if TLS is not configured.
    ///
    /// # Errors
    /// Names the setting and the file that cannot be used.
    pub fn start(config: &SecurityConfig) -> Result<Option<Self>, String> {
        let named = [
            &config.certificate_file,
            &config.key_file,
            &config.client_ca_file,
        ];
        if named.iter().all(|file| file.is_none()) {
            return Ok(None);
        }
        let paths = Paths {
            chain: ("tls-certificate-file", config.certificate_file.clone()),
            key: ("tls-key-file", config.key_file.clone()),
            authorities: ("tls-client-ca-file", config.client_ca_file.clone()),
        };
        Ok(Some(Self(paths.watch(server_config)?)))
    }

    /// Returns the acceptor for one connection.
    pub fn acceptor(&self) -> TlsAcceptor {
        self.0.load_full().into()
    }
}

fn server_config(files: &Files) -> Result<ServerConfig, String> {
    let (clients, key) = (files.client_verifier()?, files.private_key()?);
    ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring serves TLS 1.2 and 1.3")
        .with_client_cert_verifier(clients)
        .with_single_cert(files.chain.certificates()?, key)
        .map_err(|error| files.mismatch(&error))
}
