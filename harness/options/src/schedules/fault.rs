//! Parses one `[[fault]]` table and locates its errors.
//!
//! The fields go to [`Action`]'s deserializer, whose errors have no position. So this module
//! searches for the value that an error quotes. A field is unknown if changing its value has no
//! effect.

use std::ops::Range;

use nemesis_core::wire::Request;
use nemesis_core::{Action, Capability, Fault, FaultKind};
use serde_json::{Map, Value as Json, json};
use toml::Spanned;
use toml::de::{DeString, DeTable, DeValue};

use super::Entry;
use checker_base::suggest::nearest;
use harness_base::source::{SourceError, Text, Within};

const TIMES: [&str; 2] = ["at-ms", "for-ms"];
/// The same in a chain.
const CHAIN_TIMES: [&str; 4] = ["when", "wait-ms", "until", "for-ms"];
/// Fields that are omitted when empty.
const OPTIONAL: [&str; 1] = ["only"];
/// The same for wire faults, which may apply to every broker and every partition.
const OPTIONAL_FOR_WIRE: [&str; 4] = ["only", "target", "partition", "request"];
const OPTIONAL_FOR_HTTP: [&str; 3] = ["target", "method", "path"];
/// The topic whose partition a fault names: in its target, or beside its `partition`.
const TOPIC: &str = "topic";

/// Up to a day. A longer time is probably in the wrong unit.
pub(super) type Milliseconds = Within<0, 86_400_000>;

/// Reads a fault. `chain_ms` is the start of its chain, if it has one.
pub(super) fn read(
    text: Text<'_>,
    written: &Spanned<DeValue<'_>>,
    chain_ms: Option<Milliseconds>,
) -> Result<Entry, SourceError> {
    let DeValue::Table(table) = written.get_ref() else {
        return Err(text.error_at(written.span(), "a fault must be a table"));
    };
    let times = chain_ms.map_or(&TIMES[..], |_| &CHAIN_TIMES);
    let mut fields: Map<String, Json> = text.deserialize_part(written)?;
    fields.retain(|name, _| !times.contains(&name.as_str()));
    let reader = Reader {
        text,
        table,
        whole: written.span(),
        times,
        fields,
    };
    let at_ms = chain_ms.map_or_else(
        || reader.time("at-ms").map(|(ms, _)| ms),
        |ms| Ok(ms.0.into()),
    )?;
    let (for_ms, length) = reader.time("for-ms")?;
    if for_ms == 0 {
        return Err(text.error_at(length, "a fault must last at least a millisecond"));
    }
    let action = reader.action()?;
    let mut fault = Fault::new(0, at_ms, for_ms, action);
    fault.topic = reader.topic(&fault.action)?;
    Ok(Entry {
        fault,
        target: reader.target(),
        whole: reader.whole,
        length,
        chain: None,
    })
}

struct Reader<'a, 'i> {
    text: Text<'a>,
    table: &'a DeTable<'i>,
    whole: Range<usize>,
    /// The fields that say when, rather than what.
    times: &'static [&'static str],
    /// The other fields, which are the action's.
    fields: Map<String, Json>,
}

impl Reader<'_, '_> {
    fn time(&self, name: &str) -> Result<(u64, Range<usize>), SourceError> {
        let Some(value) = self.table.get(name) else {
            return Err(self.missing(name));
        };
        let ms: Milliseconds = self.text.deserialize_part(value).map_err(|_| {
            let what = format!("`{name}` must be a whole number of milliseconds, up to a day");
            self.text.error_at(value.span(), what)
        })?;
        Ok((ms.0.into(), value.span()))
    }

    fn action(&self) -> Result<Action, SourceError> {
        let fields = &self.fields;
        if !fields.contains_key("kind") {
            return Err(self.missing("kind"));
        }
        let read = |fields: &Map<String, Json>| {
            serde_json::from_value::<Action>(Json::Object(fields.clone()))
        };
        let action = match read(fields) {
            Ok(action) => action,
            Err(error) => return Err(self.locate_error(&error.to_string())),
        };
        for key in self.table.keys() {
            let name: &str = key.get_ref();
            if self.times.contains(&name) || name == TOPIC {
                continue;
            }
            let mut absurd = fields.clone();
            absurd.insert(name.to_owned(), json!({"absurd": [0.5]}));
            if read(&absurd).is_ok_and(|same| same == action) {
                return Err(self.unknown(key, &action));
            }
        }
        if let Some((field, what)) = action.invalid_field() {
            let at = self
                .table
                .get(field)
                .map_or(self.whole.clone(), Spanned::span);
            return Err(self.text.error_at(at, what));
        }
        Ok(action)
    }

    fn topic(&self, action: &Action) -> Result<Option<String>, SourceError> {
        let target = self
            .table
            .get("target")
            .and_then(|it| it.get_ref().as_table());
        // Other fields of a target have always been ignored, but this one would hit another broker.
        let mut keys = target.into_iter().flat_map(DeTable::keys);
        if let Some(key) =
            keys.find(|it| it.get_ref() != TOPIC && nearest(it.get_ref(), [TOPIC]).is_some())
        {
            return Err(self
                .text
                .unknown(key.span(), "field of a target", key.get_ref(), [TOPIC]));
        }
        let Some(value) = target
            .and_then(|it| it.get(TOPIC))
            .or(self.table.get(TOPIC))
        else {
            return Ok(None);
        };
        let why = match value.get_ref().as_str() {
            None | Some("") => "`topic` must be a name in quotes",
            _ if action.kind().needs(Capability::Reassignments) => {
                "only the run's own topic is ever moved; remove `topic`"
            }
            Some(name) => return Ok(Some(name.to_owned())),
        };
        Err(self.text.error_at(value.span(), why))
    }

