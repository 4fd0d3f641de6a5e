//! The values of flags as a run's configuration and its history hold them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::{Arity, Flag, Optional, Setting, Syntax};

/// The flags that differ from their defaults. Leaving out defaults means that a new flag changes
/// neither existing histories nor the setup of existing runs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Flags(pub BTreeMap<String, Json>);

impl Flags {
    pub fn insert(&mut self, Setting { flag, text, .. }: &Setting) {
        let json = |text: &str| match flag.syntax {
            Syntax::Switch => Json::from(text == "true"),
            Syntax::Number(..) => text.parse::<i64>().ok().into(),
            Syntax::Text => text.into(),
        };
        let (name, value) = (flag.name.to_owned(), json(text));
        match self.0.remove(&name) {
            Some(Json::Array(earlier)) => {
                self.0.insert(name, [earlier, vec![value]].concat().into())
            }
            _ if flag.is_repeated => self.0.insert(name, vec![value].into()),
            _ if flag.default.map(json).as_ref() == Some(&value) => None,
            _ => self.0.insert(name, value),
        };
    }

    /// The value of a flag, or its default.
    #[must_use]
    pub fn get<T: Clone + Send + Sync + 'static, R: Arity<T>>(&self, flag: &Flag<T, R>) -> R {
        let recorded = match self.0.get(flag.name) {
            Some(Json::Array(values)) => values.iter().collect(),
            value => Vec::from_iter(value),
        };
        let text = |it: &Json| it.as_str().map_or_else(|| it.to_string(), str::to_owned);
        let values = recorded.into_iter().flat_map(|it| (flag.parse)(&text(it)));
        R::of(flag.default_value().into_iter().chain(values).collect())
    }

    /// [`Flags::get`] without a copy.
    #[must_use]
    pub fn text(&self, flag: &Optional<String>) -> Option<&str> {
        self.0.get(flag.name).and_then(Json::as_str)
    }
}
