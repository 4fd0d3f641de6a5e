//! Checks the manual's links and paths. The submodules check its commands, examples and messages.

mod cargo;
mod commands;
mod examples;
mod generated;
mod messages;
mod page;
mod shell;

use std::path::{Component, Path, PathBuf};

use page::{PAGES, Page, enforce, is_tracked};

use crate::source;

/// Resolves a link in a file to a path from the repository's root.
fn resolve(from: &str, target: &str) -> PathBuf {
    let mut path = PathBuf::from(from);
    if !target.is_empty() {
        path.pop();
    }
    for part in Path::new(target).components() {
        match part {
            Component::ParentDir if path.pop() => {}
            Component::CurDir => {}
            part => path.push(part),
        }
    }
    path
}

fn dead_links(page: &Page) -> Vec<String> {
    let mut breaches = Vec::new();
    for (line, link) in page.links.iter().filter(|(_, link)| !link.contains("://")) {
        let (target, anchor) = link.split_once('#').unwrap_or((link, ""));
        let path = resolve(&page.path, target);
        let has_anchor = |other: &Page| {
            Path::new(&other.path) == path && other.anchors.iter().any(|known| known == anchor)
        };
        if !is_tracked(&path) {
            breaches.push(page.breach(*line, &format!("{target} is not in the repository")));
        } else if !anchor.is_empty() && !PAGES.iter().any(has_anchor) {
            breaches.push(page.breach(*line, &format!("{link} is no heading")));
        }
    }
    breaches
}

/// Inline code counts as a path if it begins with one of the repository's folders.
fn dead_paths(page: &Page) -> Vec<String> {
    let is_dead = |word: &&String| {
        // A quoted command begins with its program.
        let word = word.split(' ').next().unwrap_or_default();
        let top = word.split_once('/').map_or("", |(top, _)| top);
        // Runs write into `results`.
        let ours = !["", "results"].contains(&top) && is_tracked(top);
        ours && !word.contains(['*', '<', '{']) && !is_tracked(word)
    };
    let mut breaches = Vec::new();
    for command in shell::commands(page) {
        for word in command.words.iter().filter(is_dead) {
            breaches.push(page.breach(command.line, &format!("{word} is not in the repository")));
        }
    }
    breaches
}

#[test]
fn links_lead_to_files_and_headings() {
    enforce(dead_links);
}

#[test]
fn paths_and_scripts_exist() {
    enforce(dead_paths);
}

#[test]
fn the_index_lists_every_page() {
    const INDEX: &str = "docs/README.md";
    let index = PAGES.iter().find(|page| page.path == INDEX).unwrap();
    for Page { path, .. } in PAGES.iter().filter(|page| page.path.starts_with("docs/")) {
        let mut links = index.links.iter();
        let listed = links.any(|(_, link)| resolve(INDEX, link) == Path::new(path));
        assert!(listed || path == INDEX, "add {path} to {INDEX}");
    }
}

#[test]
fn the_pages_that_programs_name_exist() {
    let mut named = Vec::new();
    for source in source::tracked() {
        let words = source
            .production()
            .flat_map(|(_, line)| line.split(|c: char| !c.is_alphanumeric() && !"/-.".contains(c)));
        let paths = words.map(|it| it.trim_end_matches('.'));
        let paths = paths.filter(|it| it.starts_with("docs/") && it.ends_with(".md"));
        if source.path.contains("/src/") {
            named.extend(paths.map(str::to_owned));
        }
    }
    named.retain(|path| !is_tracked(path));
    assert!(named.is_empty(), "these pages do not exist: {named:?}");
}

#[test]
fn planted_dead_links_and_paths_are_found() {
    let found = |text| {
        let page = Page::new("docs/runs.md", text);
        dead_links(&page).len() + dead_paths(&page).len()
    };
    let alive = "[a](../README.md#limits) [b](#what-valid-does-not-say) `broker/src/`";
    assert_eq!(found(alive), 0);
    for dead in [
        "![a](gone.png)",
        "[a](../README.md#gone)",
        "[a](../../README.md)",
        "[a](#limits)",
        "`broker/src/gone.rs`",
        "```sh\npackaging/gone\n```",
    ] {
        assert_eq!(found(dead), 1, "{dead}");
    }
}
