//! A broker in memory that does only the TLS handshake and SASL authentication.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::{
    ApiVersionsResponse, SaslAuthenticateResponse, SaslHandshakeResponse,
};
use kafka_protocol::protocol::Encodable as _;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_rustls::TlsAcceptor;

use crate::security::{Authority, Connector, Failure, Issued, Properties, SettingError, Stream};

pub const WITHIN: Duration = Duration::from_secs(30);

pub fn connector(text: &str) -> Result<Connector, SettingError> {
    let mut properties = Properties::default();
    properties.parse("f", text)?;
    Ok(Connector::take(&mut properties)?.unwrap())
}

pub fn trusting(certificate: &str) -> String {
    format!(
        "security.protocol=SSL\nssl.truststore.certificates={}\n",
        certificate.replace('\n', " ")
    )
}

fn certificates(pem: &str) -> Vec<CertificateDer<'static>> {
    let parsed = CertificateDer::pem_slice_iter(pem.as_bytes());
    parsed.map(Result::unwrap).collect()
}

pub fn acceptor(issued: &Issued, clients: Option<&Authority>) -> TlsAcceptor {
    let key = PrivateKeyDer::from_pem_slice(issued.key.as_bytes()).unwrap();
    let chain = certificates(&issued.certificate);
    let verifier = clients.map_or_else(WebPkiClientVerifier::no_client_auth, |authority| {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates(&authority.certificate()));
        WebPkiClientVerifier::builder(roots.into()).build().unwrap()
    });
    let config = ServerConfig::builder().with_client_cert_verifier(verifier);
    Arc::new(config.with_single_cert(chain, key).unwrap()).into()
}

/// A mock broker that responds to each SASL message with `respond(request)`.
pub async fn serve(mut stream: impl Stream, respond: fn(&str) -> String) {
    while let Ok(length) = stream.read_u32().await {
        let mut request = vec![0; length as usize];
        stream.read_exact(&mut request).await.unwrap();
        let mut response = bytes::BytesMut::from(&request[4..8]);
        match request[1] {
            18 => ApiVersionsResponse::default()
                .with_api_keys(vec![ApiVersion::default().with_api_key(36)])
                .encode(&mut response, 0),
            17 => SaslHandshakeResponse::default().encode(&mut response, 1),
            _ => SaslAuthenticateResponse::default()
                .with_auth_bytes(respond(&String::from_utf8_lossy(&request)).into())
                .encode(&mut response, 0),
        }
        .unwrap();
        stream.write_u32(response.len() as u32).await.unwrap();
        stream.write_all(&response).await.unwrap();
        stream.flush().await.unwrap();
    }
}

pub async fn outcome(connector: &Connector, stream: impl Stream + 'static) -> String {
    match connector
        .secure(Box::new(stream), ("one.test", 1), WITHIN)
        .await
    {
        Ok(_) => "in".to_owned(),
        Err(Failure::Refused(why)) => why,
        Err(other) => panic!("{other}"),
    }
}

pub async fn by_tls(settings: &str, issued: &Issued, clients: Option<&Authority>) -> String {
    let acceptor = acceptor(issued, clients);
    let (here, there) = tokio::io::duplex(1 << 16);
    tokio::spawn(async move {
        if let Ok(stream) = acceptor.accept(there).await {
            serve(stream, |_| String::new()).await;
        }
    });
    match connector(settings) {
        Ok(connector) => outcome(&connector, here).await,
        Err(error) => error.0,
    }
}

#[track_caller]
pub fn assert_contains(text: &str, expected: &str) {
    let matches = text == expected || expected != "in" && text.contains(expected);
    assert!(matches, "`{text}` is not `{expected}`");
}
