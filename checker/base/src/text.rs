//! Formats text and numbers for display: escaping, durations, counts.

pub use user_file::{clip, clip_middle};

use serde_json::Value as Json;

/// Escapes text for HTML and SVG, between tags or in a quoted attribute.
///
/// Besides the five markup characters, it replaces characters that could control a terminal or
/// reorder a line: control characters and Unicode direction overrides.
pub fn escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 8);
    for c in text.chars() {
        match c {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            '\'' => out.push_str("&#39;"),
            '\n' | '\t' => out.push(c),
            _ => push_visible(&mut out, c),
        }
    }
    out
}

/// Replaces control characters and direction overrides with visible characters.
pub fn visible(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\n' | '\t' => out.push(c),
            _ => push_visible(&mut out, c),
        }
    }
    out
}

/// Neutralizes CI runner commands. GitHub's and Azure's runners execute lines that begin with `::`,
/// and `##[` or `##vso[` anywhere. JSON keeps its meaning.
pub fn without_runner_commands(text: &str) -> String {
    let lines = text.split_inclusive(['\n', '\r']).flat_map(|line| {
        let is_command = line.trim_start().starts_with("::");
        [if is_command { "> " } else { "" }, line]
    });
    let text: String = lines.collect();
    text.replace("##[", "##\\u005b")
        .replace("##vso[", "##vso\\u005b")
}

fn push_visible(out: &mut String, c: char) {
    match c {
        // Unicode's Control Pictures block begins at U+2400.
        '\u{0}'..='\u{1f}' => out.push(char::from_u32(0x2400 + c as u32).unwrap_or('\u{fffd}')),
        '\u{7f}'..='\u{9f}'
        | '\u{200e}'
        | '\u{200f}'
        | '\u{2028}'..='\u{202e}'
        | '\u{2066}'..='\u{2069}'
        | '\u{feff}'
        // XML does not allow these characters.
        | '\u{fffe}'
        | '\u{ffff}' => out.push('\u{fffd}'),
        _ => out.push(c),
    }
}

/// Formats a count with thin spaces between groups of three digits: `104 212`.
pub fn count(n: u64) -> String {
    let digits = n.to_string();
    let mut out = String::with_capacity(digits.len() + digits.len() / 3 * 3);
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            out.push('\u{202f}');
        }
        out.push(digit);
    }
    out
}

/// `1 message`, `2 messages`.
pub fn plural(n: u64, one: &str, many: &str) -> String {
    format!("{} {}", count(n), if n == 1 { one } else { many })
}

/// A duration in ns with three significant digits and a unit: `870 µs`, `12.5 ms`, `6.21 s`,
/// `3 min 20 s`.
pub fn duration(ns: i64) -> String {
    let sign = if ns < 0 { "-" } else { "" };
    let ns = ns.unsigned_abs();
    let text = match ns {
        0 => "0 s".to_owned(),
        1..=999 => format!("{ns} ns"),
        1_000..=999_499 => significant(ns as f64 / 1e3, "µs"),
        999_500..=999_499_999 => significant(ns as f64 / 1e6, "ms"),
        999_500_000..=119_999_999_999 => significant(ns as f64 / 1e9, "s"),
        _ => {
            let seconds = (ns + 500_000_000) / 1_000_000_000;
            match seconds / 3600 {
                0 => format!("{} min {} s", seconds / 60, seconds % 60),
                hours => format!("{hours} h {} min", seconds / 60 % 60),
            }
        }
    };
    format!("{sign}{text}")
}

/// Like [`duration`], for milliseconds.
pub fn millis(ms: u64) -> String {
    duration(i64::try_from(ms.saturating_mul(1_000_000)).unwrap_or(i64::MAX))
}

fn significant(x: f64, unit: &str) -> String {
    let decimals = match x {
        x if x < 9.995 => 2,
        x if x < 99.95 => 1,
        _ => 0,
    };
    let number = format!("{x:.decimals$}");
    let number = if number.contains('.') {
        number.trim_end_matches('0').trim_end_matches('.')
    } else {
        &number
    };
    format!("{number} {unit}")
}

/// Formats a time since the start of the run: `14.23 s`.
pub fn moment(ns: i64) -> String {
    if ns < 0 {
        return "—".to_owned();
    }
    format!("{:.2} s", ns as f64 / 1e9)
}

