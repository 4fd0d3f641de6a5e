//! Keys (one key is one partition) as dense numbers, so that every table by key is a vector.

use rustc_hash::FxHashMap;

/// A key's number within its history: dense, in order of first appearance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyId(pub u32);

impl KeyId {
    /// For indexing tables by key.
    #[inline]
    pub fn at(self) -> usize {
        self.0 as usize
    }
}

/// Names of keys. Key `7` and key `"7"` are one key (history-format.md).
#[derive(Clone, Debug, Default)]
pub struct Keys {
    names: Vec<String>,
    ids: FxHashMap<String, KeyId>,
}

impl Keys {
    /// The key's number, assigned on first use.
    #[inline]
    pub fn intern(&mut self, name: &str) -> KeyId {
        let name = digits_of_edn(name).unwrap_or(name);
        if let Some(&id) = self.ids.get(name) {
            return id;
        }
        let id = KeyId(u32::try_from(self.names.len()).expect("fewer than 2^32 keys"));
        self.names.push(name.to_owned());
        self.ids.insert(name.to_owned(), id);
        id
    }

    /// The key of that name, if the history mentions it.
    #[inline]
    pub fn find(&self, name: &str) -> Option<KeyId> {
        self.ids.get(name).copied()
    }

    /// The key's name as the history writes it.
    #[inline]
    pub fn name(&self, key: KeyId) -> &str {
        &self.names[key.at()]
    }

    /// The number of keys.
    #[inline]
    pub fn len(&self) -> usize {
        self.names.len()
    }

    /// Whether the history mentions no key at all.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Every key, in order of first appearance.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = KeyId> + use<> {
        (0..self.names.len() as u32).map(KeyId)
    }
}

/// The digits of a key that is a string of digits in EDN. The conversion marks such a string so
/// that it round-trips (`edn/json.rs`), but it is the same key.
#[inline]
fn digits_of_edn(name: &str) -> Option<&str> {
    let digits = name.strip_prefix("~#\"")?.strip_suffix('"')?;
    let number = digits.strip_prefix('-').unwrap_or(digits);
    (!number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit())).then_some(digits)
}
