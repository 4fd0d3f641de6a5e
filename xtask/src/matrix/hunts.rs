//! `--hunts`: how fast one blind command finds each seeded bug, and how far its plan shrinks.

use std::path::Path;
use std::time::Duration;

use broker_base::seeded_bug::SeededBug;
use harness_base::flag::Settings;
use serde::{Deserialize, Serialize};

use harness::hunt::{self, HuntArgs, OnRunArgs};
use harness_options::{RuntimeName, flags};

const TIME: Duration = Duration::from_secs(30);
/// Far enough apart for two hunts to share no seed.
const SEEDS_APART: u64 = 1_000_000;
pub const COMMAND: &str = "harness hunt --runtime sim --for 30s";

pub const COLUMNS: [&str; 3] = ["found in", "median time", "shrunk to"];

/// The hunts for one bug.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Hunts {
    /// The time to the first failure of each hunt; `None` if there was none.
    pub seconds: Vec<Option<f64>>,
    /// The faults of the shrunk plan, and how long shrinking took.
    pub shrunk: Option<(usize, f64)>,
}

impl Hunts {
    pub fn run(
        bug: SeededBug,
        count: u64,
        first: u64,
        shrinks: bool,
        out: &Path,
    ) -> anyhow::Result<Self> {
        let (mut hunts, failed) = (Self::default(), |(_, why)| {
            anyhow::Error::msg::<String>(why)
        });
        let args = HuntArgs {
            time: TIME,
            fail_fast: true,
            no_shrink: true,
            ..HuntArgs::default()
        };
        // Updating the index of earlier hunts would count towards this one's time.
        let out = out.join(bug.name());
        let _ = std::fs::remove_dir_all(&out);
        for seed in (0..count).map(|number| first.wrapping_add(number * SEEDS_APART)) {
            let mut settings = Settings::default();
            settings.set(&flags::RUNTIME, RuntimeName::Sim);
            settings.set(&flags::SEEDED_BUG, bug);
            settings.set(&flags::SEED, seed);
            settings.set(&flags::OUT, out.clone());
            let summary = hunt::quiet_hunt(&args, settings).map_err(failed)?;
            anyhow::ensure!(!summary.interrupted, "interrupted; the table is unchanged");
            if let Some(error) = summary.error {
                anyhow::bail!(error);
            }
            let found = summary.groups.first();
            hunts
                .seconds
                .push(found.map(|group| group.found_after_seconds));
            let shrinkable = found.filter(|group| shrinks && group.cases.is_empty());
            if let Some(folder) = shrinkable.and_then(|group| group.folder.as_ref())
                && hunts.shrunk.is_none()
            {
                let run = OnRunArgs::of(folder, TIME);
                let shrunk = hunt::quiet_shrink(&run).map_err(failed)?;
                hunts.shrunk = Some((shrunk.faults.len(), shrunk.seconds));
            }
        }
        Ok(hunts)
    }

    /// The median time, in which a miss counts as the longest. `None` if the median is a miss.
    pub fn median(&self) -> Option<f64> {
        let mut found = Vec::from_iter(self.seconds.iter().flatten().copied());
        found.sort_by(f64::total_cmp);
        found.get(self.seconds.len() / 2).copied()
    }

    /// The cells of [`COLUMNS`].
    pub fn cells(&self) -> [String; 3] {
        let found = self.seconds.iter().flatten().count();
        [
            format!("{found} of {}", self.seconds.len()),
            self.median()
                .map_or("**over 30 s**".to_owned(), |it| format!("{it:.1} s")),
            self.shrunk.map_or("-".to_owned(), |(faults, seconds)| {
                format!("{faults} in {seconds:.0} s")
            }),
        ]
    }
}

/// One paragraph about all bugs.
pub fn headline(all: &[&Hunts]) -> String {
    let mut medians = Vec::from_iter(all.iter().filter_map(|it| it.median()));
    medians.sort_by(f64::total_cmp);
    let typical = medians
        .get(all.len() / 2)
        .map_or("over 30 s".to_owned(), |it| format!("{it:.1} s"));
    let hunts = all.iter().map(|it| it.seconds.len()).max().unwrap_or(0);
    let found_in = |hunt| {
        all.iter()
            .filter(|it| matches!(it.seconds.get(hunt), Some(Some(_))))
            .count()
            .to_string()
    };
    let ever_found = all
        .iter()
        .filter(|bug| bug.seconds.iter().any(Option::is_some));
    let how_often = match hunts {
        1 => "in one hunt for each bug".to_owned(),
        _ => format!(
            "in most of its hunts, and {} in at least one. By starting seed, it finds {}",
            ever_found.count(),
            Vec::from_iter((0..hunts).map(found_in)).join(", "),
        ),
    };
    let mut text = format!(
        "\n**`{COMMAND}` finds {} of {} bugs** {how_often}. The median bug takes {typical}.",
        medians.len(),
        all.len(),
    );
    let shrunk = Vec::from_iter(all.iter().filter_map(|it| it.shrunk));
    if !shrunk.is_empty() {
        let small = shrunk.iter().filter(|(faults, _)| *faults <= 3).count();
        text += &format!(
            " `harness shrink` reduces {small} of {} failures to at most three faults.",
            shrunk.len()
        );
    }
    text + "\n"
}
