//! Reads and spells the settings of `java.util.Properties`.

use std::fmt::Write as _;

use java_properties::{LineContent, PropertiesIter};

/// One setting of a file.
pub struct Entry {
    /// The line on which it begins, counted from 1.
    pub line: usize,
    pub key: String,
    /// With any trailing whitespace.
    pub value: String,
    /// Whether the file spells it in ASCII, with an escape for any other character.
    pub is_spelled_in_ascii: bool,
    /// Whether its line has nothing but the name, not even a separator.
    pub is_name_alone: bool,
}

/// A line that cannot be read. The message does not quote it.
#[derive(Debug, thiserror::Error)]
#[error("{line}: {why}")]
pub struct InvalidLine {
    /// Counted from 1.
    pub line: usize,
    why: &'static str,
}

/// The settings of a text, in its order.
pub fn entries(text: &str) -> Result<Vec<Entry>, InvalidLine> {
    // The library loses a last line that ends with a backslash.
    let text = text.replace("\r\n", "\n").replace('\r', "\n") + "\n";
    let lines: Vec<&str> = text.split('\n').collect();
    let mut entries = Vec::new();
    for read in PropertiesIter::new_with_encoding(text.as_bytes(), encoding_rs::UTF_8) {
        let (line, content) = match read {
            Ok(read) => (read.line_number(), read.consume_content()),
            Err(error) => {
                let line = error.line_number().unwrap_or(1);
                // Unlike Java, the library also reads the escapes in comments.
                if lines[line - 1].trim_start().starts_with(['#', '!']) {
                    continue;
                }
                let why = "\\u needs the four hex digits of a whole character; write the character \
                           itself, and a backslash as \\\\";
                return Err(InvalidLine { line, why });
            }
        };
        let LineContent::KVPair(key, value) = content else {
            continue;
        };
        check_decoded(line, &key)?;
        check_decoded(line, &value)?;
        let own = &lines[line - 1..];
        let continued = own.iter().take_while(|line| line.ends_with('\\')).count();
        entries.push(Entry {
            line,
            is_spelled_in_ascii: own[..=continued].iter().all(|line| line.is_ascii()),
            is_name_alone: value.is_empty() && !own[0].trim_end().ends_with(['=', ':']),
            key,
            value,
        });
    }
    Ok(entries)
}

/// Refuses a setting in another encoding. A comment may be in Latin-1, which Java itself reads.
pub fn check_decoded(line: usize, text: &str) -> Result<(), InvalidLine> {
    let why = "this line is not in UTF-8; save the file as UTF-8, or write é as \\u00e9";
    if text.contains(char::REPLACEMENT_CHARACTER) {
        return Err(InvalidLine { line, why });
    }
    Ok(())
}

/// Spells a key so that Java reads it back unchanged.
pub fn escaped_key(key: &str) -> String {
    in_ascii(&escaped(key, |_, c| " =:#!".contains(c)))
}

/// Spells a value so that Java reads it back unchanged, whichever encoding it assumes.
pub fn escaped_value(value: &str) -> String {
    in_ascii(&value_in_utf_8(value))
}

/// Spells a value for a reader that takes the file as UTF-8.
pub fn value_in_utf_8(value: &str) -> String {
    escaped(value, |at, c| at == 0 && " =:".contains(c))
}

// The library's writer omits the leading zeros of `\u`, which Java needs.
fn escaped(text: &str, is_special: fn(usize, char) -> bool) -> String {
    let mut spelling = String::new();
    for (at, next) in text.char_indices() {
        match next {
            '\n' => spelling.push_str("\\n"),
            '\r' => spelling.push_str("\\r"),
            '\t' => spelling.push_str("\\t"),
            '\x0c' => spelling.push_str("\\u000c"),
            _ if next == '\\' || is_special(at, next) => spelling.extend(['\\', next]),
            _ => spelling.push(next),
        }
    }
    spelling
}

fn in_ascii(text: &str) -> String {
    let mut spelling = String::new();
    for unit in text.encode_utf16() {
        match u8::try_from(unit) {
            Ok(printable @ b' '..=b'~') => spelling.push(printable.into()),
            // Writing to a string cannot fail.
            _ => _ = write!(spelling, "\\u{unit:04x}"),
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
        let text = "a\\:b = \\ x \n# in C:\\users, Gr\u{fffd}\u{fffd}e\nc==\\\\\\\n  #d\\\n\ne\u{c}\u{a0}f\\";
        let entries = entries(text).unwrap();
        let read = Vec::from_iter(entries.iter().map(|entry| (&*entry.key, &*entry.value)));
        assert_eq!(read, [("a:b", " x "), ("c", "=\\#d"), ("e", "\u{a0}f")]);
    }

    #[test]
    fn an_invalid_escape_or_encoding_has_its_line() {
        for value in ["C:\\users", "\\u12", "\\ud83d", "th\u{fffd}"] {
            let error = entries(&format!("a=1\nb={value}")).err();
            assert_eq!(error.map(|error| error.line), Some(2), "{value}");
        }
    }

    proptest! {
        #[test]
        fn what_is_escaped_is_read_back(
            key in "[a-c =:#!\\\\é]{1,6}",
            value in "[a-cu =:#\\\\\n\r\t\u{c}é€]{0,12}",
        ) {
            let line = format!("{}={}", escaped_key(&key), escaped_value(&value));
            prop_assert!(line.is_ascii());
            let entries = entries(&line).unwrap();
            prop_assert_eq!(entries.len(), 1);
            prop_assert_eq!((&entries[0].key, &entries[0].value), (&key, &value));
        }
    }
}
