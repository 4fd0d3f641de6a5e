//! Configures TLS from the `ssl.*` settings, and translates its errors for operators.

use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::crypto::ring::{default_provider, sign::any_supported_type};
use rustls::pki_types::{ServerName, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{
    AlertDescription as Alert, CertificateError, ClientConfig, Error, InconsistentKeys,
    SupportedProtocolVersion,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::security::failure::Failure;
use crate::security::properties::{Properties, Property, SettingError};
use crate::security::stores::{self, Chain};
use crate::security::verifier::{Checks, Verifier, valid_at};

/// The settings that name trusted certificate authorities, as error messages recommend them.
pub const TRUST_SETTINGS: &str = "ssl.truststore.location or ssl.ca.location";
/// The DER contents of the object identifiers sha1WithRSAEncryption and ecdsa-with-SHA1.
const SHA1_SIGNATURES: [&[u8]; 2] = [
    b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x05",
    b"\x2a\x86\x48\xce\x3d\x04\x01",
];

/// A client's trust store and identity.
#[derive(Clone)]
pub struct Tls {
    connector: TlsConnector,
    /// The same, but it accepts a trusted certificate for any name.
    for_any_name: TlsConnector,
    /// A summary for display.
    pub described: String,
}

impl Tls {
    pub fn take(properties: &mut Properties) -> Result<Self, SettingError> {
        let (checks, identity) = (checks(properties)?, identity(properties)?);
        let described = format!(
            "TLS{}{}",
            if identity.is_some() {
                " with a client certificate"
            } else {
                ""
            },
            match checks {
                Checks::All => "",
                Checks::NotTheName => " (names are not checked)",
                Checks::Nothing => " (certificates are not checked)",
            }
        );
        let trusted = trusted(properties)?;
        let verifier = Verifier::new(trusted.clone(), checks);
        let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_protocol_versions(&versions(properties)?)
            .expect("ring has ciphers for both versions")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let config = match identity {
            Some(key) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
            None => builder.with_no_client_auth(),
        };
        let mut for_any_name = config.clone();
        if checks == Checks::All {
            let verifier = Arc::new(Verifier::new(trusted, Checks::NotTheName));
            for_any_name.dangerous().set_certificate_verifier(verifier);
            // A connection that must check the name may not resume a session that did not.
            for_any_name.resumption = rustls::client::Resumption::disabled();
        }
        Ok(Self {
            connector: Arc::new(config).into(),
            for_any_name: Arc::new(for_any_name).into(),
            described,
        })
    }

    pub(crate) fn without_name_check(&self) -> Self {
        Self {
            connector: self.for_any_name.clone(),
            ..self.clone()
        }
    }

    /// Performs the TLS handshake, expecting a certificate for `host`.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        host: &str,
        stream: S,
    ) -> Result<TlsStream<S>, Failure> {
        let name = ServerName::try_from(host.to_owned()).map_err(|_| {
            Failure::Refused(format!("`{host}` is not a valid name for a certificate"))
        })?;
        self.connector
            .connect(name, stream)
            .await
            .map_err(|error| failure("the TLS handshake", &error))
    }
}

fn checks(properties: &mut Properties) -> Result<Checks, SettingError> {
    let checks = match properties.take_even_empty("ssl.endpoint.identification.algorithm") {
        Some(set) => set.one_of(&[
            ("https", Checks::All),
            ("none", Checks::NotTheName),
            ("", Checks::NotTheName),
        ])?,
        None => Checks::All,
    };
    match properties.take(&["enable.ssl.certificate.verification"]) {
        Some(set) => set.one_of(&[("true", checks), ("false", Checks::Nothing)]),
        None => Ok(checks),
    }
}

fn versions(
    properties: &mut Properties,
) -> Result<Vec<&'static SupportedProtocolVersion>, SettingError> {
    let mut versions = vec![("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)];
    if let Some(set) = properties.take(&["ssl.enabled.protocols"]) {
        versions.retain(|(name, _)| set.value.contains(name));
        if versions.is_empty() {
            return Err(set.wrong("expected TLSv1.2 or TLSv1.3"));
        }
    }
    Ok(versions.into_iter().map(|(_, version)| version).collect())
}

/// Reads a setting's inline value, or the file or directory that it names.
fn open<T>(
    properties: &Properties,
    set: &Property,
    read: impl Fn(&[u8]) -> Result<T, String>,
) -> Result<T, SettingError> {
    if !set.key.ends_with(".location") || set.value.contains("-----BEGIN") {
        return read(set.value.as_bytes()).map_err(|why| set.wrong(why));
    }
    let path = properties.locate(Path::new(&set.value));
    let bytes = match std::fs::read_dir(&path) {
        Ok(files) => Ok(files
            .flatten()
            .flat_map(|entry| user_file::read(&entry.path(), user_file::SETTINGS_MIB_MAX))
            .flatten()
            .collect()),
        Err(_) => {
            user_file::read(&path, user_file::SETTINGS_MIB_MAX).map_err(|error| error.to_string())
        }
    };
    bytes
        .and_then(|bytes| read(&bytes))
        .map_err(|why| set.wrong(format!("{}: {why}", set.value)))
}

fn trusted(properties: &mut Properties) -> Result<Chain, SettingError> {
    // Ignored: the store's type is detected from its content.
    properties.take(&["ssl.truststore.type"]);
    let password = properties
        .take(&["ssl.truststore.password"])
        .map(|set| set.value);
    let names = [
        "ssl.truststore.certificates",
        "ssl.truststore.location",
        "ssl.ca.pem",
        "ssl.ca.location",
    ];
    let Some(set) = properties.take(&names).filter(|set| set.value != "probe") else {
        return Ok(rustls_native_certs::load_native_certs().certs);
    };
    let trusted = open(properties, &set, |bytes| {
        stores::certificates(bytes, password.as_deref())
    })?;
    match trusted.is_empty() {
        true => Err(set.wrong("there is no certificate in it")),
        false => Ok(trusted),
    }
}

fn identity(properties: &mut Properties) -> Result<Option<CertifiedKey>, SettingError> {
    properties.take(&["ssl.keystore.type"]);
    let [password, key_password] = ["ssl.keystore.password", "ssl.key.password"]
        .map(|name| properties.take(&[name]).map(|set| set.value));
    let chain_setting = properties.take(&[
        "ssl.keystore.certificate.chain",
        "ssl.certificate.pem",
        "ssl.certificate.location",
    ]);
    let store = properties.take(&[
        "ssl.keystore.key",
        "ssl.keystore.location",
        "ssl.key.pem",
        "ssl.key.location",
    ]);
    let Some(store) = store else {
        return chain_setting.map_or(Ok(None), |set| {
            Err(set.wrong("its key is missing: set ssl.keystore.key or ssl.key.location"))
        });
    };
    let (key, mut chain) = open(properties, &store, |bytes| {
        stores::key(bytes, password.as_deref(), key_password.as_deref())
    })?;
    if let Some(set) = &chain_setting {
        chain = open(properties, set, |bytes| stores::certificates(bytes, None))?;
    }
    let named = chain_setting.as_ref().unwrap_or(&store);
    let own = chain.first().ok_or_else(|| named.wrong("the key's certificate is missing: set ssl.keystore.certificate.chain or ssl.certificate.location"))?;
    valid_at(own, UnixTime::now())
        .map_err(|error| named.wrong(format!("the client's certificate {}", invalidity(&error))))?;
    let key = any_supported_type(&key).map_err(|_| {
        store.wrong("the key must be RSA (2048 to 4096 bits), P-256, P-384 or Ed25519")
    })?;
    let certified = CertifiedKey::new(chain, key);
    // Leave any other objection of rustls to the broker.
    if certified.keys_match() == Err(InconsistentKeys::KeyMismatch.into()) {
        return Err(store.wrong("the key does not match the client's certificate"));
    }
    Ok(Some(certified))
}

/// Classifies an I/O error that occurred during the step `what`.
pub fn failure(what: &str, error: &io::Error) -> Failure {
    let Some(error) = error
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<Error>())
    else {
        return Failure::Broken(format!(
            "it closed the connection during {what} ({})",
            error.kind()
        ));
    };
    Failure::Refused(match error {
        Error::InvalidCertificate(error) => format!("its certificate {}", invalidity(error)),
        Error::AlertReceived(
            alert @ (Alert::CertificateRequired
            | Alert::BadCertificate
            | Alert::UnknownCA
            | Alert::CertificateUnknown
            | Alert::CertificateExpired
            | Alert::CertificateRevoked
            | Alert::DecryptError),
        ) => format!(
            "it requires a client certificate that it trusts ({alert:?}); check \
             ssl.keystore.location or ssl.certificate.location"
        ),
        // A broker sends these while shutting down.
        Error::AlertReceived(
            alert @ (Alert::UserCanceled | Alert::CloseNotify | Alert::InternalError),
        ) => {
            return Failure::Broken(format!(
                "it closed the connection during {what} ({alert:?})"
            ));
        }
        Error::InvalidMessage(_) => {
            "it does not speak TLS; check the port and security.protocol".to_owned()
        }
        other => format!("the TLS handshake failed: {other}"),
    })
}

/// Describes a certificate error, as the end of a sentence about the certificate.
fn invalidity(error: &CertificateError) -> String {
    let untrusted = || {
        format!(
            "is not signed by a trusted certificate authority; set that authority in \
             {TRUST_SETTINGS}"
        )
    };
    let date = |time: &UnixTime| {
        jiff::Timestamp::from_second(time.as_secs().cast_signed()).unwrap_or(jiff::Timestamp::MAX)
    };
    match error {
        CertificateError::ExpiredContext { not_after, .. } => {
            format!("expired at {}; renew it", date(not_after))
        }
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!("is not valid before {}; check the clocks", date(not_before))
        }
        CertificateError::NotValidForNameContext {
            expected,
            presented,
        } => {
            // rustls formats the names as `DnsName("a")` and `IpAddress(b)`.
            let names: Vec<&str> = presented
                .iter()
                .map(|name| {
                    name.split(['(', ')'])
                        .nth(1)
                        .unwrap_or(name)
                        .trim_matches('"')
                })
                .collect();
            format!(
                "is for {}, not for {}; use a name that it has, or leave ssl.endpoint.identification.algorithm empty",
                names.join(", "),
                expected.to_str()
            )
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature => untrusted(),
        CertificateError::UnsupportedSignatureAlgorithmContext {
            signature_algorithm_id: id,
            ..
        } => {
            let is_sha1 = SHA1_SIGNATURES
                .iter()
                .any(|oid| id.get(2..).is_some_and(|id| id.starts_with(oid)));
            let algorithm = if is_sha1 {
                "SHA-1, which"
            } else {
                "an algorithm that"
            };
            format!(
                "is signed with {algorithm} is not supported; issue it again with SHA-256, or \
                 trust the certificate itself in {TRUST_SETTINGS}"
            )
        }
        other => match other.to_string() {
            why if why.contains("CaUsedAsEndEntity") => untrusted(),
            why if why.contains("UnsupportedCertVersion") => {
                "uses X.509 version 1; issue it again with a subjectAltName".to_owned()
            }
            why => format!("is not accepted: {why}"),
        },
    }
}
