//! A SCRAM client (RFC 5802) as in Kafka: no channel binding, and no SASLprep.

use std::num::NonZeroU32;
use std::sync::{Mutex, PoisonError};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use ring::{digest, hmac, pbkdf2};

/// Fewer would make it cheap to brute-force the password; more would stall the client.
const ITERATIONS: std::ops::RangeInclusive<u32> = 4096..=1_000_000;

#[derive(Clone, Copy)]
pub enum Hash {
    Sha256,
    Sha512,
}

struct Salted {
    salt: Vec<u8>,
    iterations: NonZeroU32,
    key: hmac::Key,
}

pub struct Scram {
    hash: Hash,
    user: String,
    password: String,
    /// The credentials are a delegation token.
    token: bool,
    /// Cached, because salting is slow by design and all clients reconnect at once after a fault.
    salted: Mutex<Option<Salted>>,
}

impl Scram {
    pub fn new(hash: Hash, user: &str, password: String, token: bool) -> Self {
        let user = user.replace('=', "=3D").replace(',', "=2C");
        Self {
            hash,
            user,
            password,
            token,
            salted: Mutex::default(),
        }
    }

    fn bare(&self, nonce: &str) -> String {
        let extension = if self.token { ",tokenauth=true" } else { "" };
        format!("n={},r={nonce}{extension}", self.user)
    }

    /// The client's first message.
    pub fn first(&self, nonce: &str) -> String {
        format!("n,,{}", self.bare(nonce))
    }

    /// Returns the client's final message and the expected server signature.
    pub fn last(&self, nonce: &str, challenge: &str) -> Result<(String, String), &'static str> {
        let field = |name: &str| {
            challenge
                .split(',')
                .find_map(|field| field.strip_prefix(name))
        };
        let both = field("r=")
            .filter(|both| both.starts_with(nonce))
            .ok_or("its challenge lacks the client's nonce")?;
        let salt = field("s=")
            .and_then(|salt| BASE64_STANDARD.decode(salt).ok())
            .ok_or("its challenge has no salt")?;
        let iterations = field("i=").and_then(|count| count.parse::<NonZeroU32>().ok());
        let iterations = iterations
            .filter(|count| ITERATIONS.contains(&count.get()))
            .ok_or("it asks for fewer than 4096 iterations, or more than a million")?;
        let salted = self.salted(salt, iterations);
        let algorithm = salted.algorithm();
        let signed = format!("{},{challenge},c=biws,r={both}", self.bare(nonce));
        let sign = |key: &[u8]| hmac::sign(&hmac::Key::new(algorithm, key), signed.as_bytes());
        let client = hmac::sign(&salted, b"Client Key");
        let signature =
            sign(digest::digest(algorithm.digest_algorithm(), client.as_ref()).as_ref());
        let proof: Vec<u8> = client
            .as_ref()
            .iter()
            .zip(signature.as_ref())
            .map(|(a, b)| a ^ b)
            .collect();
        let server = sign(hmac::sign(&salted, b"Server Key").as_ref());
        Ok((
            format!("c=biws,r={both},p={}", BASE64_STANDARD.encode(proof)),
            format!("v={}", BASE64_STANDARD.encode(server)),
        ))
    }

    fn salted(&self, salt: Vec<u8>, iterations: NonZeroU32) -> hmac::Key {
        let mut known = self.salted.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = known
            .as_ref()
            .filter(|known| known.salt == salt && known.iterations == iterations)
        {
            return known.key.clone();
        }
        let (derivation, mac) = match self.hash {
            Hash::Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, hmac::HMAC_SHA256),
            Hash::Sha512 => (pbkdf2::PBKDF2_HMAC_SHA512, hmac::HMAC_SHA512),
        };
        let mut bytes = vec![0; mac.digest_algorithm().output_len()];
        pbkdf2::derive(
            derivation,
            iterations,
            &salt,
            self.password.as_bytes(),
            &mut bytes,
        );
        let key = hmac::Key::new(mac, &bytes);
        known
            .insert(Salted {
                salt,
                iterations,
                key,
            })
            .key
            .clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
    const CHALLENGE: &str =
        "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";

    #[test]
    fn the_example_of_rfc_7677_and_no_weaker_challenge() {
        let scram = Scram::new(Hash::Sha256, "user", "pencil".to_owned(), false);
        assert_eq!(scram.first(NONCE), "n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let with_another_salt = scram.last(NONCE, &CHALLENGE.replace("W22", "A22")).unwrap();
        let (last, response) = scram.last(NONCE, CHALLENGE).unwrap();
        assert!(last.ends_with(",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="));
        assert_eq!(response, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
        assert_ne!(with_another_salt.1, response);
        assert!(scram.last("another", CHALLENGE).is_err());
        assert!(scram.last(NONCE, &CHALLENGE.replace("4096", "1")).is_err());
    }
}
