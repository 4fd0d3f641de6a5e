//! The edges of the excuses, tested on handwritten and on generated histories.

mod cluster;
mod injected;
mod manual;
mod moved;
mod unchanged;

use std::collections::BTreeSet;
use std::io::Cursor;
use std::path::{Path, PathBuf};

use checker::api::{CheckError, Options, Verdict, check, read_from};
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;
use serde_json::Value as Json;

use cluster::{Cluster, Features};

const SECOND: i64 = 1_000_000_000;

/// A history that can be changed.
#[derive(Clone)]
struct Sample {
    name: String,
    events: Vec<Json>,
}

impl Sample {
    fn read(path: &Path) -> Option<Sample> {
        let text = std::fs::read_to_string(path).expect("a history");
        let events = text.lines().map(|line| serde_json::from_str(line).ok());
        let mut events: Vec<Json> = events.collect::<Option<_>>()?;
        // Events are to be moved, and their order is that of the lines.
        for event in &mut events {
            event.as_object_mut()?.remove("index");
        }
        let name = path.file_stem()?.to_string_lossy().into_owned();
        let sample = Sample { name, events };
        sample.try_check().is_ok().then_some(sample)
    }

    fn text(&self) -> String {
        self.events.iter().map(|it| format!("{it}\n")).collect()
    }

    /// Writes it to a file, for whoever has to understand a failure.
    fn keep(&self, name: &str) -> PathBuf {
        let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}.jsonl"));
        std::fs::write(&path, self.text()).expect("a writable folder");
        path
    }

    fn try_check(&self) -> Result<Verdict, CheckError> {
        let history = read_from(Cursor::new(self.text()), &self.name)?;
        check(&history, &Options::default().with_stories(0))
    }

    /// Also asserts that the verdict accounts for every message.
    fn check(&self) -> Verdict {
        let verdict = self.try_check();
        let verdict = verdict.unwrap_or_else(|error| panic!("{error}\n{}", self.text()));
        let messages = verdict.messages.expect("it is no excerpt");
        let missing: u64 = verdict.missing.iter().map(|it| it.count).sum();
        assert_eq!(
            messages.acknowledged, verdict.counts.acknowledged,
            "{}",
            self.name
        );
        assert_eq!(
            messages.read_back + missing,
            messages.acknowledged,
            "{}",
            self.name
        );
        verdict
    }

    fn config(&mut self) -> Option<&mut Json> {
        let event = self.events.iter_mut().find(|it| it["f"] == "config")?;
        Some(&mut event["value"])
    }

    fn times(&mut self) -> impl Iterator<Item = &mut Json> {
        self.events.iter_mut().filter_map(|it| it.get_mut("time"))
    }

    fn change_times(&mut self, change: impl Fn(i64) -> i64) {
        for time in self.times() {
            *time = change(time.as_i64().expect("a time")).into();
        }
    }

    fn faults(&mut self) -> impl Iterator<Item = &mut Json> {
        self.events
            .iter_mut()
            .filter(|it| it["process"] == "nemesis")
    }

    /// Puts events before all others but the settings, and delays those by `gap`.
    fn prepend(&mut self, mut first: Vec<Json>, gap: i64) {
        let start = self.times().next().and_then(|it| it.as_i64());
        let has_config = usize::from(self.events[0]["f"] == "config");
        let mut rest = Sample {
            name: String::new(),
            events: self.events.split_off(has_config),
        };
        rest.change_times(|time| time + gap);
        let step = gap / (first.len() as i64 + 1);
        for (event, number) in first.iter_mut().zip(1..) {
            event["time"] = start.map(|start| start + number * step).into();
            event
                .as_object_mut()
                .expect("an event")
                .retain(|_, it| !it.is_null());
        }
        self.events.extend(first.into_iter().chain(rest.events));
    }

    /// Puts events after all others, each `gap` after the one before it.
    fn append(&mut self, last: Vec<Json>, gap: i64) {
        let end = self.times().last().and_then(|it| it.as_i64());
        for (mut event, number) in last.into_iter().zip(1..) {
            if let Some(end) = end {
                event["time"] = (end + number * gap).into();
            }
            self.events.push(event);
        }
    }

    /// Removes the chosen events, and returns them.
    fn take(&mut self, is_chosen: impl Fn(&Json) -> bool) -> Vec<Json> {
        self.events.extract_if(.., |it| is_chosen(it)).collect()
    }
}

fn tests_folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests")
}

/// The hard cases, and the trials of excuses.
fn handwritten() -> Vec<Sample> {
    let folders = ["hard-cases", "trials/excuses"].map(|it| tests_folder().join(it));
    let files = folders
        .iter()
        .flat_map(|it| std::fs::read_dir(it).expect("a folder"));
    let paths = BTreeSet::from_iter(files.map(|file| file.expect("a file").path()));
    let paths = paths
        .iter()
        .filter(|it| it.extension().is_some_and(|it| it == "jsonl"));
    paths.filter_map(|path| Sample::read(path)).collect()
}

/// The seeds to try: few by default, many with `CHECKER_EXCUSE_SEEDS=5000`.
fn seeds() -> std::ops::Range<u64> {
    let asked = std::env::var("CHECKER_EXCUSE_SEEDS").ok();
    0..asked.map_or(64, |count| count.parse().expect("a number"))
}

fn rng(seed: u64) -> ChaCha8Rng {
    ChaCha8Rng::seed_from_u64(seed)
}

/// Histories of a correct cluster, with every combination of features.
fn generated() -> impl Iterator<Item = Sample> {
    seeds().map(|seed| {
        let mut cluster = Cluster::new(seed, Features::numbered(seed));
        cluster.run(40);
        cluster.finish()
    })
}

/// The names of the excuses that a verdict uses.
fn excuses(verdict: &Verdict) -> BTreeSet<String> {
    let explained = verdict.explained.iter().map(|it| &it.reason);
    let missing = verdict.missing.iter().filter_map(|it| it.reason.as_ref());
    explained
        .chain(missing)
        .filter_map(|it| it.excuse.clone())
        .collect()
}
