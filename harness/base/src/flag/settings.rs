//! The typed values of flags, as a command line or a plan holds them.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use clap::ArgMatches;
use clap::parser::ValueSource;

use super::{AnyFlag, Definition, Flag, Optional};

/// What a flag with values of type `T` is read as.
pub trait Arity<T>: Sized + 'static {
    const IS_REPEATED: bool = false;

    fn of(values: Vec<T>) -> Self;

    fn values(self) -> Vec<T>;
}

impl<T: 'static> Arity<T> for T {
    fn of(mut values: Vec<T>) -> Self {
        values.pop().expect("a `Flag<T>` has a default")
    }

    fn values(self) -> Vec<T> {
        vec![self]
    }
}

impl<T: 'static> Arity<T> for Option<T> {
    fn of(mut values: Vec<T>) -> Self {
        values.pop()
    }

    fn values(self) -> Vec<T> {
        Vec::from_iter(self)
    }
}

impl<T: 'static> Arity<T> for Vec<T> {
    const IS_REPEATED: bool = true;

    fn of(values: Vec<T>) -> Self {
        values
    }

    fn values(self) -> Vec<T> {
        self
    }
}

/// One value of a flag. It is displayed as `--name` or `--name=value`.
#[derive(Clone)]
pub struct Setting {
    pub flag: &'static dyn AnyFlag,
    /// The value as it was given; `true` for a switch.
    pub text: String,
    value: Arc<dyn Any + Send + Sync>,
}

impl Setting {
    pub(super) fn new(
        flag: &'static dyn AnyFlag,
        text: String,
        value: impl Any + Send + Sync,
    ) -> Self {
        let value = Arc::new(value);
        Self { flag, text, value }
    }

    /// The setting with this value.
    pub fn of<T: Clone + Send + Sync, R: Arity<T>>(flag: &'static Flag<T, R>, value: T) -> Self {
        let text = flag.show.map(|show| show(&value)).unwrap_or_default();
        Self::new(flag, text, value)
    }

    /// See [`Definition::canonical`].
    pub fn canonical_text(&self) -> String {
        self.flag.canonical(&self.text)
    }

    pub fn is(&self, flag: &Definition) -> bool {
        self.flag.name == flag.name
    }
}

impl PartialEq for Setting {
    fn eq(&self, other: &Self) -> bool {
        self.is(other.flag) && self.text == other.text
    }
}

impl Eq for Setting {}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "--{}", self.flag.name)?;
        if self.flag.is_switch() {
            return Ok(());
        }
        write!(f, "={}", self.text)
    }
}

impl fmt::Debug for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The values of some flags.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// What a user or a plan has asked for, and what therefore repeats the run.
    given: Vec<Setting>,
    /// What the harness has concluded from that, such as the number of an external cluster's
    /// brokers. It takes precedence.
    derived: BTreeMap<&'static str, Vec<Setting>>,
}

impl Settings {
    /// Those of `flags` that are on a parsed command line.
    pub fn of_matches(
        flags: impl IntoIterator<Item = &'static dyn AnyFlag>,
        matches: &ArgMatches,
    ) -> Result<Self, String> {
        let mut settings = Self::default();
        for flag in flags {
            if matches.value_source(flag.name) == Some(ValueSource::CommandLine) {
                for text in matches.get_raw(flag.name).into_iter().flatten() {
                    settings.insert(flag.setting(&text.to_string_lossy())?);
                }
            }
        }
        Ok(settings)
    }

