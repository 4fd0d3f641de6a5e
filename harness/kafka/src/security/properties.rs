//! Client settings, each with its origin. Errors never quote a value.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::{Path, PathBuf};

use harness_base::{java_properties, secrets};

/// Names unique to librdkafka. A file with one is parsed as kcat does, without backslash escapes.
const LIBRDKAFKA_KEYS: [&str; 6] = [
    "sasl.username",
    "sasl.password",
    "sasl.mechanisms",
    "sasl.oauthbearer.client.secret",
    "ssl.ca.location",
    "ssl.key.location",
];

/// What the name of an unused option of the login module begins with.
const LOGIN_OPTION: &str = "login option ";

/// An invalid setting: its origin, its name, and the fix.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SettingError(pub String);

/// One setting.
#[derive(Clone)]
pub struct Property {
    /// Its name.
    pub key: String,
    /// Its value, which may be secret.
    pub value: String,
    /// `client.properties:3`, or a flag.
    pub place: String,
}

impl Property {
    /// Creates an error about this setting.
    pub fn wrong(&self, what: impl Display) -> SettingError {
        SettingError(format!("{}: {}: {what}", self.place, self.key))
    }

    /// The name to display, or the origin if the name looks like a password on a line of its own.
    pub fn shown(&self) -> &str {
        let usual = |c: char| c.is_ascii_lowercase() || "._".contains(c);
        let is_name = self.key.chars().all(usual) || self.key.starts_with(LOGIN_OPTION);
        match is_name && !self.value.is_empty() {
            true => &self.key,
            false => &self.place,
        }
    }

    /// Looks the value up in `choices`, ignoring case.
    pub(crate) fn one_of<T: Copy>(&self, choices: &[(&str, T)]) -> Result<T, SettingError> {
        let found = choices
            .iter()
            .find(|(name, _)| name.eq_ignore_ascii_case(&self.value));
        found.map(|(_, meaning)| *meaning).ok_or_else(|| {
            let names: Vec<String> = choices
                .iter()
                .map(|(name, _)| format!("`{name}`"))
                .collect();
            self.wrong(format!("expected one of {}", names.join(", ")))
        })
    }
}

/// A set of settings. Each component removes those it uses, so the remainder is unused.
#[derive(Default)]
pub struct Properties {
    all: BTreeMap<String, Property>,
    /// The search path for relative file names.
    dirs: Vec<PathBuf>,
}

impl Properties {
    /// Creates an empty set whose working directory is `dir`.
    pub fn within(dir: &Path) -> Self {
        Self {
            all: BTreeMap::new(),
            dirs: vec![dir.to_owned()],
        }
    }

    /// Creates an empty set with the same search path.
    pub(crate) fn sibling(&self) -> Self {
        Self {
            all: BTreeMap::new(),
            dirs: self.dirs.clone(),
        }
    }

    /// Adds the settings of a file.
    ///
    /// # Errors
    /// If the file is unreadable or not text.
    pub fn read(&mut self, path: &Path) -> Result<(), SettingError> {
        let name = path.display().to_string();
        let found = self.locate(path);
        let bytes = user_file::read(&found, user_file::SETTINGS_MIB_MAX)
            .map_err(|error| SettingError(format!("{name} cannot be read: {error}")))?;
        self.dirs.extend(found.parent().map(Path::to_owned));
        self.parse(&name, &user_file::lossy_text_of(&bytes))
    }

