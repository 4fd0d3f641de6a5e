//! The syntax of `java.util.Properties`, as its `load` method defines it.

use std::fmt::Write as _;

const WHITESPACE: [char; 3] = [' ', '\t', '\x0c'];

/// One setting of a file.
#[non_exhaustive]
pub struct Entry {
    /// The line on which it begins, counted from 1.
    pub line: usize,
    /// Its name.
    pub key: String,
    /// Its value, with any trailing whitespace.
    pub value: String,
    /// Its value as the file spells it, with the escapes, but on one line.
    pub spelling: String,
    /// Whether its line has nothing but the name, not even a separator.
    pub is_name_alone: bool,
}

/// A line with an invalid escape.
#[derive(Debug, thiserror::Error)]
#[error("{line}: \\u needs the four hex digits of a character; a backslash is written \\\\")]
#[non_exhaustive]
pub struct InvalidEscape {
    /// Counted from 1.
    pub line: usize,
}

/// The settings of a text, in its order.
///
/// # Errors
/// If an escape is invalid.
pub fn entries(text: &str) -> Result<Vec<Entry>, InvalidEscape> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let trimmed = text.lines().map(|line| line.trim_start_matches(WHITESPACE));
    let mut lines = (1..).zip(trimmed);
    let mut entries = Vec::new();
    while let Some((line, first)) = lines.next() {
        if first.is_empty() || first == "\\" || first.starts_with(['#', '!']) {
            continue;
        }
        let mut joined = String::new();
        let mut part = first;
        while is_continued(part) {
            joined.push_str(&part[..part.len() - 1]);
            part = lines.next().map_or("", |(_, next)| next);
        }
        joined.push_str(part);
        let (key, spelling) = split(&joined);
        entries.push(Entry {
            line,
            key: unescaped(key).ok_or(InvalidEscape { line })?,
            value: unescaped(spelling).ok_or(InvalidEscape { line })?,
            spelling: spelling.to_owned(),
            is_name_alone: key == joined.trim_end(),
        });
    }
    Ok(entries)
}

fn is_continued(line: &str) -> bool {
    let backslashes = line.len() - line.trim_end_matches('\\').len();
    backslashes % 2 == 1
}

/// Divides a line into its key and its value, which keep their escapes.
pub(crate) fn split(line: &str) -> (&str, &str) {
    let mut chars = line.char_indices();
    let mut end = line.len();
    while let Some((at, next)) = chars.next() {
        if next == '\\' {
            chars.next();
        } else if next == '=' || next == ':' || WHITESPACE.contains(&next) {
            end = at;
            break;
        }
    }
    let (key, rest) = line.split_at(end);
    let rest = rest.trim_start_matches(WHITESPACE);
    let value = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    (key, value.trim_start_matches(WHITESPACE))
}

fn unescaped(text: &str) -> Option<String> {
    let mut units = Vec::new();
    let mut chars = text.chars();
    while let Some(mut next) = chars.next() {
        if next == '\\' {
            next = match chars.next()? {
                'u' => {
                    let (digits, rest) = chars.as_str().split_at_checked(4)?;
                    if digits.starts_with('+') {
                        return None;
                    }
                    units.push(u16::from_str_radix(digits, 16).ok()?);
                    chars = rest.chars();
                    continue;
                }
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'f' => '\x0c',
                itself => itself,
            };
        }
        units.extend_from_slice(next.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).ok()
}

/// Spells a key so that Java reads it back unchanged.
#[must_use]
pub fn escaped_key(key: &str) -> String {
    escaped(key, |_, c| " =:#!".contains(c))
}

/// Spells a value so that Java reads it back unchanged, whichever encoding it assumes.
#[must_use]
pub fn escaped_value(value: &str) -> String {
    escaped(value, |at, c| at == 0 && " =:".contains(c))
}

fn escaped(text: &str, is_special: fn(usize, char) -> bool) -> String {
    let mut spelling = String::new();
    for (at, next) in text.char_indices() {
        match next {
            '\n' => spelling.push_str("\\n"),
            '\r' => spelling.push_str("\\r"),
            '\t' => spelling.push_str("\\t"),
            _ if next == '\\' || is_special(at, next) => spelling.extend(['\\', next]),
            ' '..='~' => spelling.push(next),
            _ => {
                for unit in next.encode_utf16(&mut [0; 2]) {
                    // Writing to a string cannot fail.
                    let _ = write!(spelling, "\\u{unit:04x}");
                }
            }
        }
    }
    spelling
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn whitespace_and_escapes_mean_what_they_mean_to_java() {
        let text = "a\\:b = \\ x \n\\\n# no\nc==\\\\\\\n  #d\\\n\ne\u{c}\u{a0}f\\";
        let entries = entries(text).unwrap();
        let read = Vec::from_iter(entries.iter().map(|entry| (&*entry.key, &*entry.value)));
        assert_eq!(read, [("a:b", " x "), ("c", "=\\#d"), ("e", "\u{a0}f")]);
    }

    #[test]
    fn an_invalid_escape_has_its_line() {
        for value in ["C:\\users", "\\u12", "\\u+123", "\\ud83d"] {
            let error = entries(&format!("a=1\nb={value}")).err();
            assert_eq!(error.map(|error| error.line), Some(2), "{value}");
        }
    }

    proptest! {
        #[test]
        fn what_is_escaped_is_read_back(
            key in "[a-c =:#!\\\\é]{1,6}",
            value in "[a-cu =:#\\\\\n\r\t\u{c}é😀]{0,12}",
        ) {
            let line = format!("{}={}", escaped_key(&key), escaped_value(&value));
            prop_assert!(line.is_ascii());
            let entries = entries(&line).unwrap();
            prop_assert_eq!(entries.len(), 1);
            prop_assert_eq!((&entries[0].key, &entries[0].value), (&key, &value));
        }
    }
}
