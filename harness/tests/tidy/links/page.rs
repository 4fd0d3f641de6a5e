//! The Markdown pages that git tracks, taken apart.

use std::path::Path;
use std::sync::LazyLock;

use pulldown_cmark::{CodeBlockKind, Event, Options, Parser, Tag, TagEnd};

use crate::source;

static FILES: LazyLock<Vec<String>> = LazyLock::new(source::files);

pub static PAGES: LazyLock<Vec<Page>> = LazyLock::new(|| {
    let read = |path: &str| std::fs::read_to_string(source::root().join(path)).expect(path);
    let paths = FILES.iter().filter(|path| path.ends_with(".md"));
    paths.map(|path| Page::new(path, &read(path))).collect()
});

/// Whether everybody has this file or folder.
pub fn is_tracked(path: impl AsRef<Path>) -> bool {
    FILES.iter().any(|file| Path::new(file).starts_with(&path))
}

/// Runs one check over all pages, and fails with everything it found.
pub fn enforce(check: impl Fn(&Page) -> Vec<String>) {
    assert!(PAGES.len() > 10, "only {} pages found", PAGES.len());
    let breaches: Vec<String> = PAGES.iter().flat_map(check).collect();
    assert!(breaches.is_empty(), "\n{}", breaches.join("\n"));
}

#[derive(Default)]
pub struct Page {
    pub path: String,
    /// Targets of links and pictures, with their lines.
    pub links: Vec<(usize, String)>,
    /// Code within sentences, with its lines.
    pub spans: Vec<(usize, String)>,
    pub blocks: Vec<Block>,
    pub anchors: Vec<String>,
}

/// A fenced block of code.
pub struct Block {
    /// The line of its opening fence.
    pub line: usize,
    pub language: String,
    /// What follows the language: `run`, or a file's name.
    pub label: String,
    pub text: String,
}

impl Page {
    pub fn new(path: &str, markdown: &str) -> Self {
        let mut page = Self {
            path: path.to_owned(),
            ..Self::default()
        };
        let (mut text, mut fence) = (String::new(), None);
        for (event, at) in Parser::new_ext(markdown, Options::ENABLE_TABLES).into_offset_iter() {
            let line = || markdown[..at.start].matches('\n').count() + 1;
            match event {
                Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
                    page.links.push((line(), dest_url.into_string()));
                }
                Event::Start(Tag::Heading { .. }) => text.clear(),
                Event::End(TagEnd::Heading(_)) => page.anchors.push(anchor(&text)),
                Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(info))) => {
                    text.clear();
                    fence = Some(info.into_string());
                }
                Event::End(TagEnd::CodeBlock) => {
                    let info = fence.take();
                    let info = info.unwrap_or_else(|| panic!("{path}:{}: fence it", line()));
                    let (language, label) = info.split_once(' ').unwrap_or((&info, ""));
                    page.blocks.push(Block {
                        line: line(),
                        language: language.to_owned(),
                        label: label.to_owned(),
                        text: text.clone(),
                    });
                }
                Event::Code(code) => {
                    text.push_str(&code);
                    page.spans.push((line(), code.into_string()));
                }
                Event::Text(more) => text.push_str(&more),
                // Layout says nothing that could be checked.
                _ => {}
            }
        }
        page
    }

    pub fn breach(&self, line: usize, what: &str) -> String {
        format!("  {}:{line}: {what}", self.path)
    }
}

/// As GitHub makes it.
fn anchor(heading: &str) -> String {
    let mut anchor = heading.to_lowercase().replace(' ', "-");
    anchor.retain(|c| c.is_alphanumeric() || "-_".contains(c));
    anchor
}
