//! Recognises a secret by the name in front of it, or by its place in a URL.

use std::ops::Range;
use std::path::Path;

use super::ordinary::is_ordinary;

/// Suffixes of secret names, in lowercase without separators.
const ENDINGS: [&str; 23] = [
    "dbpass",
    "accountkey",
    "signingkey",
    "encryptionkey",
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
/// These count only as a name's last word, since `bypass` is no secret.
const LAST_WORDS: [&str; 3] = ["pass", "pwd", "pw"];
/// What a variable may hold a secret for, wherever its name has the word.
const HINTS: [&str; 6] = ["password", "secret", "token", "key", "auth", "credential"];
/// A variable whose name ends like this says where a secret is.
const LOCATIONS: [&str; 9] = [
    "file", "path", "dir", "location", "url", "endpoint", "name", "id", "sock",
];
/// A user's name in a URL is shorter than a token that stands in its place.
const TOKEN_BYTES_MIN: usize = 16;
/// How a stored text begins that stands for a secret.
pub(super) const PLACEHOLDER: &str = "[hidden";
/// The ways in which a shell spells `'` between single quotes.
pub(super) const APOSTROPHES: [&str; 2] = [r"'\''", r#"'"'"'"#];

/// A secret in a text.
pub(super) struct Found<'a> {
    /// What stands in front of it. In a URL, that is `//user`.
    pub name: &'a str,
    pub place: Range<usize>,
}

/// Whether a setting, flag or variable of that name holds a secret.
pub fn is_secret(name: &str) -> bool {
    let lowercase = name.to_ascii_lowercase();
    let letters = lowercase.replace(|c: char| !c.is_ascii_alphabetic(), "");
    let last_word = lowercase.rsplit_once(['_', '-', '.']).map(|(_, last)| last);
    // In a broker's PlainLoginModule, `user_alice` holds alice's password.
    name.starts_with("user_")
        || ENDINGS.iter().any(|ending| letters.ends_with(ending))
        || last_word.is_some_and(|word| LAST_WORDS.contains(&word))
        || ["Pass", "Pwd", "Pw"]
            .iter()
            .any(|word| name.ends_with(word) && name != *word)
        || name == "pw"
}

/// Whether a variable holds a secret.
pub(super) fn is_secret_variable(name: &str, value: &str) -> bool {
    is_secret(name) && !name.starts_with("user_") && !is_reference(value)
}

/// Whether a variable may hold a secret, as `SIGNING_KEY` does and `CACHE_KEY` does not.
pub(super) fn hints_at_secret(name: &str, value: &str) -> bool {
    let words = name.to_ascii_lowercase();
    let words = Vec::from_iter(words.split('_'));
    let is_hint = words.len() > 1
        && words.iter().any(|word| HINTS.contains(word))
        && !words.last().is_some_and(|word| LOCATIONS.contains(word));
    let looks_secret = !is_ordinary(value) && !value.starts_with(['/', '.', '{']);
    is_hint && looks_secret && !is_reference(value)
}

/// Whether a value only switches a secret on, or says where it is.
fn is_reference(value: &str) -> bool {
    value.is_empty()
        || value.parse::<bool>().is_ok()
        || value.starts_with(PLACEHOLDER)
        || value.starts_with("{{")
        || value.starts_with("${")
        || value.contains('/') && Path::new(value).exists()
}

/// Finds the secrets in a script or a file. A `$NAME` reference is not itself a secret.
pub(super) fn find(text: &str) -> Vec<Found<'_>> {
    let is_jaas = text.contains("LoginModule");
    let is_secret = |found: &Found<'_>| {
        let (before, value) = (&text[..found.place.start], &text[found.place.clone()]);
        let is_variable = value.starts_with('$') && !before.ends_with('\'');
        // Elsewhere it is a column, such as `user_id`.
        let is_user = found.name.starts_with("user_") && !is_jaas;
        !is_variable && !is_user && !is_reference(value)
    };
    let all = assigned(text).chain(in_urls(text)).chain(in_fields(text));
    all.filter(is_secret).collect()
}