/// A number for an axis: `0`, `250`, `1.5k`, `20k`, `3M`.
pub fn axis_number(x: f64) -> String {
    let (x, unit) = match x.abs() {
        a if a >= 1e9 => (x / 1e9, "G"),
        a if a >= 1e6 => (x / 1e6, "M"),
        a if a >= 1e3 => (x / 1e3, "k"),
        _ => (x, ""),
    };
    let text = format!("{x:.2}");
    let text = text.trim_end_matches('0').trim_end_matches('.');
    format!("{text}{unit}")
}

/// Formats a message's value, which may be `null`.
pub fn message_value(json: &Json) -> String {
    match json {
        Json::Null => "null".to_owned(),
        other => in_words(other),
    }
}

/// Formats JSON as plain text: lists with commas, strings without quotes.
pub fn in_words(json: &Json) -> String {
    match json {
        Json::Null => String::new(),
        Json::String(text) => text.clone(),
        Json::Array(all) => {
            let one = |one: &Json| match one {
                Json::Null => "nothing".to_owned(),
                Json::Array(_) => format!("[{}]", in_words(one)),
                other => in_words(other),
            };
            let all: Vec<String> = all.iter().map(one).collect();
            all.join(", ")
        }
        Json::Object(all) => {
            let all: Vec<String> = all
                .iter()
                .map(|(name, value)| format!("{name} {}", in_words(value)))
                .collect();
            all.join(", ")
        }
        other => other.to_string(),
    }
}

/// The text with its first letter in upper case.
pub fn capitalised(text: &str) -> String {
    let mut letters = text.chars();
    let first = letters.next().into_iter().flat_map(char::to_uppercase);
    first.chain(letters).collect()
}

/// A sentence as a part of another. A name such as `DeleteTopics` keeps its capital.
pub fn as_clause(sentence: &str) -> String {
    let sentence = sentence.trim_end_matches('.');
    match sentence.split_once(' ') {
        Some((first, rest)) if first.chars().skip(1).all(char::is_lowercase) => {
            format!("{} {rest}", first.to_lowercase())
        }
        _ => sentence.to_owned(),
    }
}

/// Breaks text at white space into lines that fit. A word that does not fit has a line to itself.
pub fn wrap(text: &str, fits: impl Fn(&str) -> bool) -> Vec<String> {
    let mut words = text.split_whitespace();
    let (mut lines, mut line) = (Vec::new(), words.next().unwrap_or_default().to_owned());
    for word in words {
        let longer = format!("{line} {word}");
        if fits(&longer) {
            line = longer;
        } else {
            lines.push(std::mem::replace(&mut line, word.to_owned()));
        }
    }
    lines.push(line);
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_wrapped_between_words() {
        let wrapped = |text| wrap(text, |line| line.len() <= 5);
        assert_eq!(wrapped("a  bcd overlong e"), ["a bcd", "overlong", "e"]);
        assert_eq!(wrapped(""), [""]);
    }

    #[test]
    fn markup_and_control_characters_are_escaped() {
        assert_eq!(
            escape("<a href='x' title=\"&\">"),
            "&lt;a href=&#39;x&#39; title=&quot;&amp;&quot;&gt;"
        );
        assert_eq!(
            escape("\u{1b}[31mred\u{202e}txt\n"),
            "␛[31mred\u{fffd}txt\n"
        );
    }

    #[test]
    fn durations_have_three_digits_and_a_unit() {
        let all = [0, 870, 12_500, 999_900, 1_000_000_000, 6_214_000_000].map(duration);
        assert_eq!(all, ["0 s", "870 ns", "12.5 µs", "1 ms", "1 s", "6.21 s"]);
        assert_eq!(duration(200_000_000_000), "3 min 20 s");
        assert_eq!(duration(-5_000_000), "-5 ms");
    }

    #[test]
    fn long_names_keep_their_ends() {
        assert_eq!(clip("orders-eu-12", 6), "orders…");
        assert_eq!(clip_middle("orders-eu-12", 6), "ord…-12");
        assert_eq!(clip_middle("orders", 6), "orders");
    }

    #[test]
    fn numbers_are_grouped_and_shortened() {
        assert_eq!(count(0), "0");
        assert_eq!(count(1_042_117), "1\u{202f}042\u{202f}117");
        assert_eq!(plural(1, "message", "messages"), "1 message");
        let all = [0.0, 250.0, 1500.0, 20_000.0, 3e6, 0.5].map(axis_number);
        assert_eq!(all, ["0", "250", "1.5k", "20k", "3M", "0.5"]);
    }
}
