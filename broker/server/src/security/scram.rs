//! SCRAM's keys and proofs (RFC 5802, section 3). As in Kafka, passwords are not normalised.

use std::num::NonZeroU32;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

use broker_rules::controller::users::{Credential, ScramHash};
use ring::rand::{SystemRandom, generate};
use ring::{digest, hmac, pbkdf2};

/// The iteration counts that Kafka allows.
pub const ITERATIONS: RangeInclusive<u16> = 4096..=16384;

/// A random key, private to this process.
static SECRET: LazyLock<hmac::Key> = LazyLock::new(|| hmac::Key::new(hmac::HMAC_SHA256, &random()));

/// Returns bytes from the OS, because the broker's seed is not secret.
pub(crate) fn random() -> [u8; 32] {
    generate(&SystemRandom::new())
        .expect("the system has entropy")
        .expose()
}

fn algorithms(hash: ScramHash) -> (hmac::Algorithm, pbkdf2::Algorithm) {
    match hash {
        ScramHash::Sha256 => (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
        ScramHash::Sha512 => (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
    }
}

/// Returns the length in bytes of a salted password, a key or a proof.
pub fn length(hash: ScramHash) -> usize {
    algorithms(hash).0.digest_algorithm().output_len()
}

fn sign(hash: ScramHash, key: &[u8], message: &[u8]) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(algorithms(hash).0, key), message)
        .as_ref()
        .to_vec()
}

fn stored_key(hash: ScramHash, client_key: &[u8]) -> Vec<u8> {
    digest::digest(algorithms(hash).0.digest_algorithm(), client_key)
        .as_ref()
        .to_vec()
}

/// Compares without leaking the position of a difference through timing.
fn equal(one: &[u8], other: &[u8]) -> bool {
    hmac::verify(&SECRET, one, hmac::sign(&SECRET, other).as_ref()).is_ok()
}

/// Builds a credential from a salted password, as AlterUserScramCredentials carries it.
pub fn from_salted(hash: ScramHash, salted: &[u8], salt: &[u8], iterations: u16) -> Credential {
    Credential {
        salt: salt.to_vec(),
        iterations,
        stored_key: stored_key(hash, &sign(hash, salted, b"Client Key")),
        server_key: sign(hash, salted, b"Server Key"),
    }
}

pub(crate) fn derive(hash: ScramHash, password: &str, salt: &[u8], iterations: u16) -> Credential {
    let rounds = NonZeroU32::new(iterations.into()).unwrap_or(NonZeroU32::MIN);
    let mut salted = vec![0; length(hash)];
    pbkdf2::derive(
        algorithms(hash).1,
        rounds,
        salt,
        password.as_bytes(),
        &mut salted,
    );
    from_salted(hash, &salted, salt, iterations)
}

/// Derives a credential from a password, with a new salt.
pub fn from_password(hash: ScramHash, password: &str) -> Credential {
    derive(hash, password, &random(), *ITERATIONS.start())
}

/// Returns a fake credential for an unknown user: the exchange looks normal, but no password
/// matches.
pub(crate) fn decoy(hash: ScramHash, name: &str) -> Credential {
    let salt = hmac::sign(&SECRET, format!("{hash:?} {name}").as_bytes());
    from_salted(hash, &random(), salt.as_ref(), *ITERATIONS.start())
}

/// Whether `credential` was derived from `password`.
pub fn is_password(hash: ScramHash, credential: &Credential, password: &str) -> bool {
    let derived = derive(hash, password, &credential.salt, credential.iterations);
    equal(&derived.stored_key, &credential.stored_key)
}

/// Returns the server's signature of `messages` if `proof` is valid.
pub(crate) fn verify(
    hash: ScramHash,
    credential: &Credential,
    messages: &str,
    proof: &[u8],
) -> Option<Vec<u8>> {
    let signature = sign(hash, &credential.stored_key, messages.as_bytes());
    let client_key: Vec<u8> = proof.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
    let proven = proof.len() == signature.len()
        && equal(&stored_key(hash, &client_key), &credential.stored_key);
    proven.then(|| sign(hash, &credential.server_key, messages.as_bytes()))
}
