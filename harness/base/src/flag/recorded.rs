//! The settings of a run's configuration, and their form in its history.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Number, Value as Json};

use super::{Arity, Definition, Flag, Optional, Setting, Settings, Syntax};
use crate::program;

/// The typed store of all settings of a run. Its public field is a view that is only written out:
/// see [`Flags::recorded`].
#[derive(Clone, Debug, Default, Serialize)]
#[serde(transparent)]
pub struct Flags(pub BTreeMap<String, Json>, #[serde(skip)] Settings);

impl Flags {
    /// `recorded` are the flags that the history has under their own names.
    pub fn new<'a>(settings: Settings, recorded: impl Iterator<Item = &'a Definition>) -> Self {
        let mut view = BTreeMap::new();
        for setting in recorded.flat_map(|flag| settings.in_force(flag)) {
            record(&mut view, setting);
        }
        Self(view, settings)
    }

    /// Adds a setting that the history has under its own name.
    pub fn insert(&mut self, setting: &Setting) {
        record(&mut self.0, setting);
        self.1.insert(setting.clone());
    }

    /// The value of a flag, or its default.
    pub fn get<T: Clone + Send + Sync + 'static, R: Arity<T>>(&self, flag: &Flag<T, R>) -> R {
        self.1.get(flag)
    }

    pub fn settings(&self) -> &Settings {
        &self.1
    }

    /// [`Flags::get`] without a copy.
    pub fn text(&self, flag: &Optional<String>) -> Option<&str> {
        self.1.text(flag)
    }

    /// The flags that the history has under their own names. Leaving out those at their defaults
    /// means that a new flag changes neither existing histories nor the setup of existing runs.
    pub fn recorded(&self) -> &BTreeMap<String, Json> {
        &self.0
    }
}

fn record(view: &mut BTreeMap<String, Json>, setting: &Setting) {
    let flag = setting.flag;
    let name = flag.name.to_owned();
    let value = as_json(flag, &setting.text);
    let default = flag.default.map(|text| as_json(flag, text));
    if flag.is_repeated {
        let values = view.entry(name).or_insert(Json::Array(Vec::new()));
        if let Json::Array(values) = values {
            values.push(value);
        }
    } else if default.as_ref() == Some(&value) {
        view.remove(&name);
    } else {
        view.insert(name, value);
    }
}

fn as_json(flag: &Definition, text: &str) -> Json {
    let text = flag.canonical(text);
    match flag.syntax {
        Syntax::Switch => Json::from(text == "true"),
        Syntax::Number(..) => text.parse::<i64>().ok().into(),
        Syntax::Duration(_) if !flag.is_recorded_as_text => text.parse::<Number>().ok().into(),
        Syntax::Text if flag.is_command() => program::without_secrets(&text).into(),
        Syntax::Duration(_) | Syntax::Text => text.into(),
    }
}
