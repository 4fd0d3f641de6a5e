//! OAUTHBEARER (RFC 7628): token sources, and the client message that carries a token.

use std::path::PathBuf;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde_json::json;

use crate::security::properties::{Properties, Property, SettingError};
use crate::security::token_endpoint::TokenEndpoint;
use harness_base::secrets;

const UNSIGNED_SECONDS: i64 = 3600;
/// The prefixes of login options that are SASL extensions: Kafka's two, and Strimzi's.
const EXTENSION_PREFIXES: [&str; 3] = [
    "extension_",
    "unsecuredLoginExtension_",
    "oauth.sasl.extension.",
];

enum Source {
    Given(String),
    /// Read at each login, because another process renews it.
    File(PathBuf),
    Endpoint(Box<TokenEndpoint>),
    /// An unsecured JWT created locally, for development brokers.
    Unsigned {
        subject: String,
        scope: Option<String>,
    },
}

/// A token source with its SASL extensions.
pub struct Bearer {
    source: Source,
    /// `name=value`
    extensions: Vec<String>,
    /// Where the source is configured.
    pub place: String,
}

impl Bearer {
    /// Consumes the OAUTHBEARER settings. `options` are those of the JAAS login module.
    pub fn take(
        properties: &mut Properties,
        options: &mut Properties,
        mechanism: &Property,
    ) -> Result<Self, SettingError> {
        // Ignored: the token source follows from the other settings.
        for name in [
            "sasl.oauthbearer.method",
            "sasl.login.callback.handler.class",
            "enable.sasl.oauthbearer.unsecure.jwt",
        ] {
            properties.take(&[name]);
        }
        if let Some(set) = properties.take(&["sasl.oauthbearer.config"]) {
            for (name, value) in set
                .value
                .split_whitespace()
                .filter_map(|pair| pair.split_once('='))
            {
                options.set(&set.place, name, value);
            }
        }
        let url = properties
            .take(&["sasl.oauthbearer.token.endpoint.url"])
            .or_else(|| options.take(&["oauth.token.endpoint.uri"]));
        let (source, place) = if let Some(url) = url {
            let source = match url.value.strip_prefix("file:") {
                Some(path) => Source::File(
                    properties.locate(path.strip_prefix("//").unwrap_or(path).as_ref()),
                ),
                None => Source::Endpoint(Box::new(TokenEndpoint::take(properties, options, &url)?)),
            };
            (source, url.place)
        } else if let Some(token) = options.take(&["oauth.access.token"]) {
            (Source::Given(token.value), token.place)
        } else if let Some(file) = options.take(&["oauth.access.token.location"]) {
            let path = properties.locate(file.value.as_ref());
            (Source::File(path), file.place)
        } else if let Some(subject) = options.take(&["unsecuredLoginStringClaim_sub", "principal"])
        {
            let scope = options
                .take(&["unsecuredLoginStringClaim_scope", "scope"])
                .map(|set| set.value);
            (
                Source::Unsigned {
                    subject: subject.value,
                    scope,
                },
                subject.place,
            )
        } else {
            return Err(mechanism.wrong("it needs sasl.oauthbearer.token.endpoint.url: https://... of an identity provider, or file:... with a token"));
        };
        let mut extensions: Vec<String> = EXTENSION_PREFIXES
            .iter()
            .flat_map(|prefix| options.take_prefixed(prefix))
            .map(|set| format!("{}={}", set.key, set.value))
            .collect();
        if let Some(set) = properties.take(&["sasl.oauthbearer.extensions"]) {
            extensions.extend(set.value.split(',').map(|pair| pair.trim().to_owned()));
        }
        Ok(Self {
            source,
            extensions,
            place,
        })
    }

    /// Builds the client's message, or returns why there is no token.
    pub async fn message(&self) -> Result<String, String> {
        let token = match &self.source {
            Source::Given(token) => token.clone(),
            Source::File(path) => {
                let text = user_file::read_text(path, user_file::SETTINGS_MIB_MAX)
                    .map_err(|error| format!("{}: {error}", path.display()))?;
                text.trim().to_owned()
            }
            Source::Endpoint(endpoint) => endpoint.token().await?,
            Source::Unsigned { subject, scope } => unsigned(subject, scope.as_deref()),
        };
        secrets::remember(&token);
        let extensions: String = self
            .extensions
            .iter()
            .flat_map(|pair| [pair, "\x01"])
            .collect();
        Ok(format!("n,,\x01auth=Bearer {token}\x01{extensions}\x01"))
    }
}

fn unsigned(subject: &str, scope: Option<&str>) -> String {
    // Backdated, because a broker with a slow clock rejects tokens issued in its future.
    let issued = jiff::Timestamp::now().as_second() - 60;
    let mut claims = json!({"sub": subject, "iat": issued, "exp": issued + UNSIGNED_SECONDS});
    if let Some(scope) = scope {
        claims["scope"] = scope.split(',').collect();
    }
    let [header, claims] = [json!({"alg": "none"}), claims]
        .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()));
    format!("{header}.{claims}.")
}
