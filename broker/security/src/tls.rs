//! The broker's TLS configuration, reloaded when its files change.

use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use broker_config::security::SecurityConfig;
use broker_runtime::exec;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use tokio_rustls::TlsAcceptor;

/// Polling interval. Contents are compared, not timestamps: Kubernetes renews a secret by swapping
/// a symlink.
const POLL: Duration = Duration::from_millis(500);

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
        let files = Files::read(config)?;
        let current = Arc::new(ArcSwap::from_pointee(files.server_config()?));
        exec::spawn(
            "tls-renewal",
            renew(config.clone(), files, Arc::downgrade(&current)),
        );
        Ok(Some(Self(current)))
    }

    /// Returns the acceptor for one connection.
    #[must_use]
    pub fn acceptor(&self) -> TlsAcceptor {
        self.0.load_full().into()
    }
}

/// Reloads changed files. Certificate and key are not replaced atomically, so the old pair stays in
/// use until the new ones match.
async fn renew(config: SecurityConfig, first: Files, current: Weak<ArcSwap<ServerConfig>>) {
    let mut seen = Ok(first);
    loop {
        tokio::time::sleep(POLL).await;
        let Some(current) = current.upgrade() else {
            return;
        };
        let files = Files::read(&config);
        if files == seen {
            continue;
        }
        match files
            .as_ref()
            .map_err(String::clone)
            .and_then(Files::server_config)
        {
            Ok(renewed) => {
                current.store(Arc::new(renewed));
                tracing::info!("TLS files renewed");
            }
            Err(why) => tracing::warn!("the old TLS files stay in use: {why}"),
        }
        seen = files;
    }
}

#[derive(PartialEq)]
struct Pem {
    origin: String,
    text: String,
}

impl Pem {
    fn read(setting: &str, path: Option<&Path>) -> Result<Self, String> {
        let path = path.ok_or_else(|| format!("TLS needs {setting}"))?;
        Ok(Self {
            origin: format!("{setting}: {}", path.display()),
            text: crate::file::read(setting, path)?,
        })
    }

    fn wrong(&self, what: impl std::fmt::Display) -> String {
        format!("{}: {what}", self.origin)
    }

    fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(self.text.as_bytes()).collect();
        all.ok()
            .filter(|all| !all.is_empty())
            .ok_or_else(|| self.wrong("no whole certificate; give one as PEM (BEGIN CERTIFICATE)"))
    }
}

#[derive(PartialEq)]
struct Files {
    chain: Pem,
    key: Pem,
    client_ca: Option<Pem>,
}

impl Files {
    fn read(config: &SecurityConfig) -> Result<Self, String> {
        let client_ca = config.client_ca_file.as_deref();
        Ok(Self {
            chain: Pem::read("tls-certificate-file", config.certificate_file.as_deref())?,
            key: Pem::read("tls-key-file", config.key_file.as_deref())?,
            client_ca: client_ca
                .map(|path| Pem::read("tls-client-ca-file", Some(path)))
                .transpose()?,
        })
    }

    fn server_config(&self) -> Result<ServerConfig, String> {
        let Self {
            chain,
            key,
            client_ca,
        } = self;
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let clients = match client_ca {
            None => WebPkiClientVerifier::no_client_auth(),
            Some(pem) => {
                let mut roots = RootCertStore::empty();
                for authority in pem.certificates()? {
                    roots.add(authority).map_err(|error| pem.wrong(error))?;
                }
                WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone())
                    .build()
                    .map_err(|error| pem.wrong(error))?
            }
        };
        let private = PrivateKeyDer::from_pem_slice(key.text.as_bytes())
            .map_err(|_| key.wrong("no private key; give one as PEM, not encrypted"))?;
        ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("ring serves TLS 1.2 and 1.3")
            .with_client_cert_verifier(clients)
            .with_single_cert(chain.certificates()?, private)
            .map_err(|error| {
                let fix = "give an X.509 v3 certificate and the key that it was made for";
                chain.wrong(format!(
                    "it does not serve with {} ({error}); {fix}",
                    key.origin
                ))
            })
    }
}
