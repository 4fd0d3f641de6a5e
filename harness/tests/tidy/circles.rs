//! Forbids import cycles between modules. A module and its submodules count as one unit. Cargo
//! itself forbids cycles between crates.

use std::collections::{BTreeMap, BTreeSet};

use crate::source::{self, Source};

/// The paths of the `use` tree or the path at the front of `text`, with `/` for `::`.
fn paths(text: &str) -> Vec<String> {
    let (mut all, mut prefixes, mut path) = (Vec::new(), Vec::new(), String::new());
    for c in text.chars() {
        match c {
            ':' if !path.ends_with('/') => path.push('/'),
            '{' if path.ends_with('/') => prefixes.push(path.clone()),
            c if c.is_alphanumeric() || c == '_' => path.push(c),
            ':' => {}
            _ if prefixes.is_empty() => break,
            ',' | '}' => {
                all.push(path);
                if c == '}' {
                    prefixes.pop();
                }
                path = prefixes.last().cloned().unwrap_or_default();
            }
            _ => {}
        }
    }
    all.push(path);
    // A trailing comma in a `use` tree leaves its prefix alone.
    all.retain(|path| !path.is_empty() && !path.ends_with('/'));
    all
}

/// Code by module, such as `nemesis/core/src/faults/disk`.
struct Modules(BTreeMap<String, String>);

impl Modules {
    fn new(sources: &[Source]) -> Self {
        let module = |source: &Source| {
            let name = source.path.trim_end_matches(".rs").trim_end_matches("/mod");
            let lines: Vec<_> = source.production().map(|(_, line)| line).collect();
            (name.trim_end_matches("/lib").to_owned(), lines.join("\n"))
        };
        Self(
            sources
                .iter()
                .filter(|source| source.path.contains("/src/"))
                .map(module)
                .collect(),
        )
    }

    /// The module that defines what `path` names in `from`.
    fn resolve(&self, from: &str, path: &str) -> String {
        let mut at = from.to_owned();
        for name in path.split('/') {
            match name {
                "crate" => at.truncate(at.find("/src").expect("it is a source") + 4),
                "super" => at.truncate(at.rfind('/').expect("it has a parent")),
                "self" => {}
                _ if self.0.contains_key(&format!("{at}/{name}")) => at = format!("{at}/{name}"),
                _ => {
                    let exports = self
                        .0
                        .get(&at)
                        .into_iter()
                        .flat_map(|code| code.split(" use ").skip(1));
                    let mut exported = exports.flat_map(paths);
                    return match exported.find(|other| other.ends_with(&format!("/{name}"))) {
                        Some(other) if at != from => self.resolve(&at, &other),
                        _ => at,
                    };
                }
            }
        }
        at
    }

    fn imports(&self, from: &str) -> BTreeSet<String> {
        let code = &self.0[from];
        let within =
            |outer: &str, inner: &str| format!("{inner}/").starts_with(&format!("{outer}/"));
        code.match_indices("crate::")
            .chain(code.match_indices("super::"))
            .filter(|(at, _)| !code[..*at].ends_with(':'))
            .flat_map(|(at, _)| paths(&code[at..]))
            .map(|path| self.resolve(from, &path))
            .filter(|to| !within(from, to) && !within(to, from))
            .collect()
    }

    /// The imports that remain after repeatedly removing modules without importers or imports.
    fn circles(&self) -> Vec<String> {
        let of = |from: &String| {
            self.imports(from)
                .into_iter()
                .map(|to| (from.clone(), to))
                .collect::<Vec<_>>()
        };
        let mut arrows: Vec<_> = self.0.keys().flat_map(of).collect();
        loop {
            let before = arrows.len();
            let (importing, imported): (BTreeSet<_>, BTreeSet<_>) = arrows.iter().cloned().unzip();
            arrows.retain(|(from, to)| imported.contains(from) && importing.contains(to));
            if arrows.len() == before {
                return arrows
                    .iter()
                    .map(|(from, to)| format!("{from} -> {to}"))
                    .collect();
            }
        }
    }
}

#[test]
fn imports_form_no_circle() {
    let circles = Modules::new(&source::tracked()).circles().join("\n");
    assert!(
        circles.is_empty(),
        "move what they share into a file of its own:\n{circles}"
    );
}

#[test]
fn a_planted_circle_is_found_through_a_reexport() {
    let with = |wal| {
        let sources = [
            Source::new("a/src/lib.rs", "pub use store::{Error, Store};"),
            Source::new("a/src/store.rs", "use super::{frame, wal::{self, Wal}};"),
            Source::new("a/src/wal.rs", wal),
        ];
        Modules::new(&sources).circles().len()
    };
    assert_eq!((with(""), with("fn f() -> crate::Error {}")), (0, 2));
}
