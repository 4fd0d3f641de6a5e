//! One version of a message in a line of text, from which a script can encode and decode it.

use super::{Field, Kind, Message};

impl Message {
    /// Such as `{topics?:[{name:string}],timeout_ms:int32}`. A `?` marks a nullable field. Tagged
    /// fields are left out, except those that this version must not have, such as `0!:name`.
    pub fn layout(&self, version: i16) -> String {
        layout_of(&self.fields, version)
    }
}

fn layout_of(fields: &[Field], version: i16) -> String {
    let entry = |field: &Field| match (field.tag, field.versions.contains(&version)) {
        (Some(tag), false) => Some(format!("{tag}!:{}", field.name)),
        (Some(_), true) | (None, false) => None,
        (None, true) => {
            let nullable = if field.is_nullable(version) { "?" } else { "" };
            let kind = type_of(field, version);
            Some(format!("{}{nullable}:{kind}", field.name))
        }
    };
    let entries = Vec::from_iter(fields.iter().filter_map(entry));
    format!("{{{}}}", entries.join(","))
}

fn type_of(field: &Field, version: i16) -> String {
    let element = match field.kind {
        Kind::Bool => "bool".to_owned(),
        Kind::Integer(bytes) => format!("int{}", 8 * bytes),
        Kind::Uuid => "uuid".to_owned(),
        Kind::String => "string".to_owned(),
        Kind::Bytes => "bytes".to_owned(),
        Kind::Struct => layout_of(&field.fields, version),
    };
    match field.is_array {
        true => format!("[{element}]"),
        false => element,
    }
}
