//! The server side of a SASL exchange: PLAIN (RFC 4616) and SCRAM (RFC 5802).
//!
//! PLAIN is verified against a user's SCRAM credential, so no password is ever stored.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use broker_rules::config::security::Mechanism;
use broker_rules::controller::users::{Credential, ScramHash, Users};

use crate::security::scram;

/// The server's next step after a client message.
pub enum Step {
    /// Send this challenge, and pass the client's response to [`Challenge::finish`].
    Challenge(String, Challenge),
    /// Send this final message: the client is authenticated.
    Done(String),
}

/// The state of a SCRAM exchange between the client's two messages.
pub struct Challenge {
    hash: ScramHash,
    name: String,
    gs2_header: String,
    client_nonce: String,
    nonce: String,
    /// The two messages so far, as they are signed.
    messages: String,
}

/// Handles the client's first message. `None` means failure, deliberately without a reason.
pub fn begin(mechanism: Mechanism, users: &Users, message: &[u8]) -> Option<Step> {
    let message = str::from_utf8(message).ok()?;
    match mechanism {
        Mechanism::Plain => plain(users, message),
        Mechanism::Scram(hash) => challenge(
            hash,
            users,
            message,
            &STANDARD.encode(&scram::random()[..24]),
        ),
    }
}

fn credential(users: &Users, name: &str, hash: ScramHash) -> Credential {
    let known = users.get(name).and_then(|user| user.credentials.get(&hash));
    known.cloned().unwrap_or(scram::decoy(hash, name))
}

fn plain(users: &Users, message: &str) -> Option<Step> {
    let [authzid, name, password] = message.split('\0').collect::<Vec<_>>()[..] else {
        return None;
    };
    let fits = |hash| scram::is_password(hash, &credential(users, name, hash), password);
    let proven = (authzid.is_empty() || authzid == name) && ScramHash::ALL.into_iter().any(fits);
    proven.then(|| Step::Done(String::new()))
}

fn challenge(hash: ScramHash, users: &Users, message: &str, server_nonce: &str) -> Option<Step> {
    let ["n" | "y", authzid, bare] = message.splitn(3, ',').collect::<Vec<_>>()[..] else {
        return None;
    };
    let mut attributes = bare.split(',');
    let name = attributes.next()?.strip_prefix("n=")?;
    let client_nonce = attributes.next()?.strip_prefix("r=")?.to_owned();
    if !authzid.is_empty() && authzid.strip_prefix("a=") != Some(name) {
        return None;
    }
    let name = name.replace("=2C", ",").replace("=3D", "=");
    let Credential {
        salt, iterations, ..
    } = credential(users, &name, hash);
    let nonce = format!("{client_nonce}{server_nonce}");
    let server_first = format!("r={nonce},s={},i={iterations}", STANDARD.encode(salt));
    let challenge = Challenge {
        hash,
        name,
        gs2_header: STANDARD.encode(message.strip_suffix(bare)?),
        client_nonce,
        nonce,
        messages: format!("{bare},{server_first}"),
    };
    Some(Step::Challenge(server_first, challenge))
}

impl Challenge {
    /// Verifies the client's proof against the current credentials.
    pub fn finish(self, users: &Users, message: &[u8]) -> Option<Step> {
        let (signed, proof) = str::from_utf8(message).ok()?.rsplit_once(",p=")?;
        let mut attributes = signed.split(',');
        let gs2_header = attributes.next()?.strip_prefix("c=")?;
        // librdkafka before 2.6.1 sends its own part of the nonce twice.
        let before = attributes
            .next()?
            .strip_prefix("r=")?
            .strip_suffix(&self.nonce)?;
        if gs2_header != self.gs2_header || !(before.is_empty() || before == self.client_nonce) {
            return None;
        }
        let signature = scram::verify(
            self.hash,
            &credential(users, &self.name, self.hash),
            &format!("{},{signed}", self.messages),
            &STANDARD.decode(proof).ok()?,
        )?;
        Some(Step::Done(format!("v={}", STANDARD.encode(signature))))
    }
}

#[cfg(test)]
mod tests {
    use broker_rules::controller::users::User;

    use super::*;

    // The example of RFC 7677, section 3.
    const FIRST: &str = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
    const NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    const FINAL: &str = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                         p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";

    fn users() -> Users {
        let salt = STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let hash = ScramHash::Sha256;
        let credentials = [(hash, scram::derive(hash, "pencil", &salt, 4096))].into();
        [(
            "user".to_owned(),
            User {
                credentials,
                index: 1,
            },
        )]
        .into()
    }

    fn log_in(users: &Users, nonce: &str, last: &[u8]) -> Option<String> {
        let Some(Step::Challenge(_, asked)) = challenge(ScramHash::Sha256, users, FIRST, nonce)
        else {
            panic!("everybody is challenged");
        };
        let Step::Done(server_first) = asked.finish(users, last)? else {
            panic!("there are two messages");
        };
        Some(server_first)
    }

    #[test]
    fn the_exchange_of_the_rfc_succeeds_and_nothing_near_it() {
        let (users, last) = (users(), FINAL.as_bytes());
        let signature = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";
        assert_eq!(log_in(&users, NONCE, last).unwrap(), signature);
        assert_eq!(log_in(&users, "another", last), None, "a replay");
        assert_eq!(log_in(&Users::new(), NONCE, last), None);
        for at in 0..last.len() {
            let mut changed = last.to_vec();
            changed[at] ^= 1;
            assert_eq!(log_in(&users, NONCE, &changed), None, "{at}");
            assert_eq!(log_in(&users, NONCE, &last[..at]), None, "{at}");
        }
    }

    #[test]
    fn plain_requires_the_password_of_the_authorization_id() {
        let users = users();
        for right in ["\0user\0pencil", "user\0user\0pencil"] {
            assert!(plain(&users, right).is_some());
        }
        for wrong in [
            "",
            "\0user\0",
            "\0other\0pencil",
            "other\0user\0pencil",
            "\0user\0pencil\0",
        ] {
            assert!(plain(&users, wrong).is_none(), "{wrong:?}");
        }
    }
}
