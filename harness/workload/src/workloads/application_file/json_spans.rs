//! Finds where values stand in a JSON text, so that one can be replaced and the rest left alone.

use std::ops::Range;

use serde::de::IgnoredAny;

/// The place of the value at this pointer, if the text is JSON and has one.
pub(super) fn find(text: &str, pointer: &str) -> Option<Range<usize>> {
    serde_json::from_str::<IgnoredAny>(text).ok()?;
    let mut span = next_value(text, 0)?;
    for step in pointer.split('/').skip(1) {
        let step = step.replace("~1", "/").replace("~0", "~");
        let is_named = |name: &Range<usize>| {
            serde_json::from_str::<String>(&text[name.clone()]).is_ok_and(|name| name == step)
        };
        span = match text.as_bytes()[span.start] {
            b'[' => children(text, span.start).nth(step.parse().ok()?)?,
            b'{' => {
                let names_and_values = Vec::from_iter(children(text, span.start));
                let (members, _) = names_and_values.as_chunks();
                let [_, value] = members.iter().rfind(|[name, _]| is_named(name))?;
                value.clone()
            }
            _ => return None,
        };
    }
    Some(span)
}

/// The items of a valid JSON list.
pub(super) fn items(list: &str) -> Vec<&str> {
    children(list, 0).map(|item| &list[item]).collect()
}

/// The items of the list that opens at this position, or the names and values of an object.
fn children(text: &str, opening: usize) -> impl Iterator<Item = Range<usize>> {
    std::iter::successors(next_value(text, opening + 1), |previous| {
        next_value(text, previous.end)
    })
}

/// Returns `None` at a closing bracket.
fn next_value(text: &str, from: usize) -> Option<Range<usize>> {
    let rest = text[from..].trim_start_matches([' ', '\t', '\r', '\n', ',', ':']);
    let mut values = serde_json::Deserializer::from_str(rest).into_iter::<IgnoredAny>();
    values.next()?.ok()?;
    let start = text.len() - rest.len();
    Some(start..start + values.byte_offset())
}