    fn unknown(&self, key: &Spanned<DeString<'_>>, action: &Action) -> SourceError {
        let written = serde_json::to_value(action).unwrap_or_default();
        let fields = written.as_object().into_iter().flat_map(Map::keys);
        let optional: &[&str] = match action.kind() {
            kind if kind.is_of_the_wire() => &OPTIONAL_FOR_WIRE,
            kind if kind.is_of_http() => &OPTIONAL_FOR_HTTP,
            kind if kind.is_hold() => &["target", "from", "partition"],
            kind if kind.is_at_points() => &["target"],
            FaultKind::Reassign => &["replicas"],
            FaultKind::ElectLeaders => &["partition", "except-partition"],
            _ => &OPTIONAL,
        };
        let more = self.times.iter().chain(optional).copied();
        let more = more.filter(|it| written.get(it).is_none());
        let known: Vec<&str> = fields.map(String::as_str).chain(more).collect();
        let of = format!("field of {} fault", with_article(action.kind().name()));
        self.text.unknown(key.span(), &of, key.get_ref(), known)
    }

    /// Converts a deserializer error into one that points at the value or field concerned.
    fn locate_error(&self, message: &str) -> SourceError {
        let quoted: Vec<&str> = message.split('`').skip(1).step_by(2).collect();
        if let (Some(name), true) = (quoted.first(), message.starts_with("missing field")) {
            return self.missing(name);
        }
        let strings: Vec<&str> = message.split('"').skip(1).step_by(2).collect();
        let meant = quoted.first().or(strings.first());
        let value = meant.and_then(|meant| self.value(meant, strings.first().copied()));
        let (at, value) = value.unwrap_or_else(|| (self.whole.clone(), String::new()));
        let is_about_request = value
            .parse::<Request>()
            .is_err_and(|error| error.to_string() == message);
        let requests = Request::ALL.iter().map(|request| request.name());
        let requests = requests.filter(|_| is_about_request);
        let others = quoted.iter().skip(1).copied().chain(requests);
        let mut kinds = FaultKind::every().map(FaultKind::name);
        let near = match nearest(&value, others) {
            Some(near) => format!("; did you mean `{near}`?"),
            None if kinds.any(|kind| kind == value) => format!(
                "; `harness --nemesis {value} --runtime sim --dry-run=toml` (or another runtime) \
                 shows how such a fault is written"
            ),
            None => String::new(),
        };
        self.text.error_at(at, format!("{message}{near}"))
    }

    /// Finds the first value with this text.
    fn value(&self, meant: &str, string: Option<&str>) -> Option<(Range<usize>, String)> {
        let mut found = None;
        for value in self.table.values() {
            leaves(value, &mut |leaf| {
                let scalar = self.text.deserialize_part(leaf);
                let word = scalar
                    .and_then(|scalar| self.text.word(&scalar))
                    .unwrap_or_default();
                if found.is_none() && (word == meant || string == Some(&word)) {
                    found = Some((leaf.span(), word));
                }
            });
        }
        found
    }

    /// Reports a missing field, or the key that is probably a misspelling of it.
    fn missing(&self, name: &str) -> SourceError {
        let mut written = Vec::new();
        names(self.table, &mut |key| {
            written.push((key.span(), key.get_ref().to_string()));
        });
        let others = written.iter().map(|(_, key)| key.as_str());
        let others = others.filter(|key| !self.is_known(key, name));
        let near = nearest(name, others).map(str::to_owned);
        let found = near.and_then(|near| written.into_iter().find(|(_, key)| *key == near));
        match found {
            Some((at, written)) => {
                let what = format!("unknown field `{written}`; did you mean `{name}`?");
                self.text.error_at(at, what)
            }
            None => {
                let what = format!("this fault lacks `{name}`");
                self.text.error_at(self.whole.clone(), what)
            }
        }
    }

    /// Whether `key` is a valid field rather than a misspelling of `missing`. Renaming a valid
    /// field makes the deserializer report it as missing.
    fn is_known(&self, key: &str, missing: &str) -> bool {
        if key == "kind" || self.times.contains(&key) {
            return true;
        }
        let renamed = renamed(Json::Object(self.fields.clone()), key, missing);
        match serde_json::from_value::<Action>(renamed) {
            Ok(_) => false,
            Err(error) => error
                .to_string()
                .contains(&format!("missing field `{key}`")),
        }
    }

    fn target(&self) -> Range<usize> {
        let fields = ["target", "side", "order", "nodes", "replicas", "kind"];
        let value = fields.iter().find_map(|field| self.table.get(*field));
        value.map_or(self.whole.clone(), Spanned::span)
    }
}

fn with_article(name: &str) -> String {
    let article = if name.starts_with(['a', 'e', 'i', 'o']) {
        "an"
    } else {
        "a"
    };
    format!("{article} {name}")
}

fn leaves(value: &Spanned<DeValue<'_>>, visit: &mut dyn FnMut(&Spanned<DeValue<'_>>)) {
    match value.get_ref() {
        DeValue::Array(list) => list.iter().for_each(|value| leaves(value, visit)),
        DeValue::Table(table) => table.values().for_each(|value| leaves(value, visit)),
        _ => visit(value),
    }
}

fn names(table: &DeTable<'_>, visit: &mut dyn FnMut(&Spanned<DeString<'_>>)) {
    for (key, value) in table {
        visit(key);
        if let DeValue::Table(inner) = value.get_ref() {
            names(inner, visit);
        }
    }
}

fn renamed(json: Json, key: &str, name: &str) -> Json {
    let Json::Object(fields) = json else {
        return json;
    };
    let fields = fields.into_iter().map(|(field, value)| {
        let field = if field == key { name.to_owned() } else { field };
        (field, renamed(value, key, name))
    });
    Json::Object(fields.collect())
}
