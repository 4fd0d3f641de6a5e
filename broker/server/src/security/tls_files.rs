//! A certificate, its key and trusted authorities as PEM files, reloaded when they change.

use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use broker_runtime::exec;
use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;

/// Polling interval. Contents are compared, not timestamps: Kubernetes renews a secret by swapping
/// a symlink.
const POLL: Duration = Duration::from_millis(500);

/// A setting's name, and the path that it holds.
type Named = (&'static str, Option<PathBuf>);

pub struct Paths {
    pub chain: Named,
    pub key: Named,
    pub authorities: Named,
}

impl Paths {
    /// Builds a value from the files, and again whenever they change, until it is dropped.
    pub fn watch<T: Send + Sync + 'static>(
        self,
        build: impl Fn(&Files) -> Result<T, String> + Send + 'static,
    ) -> Result<Arc<ArcSwap<T>>, String> {
        let files = self.read()?;
        let current = Arc::new(ArcSwap::from_pointee(build(&files)?));
        let renewing = self.renew(files, build, Arc::downgrade(&current));
        exec::spawn("tls-renewal", renewing);
        Ok(current)
    }

    /// Certificate and key are not replaced atomically, so the old pair stays in use until the new
    /// ones match.
    async fn renew<T>(
        self,
        first: Files,
        build: impl Fn(&Files) -> Result<T, String>,
        current: Weak<ArcSwap<T>>,
    ) {
        let mut seen = Ok(first);
        loop {
            tokio::time::sleep(POLL).await;
            let Some(current) = current.upgrade() else {
                return;
            };
            let files = self.read();
            if files == seen {
                continue;
            }
            match files.as_ref().map_err(String::clone).and_then(&build) {
                Ok(renewed) => {
                    current.store(Arc::new(renewed));
                    tracing::info!(setting = self.chain.0, "TLS files renewed");
                }
                Err(why) => tracing::warn!("the old TLS files stay in use: {why}"),
            }
            seen = files;
        }
    }

    fn read(&self) -> Result<Files, String> {
        let authorities = Some(&self.authorities).filter(|(_, path)| path.is_some());
        Ok(Files {
            chain: Pem::read(&self.chain)?,
            key: Pem::read(&self.key)?,
            authorities: authorities.map(Pem::read).transpose()?,
        })
    }
}

pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

#[derive(PartialEq)]
pub struct Pem {
    origin: String,
    text: String,
}

impl Pem {
    fn read((setting, path): &Named) -> Result<Self, String> {
        let path = path
            .as_deref()
            .ok_or_else(|| format!("TLS needs {setting}"))?;
        Ok(Self {
            origin: format!("{setting}: {}", path.display()),
            text: crate::security::file::read(setting, path)?,
        })
    }

    pub fn wrong(&self, what: impl std::fmt::Display) -> String {
        format!("{}: {what}", self.origin)
    }

    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(self.text.as_bytes()).collect();
        all.ok()
            .filter(|all| !all.is_empty())
            .ok_or_else(|| self.wrong("no whole certificate; give one as PEM (BEGIN CERTIFICATE)"))
    }
}

#[derive(PartialEq)]
pub struct Files {
    pub chain: Pem,
    key: Pem,
    authorities: Option<Pem>,
}

impl Files {
    pub(crate) fn private_key(&self) -> Result<PrivateKeyDer<'static>, String> {
        let fix = "no private key; give one as PEM, not encrypted";
        PrivateKeyDer::from_pem_slice(self.key.text.as_bytes()).map_err(|_| self.key.wrong(fix))
    }

    pub fn roots(&self) -> Result<Arc<RootCertStore>, String> {
        let mut roots = RootCertStore::empty();
        if let Some(pem) = &self.authorities {
            for authority in pem.certificates()? {
                roots.add(authority).map_err(|error| pem.wrong(error))?;
            }
        }
        Ok(roots.into())
    }

    /// Requires a certificate from clients if there are authorities.
    pub(crate) fn client_verifier(&self) -> Result<Arc<dyn ClientCertVerifier>, String> {
        let Some(pem) = &self.authorities else {
            return Ok(WebPkiClientVerifier::no_client_auth());
        };
        WebPkiClientVerifier::builder_with_provider(self.roots()?, provider())
            .build()
            .map_err(|error| pem.wrong(error))
    }

    /// The message for a certificate and a key that cannot be used together.
    pub fn mismatch(&self, error: &rustls::Error) -> String {
        let fix = "give an X.509 v3 certificate and the key that it was made for";
        let key = &self.key.origin;
        self.chain
            .wrong(format!("it does not serve with {key} ({error}); {fix}"))
    }
}
