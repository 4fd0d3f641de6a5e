//! The form in which a history has settings.

use std::collections::BTreeMap;

use serde_json::{Number, Value as Json};

use super::{Definition, Scope, Setting, Settings, Syntax};
use crate::program;

impl Settings {
    /// The flags that a history has under their own names. Leaving out those at their defaults
    /// means that a new flag changes neither existing histories nor the setup of existing runs.
    pub fn recorded(&self) -> BTreeMap<String, Json> {
        let mut view = BTreeMap::new();
        for setting in self.all_in_force() {
            if setting.flag.is_recorded_by_name() {
                record(&mut view, setting);
            }
        }
        view
    }
}

impl Definition {
    pub fn is_recorded_by_name(&self) -> bool {
        self.scope != Scope::Invocation && !self.is_recorded_apart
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
