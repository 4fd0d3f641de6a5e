//! Mutual TLS between brokers, and for the admin listener's commands.
//!
//! A peer is a broker if a trusted authority has signed its certificate for the cluster's name.
//! Both sides check that name and no host name: a server cannot know its client's host, and the
//! authority may also sign certificates that are not brokers'.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use broker_rules::config::security::{InterBrokerTlsConfig, TlsMode};
use broker_runtime::net::TcpStream;
use broker_runtime::net::connection::End;
use broker_runtime::net::gate::{Gate, Stream};
use broker_runtime::net::transport::{self, Handshake, ReadHalf, WriteHalf};
use futures_util::future::BoxFuture;
use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, ServerConfig};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, BufReader};
use tokio_rustls::server::TlsStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::security::tls_files::{Files, Paths, provider};

/// The first byte of a TLS connection. As that of a frame's length, it would announce 352 MiB.
const HANDSHAKE_RECORD: u8 = 0x16;
/// Timeout for the server's side of a handshake.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(10);

struct Sides {
    acceptor: TlsAcceptor,
    connector: TlsConnector,
}

/// The current certificates for connections between brokers. Cheap to clone.
#[derive(Clone)]
pub struct InterBrokerTls {
    sides: Arc<ArcSwap<Sides>>,
    name: ServerName<'static>,
    mode: TlsMode,
}

/// An incoming connection.
enum Accepted<S> {
    /// From the holder of a broker's certificate.
    Broker(Box<TlsStream<BufReader<S>>>),
    Plaintext(BufReader<S>),
}

impl InterBrokerTls {
    /// Loads the files and watches them until this is dropped. `None` if none is configured.
    ///
    /// # Errors
    /// Names the setting and the file that cannot be used.
    pub fn start(config: &InterBrokerTlsConfig) -> Result<Option<Self>, String> {
        if !config.is_enabled() {
            return Ok(None);
        }
        let name = ServerName::try_from(config.name.clone())
            .map_err(|_| format!("inter-broker-tls-name: {:?} is no DNS name", config.name))?;
        if config.ca_file.is_none() {
            return Err("TLS needs inter-broker-tls-ca-file".to_owned());
        }
        let paths = Paths {
            chain: (
                "inter-broker-tls-certificate-file",
                config.certificate_file.clone(),
            ),
            key: ("inter-broker-tls-key-file", config.key_file.clone()),
            authorities: ("inter-broker-tls-ca-file", config.ca_file.clone()),
        };
        let expected = name.clone();
        Ok(Some(Self {
            sides: paths.watch(move |files| sides(files, &expected))?,
            name,
            mode: config.mode,
        }))
    }

    /// Accepts a connection to the admin listener, which also serves plaintext. Returns whether
    /// its commands are to be obeyed.
    ///
    /// # Errors
    /// `InvalidData` if the peer was refused.
    pub async fn accept_admin(
        &self,
        stream: impl Stream + 'static,
    ) -> io::Result<(Box<dyn Stream>, bool)> {
        Ok(match self.accept_any(stream).await? {
            Accepted::Broker(stream) => (stream, true),
            Accepted::Plaintext(stream) => (Box::new(stream), self.mode != TlsMode::Require),
        })
    }

    async fn accept_peer<S: Stream>(&self, stream: S) -> io::Result<Accepted<S>> {
        match self.accept_any(stream).await? {
            Accepted::Plaintext(_) if self.mode == TlsMode::Require => Err(refused(
                "the peer does not use TLS: start it with the --inter-broker-tls-* files, in mode \
                 prefer or require",
            )),
            accepted => Ok(accepted),
        }
    }

