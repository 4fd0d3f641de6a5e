//! Identifies and redacts secrets.
//!
//! Our own output omits values by their setting's name ([`is_secret`], [`masked`]). Other programs'
//! output is searched for the secrets seen so far ([`hide`]). Do not search our own output: a
//! password such as `broker` would garble it, and the gaps would reveal the password.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use ring::rand::{SecureRandom as _, SystemRandom};

/// The placeholder for a secret, as in Kafka's logs.
pub const HIDDEN: &str = "[hidden]";

/// Suffixes of secret names, in lowercase without separators.
const ENDINGS: [&str; 19] = [
    "password",
    "passwd",
    "passphrase",
    "storepass",
    "keypass",
    "sshpass",
    "secret",
    "token",
    "credentials",
    "jaasconfig",
    "oauthbearerconfig",
    "keystorekey",
    "keypem",
    "privatekey",
    "secretkey",
    "masterkey",
    "accesskey",
    "apikey",
    "userinfo",
];
/// Shorter values would match almost any text.
const SEARCHED_BYTES_MIN: usize = 4;

static KNOWN: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// Whether a setting, flag or variable of that name holds a secret.
#[must_use]
pub fn is_secret(name: &str) -> bool {
    let mut letters = name.to_ascii_lowercase();
    letters.retain(|c| c.is_ascii_alphabetic());
    // In a broker's PlainLoginModule, `user_alice` holds alice's password.
    name.starts_with("user_") || ENDINGS.iter().any(|ending| letters.ends_with(ending))
}

/// Returns 192 random bits in hexadecimal, from the system and independent of any seed.
///
/// # Panics
/// If the system's random number generator fails.
#[must_use]
pub fn random() -> String {
    let mut bytes = [0; 24];
    SystemRandom::new()
        .fill(&mut bytes)
        .expect("the system has random numbers");
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Registers a secret for [`hide`].
pub fn remember(secret: &str) {
    if secret.len() >= SEARCHED_BYTES_MIN && secret != HIDDEN {
        KNOWN
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(secret.to_owned());
    }
}

/// Registers the secrets in a setting, and returns whether there are any.
pub fn remember_setting(key: &str, value: &str) -> bool {
    let secret = is_secret(key) && !value.is_empty();
    if secret {
        remember(value);
    }
    remember_in(value) || secret
}

/// Registers the secrets in a command or a file (`NAME=value`, `--name value`,
/// `scheme://user:password@`), and returns whether there are any.
pub fn remember_in(text: &str) -> bool {
    let found = find(text);
    found.iter().for_each(|at| remember(&text[at.clone()]));
    !found.is_empty()
}

/// Cuts each line at its first secret, because the end of a malformed secret is unknown.
#[must_use]
pub fn masked(text: &str) -> String {
    let line = |line: &str| match assigned(line).chain(in_urls(line)).map(|at| at.start).min() {
        Some(start) => format!("{}{HIDDEN}", &line[..start]),
        None => line.to_owned(),
    };
    text.split('\n').map(line).collect::<Vec<_>>().join("\n")
}

/// Overwrites every registered secret with asterisks, and returns whether there was one.
pub fn hide(bytes: &mut [u8]) -> bool {
    let known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    // Find all before overwriting any, because one secret may contain another.
    let mut found = Vec::new();
    for secret in known.iter() {
        found.extend(memchr::memmem::find_iter(bytes, secret).map(|at| at..at + secret.len()));
    }
    found.iter().for_each(|at| bytes[at.clone()].fill(b'*'));
    !found.is_empty()
}

/// [`hide`] for text.
#[must_use]
pub fn hidden(text: &str) -> String {
    let mut bytes = text.as_bytes().to_vec();
    hide(&mut bytes);
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Finds the secrets in a text. A `$NAME` reference is not itself a secret.
fn find(text: &str) -> Vec<Range<usize>> {
    let is_itself =
        |at: &Range<usize>| !text[at.clone()].starts_with('$') || text[..at.start].ends_with('\'');
    assigned(text)
        .chain(in_urls(text))
        .filter(is_itself)
        .collect()
}

fn assigned(text: &str) -> impl Iterator<Item = Range<usize>> {
    let of_name = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    text.match_indices(['=', ' '])
        .filter_map(move |(at, separator)| {
            let before = text[..at].trim_end_matches([' ', '"', '\'']);
            let name = &before[before.trim_end_matches(of_name).len()..];
            if !is_secret(name) || separator == " " && !name.starts_with('-') {
                return None;
            }
            let after = text[at + 1..].trim_start_matches([' ', '\\']);
            let value = after.trim_start_matches(['"', '\'']);
            let length = match after.chars().next().filter(|_| value.len() < after.len()) {
                Some(quote) => value.find([quote, '\n']),
                None => value.find(|c: char| c.is_whitespace() || "\"';".contains(c)),
            };
            let start = text.len() - value.len();
            let value = value[..length.unwrap_or(value.len())].trim_end_matches('\\');
            (!value.is_empty()).then(|| start..start + value.len())
        })
}

fn in_urls(text: &str) -> impl Iterator<Item = Range<usize>> {
    text.match_indices("://").filter_map(|(at, _)| {
        let start = at + 3;
        let authority = text[start..]
            .split(|c: char| c.is_whitespace() || "/,".contains(c))
            .next()?;
        let (user, _) = authority.rsplit_once('@')?;
        Some(start + user.find(':')? + 1..start + user.len())
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_secret_is_distinguished_from_its_location() {
        for name in [
            "sasl.password",
            "listener.name.a.plain.sasl.jaas.config",
            "ssl.key.pem",
            "ssl.keystore.key",
            "clientSecret",
            "KUBE_TOKEN",
        ] {
            assert!(is_secret(name), "{name}");
        }
        for name in [
            "ssl.key.location",
            "sasl.oauthbearer.token.endpoint.url",
            "--password-file",
            "delegation.token.max.lifetime.ms",
            "ssl.ca.pem",
        ] {
            assert!(!is_secret(name), "{name}");
        }
    }

    #[test]
    fn secrets_are_found_in_commands() {
        let text = r#"A_TOKEN=one ctl --password 't w o' --token "$T" x://u:three@h secret=\"four\" # the password is"#;
        let found: Vec<&str> = find(text).into_iter().map(|at| &text[at]).collect();
        assert_eq!(found, ["one", "t w o", "four", "three"]);
        assert_eq!(
            masked("a\n\"ssl.key.password\" = \"x y\nb=1"),
            "a\n\"ssl.key.password\" = \"[hidden]\nb=1"
        );
    }

    #[test]
    fn a_secret_within_another_leaves_nothing_of_that() {
        remember("aardvark");
        remember("aardvark-17");
        assert_eq!(hidden("<aardvark-17>"), "<***********>");
    }

    proptest! {
        #[test]
        fn nothing_follows_the_name_of_a_secret(before in "[ -~\u{e9}]{0,20}", after in "[ -~\u{e9}]{0,20}") {
            let text = format!("{before} sasl.password=Zq9Zq9{after}");
            prop_assert!(!masked(&text).contains("Zq9Zq9"));
            prop_assert!(find(&text).into_iter().any(|at| text[at].starts_with("Zq9Zq9")));
        }
    }
}