    /// The value in force: the derived one, the given one, or the default.
    pub fn get<T: Clone + Send + Sync + 'static, R: Arity<T>>(&self, flag: &Flag<T, R>) -> R {
        let values = self.in_force(flag).into_iter();
        let mut values = Vec::from_iter(values.filter_map(|it| it.value.downcast_ref().cloned()));
        if values.is_empty() {
            values.extend(flag.default_value().cloned());
        }
        R::of(values)
    }

    /// The value of a flag whose default depends on other flags, once that has been derived.
    pub fn resolved<T: Clone + Send + Sync + 'static>(&self, flag: &Optional<T>) -> T {
        let value = self.get(flag);
        value.unwrap_or_else(|| panic!("--{} is read before it is resolved", flag.name))
    }

    /// [`Settings::get`] without a copy.
    pub fn text(&self, flag: &Optional<String>) -> Option<&str> {
        let setting = self.in_force(flag).pop()?;
        setting.value.downcast_ref().map(String::as_str)
    }

    /// The derived values of a flag, or else the given ones.
    pub fn in_force(&self, flag: &Definition) -> Vec<&Setting> {
        match self.derived.get(flag.name) {
            Some(derived) => derived.iter().collect(),
            None => self.iter().filter(|it| it.is(flag)).collect(),
        }
    }

    /// Every derived setting, and every given one that none has replaced.
    pub(super) fn all_in_force(&self) -> impl Iterator<Item = &Setting> {
        let is_in_force = |setting: &&Setting| !self.derived.contains_key(setting.flag.name);
        let derived = BTreeMap::values(&self.derived).flatten();
        self.iter().filter(is_in_force).chain(derived)
    }

    /// Whether the flag was given, even if with its default value.
    pub fn is_given(&self, flag: &Definition) -> bool {
        self.iter().any(|it| it.is(flag))
    }

    /// The given settings, in the order in which they were added.
    pub fn iter(&self) -> std::slice::Iter<'_, Setting> {
        self.given.iter()
    }

    /// The given settings, as on a command line.
    pub fn words(&self) -> Vec<String> {
        self.iter().map(Setting::to_string).collect()
    }

    /// Adds a given setting. It replaces an earlier one, unless the flag may be repeated.
    pub fn insert(&mut self, setting: Setting) {
        self.retain(|it| setting.flag.is_repeated || !it.is(setting.flag));
        self.given.push(setting);
    }

    /// [`Settings::insert`] for a typed value.
    pub fn set<T: Clone + Send + Sync, R: Arity<T>>(
        &mut self,
        flag: &'static Flag<T, R>,
        value: T,
    ) {
        self.insert(Setting::of(flag, value));
    }

    /// Changes the value in force, but not what was given.
    pub fn derive<T: Clone + Send + Sync, R: Arity<T>>(
        &mut self,
        flag: &'static Flag<T, R>,
        value: R,
    ) {
        let values = value.values().into_iter();
        let settings = values.map(|value| Setting::of(flag, value)).collect();
        self.derived.insert(flag.name, settings);
    }

    /// Keeps a flag's value in force, but no longer counts it as given.
    pub fn keep_as_derived(&mut self, flag: &Definition) {
        let values = self.in_force(flag).into_iter().cloned().collect();
        self.derived.insert(flag.name, values);
        self.retain(|it| !it.is(flag));
    }

    pub fn retain(&mut self, keep: impl FnMut(&Setting) -> bool) {
        self.given.retain(keep);
    }

    /// These settings and `more`. Fails if both have a flag that cannot be repeated.
    pub fn with(&self, more: &Self) -> Result<Self, String> {
        let mut all = self.clone();
        for setting in more.iter() {
            if !setting.flag.is_repeated && self.is_given(setting.flag) {
                return Err(format!("--{} is given twice", setting.flag.name));
            }
            all.insert(setting.clone());
        }
        Ok(all)
    }
}

impl FromIterator<Setting> for Settings {
    fn from_iter<I: IntoIterator<Item = Setting>>(settings: I) -> Self {
        let mut all = Self::default();
        settings.into_iter().for_each(|it| all.insert(it));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flag::Repeated;

    crate::flags! {
        Cluster;
        /// Brokers.
        BROKERS: Flag<u32> = Flag::number("brokers", "N", 1, 9).default("3");
        /// Tags.
        TAG: Repeated<String> = Flag::parsed("tag", "TEXT");
    }

    #[test]
    fn a_derived_value_is_in_force_but_does_not_repeat_the_run() {
        let mut settings = Settings::default();
        assert_eq!(settings.get(&BROKERS), 3);
        settings.set(&BROKERS, 4);
        settings.derive(&BROKERS, 5);
        assert_eq!(settings.get(&BROKERS), 5);
        assert_eq!(settings.words(), ["--brokers=4"]);
    }

    #[test]
    fn only_a_repeated_flag_may_come_from_two_sources() {
        let tag = |text: &str| Settings::from_iter([Setting::of(&TAG, text.to_owned())]);
        assert_eq!(tag("a").with(&tag("b")).unwrap().get(&TAG), ["a", "b"]);
        let brokers = Settings::from_iter([Setting::of(&BROKERS, 1)]);
        assert_eq!(
            brokers.with(&brokers).unwrap_err(),
            "--brokers is given twice"
        );
    }
}
