//! The messages that the manual quotes are those of our programs.
//!
//! In a block marked `text message`, each line quotes one message or a part of it, and `...` stands
//! for a part that varies. The other parts must occur in this order in one line of production code.
//! A string literal that is continued with a backslash counts as one line.

use std::sync::LazyLock;

use super::page::{PAGES, Page, enforce};
use crate::source::{self, Source};

const LABEL: &str = "message";
const VARYING_PART: &str = "...";

static LINES_WITH_STRINGS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let sources = source::tracked();
    sources.iter().flat_map(lines_with_strings).collect()
});

fn lines_with_strings(source: &Source) -> Vec<String> {
    let lines = Vec::from_iter(source.production().map(|(_, line)| line.trim_start()));
    let code = lines.join("\n").replace("\\\n", "");
    let with_strings = code.lines().filter(|line| line.contains('"'));
    with_strings.map(str::to_owned).collect()
}

pub fn has_quotation(code: &str, quotation: &str) -> bool {
    let mut rest = code;
    for part in quotation.split(VARYING_PART) {
        let Some((_, after)) = rest.split_once(part.trim()) else {
            return false;
        };
        rest = after;
    }
    true
}

/// Each quotation of a page, with the number of its line.
fn quotations(page: &Page) -> Vec<(usize, &str)> {
    let mut found = Vec::new();
    for block in page.blocks.iter().filter(|block| block.label == LABEL) {
        found.extend((block.line + 1..).zip(block.text.lines()));
    }
    found
}

fn misquotations(page: &Page, code: &[String]) -> Vec<String> {
    let mut breaches = Vec::new();
    for (number, quotation) in quotations(page) {
        if !code.iter().any(|line| has_quotation(line, quotation)) {
            breaches.push(page.breach(number, &format!("no program prints: {quotation}")));
        }
    }
    breaches
}

#[test]
fn quoted_messages_are_in_the_programs() {
    enforce(|page| misquotations(page, &LINES_WITH_STRINGS));
}

#[test]
fn troubleshooting_marks_its_quotations() {
    const PATH: &str = "docs/troubleshooting.md";
    let page = PAGES.iter().find(|page| page.path == PATH).unwrap();
    assert!(!quotations(page).is_empty());
    for block in page.blocks.iter().filter(|block| block.language == "text") {
        assert_eq!(block.label, LABEL, "{PATH}:{}", block.line);
    }
}

#[test]
fn planted_misquotations_are_found() {
    let program = [
        r#"// It once said "has gone"."#,
        r#"bail!("broker {id} did not \"#,
        r#"       respond within {seconds} s");"#,
        r#"bail!("the disk is full");"#,
        "#[cfg(test)]",
        "mod tests {",
        r#"    const EXPECTED: &str = "only in a test";"#,
        "}",
    ];
    let source = Source::new("a/src/b.rs", &program.join("\n"));
    let code = lines_with_strings(&source);
    let found = |quotation: &str| {
        let page = Page::new("a.md", &format!("```text message\n{quotation}\n```"));
        misquotations(&page, &code).len()
    };
    assert_eq!(found("broker ... did not respond within ... s"), 0);
    for wrong in [
        "broker ... did not answer",
        "respond ... broker",
        "broker ... is full",
        "has gone",
        "only in a test",
    ] {
        assert_eq!(found(wrong), 1, "{wrong}");
    }
}
