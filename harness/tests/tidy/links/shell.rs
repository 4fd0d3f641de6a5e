//! The simple commands that a page shows: as much of a shell as the manual uses.

use super::page::{Block, Page};

pub struct Command {
    pub line: usize,
    /// The program and its arguments; never empty.
    pub words: Vec<String>,
    /// Within a sentence, a command may be incomplete or have placeholders.
    pub in_prose: bool,
    /// What a trailing `# exit N` says, else 0.
    pub exit: i32,
}

pub fn commands(page: &Page) -> Vec<Command> {
    let spans = page.spans.iter();
    let spans = spans.flat_map(|(line, text)| split(*line, text, true));
    spans.chain(page.blocks.iter().flat_map(of_block)).collect()
}

pub fn of_block(block: &Block) -> Vec<Command> {
    let (mut commands, mut pending) = (Vec::new(), String::new());
    for (line, text) in (block.line + 1..).zip(block.text.lines().map(str::trim)) {
        let text = match block.language.as_str() {
            "" | "sh" | "bash" => Some(text),
            "yaml" => text.strip_prefix("- ").or(text.strip_prefix("flags: ")),
            "groovy" => text.strip_prefix("sh ").map(|text| text.trim_matches('\'')),
            _ => None,
        };
        let Some(text) = text else { continue };
        pending.push_str(text.trim_end_matches('\\'));
        if !text.ends_with('\\') {
            commands.extend(split(line, &std::mem::take(&mut pending), false));
        }
    }
    commands
}

fn split(line: usize, text: &str, in_prose: bool) -> Vec<Command> {
    let Some(words) = shlex::split(&without_variables(text)) else {
        assert!(in_prose, "an open quote in: {text}");
        return Vec::new();
    };
    let exit = text.split_once("# exit ").and_then(|(_, rest)| {
        let code = rest.split(|c: char| !c.is_ascii_digit()).next()?;
        code.parse().ok()
    });
    let assigns = |word: &&String| word.contains('=') && word.starts_with(char::is_uppercase);
    let simple = |words: &[String]| {
        let words = words.iter().skip_while(assigns);
        let words = words.take_while(|word| !word.starts_with('>'));
        Command {
            line,
            words: words.cloned().collect(),
            in_prose,
            exit: exit.unwrap_or(0),
        }
    };
    let all = words.split(|word| ["|", "||", "&", "&&"].contains(&word.as_str()));
    all.map(simple)
        .filter(|one| !one.words.is_empty())
        .collect()
}

/// A pattern may end in `*`.
pub fn matches(pattern: &str, name: &str) -> bool {
    let start = pattern.strip_suffix('*');
    start.map_or(name == pattern, |start| name.starts_with(start))
}

/// Every variable becomes 1, which does as a number, a name and a path.
fn without_variables(text: &str) -> String {
    let mut parts = text.split('$');
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        plain.push('1');
        let rest = match part.split_once('}').filter(|_| part.starts_with('{')) {
            Some((_, rest)) => rest,
            None => part.trim_start_matches(|c: char| c.is_alphanumeric() || c == '_'),
        };
        plain.push_str(rest);
    }
    plain
}

#[test]
fn lines_are_joined_and_taken_apart() {
    let page = Page::new(
        "a.md",
        "```sh\nA=b c 'd e' \\\n  $f/${f}g | h > i # exit 3\n```",
    );
    let found = commands(&page);
    assert_eq!(found[0].words, ["c", "d e", "1/1g"]);
    assert_eq!(found[1].words, ["h"]);
    assert_eq!((found.len(), found[1].line, found[1].exit), (2, 3, 3));
}
