//! Escapes untrusted text for Markdown, and keeps a document within a size limit.
//!
//! Backslashes are not enough: GitHub detects URLs, `@people`, `#issues` and `:emoji:` in rendered
//! text. It leaves only code alone, so everything but plain words is written as code.

use checker_base::text::visible;

use super::MARK;

/// The maximum size of a document. A GitHub comment may have 65,536 characters.
pub const MOST_BYTES: usize = 60_000;

/// Escapes text as one line, for use outside tables.
pub fn prose(text: &str) -> String {
    let text = visible(text);
    let words = text.split_ascii_whitespace().enumerate();
    let words = words.map(|(at, word)| {
        let begins_a_list = at == 0 && word.ends_with(['.', ')']);
        match is_plain(word) && !begins_a_list {
            true => word.to_owned(),
            false => {
                let ticks = "`".repeat(longest_ticks(word) + 1);
                let pad = if word.contains('`') { " " } else { "" };
                format!("{ticks}{pad}{word}{pad}{ticks}")
            }
        }
    });
    words.collect::<Vec<_>>().join(" ")
}

/// Escapes text for a table cell. Renderers disagree on an escaped `|`, so it becomes `¦`.
pub fn cell(text: &str) -> String {
    prose(&text.replace('|', "¦"))
}

/// A code block, with a fence that its content cannot close.
pub fn block(language: &'static str, text: &str) -> String {
    let fence = "`".repeat((longest_ticks(text) + 1).max(3));
    format!("{fence}{language}\n{}\n{fence}", visible(text))
}

fn longest_ticks(text: &str) -> usize {
    text.split(|c| c != '`').map(str::len).max().unwrap_or(0)
}

fn is_plain(word: &str) -> bool {
    let core = word
        .trim_start_matches('(')
        .trim_end_matches([')', ',', '.', ';', ':']);
    let number = core.chars().all(|c| c.is_ascii_digit() || c == '.');
    let letters = core
        .chars()
        .all(|c| c.is_alphanumeric() || "-',\u{202f}".contains(c));
    let lower = word.to_ascii_lowercase();
    let linked = lower.contains("gh-") || lower.contains("www.");
    core == "%" || core.starts_with(char::is_alphanumeric) && (number || letters) && !linked
}

/// Joins parts, most important first, into at most [`MOST_BYTES`]. A part is included whole or
/// omitted, so that no fence stays open. `rest` names the file that has everything.
pub fn document(parts: &[String], rest: &'static str) -> String {
    const LAST_WORDS: usize = 200;
    let (mut text, mut left_out) = (format!("{MARK}\n"), 0);
    for part in parts {
        match text.len() + part.len() + LAST_WORDS <= MOST_BYTES {
            true => text += &format!("\n{part}\n"),
            false => left_out += 1,
        }
    }
    if left_out > 0 {
        text +=
            &format!("\nSections omitted for lack of space: {left_out}. `{rest}` has them all.\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_words_stay_and_everything_else_is_code() {
        let plain = "Valid: all 1,200 messages (2.5 s) of a log's end, below 3 %.";
        assert_eq!(prose(plain), plain);
        for word in [
            "@all",
            "#1",
            "GH-1",
            "www.a.test",
            "a://b",
            ":x:",
            "<b>",
            "$x$",
            "-",
            "1.",
        ] {
            assert_eq!(prose(word), format!("`{word}`"));
        }
        assert_eq!(prose("a\n\n# `b``"), "a `#` ``` `b`` ```");
        assert_eq!(cell("a|b"), "`a¦b`");
        assert_eq!(block("text", "a\n````\r"), "`````text\na\n````␍\n`````");
    }

    #[test]
    fn a_document_stays_within_its_size_and_says_what_it_lacks() {
        let text = document(&vec![block("text", &"x".repeat(9_000)); 10], "report.html");
        assert!(text.len() <= MOST_BYTES);
        assert_eq!(text.matches("```").count(), 12);
        assert!(text.contains("for lack of space: 4."));
    }
}
