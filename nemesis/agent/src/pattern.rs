//! Patterns in which `*` is any text, and names without their numbers.

/// What stands for the numbers of a name.
const NUMBER: &str = "N";
/// A word of this many hexadecimal digits is a number, even if all of them are letters.
const HEXADECIMAL_LENGTH: usize = 6;

/// Whether a pattern covers the whole text.
pub fn matches(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split('*');
    let Some(mut rest) = parts.next().and_then(|first| text.strip_prefix(first)) else {
        return false;
    };
    let Some(last) = parts.next_back() else {
        return rest.is_empty();
    };
    for part in parts {
        let Some((_, after)) = rest.split_once(part) else {
            return false;
        };
        rest = after;
    }
    rest.ends_with(last)
}

/// Replaces everything from the first number of a name to its last by `N`. So the partitions of all
/// generated topics have one name, and so do all segments.
pub fn without_numbers(name: &str) -> String {
    let mut first_start = None;
    let mut last_end = 0;
    let mut start = 0;
    for word_and_separator in name.split_inclusive(is_separator) {
        let word = word_and_separator.trim_end_matches(is_separator);
        if let Some(prefix) = letters_before_number(word) {
            first_start.get_or_insert(start + prefix);
            last_end = start + word.len();
        }
        start += word_and_separator.len();
    }
    match first_start {
        Some(first_start) => format!("{}{NUMBER}{}", &name[..first_start], &name[last_end..]),
        None => name.to_owned(),
    }
}

fn is_separator(character: char) -> bool {
    !character.is_ascii_alphanumeric()
}

/// How much of a word is a name, such as `wal` in `wal17`; `None` if the word has no number.
fn letters_before_number(word: &str) -> Option<usize> {
    let is_hexadecimal = word.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_hexadecimal && word.len() >= HEXADECIMAL_LENGTH {
        return Some(0);
    }
    let first_digit = word.find(|character: char| character.is_ascii_digit())?;
    let ends_in_digits = word[first_digit..]
        .bytes()
        .all(|byte| byte.is_ascii_digit());
    Some(if ends_in_digits { first_digit } else { 0 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_covers_the_whole_text() {
        for pattern in [
            "/b/t/0.log",
            "*",
            "/b/*",
            "*.log",
            "/b/*/*.log",
            "/b/t/0.log*",
        ] {
            assert!(matches(pattern, "/b/t/0.log"), "{pattern}");
        }
        for pattern in ["/b", "/t/*", "*.index", "/b/*/*/*.log", "/b/t/0.l*.log"] {
            assert!(!matches(pattern, "/b/t/0.log"), "{pattern}");
        }
    }

    #[test]
    fn names_that_differ_only_in_numbers_become_equal() {
        for (name, without) in [
            ("00000000000000000042.log.swap", "N.log.swap"),
            ("batch-a99131.0-3", "batch-N"),
            ("batch-facade.0.side12-0", "batch-N"),
            ("batch-a99131.0-3.9f1c2ab4d5e6-delete", "batch-N-delete"),
            ("__consumer_offsets-1", "__consumer_offsets-N"),
            ("wal17.tmp", "walN.tmp"),
            ("4L6g3nShT", "N"),
            ("leader-epoch-checkpoint", "leader-epoch-checkpoint"),
            ("größe-1", "größe-N"),
        ] {
            assert_eq!(without_numbers(name), without);
        }
    }
}
