//! The rules: pure functions from a source file to its violations.

use crate::source::Source;

/// In characters. Lines with a URL, a string literal or one long import are exempt.
const COLUMNS_MAX: usize = 100;

pub fn line_length(source: &Source) -> Vec<String> {
    let too_long = |line: &str| {
        line.chars().count() > COLUMNS_MAX
            && !line.contains("://")
            && !line.contains('"')
            && !line.starts_with("use ")
    };
    let numbered = source.lines.iter().enumerate();
    let breaches = numbered.filter(|(_, line)| too_long(line));
    breaches
        .map(|(at, line)| source.breach(at + 1, &format!("{} columns", line.len())))
        .collect()
}

/// Markers that must not be committed. They are split so that this file does not match them.
fn leftover_markers() -> Vec<String> {
    let halves = [
        ("TO", "DO"),
        ("FIX", "ME"),
        ("XX", "X:"),
        ("HA", "CK:"),
        ("db", "g!("),
        ("to", "do!("),
        ("unimpl", "emented!("),
        // Without a reason.
        ("#[ign", "ore]"),
        ("allow(dead", "_code)"),
    ];
    halves.iter().map(|(a, b)| format!("{a}{b}")).collect()
}

pub fn markers(source: &Source) -> Vec<String> {
    let markers = leftover_markers();
    let mut breaches = Vec::new();
    for (at, line) in source.lines.iter().enumerate() {
        for marker in &markers {
            let alone = |from: usize| {
                !line[..from].ends_with(|c: char| c.is_alphanumeric() || c == '_')
                    && !line[from + marker.len()..].starts_with(|c: char| c.is_alphanumeric())
            };
            if line.match_indices(marker.as_str()).any(|(from, _)| {
                alone(from) || marker.ends_with('(') && !line[..from].ends_with('_')
            }) {
                breaches.push(source.breach(at + 1, &format!("`{marker}` left behind")));
            }
        }
    }
    breaches
}

pub fn unwraps(source: &Source) -> Vec<String> {
    let unwrap = concat!(".unw", "rap()");
    let lines = source
        .production()
        .filter(|(_, line)| line.contains(unwrap));
    let mend = "say with `expect` why it cannot fail, or return an error";
    lines.map(|(at, _)| source.breach(at, mend)).collect()
}

pub fn module_doc(source: &Source) -> Vec<String> {
    let first = source.lines.first();
    let documented = first.is_some_and(|line| line.starts_with("//!"));
    // A file of unit tests is named after what it tests.
    let unit_tests = source.tests_from == 0 && source.path.contains("/src/");
    if documented || unit_tests {
        Vec::new()
    } else {
        vec![source.breach(1, "say in `//!` what this file is")]
    }
}

/// A test that sleeps is slow when it passes and flaky when it does not. Polling helpers must be in
/// a file named `wait.rs`, or have `poll` on the line.
pub fn sleeping_tests(source: &Source) -> Vec<String> {
    if source.path.ends_with("/wait.rs") || source.path.contains("/tidy/") {
        return Vec::new();
    }
    let sleeps = |line: &str| line.contains("thread::sleep(") || line.contains("time::sleep(");
    let excused = |at: usize| {
        let from = at.saturating_sub(4);
        source.lines[from..at]
            .iter()
            .any(|line| line.contains("poll"))
    };
    let lines = source
        .tests()
        .filter(|(at, line)| sleeps(line) && !excused(*at));
    let mend = "wait for a condition (a comment with `poll` says that this is a poll's pause)";
    lines.map(|(at, _)| source.breach(at, mend)).collect()
}

pub fn machine_paths(source: &Source) -> Vec<String> {
    let paths = [
        concat!("/wo", "rk/"),
        concat!("/ro", "ot/"),
        concat!("/ho", "me/"),
    ];
    let mut breaches = Vec::new();
    for (at, line) in source.lines.iter().enumerate() {
        for path in paths.iter().filter(|path| line.contains(**path)) {
            breaches.push(source.breach(at + 1, &format!("`{path}` is a path of one machine")));
        }
    }
    breaches
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rust(text: &str) -> Source {
        Source::new("broker/rules/src/replication/leader.rs", text)
    }

    #[test]
    fn long_lines_are_found_and_urls_are_excused() {
        assert_eq!(line_length(&rust(&"x".repeat(101))).len(), 1);
        assert!(line_length(&rust(&format!("// https://{}", "x".repeat(101)))).is_empty());
    }

    #[test]
    fn every_marker_is_found() {
        for marker in leftover_markers() {
            assert_eq!(
                markers(&rust(&format!("// {marker} later"))).len(),
                1,
                "{marker}"
            );
        }
        assert!(markers(&rust("let mastodon = 1;")).is_empty());
    }

    #[test]
    fn unwraps_are_found_outside_tests_only() {
        let unwrap = concat!("x.unw", "rap();");
        assert_eq!(unwraps(&rust(unwrap)).len(), 1);
        assert!(unwraps(&rust(&format!("#[cfg(test)]\nmod tests {{\n{unwrap}\n}}"))).is_empty());
    }

    #[test]
    fn missing_module_docs_are_found() {
        assert_eq!(module_doc(&rust("use x;")).len(), 1);
        assert!(module_doc(&rust("//! What it is.")).is_empty());
    }

    #[test]
    fn sleeping_tests_and_machine_paths_are_found() {
        let sleep = "std::thread::sleep(d);";
        let test = |text: &str| Source::new("broker/tests/a.rs", text);
        assert_eq!(sleeping_tests(&test(sleep)).len(), 1);
        assert!(sleeping_tests(&test(&format!("// poll again soon\n{sleep}"))).is_empty());
        assert_eq!(machine_paths(&rust(concat!("\"/ro", "ot/x\""))).len(), 1);
    }
}
