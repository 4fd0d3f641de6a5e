//! Fetches tokens from an identity provider with the `client_credentials` grant (RFC 6749, 4.4).

use std::error::Error;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http_body_util::{BodyExt as _, Limited};
use hyper::{Request, Uri, header};
use hyper_util::rt::TokioIo;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value as Json;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::security::failure::Failure;
use crate::security::properties::{Properties, Property, SettingError};
use crate::security::tls::{TRUST_SETTINGS, Tls};
use harness_base::secrets;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// The token lifetime if the provider gives none.
const DEFAULT_SECONDS: u64 = 60;
/// The backoff after a failed request, shared by all connections.
const BACKOFF: Duration = Duration::from_secs(2);

/// The settings that name the provider's certificate authority.
const OWN_TRUST: &str = "the login module's option ssl.truststore.location or \
                         oauth.ssl.truststore.location, or in https.ca.location";

type Anyhow<T> = Result<T, Box<dyn Error + Send + Sync>>;

struct Held {
    token: Result<String, String>,
    renew_at: Instant,
    ends_at: Instant,
}

pub struct TokenEndpoint {
    host: String,
    port: u16,
    tls: Option<Tls>,
    request: Request<String>,
    held: Mutex<Option<Held>>,
}

impl TokenEndpoint {
    /// Consumes the settings for the endpoint `url`. `options` are those of the JAAS login module.
    pub fn take(
        properties: &mut Properties,
        options: &mut Properties,
        url: &Property,
    ) -> Result<Self, SettingError> {
        let malformed =
            || url.wrong("it must be a URL that begins with https://, http:// or file:");
        let uri: Uri = url.value.parse().map_err(|_| malformed())?;
        let mut either = |names: &[&str], in_module: &[&str]| {
            properties
                .take(names)
                .or_else(|| options.take(in_module))
                .map(|set| set.value)
        };
        let id = either(
            &[
                "sasl.oauthbearer.client.id",
                "sasl.oauthbearer.client.credentials.client.id",
            ],
            &["clientId", "oauth.client.id"],
        );
        let secret = either(
            &[
                "sasl.oauthbearer.client.secret",
                "sasl.oauthbearer.client.credentials.client.secret",
            ],
            &["clientSecret", "oauth.client.secret"],
        );
        let (id, secret) = id.zip(secret).ok_or_else(|| url.wrong("it needs clientId and clientSecret in sasl.jaas.config, or sasl.oauthbearer.client.id and sasl.oauthbearer.client.secret"))?;
        let mut form = "grant_type=client_credentials".to_owned();
        let scope = either(&["sasl.oauthbearer.scope"], &["scope", "oauth.scope"]);
        let audience = either(&[], &["oauth.audience"]);
        for (name, value) in [("scope", scope), ("audience", audience)] {
            let encoded = |it: String| utf8_percent_encode(&it, NON_ALPHANUMERIC).to_string();
            form.extend(value.map(|value| format!("&{name}={}", encoded(value))));
        }
        // The provider has its own CA, which Java configures in the login module.
        for (theirs, ours) in [
            ("https.ca.location", "ssl.ca.location"),
            ("https.ca.pem", "ssl.ca.pem"),
        ] {
            if let Some(set) = properties
                .take(&[theirs])
                .or_else(|| options.take(&[theirs]))
            {
                options.set(&set.place, ours, &set.value);
            }
        }
        for set in options.take_prefixed("oauth.ssl.") {
            options.set(&set.place, &format!("ssl.{}", set.key), &set.value);
        }
        let (tls, usual_port) = match uri.scheme_str() {
            Some("https") => (Some(Tls::take(options)?), 443),
            Some("http") => (None, 80),
            _ => return Err(malformed()),
        };
        let host = uri.host().ok_or_else(malformed)?;
        let basic = BASE64_STANDARD.encode(format!("{id}:{secret}"));
        secrets::remember(&basic);
        let request = Request::post(uri.path_and_query().map_or("/", |path| path.as_str()))
            .header(
                header::HOST,
                uri.port()
                    .map_or(host.to_owned(), |port| format!("{host}:{port}")),
            )
            .header(header::AUTHORIZATION, format!("Basic {basic}"))
            .header(header::ACCEPT, "application/json")
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(form);
        Ok(Self {
            host: host.trim_matches(['[', ']']).to_owned(),
            port: uri.port_u16().unwrap_or(usual_port),
            tls,
            request: request.map_err(|_| malformed())?,
            held: Mutex::default(),
        })
    }

    /// Returns a token, refreshed at half its lifetime. If that fails, keeps it until it expires.
    pub async fn token(&self) -> Result<String, String> {
        let mut held = self.held.lock().await;
        if let Some(held) = held.as_ref().filter(|held| Instant::now() < held.renew_at) {
            return held.token.clone();
        }
        let fetched = timeout(REQUEST_TIMEOUT, self.fetch())
            .await
            .unwrap_or_else(|_| Err("it does not respond".into()));
        let now = Instant::now();
        let next = match (fetched, held.take().filter(|old| now < old.ends_at)) {
            (Ok((token, life)), _) => Held {
                token: Ok(token),
                renew_at: now + life / 2,
                ends_at: now + life,
            },
            (Err(_), Some(old)) => Held {
                renew_at: now + BACKOFF,
                ..old
            },
            (Err(why), None) => Held {
                token: Err(format!(
                    "identity provider {}:{}: {why}",
                    self.host, self.port
                )),
                renew_at: now + BACKOFF,
                ends_at: now,
            },
        };
        held.insert(next).token.clone()
    }

    async fn fetch(&self) -> Anyhow<(String, Duration)> {
        let stream = TcpStream::connect((self.host.as_str(), self.port)).await?;
        match &self.tls {
            Some(tls) => {
                // The brokers' trust store does not apply here, so its settings are no remedy.
                let advice = |why: Failure| why.to_string().replace(TRUST_SETTINGS, OWN_TRUST);
                let stream = tls.connect(&self.host, stream).await.map_err(advice)?;
                self.post(stream).await
            }
            None => self.post(stream).await,
        }
    }

    async fn post(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> Anyhow<(String, Duration)> {
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        // The task ends when `sender` is dropped, and its errors surface there.
        tokio::spawn(connection);
        let (head, body) = sender
            .send_request(self.request.clone())
            .await?
            .into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX)
            .collect()
            .await?
            .to_bytes();
        let response: Json = serde_json::from_slice(&body).unwrap_or_default();
        let Some(token) = response["access_token"]
            .as_str()
            .filter(|_| head.status.is_success())
        else {
            let why = secrets::hidden(response["error"].as_str().unwrap_or("no access_token"));
            return Err(
                format!("it responds with {} ({})", head.status, why.escape_debug()).into(),
            );
        };
        let seconds = response["expires_in"].as_u64().unwrap_or(DEFAULT_SECONDS);
        Ok((token.to_owned(), Duration::from_secs(seconds.min(86_400))))
    }
}