/// Finds the secrets in one word of a command line.
pub(super) fn find_in_word<'a>(previous: &'a str, word: &'a str) -> Vec<Found<'a>> {
    match whole_value(previous, word) {
        Some(found) if is_reference(&word[found.place.clone()]) => Vec::new(),
        Some(found) => vec![found],
        None => find(word),
    }
}

/// The value of `--name VALUE` or `NAME=VALUE`, which reaches to the end of its word.
pub(super) fn whole_value<'a>(previous: &'a str, word: &'a str) -> Option<Found<'a>> {
    let is_secret_name = |name: &str| name.chars().all(is_of_name) && is_secret(name);
    let is_flag = word.starts_with("--") || word.starts_with('-') && word.len() == 2;
    if previous.starts_with('-') && is_secret_name(previous) && !is_flag {
        return Some(Found {
            name: previous,
            place: 0..word.len(),
        });
    }
    if previous.starts_with('-') && previous.chars().all(is_of_name) && !is_flag {
        let name = previous;
        // As in `--password-prod`.
        let is_of_password = name.contains("password") || name.contains("secret");
        if is_of_password && hints_at_secret(&name.replace('-', "_"), word) {
            let place = 0..word.len();
            return Some(Found { name, place });
        }
        if let ("--user" | "-u", Some((user, password))) = (name, word.split_once(':'))
            && !is_ordinary(password)
            && !password.starts_with(['$', '/'])
        {
            let place = user.len() + 1..word.len();
            return Some(Found { name, place });
        }
    }
    // As after `sh -c` or `bash -ec`.
    let is_script = previous.starts_with('-') && previous.ends_with('c') && previous.len() <= 4;
    let (name, _) = word.split_once('=')?;
    let is_secret = is_secret_name(name) && !name.starts_with("user_") && !is_script;
    is_secret.then(|| Found {
        name,
        place: name.len() + 1..word.len(),
    })
}

fn is_of_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || "._-".contains(c)
}

/// The name with which a text ends, but for quotes and spaces.
fn last_name(text: &str) -> &str {
    let text = text.trim_end_matches([' ', '"', '\'', '\\']);
    &text[text.trim_end_matches(is_of_name).len()..]
}

/// `NAME=value` and `--name value`.
pub(super) fn assigned(text: &str) -> impl Iterator<Item = Found<'_>> {
    text.match_indices(['=', ' '])
        .filter_map(|(at, separator)| {
            // Of several spaces, only the first counts.
            let is_space = separator == " ";
            if is_space && text[..at].ends_with(' ') {
                return None;
            }
            let name = match text[..at].ends_with("sshpass -p") {
                true => "--password",
                false => last_name(&text[..at]),
            };
            if !is_secret(name) || is_space && !name.starts_with('-') {
                return None;
            }
            let place = value_at(text, at + 1)?;
            let is_next_flag = is_space && text[place.clone()].starts_with("--");
            (!is_next_flag).then_some(Found { name, place })
        })
}

/// `"name": "value"` as in JSON, `name: value` as in YAML, and the header `Authorization`.
fn in_fields(text: &str) -> impl Iterator<Item = Found<'_>> {
    text.match_indices(':').filter_map(|(at, _)| {
        let name = last_name(&text[..at]);
        if name.eq_ignore_ascii_case("authorization") {
            let scheme = value_at(text, at + 1)?;
            let place = value_at(text, scheme.end)?;
            let name = &text[scheme];
            return ["Bearer", "Basic", "Token", "ApiKey"]
                .contains(&name)
                .then_some(Found { name, place });
        }
        let place = is_secret(name).then(|| value_at(text, at + 1))??;
        // A sentence may have a colon too.
        let is_quoted = text[..at].ends_with(['"', '\'']);
        let is_yaml = text[at + 1..].starts_with(' ') && !is_ordinary(&text[place.clone()]);
        (is_quoted || is_yaml).then_some(Found { name, place })
    })
}