    /// Adds the settings of a text in `java.util.Properties` syntax.
    ///
    /// # Errors
    /// If the text is malformed.
    pub fn parse(&mut self, name: &str, text: &str) -> Result<(), SettingError> {
        if text.contains('\0') || text.starts_with("-----BEGIN") {
            return Err(SettingError(format!(
                "{name} has no KEY=VALUE lines in UTF-8; save it as UTF-8. A store or a certificate \
                 is named in such a file, by ssl.truststore.location or ssl.keystore.location"
            )));
        }
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        let keys: Vec<&str> = text
            .lines()
            .map(|line| split(line.trim_start()).0)
            .collect();
        let is_for_java = keys.contains(&"sasl.jaas.config")
            || !keys.iter().any(|key| LIBRDKAFKA_KEYS.contains(key));
        if is_for_java {
            let entries = java_properties::entries(&text)
                .map_err(|error| SettingError(format!("{name}:{error}")))?;
            for entry in entries {
                let place = format!("{name}:{}", entry.line);
                self.set(&place, &entry.key, entry.value.trim());
            }
            return Ok(());
        }
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            if !line.is_empty() && !line.starts_with(['#', '!']) {
                java_properties::check_decoded(number, line)
                    .map_err(|error| SettingError(format!("{name}:{error}")))?;
                let (key, value) = split(line);
                self.set(&format!("{name}:{number}"), key, value.trim());
            }
        }
        Ok(())
    }

    /// Sets a value, replacing any earlier one.
    pub fn set(&mut self, place: &str, key: &str, value: &str) {
        secrets::remember_setting(key, value);
        // librdkafka has two names for this setting, and the later one must win.
        let key = if key == "sasl.mechanisms" {
            "sasl.mechanism"
        } else {
            key
        };
        let property = Property {
            key: key.to_owned(),
            value: value.to_owned(),
            place: place.to_owned(),
        };
        self.all.insert(key.to_owned(), property);
    }

    /// Removes and returns the first of these settings that is not empty.
    pub(crate) fn take(&mut self, names: &[&str]) -> Option<Property> {
        names.iter().find_map(|name| {
            self.take_even_empty(name)
                .filter(|found| !found.value.is_empty())
        })
    }

    pub(crate) fn take_even_empty(&mut self, name: &str) -> Option<Property> {
        self.all.remove(name)
    }

    /// Removes the settings whose names begin with `prefix`, and returns them without it.
    pub(crate) fn take_prefixed(&mut self, prefix: &str) -> Vec<Property> {
        let mut taken = Vec::new();
        self.all.retain(|key, set| {
            let key = key.strip_prefix(prefix).map(str::to_owned);
            let stays = key.is_none();
            taken.extend(key.map(|key| Property { key, ..set.clone() }));
            stays
        });
        taken
    }

    /// Adds the unused options of a login module, so that they are reported like other settings.
    pub(crate) fn keep_unused(&mut self, options: Self) {
        for set in options.rest() {
            let key = format!("{LOGIN_OPTION}{}", set.key);
            self.all.insert(key.clone(), Property { key, ..set });
        }
    }

    /// Finds a file in the working directory, as Kafka's tools do, or beside the settings file.
    pub(crate) fn locate(&self, path: &Path) -> PathBuf {
        let mut places = self.dirs.iter().map(|dir| dir.join(path));
        places
            .find(|place| place.exists())
            .unwrap_or_else(|| path.to_owned())
    }

    /// The unused settings.
    pub fn rest(self) -> impl Iterator<Item = Property> {
        self.all.into_values()
    }
}

/// Divides a line of librdkafka's settings, which have no escapes.
fn split(line: &str) -> (&str, &str) {
    let (key, value) = line.split_once(['=', ':', ' ', '\t']).unwrap_or((line, ""));
    let is_separated = line[key.len()..].starts_with(['=', ':']);
    let after_space = value.trim_start().strip_prefix(['=', ':']);
    (key, after_space.filter(|_| !is_separated).unwrap_or(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Vec<String> {
        let mut properties = Properties::default();
        properties
            .parse("f", &user_file::lossy_text_of(bytes))
            .unwrap();
        properties
            .rest()
            .map(|p| format!("{} {}={}", p.place, p.key, p.value))
            .collect()
    }

    #[test]
    fn javas_syntax_is_read_however_it_was_saved() {
        let text = "a = x \\\r\n   y\r\n# no \\\r\nb:\\u00e9\\\\\r\n\r\nc  \u{e9}=#  ";
        let wide = format!("\u{feff}{text}")
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        let forms: [Vec<u8>; 3] = [text.into(), format!("\u{feff}{text}").into(), wide];
        for form in forms {
            assert_eq!(
                read(&form),
                ["f:1 a=x y", "f:4 b=\u{e9}\\", "f:6 c=\u{e9}=#"]
            );
        }
    }

    #[test]
    fn librdkafka_has_no_escapes() {
        assert_eq!(
            read(b"sasl.password=a\\u\\\nz=1"),
            ["f:1 sasl.password=a\\u\\", "f:2 z=1"]
        );
    }

    #[test]
    fn a_stray_line_is_named_by_its_place() {
        let mut properties = Properties::default();
        properties.parse("f", "acks=1\nswordfish").unwrap();
        let shown: Vec<String> = properties.rest().map(|p| p.shown().to_owned()).collect();
        assert_eq!(shown, ["acks", "f:2"]);
    }
}
