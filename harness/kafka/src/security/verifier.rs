//! Verifies server certificates as rustls does. Like Java and OpenSSL, it also accepts one that is
//! itself in the trust store, and uses the common name if no alternative name is a host name.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

/// How much of a certificate is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checks {
    All,
    NotTheName,
    Nothing,
}

#[derive(Debug)]
pub struct Verifier {
    trusted: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
    checks: Checks,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    pub fn new(trusted: Vec<CertificateDer<'static>>, checks: Checks) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        let algorithms = rustls::crypto::ring::default_provider().signature_verification_algorithms;
        Self {
            trusted,
            roots,
            checks,
            algorithms,
        }
    }
}

/// Checks a certificate's validity period.
pub fn valid_at(certificate: &[u8], time: UnixTime) -> Result<(), CertificateError> {
    let (_, parsed) =
        parse_x509_certificate(certificate).map_err(|_| CertificateError::BadEncoding)?;
    let [not_before, not_after] =
        [parsed.validity.not_before, parsed.validity.not_after].map(|at| {
            UnixTime::since_unix_epoch(std::time::Duration::from_secs(
                at.timestamp().try_into().unwrap_or(0),
            ))
        });
    if time < not_before {
        return Err(CertificateError::NotValidYetContext { time, not_before });
    }
    if time > not_after {
        return Err(CertificateError::ExpiredContext { time, not_after });
    }
    Ok(())
}

/// The common name, unless the certificate has alternative names that decide about `expected`.
fn only_name(certificate: &[u8], expected: &ServerName<'_>) -> Option<String> {
    let (_, parsed) = parse_x509_certificate(certificate).ok()?;
    let name = parsed.subject().iter_common_name().last()?.as_str().ok()?;
    let alternatives = parsed.subject_alternative_name().ok()?;
    let mut alternatives = alternatives.iter().flat_map(|it| &it.value.general_names);
    let decides = |alternative: &GeneralName<'_>| {
        matches!(alternative, GeneralName::DNSName(_))
            || !matches!(expected, ServerName::DnsName(_))
    };
    (!alternatives.any(decides)).then(|| name.to_owned())
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.checks == Checks::Nothing {
            return Ok(ServerCertVerified::assertion());
        }
        let parsed = ParsedCertificate::try_from(certificate)?;
        if self.trusted.contains(certificate) {
            valid_at(certificate, now)?;
        } else {
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &self.roots,
                intermediates,
                now,
                self.algorithms.all,
            )?;
        }
        if self.checks == Checks::All {
            match (only_name(certificate, name), name) {
                (None, _) => verify_server_name(&parsed, name)?,
                (Some(only), ServerName::DnsName(name))
                    if only.eq_ignore_ascii_case(name.as_ref()) => {}
                (Some(only), _) => {
                    let (expected, presented) = (name.to_owned(), vec![format!("CN={only}")]);
                    return Err(CertificateError::NotValidForNameContext {
                        expected,
                        presented,
                    }
                    .into());
                }
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
