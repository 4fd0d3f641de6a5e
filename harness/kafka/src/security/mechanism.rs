//! Selects the SASL mechanism and credentials from the settings.

use crate::security::jaas;
use crate::security::oauth::Bearer;
use crate::security::properties::{Properties, Property, SettingError};
use crate::security::scram::{Hash, Scram};

pub enum Credentials {
    /// The single SASL/PLAIN message.
    Plain(String),
    Scram(Box<Scram>),
    Bearer(Box<Bearer>),
}

pub struct Mechanism {
    /// The name sent in SaslHandshake.
    pub name: String,
    /// Where the credentials are configured.
    pub place: String,
    pub credentials: Credentials,
}

#[derive(Clone, Copy)]
enum Kind {
    Plain,
    Scram(Hash),
    Bearer,
}

const KINDS: [(&str, Kind); 4] = [
    ("PLAIN", Kind::Plain),
    ("SCRAM-SHA-256", Kind::Scram(Hash::Sha256)),
    ("SCRAM-SHA-512", Kind::Scram(Hash::Sha512)),
    ("OAUTHBEARER", Kind::Bearer),
];

/// The login module's options. As in Java, `sasl.jaas.config` takes precedence over a JAAS file.
fn login_options(properties: &mut Properties) -> Result<Properties, SettingError> {
    let mut options = properties.sibling();
    let Some(set) = properties.take(&["sasl.jaas.config", "java.security.auth.login.config"])
    else {
        return Ok(options);
    };
    let read = if set.key == "sasl.jaas.config" {
        jaas::options(&set.value).map_err(|why| set.wrong(why))?
    } else {
        let wrong = |why: String| set.wrong(format!("{}: {why}", set.value));
        let path = properties.locate(set.value.as_ref());
        let text = user_file::read_text(&path, user_file::SETTINGS_MIB_MAX);
        let text = text.map_err(|error| wrong(error.to_string()))?;
        jaas::options_in_file(&text).map_err(|why| wrong(why.to_owned()))?
    };
    for (name, value) in read {
        options.set(&set.place, &name, &value);
    }
    Ok(options)
}

impl Mechanism {
    /// Consumes the SASL settings that `protocol` requires.
    pub fn take(properties: &mut Properties, protocol: &Property) -> Result<Self, SettingError> {
        let named = properties.take(&["sasl.mechanism"]).ok_or_else(|| {
            protocol.wrong(
                "it needs sasl.mechanism: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER",
            )
        })?;
        let kind = named.one_of(&KINDS)?;
        let mut options = login_options(properties)?;
        let mut account = || {
            let mut either =
                |ours, theirs| properties.take(&[ours]).or_else(|| options.take(&[theirs]));
            either("sasl.username", "username").zip(either("sasl.password", "password")).ok_or_else(|| {
                named.wrong("it needs username and password in sasl.jaas.config, or sasl.username and sasl.password, or java.security.auth.login.config=FILE for a separate JAAS file")
            })
        };
        let (place, credentials) = match kind {
            Kind::Plain => {
                let (user, password) = account()?;
                (
                    password.place,
                    Credentials::Plain(format!("\0{}\0{}", user.value, password.value)),
                )
            }
            Kind::Scram(hash) => {
                let (user, password) = account()?;
                let token = options
                    .take(&["tokenauth"])
                    .is_some_and(|set| set.value == "true");
                (
                    password.place,
                    Credentials::Scram(Box::new(Scram::new(
                        hash,
                        &user.value,
                        password.value,
                        token,
                    ))),
                )
            }
            Kind::Bearer => {
                let bearer = Bearer::take(properties, &mut options, &named)?;
                (bearer.place.clone(), Credentials::Bearer(Box::new(bearer)))
            }
        };
        properties.keep_unused(options);
        Ok(Self {
            name: named.value.to_ascii_uppercase(),
            place,
            credentials,
        })
    }
}