    async fn accept_any<S: Stream>(&self, stream: S) -> io::Result<Accepted<S>> {
        let handshake = async {
            // Larger reads bypass this buffer.
            let mut stream = BufReader::with_capacity(1, stream);
            match stream.fill_buf().await?.first() {
                None => return Err(io::ErrorKind::UnexpectedEof.into()),
                Some(&HANDSHAKE_RECORD) => {}
                Some(_) => return Ok(Accepted::Plaintext(stream)),
            }
            let accepting = self.sides.load().acceptor.accept(stream);
            let stream = accepting.await.map_err(|error| match error.kind() {
                io::ErrorKind::InvalidData => refused(format!("the TLS handshake failed: {error}")),
                _ => error,
            })?;
            let shown = stream.get_ref().1.peer_certificates();
            let shown = shown.and_then(<[_]>::first);
            ParsedCertificate::try_from(shown.ok_or_else(|| refused("no certificate"))?)
                .and_then(|shown| verify_server_name(&shown, &self.name))
                .map_err(|error| {
                    refused(format!(
                        "the peer is no broker, by --inter-broker-tls-name: {error}"
                    ))
                })?;
            Ok(Accepted::Broker(Box::new(stream)))
        };
        tokio::time::timeout(ACCEPT_TIMEOUT, handshake).await?
    }
}

impl Handshake for InterBrokerTls {
    fn connect(&self, stream: TcpStream) -> BoxFuture<'_, io::Result<(ReadHalf, WriteHalf)>> {
        Box::pin(async move {
            if self.mode == TlsMode::Allow {
                return Ok(transport::plaintext(stream));
            }
            let connector = self.sides.load().connector.clone();
            Ok(split(connector.connect(self.name.clone(), stream).await?))
        })
    }

    fn accept(&self, stream: TcpStream) -> BoxFuture<'_, io::Result<(ReadHalf, WriteHalf)>> {
        Box::pin(async move {
            Ok(match self.accept_peer(stream).await? {
                Accepted::Broker(stream) => split(stream),
                Accepted::Plaintext(stream) => split(stream),
            })
        })
    }
}

impl Gate for InterBrokerTls {
    fn pass(&self, stream: Box<dyn Stream>) -> BoxFuture<'_, Result<Box<dyn Stream>, End>> {
        Box::pin(async move {
            match self.accept_peer(stream).await {
                Ok(Accepted::Broker(stream)) => Ok(stream as Box<dyn Stream>),
                Ok(Accepted::Plaintext(stream)) => Ok(Box::new(stream) as _),
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    Err(End::Refused(error.to_string()))
                }
                // A mere port probe is not logged as a failure.
                Err(_) => Err(End::Closed),
            }
        })
    }
}

fn refused(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.into())
}

fn split(stream: impl AsyncRead + AsyncWrite + Send + Sync + 'static) -> (ReadHalf, WriteHalf) {
    let (reader, writer) = tokio::io::split(stream);
    (Box::new(reader), Box::new(writer))
}

/// Builds both sides, and checks the own certificate as a peer would, so that a mistake is
/// reported where it was made.
fn sides(files: &Files, name: &ServerName) -> Result<Sides, String> {
    let (chain, roots) = (files.chain.certificates()?, files.roots()?);
    let clients = files.client_verifier()?;
    let servers = WebPkiServerVerifier::builder_with_provider(roots, provider())
        .build()
        .map_err(|error| files.chain.wrong(error))?;
    let (own, intermediates, now) = (&chain[0], &chain[1..], UnixTime::now());
    servers
        .verify_server_cert(own, intermediates, name, &[], now)
        .and_then(|_| clients.verify_client_cert(own, intermediates, now))
        .map_err(|error| {
            files.chain.wrong(format!(
                "other brokers would refuse it ({error}); have an authority of \
                 inter-broker-tls-ca-file sign it for servers and clients, with the alternative \
                 name DNS:{}",
                name.to_str()
            ))
        })?;
    let versions = [&rustls::version::TLS13];
    let mut server = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&versions)
        .expect("ring serves TLS 1.3")
        .with_client_cert_verifier(clients)
        .with_single_cert(chain.clone(), files.private_key()?)
        .map_err(|error| files.mismatch(&error))?;
    let mut client = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&versions)
        .expect("ring serves TLS 1.3")
        .with_webpki_verifier(servers)
        .with_client_auth_cert(chain, files.private_key()?)
        .map_err(|error| files.mismatch(&error))?;
    // A resumed session would skip the check of a certificate that has expired since.
    server.send_tls13_tickets = 0;
    client.resumption = Resumption::disabled();
    Ok(Sides {
        acceptor: Arc::new(server).into(),
        connector: Arc::new(client).into(),
    })
}
