//! Walks through the JSON document that `compose config` prints.

use serde_json::Value as Json;

/// The settings of a service in which addresses may be written.
pub const TEXTS: [&str; 4] = ["environment", "command", "entrypoint", "healthcheck"];

pub fn entries(object: &mut Json) -> impl Iterator<Item = (&String, &mut Json)> {
    object.as_object_mut().into_iter().flatten()
}

pub fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

pub fn services(config: &Json) -> impl Iterator<Item = (&String, &Json)> {
    fields(&config["services"])
}

pub fn remove(object: &mut Json, key: &str) -> Option<Json> {
    object.as_object_mut()?.remove(key)
}

pub fn fields(object: &Json) -> impl Iterator<Item = (&String, &Json)> {
    object.as_object().into_iter().flatten()
}