/// The next value from `from` on, without its quotes.
fn value_at(text: &str, from: usize) -> Option<Range<usize>> {
    let after = text[from..].trim_start_matches([' ', '\\']);
    let is_escaped = text[..text.len() - after.len()].ends_with('\\');
    let value = after.trim_start_matches(['"', '\'']);
    let length = match after.chars().next().filter(|_| value.len() < after.len()) {
        Some(quote) if is_escaped => value.find([quote, '\n']),
        Some(quote) => closing_quote(value, quote),
        None => value.find(|c: char| c.is_whitespace() || "\"';".contains(c)),
    };
    let start = text.len() - value.len();
    let value = value[..length.unwrap_or(value.len())].trim_end_matches('\\');
    (!value.is_empty()).then(|| start..start + value.len())
}

fn closing_quote(value: &str, quote: char) -> Option<usize> {
    let escapes = match quote {
        '"' => [r"\\", r#"\""#],
        _ => APOSTROPHES,
    };
    let mut at = 0;
    loop {
        at += value[at..].find([quote, '\\', '\n'])?;
        let rest = &value[at..];
        match escapes.iter().find(|escape| rest.starts_with(**escape)) {
            Some(escape) => at += escape.len(),
            None if rest.starts_with('\\') => at += 1,
            None => return Some(at),
        }
    }
}

/// The passwords in URLs and connection strings.
pub(super) fn in_urls(text: &str) -> impl Iterator<Item = Found<'_>> {
    let urls = text.match_indices("://");
    let urls = urls.filter_map(|(at, _)| in_url(text, at));
    urls.chain(in_data_sources(text))
}

/// `scheme://user:password@` or `scheme://token@`, whose `://` is at `at`.
fn in_url(text: &str, at: usize) -> Option<Found<'_>> {
    let start = at + 3;
    // A password may have a comma, but the next string of a list may have an `@`.
    let url = text[start..].split(char::is_whitespace).next()?;
    let url = url.split("\",").next()?;
    let mut authority = url.split('/').next()?;
    // What follows a colon is a port, or else a password that has a slash.
    let is_port = |rest: &str| {
        rest.chars()
            .take_while(char::is_ascii_alphanumeric)
            .all(|c| c.is_ascii_digit())
    };
    if !authority.contains('@')
        && authority
            .split_once(':')
            .is_some_and(|(_, rest)| !is_port(rest))
    {
        authority = url;
    }
    let (user, _) = authority.rsplit_once('@')?;
    let Some(colon) = user.find(':') else {
        let is_token = user.len() >= TOKEN_BYTES_MIN && !is_ordinary(user);
        return is_token.then(|| Found {
            name: &text[at + 1..start],
            place: start..start + user.len(),
        });
    };
    Some(Found {
        name: &text[at + 1..start + colon],
        place: start + colon + 1..start + user.len(),
    })
}

/// MySQL's `user:password@tcp(host)`, and Oracle's `jdbc:oracle:thin:user/password@host`.
fn in_data_sources(text: &str) -> impl Iterator<Item = Found<'_>> {
    const ORACLE: &str = "jdbc:oracle:thin:";
    let is_boundary = |c: char| c.is_whitespace() || "\"'".contains(c);
    let after = move |start: usize, end: usize, separator: char| {
        let at = start + text[start..end].find(separator)?;
        let name = last_name(&text[start..at]);
        let place = at + 1..end;
        (!place.is_empty()).then_some(Found { name, place })
    };
    let of_mysql = text.match_indices("@tcp(").filter_map(move |(end, _)| {
        let word = text[..end].rsplit(is_boundary).next()?;
        after(end - word.len(), end, ':').filter(|_| !word.contains("://"))
    });
    let of_oracle = text.match_indices(ORACLE).filter_map(move |(at, _)| {
        let start = at + ORACLE.len();
        let word = text[start..].split(is_boundary).next()?;
        after(start, start + word.find('@')?, '/')
    });
    of_mysql.chain(of_oracle)
}
