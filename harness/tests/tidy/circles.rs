//! Forbids import cycles between modules. Modules with the same parent are compared, each with all
//! of its submodules. A module and its own submodules may import each other. Cargo itself forbids
//! cycles between crates.

use std::collections::{BTreeMap, BTreeSet};

use crate::source::{self, Source};

/// The imports that close a cycle and are accepted: the parent, the importing module, and the
/// imported one. Any further cycle between these modules is still reported.
const ACCEPTED: &[[&str; 3]] = &[
    // Compose is a driver that is built on Docker's runtime, and healing restores any driver.
    ["harness/cluster/src/runtime", "driver", "docker"],
    // A released field of a client's settings holds the slot of its subprocess.
    ["harness/workload/src/clients", "settings", "subprocess"],
    // A fault kind is defined in one place, which also says how it is drawn, and how a step
    // that the executor has recorded for it is read.
    ["nemesis/core/src", "faults", "draw"],
    ["nemesis/core/src", "faults", "executor"],
];

/// A failure names this many of the files that make each import.
const FILES_SHOWN: usize = 3;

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

    /// The module in which `path` finds its item, followed by those from which that is re-exported.
    fn resolve(&self, from: &str, path: &str) -> Vec<String> {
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
                    let origins = match exported.find(|other| other.ends_with(&format!("/{name}")))
                    {
                        Some(other) if at != from => self.resolve(&at, &other),
                        _ => Vec::new(),
                    };
                    return [vec![at], origins].concat();
                }
            }
        }
        vec![at]
    }

    fn imported_by(&self, from: &str) -> BTreeSet<String> {
        let code = &self.0[from];
        code.match_indices("crate::")
            .chain(code.match_indices("super::"))
            .filter(|(at, _)| !code[..*at].ends_with(':'))
            .flat_map(|(at, _)| paths(&code[at..]))
            .flat_map(|path| self.resolve(from, &path))
            .collect()
    }

    fn imports(&self) -> Imports {
        let mut imports = Imports::new();
        for from in self.0.keys() {
            for to in self.imported_by(from) {
                if let Some(pair) = siblings(from, &to) {
                    imports.entry(pair).or_default().insert(from.clone());
                }
            }
        }
        imports
    }
}

/// For each module and a sibling that it imports, the submodules that do so.
type Imports = BTreeMap<(String, String), BTreeSet<String>>;

/// The two modules with the same parent that contain these; `None` if one contains the other.
fn siblings(from: &str, to: &str) -> Option<(String, String)> {
    let mut names = from.split('/').zip(to.split('/'));
    let depth = names.position(|(one, other)| one != other)?;
    let ancestor = |module: &str| Vec::from_iter(module.split('/').take(depth + 1)).join("/");
    Some((ancestor(from), ancestor(to)))
}

/// The imports that remain after repeatedly removing modules without importers or imports.
fn circles(mut imports: Imports) -> Imports {
    loop {
        let before = imports.len();
        let (importing, imported): (BTreeSet<_>, BTreeSet<_>) = imports.keys().cloned().unzip();
        imports.retain(|(from, to), _| imported.contains(from) && importing.contains(to));
        if imports.len() == before {
            return imports;
        }
    }
}

fn describe(imports: &Imports) -> String {
    let mut lines = Vec::new();
    for ((from, to), files) in imports {
        let shown = Vec::from_iter(files.iter().take(FILES_SHOWN).cloned()).join(", ");
        lines.push(format!("{from} -> {to}, in {shown}"));
    }
    lines.join("\n")
}

#[test]
fn imports_form_no_circle() {
    let mut imports = Modules::new(&source::tracked()).imports();
    let in_circles = circles(imports.clone());
    for [parent, from, to] in ACCEPTED {
        let pair = (format!("{parent}/{from}"), format!("{parent}/{to}"));
        assert!(
            in_circles.contains_key(&pair),
            "{pair:?} closes no cycle: remove it from ACCEPTED"
        );
        imports.remove(&pair);
    }
    let remaining = circles(imports);
    assert!(
        remaining.is_empty(),
        "move what they share into a module of its own:\n{}",
        describe(&remaining)
    );
}

/// The number of imports in the cycles of these files, each given as its path and its code.
fn planted(files: &[(&str, &str)]) -> usize {
    let sources = Vec::from_iter(files.iter().map(|(path, code)| Source::new(path, code)));
    circles(Modules::new(&sources).imports()).len()
}

#[test]
fn a_planted_circle_is_found_through_a_reexport() {
    let with = |wal| {
        planted(&[
            ("a/src/lib.rs", "pub use store::{Error, Store};"),
            ("a/src/store.rs", "use super::{frame, wal::{self, Wal}};"),
            ("a/src/wal.rs", wal),
        ])
    };
    assert_eq!((with(""), with("fn f() -> crate::Error {}")), (0, 2));
}

#[test]
fn a_planted_circle_is_found_through_different_submodules() {
    let with = |sync| {
        planted(&[
            ("a/src/store/mod.rs", "use index::Index;"),
            ("a/src/store/index.rs", "use crate::wal::frame::Frame;"),
            ("a/src/store/error.rs", "use super::Store;"),
            ("a/src/wal.rs", ""),
            ("a/src/wal/frame.rs", ""),
            ("a/src/wal/sync.rs", sync),
        ])
    };
    assert_eq!((with(""), with("use crate::store::error::Error;")), (0, 2));
}

#[test]
fn an_import_depends_on_the_module_that_reexports_the_item() {
    let with = |wal| {
        planted(&[
            ("a/src/error.rs", ""),
            ("a/src/store.rs", "pub use crate::{error::Error, wal::Wal};"),
            ("a/src/wal.rs", wal),
        ])
    };
    assert_eq!(with("use crate::error::Error;"), 0);
    assert_eq!(with("use crate::store::Error;"), 2);
}
