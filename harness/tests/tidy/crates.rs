//! The crates from the bottom up, and their allowed dependencies. None points upwards, and only the
//! harness depends on more than one part: a checker that could see the broker is no black box.
//!
//! `cargo test -p harness --test tidy crates:: -- --nocapture` lists them with their sizes.

use crate::source;

pub struct Crate {
    pub dir: &'static str,
    /// It may depend on these, and on whatever these may depend on.
    depends_on: &'static [&'static str],
    /// It takes `now` and returns effects: no clock, files, network or tasks.
    pub pure: bool,
}

const fn layer(dir: &'static str, depends_on: &'static [&'static str]) -> Crate {
    Crate {
        dir,
        depends_on,
        pure: false,
    }
}

const fn pure(dir: &'static str, depends_on: &'static [&'static str]) -> Crate {
    Crate {
        dir,
        depends_on,
        pure: true,
    }
}

pub const CRATES: &[Crate] = &[
    pure("broker/base", &[]),
    pure("broker/rules", &["broker/base"]),
    layer("broker/runtime", &["broker/base"]),
    layer("broker/log", &["broker/rules", "broker/runtime"]),
    layer("broker/meta", &["broker/log"]),
    layer("broker/server", &["broker/meta"]),
    layer("broker/model", &["broker/rules"]),
    layer("broker", &["broker/model", "broker/server"]),
    layer("checker/base", &[]),
    pure("checker/simulate", &["checker/base"]),
    layer("checker/draw", &["checker/base"]),
    // It takes generated histories for its tests.
    layer("checker/history", &["checker/simulate"]),
    pure("checker/analysis", &["checker/history"]),
    layer("checker/verdict", &["checker/analysis"]),
    layer("checker/report", &["checker/draw", "checker/verdict"]),
    layer("checker", &["checker/report"]),
    layer("nemesis/agent", &[]),
    layer("nemesis/core", &["nemesis/agent"]),
    layer("nemesis", &["nemesis/core"]),
    // It takes the verdict only for its tests, and so does `conform` the broker.
    layer("harness/base", &["checker/verdict", "nemesis"]),
    layer(
        "harness/kafka",
        &["broker/rules", "broker/runtime", "harness/base"],
    ),
    layer("harness/cluster", &["broker", "harness/kafka"]),
    layer("harness/conform", &["broker", "harness/kafka"]),
    layer("harness/workload", &["harness/kafka"]),
    layer(
        "harness/run",
        &[
            "harness/cluster",
            "harness/conform",
            "checker",
            "harness/workload",
        ],
    ),
    layer("harness/options", &["harness/run"]),
    layer("harness/hunt", &["harness/options"]),
    layer("harness", &["harness/hunt"]),
];

/// The crate whose `src` holds that file.
pub fn of(path: &str) -> Option<&'static Crate> {
    let (dir, _) = path.split_once("/src/")?;
    CRATES.iter().find(|known| known.dir == dir)
}

impl Crate {
    /// `broker`, `checker`, `nemesis` or `harness`.
    pub fn part(&self) -> &str {
        self.dir.split_once('/').map_or(self.dir, |(part, _)| part)
    }

    fn name(&self) -> String {
        self.dir.replace('/', "-")
    }

    fn may_depend_on(&self, other: &Crate) -> bool {
        let mut below = CRATES
            .iter()
            .filter(|known| self.depends_on.contains(&known.dir));
        self.dir == other.dir || below.any(|known| known.may_depend_on(other))
    }

    /// Crates that `manifest` depends on, for building, running or testing, and may not depend on.
    fn violations(&self, manifest: &str) -> Vec<String> {
        let named = dependencies(&manifest.parse().expect("a manifest is TOML"));
        let forbidden = CRATES.iter().filter(|other| !self.may_depend_on(other));
        forbidden
            .map(Crate::name)
            .filter(|name| named.contains(name))
            .collect()
    }
}

fn dependencies(table: &toml::Table) -> Vec<String> {
    let mut names = Vec::new();
    for (key, inner) in table
        .iter()
        .filter_map(|(key, value)| Some((key, value.as_table()?)))
    {
        if key.ends_with("dependencies") {
            names.extend(inner.iter().map(|(name, how)| {
                how.get("package")
                    .and_then(toml::Value::as_str)
                    .unwrap_or(name)
                    .to_owned()
            }));
        } else {
            names.extend(dependencies(inner));
        }
    }
    names
}

#[test]
fn each_crate_has_only_allowed_dependencies() {
    let sources = source::tracked();
    for known in CRATES {
        let Crate {
            dir, depends_on, ..
        } = known;
        let manifest = std::fs::read_to_string(source::root().join(dir).join("Cargo.toml"));
        let violations = known.violations(&manifest.expect(dir));
        assert!(
            violations.is_empty(),
            "{dir} may not depend on {violations:?}"
        );
        let own = sources
            .iter()
            .filter(|file| file.path.starts_with(&format!("{dir}/src/")));
        let lines: usize = own.map(|file| file.tests_from).sum();
        println!(
            "{dir:<20} {lines:>6} lines without tests, on {}",
            depends_on.join(", ")
        );
    }
}

#[test]
fn every_crate_is_listed_after_those_that_it_depends_on() {
    for file in source::tracked() {
        let tools = ["test-needs/", "user-file/", "workspace-hack/"];
        let listed = of(&file.path).is_some() || tools.iter().any(|it| file.path.starts_with(it));
        assert!(
            listed || !file.path.ends_with("/src/lib.rs"),
            "list the crate of {}",
            file.path
        );
    }
    for (at, known) in CRATES.iter().enumerate() {
        for dir in known.depends_on {
            assert!(
                CRATES[..at].iter().any(|below| below.dir == *dir),
                "{}",
                known.dir
            );
        }
    }
}

#[test]
fn a_planted_forbidden_dependency_is_found_in_each_crate() {
    for (at, known) in CRATES.iter().enumerate() {
        let foreign = |other: &&Crate| known.part() != "harness" && other.part() != known.part();
        for other in CRATES[..at].iter().filter(foreign).chain(&CRATES[at + 1..]) {
            let planted = format!("[dev-dependencies]\n{}.workspace = true", other.name());
            assert_eq!(known.violations(&planted), [other.name()], "{}", known.dir);
        }
    }
}

#[test]
fn the_run_crate_has_no_terminal() {
    let manifest = std::fs::read_to_string(source::root().join("harness/run/Cargo.toml"));
    let named = dependencies(&manifest.expect("it exists").parse().expect("TOML"));
    for library in ["indicatif", "crossterm"] {
        assert!(!named.iter().any(|name| name == library), "{library}");
    }
}
