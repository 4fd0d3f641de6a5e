//! Subscription regexes. Kafka reads them with RE2/J, so what `regex-lite` lacks of that syntax is
//! rewritten first.

use std::fmt::Write;

use regex_lite::{Regex, RegexBuilder};

/// Unicode classes, and the ASCII classes that match the same characters of a topic name.
const CLASSES: [(&str, &str); 7] = [
    ("L", "alpha"),
    ("Latin", "alpha"),
    ("Ll", "lower"),
    ("Lu", "upper"),
    ("N", "digit"),
    ("Nd", "digit"),
    ("Any", "ascii"),
];

/// Compiles a subscription regex, which must match a whole topic name.
pub fn compile(regex: &str) -> Result<Regex, regex_lite::Error> {
    let build = |regex: &str| RegexBuilder::new(regex).size_limit(256 << 10).build();
    let regex = rewrite(regex);
    // Compile it alone first: the added parentheses would make `a)(b` valid.
    build(&regex).and_then(|_| build(&format!("^(?:{regex})$")))
}

fn rewrite(mut rest: &str) -> String {
    let (mut out, mut in_class) = (String::new(), false);
    while let Some(first) = rest.chars().next() {
        if let Some(quoted) = rest.strip_prefix(r"\Q").filter(|_| !in_class) {
            let (literal, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            for character in literal.chars() {
                write!(out, r"\x{{{:x}}}", u32::from(character)).expect("a string grows");
            }
            rest = after;
            continue;
        }
        let is_class = if let Some((class, after)) = unicode_class(rest) {
            out += &if in_class {
                class
            } else {
                format!("[{class}]")
            };
            rest = after;
            true
        } else {
            let token;
            (token, rest) = rest.split_at(token_length(rest, first, in_class));
            out += token;
            in_class = if in_class { token != "]" } else { first == '[' };
            matches!(token, r"\w" | r"\d" | r"\s" | r"\W" | r"\D" | r"\S")
        };
        // A class cannot begin a range, so RE2/J takes a dash after it literally.
        if in_class && is_class && rest.starts_with('-') {
            out.push('\\');
            out.push('-');
            rest = &rest[1..];
        }
    }
    out
}

/// The length of the escape, the opening of a class, the ASCII class or the character that `rest`
/// begins with.
fn token_length(rest: &str, first: char, in_class: bool) -> usize {
    match first {
        '\\' => 1 + rest[1..].chars().next().map_or(0, char::len_utf8),
        '[' if in_class && rest.starts_with("[:") => rest.find(":]").map_or(1, |end| end + 2),
        '[' if !in_class => {
            let mut openings = ["[^]", "[]"].into_iter();
            openings
                .find(|opening| rest.starts_with(opening))
                .map_or(1, str::len)
        }
        _ => first.len_utf8(),
    }
}

/// Reads `\pL`, `\p{L}` or a negation. Returns the ASCII class, and the text after it.
fn unicode_class(text: &str) -> Option<(String, &str)> {
    let negated = text.starts_with(r"\P");
    let text = text.strip_prefix(if negated { r"\P" } else { r"\p" })?;
    let (name, after) = match text.strip_prefix('{') {
        Some(braced) => braced.split_once('}')?,
        None => text.split_at_checked(1)?,
    };
    let sign = if negated == name.starts_with('^') {
        ""
    } else {
        "^"
    };
    let name = name.strip_prefix('^').unwrap_or(name);
    let (_, class) = CLASSES.iter().find(|(known, _)| *known == name)?;
    Some((format!("[:{sign}{class}:]"), after))
}

#[cfg(test)]
mod tests {
    use super::compile;

    #[test]
    fn regexes_match_what_they_match_in_re2j() {
        for (regex, matched, unmatched) in [
            (r"\Qa.b\E-\d+", "a.b-12", "axb-12"),
            (r"\Qa.", "a.", "ab"),
            (r"\p{L}*", "Orders", "orders1"),
            (r"\pL\P{L}\p{^Lu}", "a.b", "a.B"),
            (r"[\w-.]*", "a-b.c_1", "a,b"),
            (r"[^\p{Lu}-]+", "a.b", "a-b"),
            (r"[[:digit:]\pL]\d-a", "a1-a", ".1-a"),
            (r"[]\d-.]+", "1-.", "a"),
        ] {
            let compiled = compile(regex).unwrap();
            assert!(compiled.is_match(matched), "{regex}");
            assert!(!compiled.is_match(unmatched), "{regex}");
        }
        for invalid in [r"a)(b", r"\p{Nothing}", r"\p", r"[a", "\\", r"[\Qa\E]"] {
            assert!(compile(invalid).is_err(), "{invalid}");
        }
    }
}
