//! Identifies and redacts secrets.
//!
//! Our own output omits values by their setting's name ([`is_secret`], [`masked`]), and those of a
//! user's broker settings file that may be secrets ([`is_confidential`]). Other programs' output is
//! searched for the secrets seen so far ([`hide`]). Do not search our own output: a password such
//! as `broker` would garble it, and the gaps would reveal the password.

mod parts;
mod search;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

use ring::rand::{SecureRandom as _, SystemRandom};
use serde_json::Value as Json;

use search::Pattern;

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

/// What this process has registered.
struct Known {
    patterns: BTreeSet<Pattern>,
    /// Names and values.
    confidential: BTreeSet<(String, String)>,
    /// Words that stood on a line of their own.
    stray: BTreeSet<String>,
}

fn known() -> MutexGuard<'static, Known> {
    static KNOWN: Mutex<Known> = Mutex::new(Known {
        patterns: BTreeSet::new(),
        confidential: BTreeSet::new(),
        stray: BTreeSet::new(),
    });
    KNOWN.lock().unwrap_or_else(PoisonError::into_inner)
}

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
    let is_switch = secret.parse::<bool>().is_ok();
    if secret.len() >= SEARCHED_BYTES_MIN && secret != HIDDEN && !is_switch {
        known().patterns.extend(Pattern::of_secret(secret));
    }
}

/// Registers a setting that is not known to be harmless, whatever its name. Its value is not to be
/// stored, and [`hide`] masks it and its parts.
pub fn remember_confidential(key: &str, value: &str) {
    let is_new = known()
        .confidential
        .insert((key.to_owned(), value.to_owned()));
    if !is_new {
        return;
    }
    remember_setting(key, value);
    known().patterns.extend(parts::patterns(key, value));
    if may_be_stray_secret(key, value) {
        remember(key);
    }
}

/// Whether [`remember_confidential`] has registered this setting.
#[must_use]
pub fn is_confidential(key: &str, value: &str) -> bool {
    let setting = (key.to_owned(), value.to_owned());
    known().confidential.contains(&setting)
}

/// Registers a word on a line of its own, which Java takes for a setting without a value.
pub fn remember_stray(word: &str) {
    known().stray.insert(word.to_owned());
}

/// Whether a setting may really be a secret on a line of its own, such as a part of a PEM key.
#[must_use]
pub fn may_be_stray_secret(key: &str, value: &str) -> bool {
    let is_of_name = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "._".contains(c);
    let is_usual_name = key.contains(['.', '_']) && key.chars().all(is_of_name);
    let has_no_value = value.trim().trim_matches('=').is_empty();
    has_no_value && (!is_usual_name || known().stray.contains(key))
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
    // Find all before overwriting any, because one secret may contain another.
    let mut found = Vec::new();
    for pattern in &known().patterns {
        found.extend(pattern.find_in(bytes));
    }
    for place in &found {
        let masked = bytes[place.clone()].iter_mut();
        masked
            .filter(|byte| **byte != b'\n')
            .for_each(|byte| *byte = b'*');
    }
    !found.is_empty()
}

/// [`hide`] for text.
#[must_use]
pub fn hidden(text: &str) -> String {
    let mut bytes = text.as_bytes().to_vec();
    hide(&mut bytes);
    String::from_utf8_lossy(&bytes).into_owned()
}

/// [`hide`] for the strings in JSON, which stays well-formed.
pub fn hide_in_json(json: &mut Json) {
    match json {
        Json::String(text) => *text = hidden(text),
        Json::Array(items) => items.iter_mut().for_each(hide_in_json),
        Json::Object(fields) => fields.values_mut().for_each(hide_in_json),
        _ => {}
    }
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

    #[test]
    fn a_confidential_value_is_masked_however_a_log_escapes_it() {
        remember_confidential("vendor.a", "Zeb/ra\"7<é\\Qx=");
        for spelling in [
            "Zeb/ra\"7<é\\Qx=",
            r#"Zeb\/ra\"7\u003c\u00e9\\Qx\u003d"#,
            r#"Zeb/ra"7<\u00E9\\Qx\="#,
            "Zeb&#x2F;ra&#34;7&lt;&eacute;\\Qx=",
            "Zeb%2Fra%227%3C%C3%A9%5CQx%3D",
            "Zeb/ra\"7<Ã©\\Qx=",
            "Zeb/ra\"7<?\\Qx=",
        ] {
            let text = hidden(&format!("got {spelling} today"));
            assert!(
                text.starts_with("got ****") && text.ends_with(" today"),
                "{text}"
            );
            assert!(!text.contains("ra") && !text.contains("Qx"), "{text}");
        }
    }

    #[test]
    fn the_text_around_an_escaped_value_stays() {
        remember_confidential("vendor.g", "a/Quokka9^é+d");
        assert_eq!(
            hidden("name = a/Quokka9^Ã©+d\nd = a%2FQuokka9^?+d and d"),
            "name = ****************\nd = *************** and d"
        );
    }

    #[test]
    fn a_part_of_a_confidential_value_is_masked_alone() {
        for (value, part) in [
            (
                "a.Module required login=\"bob\" pw=\"o k a p i\";",
                "o k a p i",
            ),
            (
                "jdbc:postgresql://db:5432/x?ssl=true&pwd=gazelle",
                "gazelle",
            ),
            ("https://bob:w%40lrus@example.com/x", "w@lrus"),
            (
                "AccountName=x;AccountKey=bGxh/bWE+Zm9v==;",
                "bGxh/bWE+Zm9v==",
            ),
            ("{\"id\": 1, \"k\": \"ocelot\"}", "ocelot"),
            ("bob:marmot", "marmot"),
            ("Bearer Tapir0123", "Tapir0123"),
            ("https://example.com/hooks/Ibex4567/post", "Ibex4567"),
            (
                "-----BEGIN X-----\nTWFuYXRlZQ01\n-----END X-----",
                "TWFuYXRlZQ01",
            ),
        ] {
            remember_confidential("vendor.b", value);
            assert_eq!(hidden(part), "*".repeat(part.len()), "{value}");
        }
        let innocent = "login is required: pw=, port 5432, ssl=true, id";
        assert_eq!(hidden(innocent), innocent);
    }

    #[test]
    fn a_common_value_is_masked_only_after_its_name() {
        for (key, value) in [
            ("vendor.c", "1"),
            ("vendor.d", "true"),
            ("vendor.e", "30000"),
            ("vendor.f", "4711"),
            ("vendor.use.token", "true"),
        ] {
            remember_confidential(key, value);
        }
        assert_eq!(
            hidden("vendor.c = 1, \"vendor.d\":true; 1 is true for 30000 or 147110, not 4711"),
            "vendor.c = *, \"vendor.d\":****; 1 is true for 30000 or 147110, not ****"
        );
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
