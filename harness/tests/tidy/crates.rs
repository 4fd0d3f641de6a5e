//! The crates from the ground up, and what each may know. No arrow points back up, and only the
//! harness knows more than one part: a checker that could see the broker would be no black box.
//!
//! `cargo test -p harness --test tidy crates:: -- --nocapture` lists them with their sizes.

use crate::source;

pub struct Crate {
    pub dir: &'static str,
    /// It may know these, and what these may know.
    stands_on: &'static [&'static str],
    /// It takes `now` and returns effects: no clock, files, network or tasks.
    pub pure: bool,
}

const fn floor(dir: &'static str, stands_on: &'static [&'static str]) -> Crate {
    Crate {
        dir,
        stands_on,
        pure: false,
    }
}

const fn pure(dir: &'static str, stands_on: &'static [&'static str]) -> Crate {
    Crate {
        dir,
        stands_on,
        pure: true,
    }
}

pub const CRATES: &[Crate] = &[
    pure("broker/base", &[]),
    pure("broker/records", &["broker/base"]),
    pure("broker/wire", &["broker/base"]),
    pure("broker/controller", &["broker/base"]),
    pure(
        "broker/replication",
        &["broker/controller", "broker/records"],
    ),
    pure("broker/config", &["broker/controller", "broker/records"]),
    pure("broker/group", &["broker/config"]),
    floor("broker/runtime", &["broker/base"]),
    floor("broker/storage", &["broker/runtime"]),
    floor("broker/net", &["broker/runtime", "broker/wire"]),
    floor("broker/log", &["broker/config", "broker/storage"]),
    floor("broker/meta", &["broker/log", "broker/net"]),
    floor("broker/replica", &["broker/meta", "broker/replication"]),
    floor("broker/coordinator", &["broker/group", "broker/replica"]),
    floor("broker/security", &["broker/config", "broker/storage"]),
    floor("broker/api", &["broker/coordinator", "broker/security"]),
    floor("broker/model", &["broker/group", "broker/replication"]),
    floor("broker", &["broker/api", "broker/model"]),
    floor("checker/base", &[]),
    pure("checker/simulate", &["checker/base"]),
    floor("checker/draw", &["checker/base"]),
    // It takes generated histories for its tests.
    floor("checker/history", &["checker/simulate"]),
    pure("checker/analysis", &["checker/history"]),
    floor("checker/verdict", &["checker/analysis"]),
    floor("checker/explain", &["checker/draw", "checker/verdict"]),
    floor("checker/report", &["checker/draw", "checker/verdict"]),
    floor("checker", &["checker/explain", "checker/report"]),
    floor("nemesis/agent", &[]),
    floor("nemesis", &["nemesis/agent"]),
    floor("harness/security", &[]),
    floor(
        "harness",
        &["broker", "checker", "nemesis", "harness/security"],
    ),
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

    fn may_know(&self, other: &Crate) -> bool {
        let mut below = CRATES
            .iter()
            .filter(|known| self.stands_on.contains(&known.dir));
        self.dir == other.dir || below.any(|known| known.may_know(other))
    }

    /// Crates that `manifest` depends on, for building, running or testing, and may not know.
    fn breaches(&self, manifest: &str) -> Vec<String> {
        let named = dependencies(&manifest.parse().expect("a manifest is TOML"));
        let forbidden = CRATES.iter().filter(|other| !self.may_know(other));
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
fn each_knows_only_what_it_may() {
    let sources = source::tracked();
    for known in CRATES {
        let Crate { dir, stands_on, .. } = known;
        let manifest = std::fs::read_to_string(source::root().join(dir).join("Cargo.toml"));
        let breaches = known.breaches(&manifest.expect(dir));
        assert!(breaches.is_empty(), "{dir} may not know {breaches:?}");
        let own = sources
            .iter()
            .filter(|file| file.path.starts_with(&format!("{dir}/src/")));
        let lines: usize = own.map(|file| file.tests_from).sum();
        println!(
            "{dir:<20} {lines:>6} lines without tests, on {}",
            stands_on.join(", ")
        );
    }
}

#[test]
fn every_crate_is_listed_after_those_that_it_stands_on() {
    for file in source::tracked() {
        let listed = of(&file.path).is_some() || file.path.starts_with("workspace-hack/");
        assert!(
            listed || !file.path.ends_with("/src/lib.rs"),
            "list the crate of {}",
            file.path
        );
    }
    for (at, known) in CRATES.iter().enumerate() {
        for dir in known.stands_on {
            assert!(
                CRATES[..at].iter().any(|below| below.dir == *dir),
                "{}",
                known.dir
            );
        }
    }
}

#[test]
fn a_planted_arrow_up_or_into_another_part_is_found_in_each() {
    for (at, known) in CRATES.iter().enumerate() {
        let foreign = |other: &&Crate| known.part() != "harness" && other.part() != known.part();
        for other in CRATES[..at].iter().filter(foreign).chain(&CRATES[at + 1..]) {
            let planted = format!("[dev-dependencies]\n{}.workspace = true", other.name());
            assert_eq!(known.breaches(&planted), [other.name()], "{}", known.dir);
        }
    }
}
