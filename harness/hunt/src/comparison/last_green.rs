//! Keeps the builds of green nights in `builds-K/` of the state's folder, as later baselines.
//!
//! A build is kept as it was tested, because building a commit again rarely gives the same bytes.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail};
use harness_base::threads::block_on;
use harness_cluster::runtime::{self, Build, docker};
use harness_options::flags;

use super::baseline::{self, Baseline, Difference, Started};
use super::state;
use crate::Subject;
use crate::executor::Executor;

const LAST_GREEN: &str = "last-green.json";
const IMAGE: &str = "image.tar";
const PROGRAM: &str = "broker";

/// What must be kept of the tested build. A simulated one is a part of the harness.
pub(super) fn build_of(tested: &Subject) -> anyhow::Result<Option<Build>> {
    let args = &tested.args;
    if tested.is_simulated() {
        return Ok(None);
    }
    let Some(target) = args.resolve(0).target()? else {
        let program = args.get(&flags::BROKER_BINARY);
        let program = program.context("name the build that is to be kept with --broker-binary")?;
        return Ok(Some(Build::Files(vec![program])));
    };
    let image = args.get(&flags::IMAGE);
    let build = block_on(runtime::build_of(
        &target,
        args.runs_image(),
        image.as_deref(),
    ))?;
    let is_script = |file: &PathBuf| fs::read(file).is_ok_and(|bytes| bytes.starts_with(b"#!"));
    if let Some(Build::Files(files)) = &build
        && let Some(file) = files
            .get(1)
            .or(files.first().filter(|file| is_script(file)))
    {
        bail!(
            "only an image or a single compiled program can be kept, and the broker needs {}; put \
             it into an image, or keep the older build yourself and give --baseline target=FILE",
            file.display()
        );
    }
    Ok(build)
}

/// The folder of the kept builds of one shard.
pub(super) struct Builds(pub PathBuf);

impl Builds {
    fn folder_of(&self, build: &str) -> PathBuf {
        self.0.join(build.replace(':', "-"))
    }

    /// In the first night, that is the tested build.
    pub fn start_last_green(
        &self,
        own: &Baseline,
        of_own: Started,
        tested: &Subject,
        executor: &Executor,
    ) -> anyhow::Result<(Baseline, Started)> {
        let parse = |bytes: &[u8]| Ok(serde_json::from_slice::<Baseline>(bytes)?);
        let Some(last_green) = state::read(&self.0.join(LAST_GREEN), parse)? else {
            notice!("no build has been green yet, so this one is its own baseline");
            return Ok((self.keep_as_last_green(own, tested)?, of_own));
        };
        self.restore(&last_green)?;
        last_green.start_again(tested, executor)
    }

    pub fn keep_as_last_green(&self, own: &Baseline, tested: &Subject) -> anyhow::Result<Baseline> {
        let differences = self.keep(tested, &own.build)?;
        let last_green = Baseline {
            name: baseline::label_of(&differences)
                .unwrap_or(&own.build)
                .to_owned(),
            differences,
            ..own.clone()
        };
        state::write(&self.0.join(LAST_GREEN), &last_green)?;
        Ok(last_green)
    }

    /// Keeps the tested build, whose id is `build`. Returns the flags that name the copy.
    fn keep(&self, tested: &Subject, build: &str) -> anyhow::Result<Vec<Difference>> {
        let mut differences = Vec::new();
        for name in [flags::SEEDED_BUG.name, flags::ODD.name, flags::LABEL.name] {
            differences.push(Difference::new(name, ""));
            let given = tested.given.iter().filter(|one| one.flag.name == name);
            differences.extend(given.map(|setting| Difference::new(name, &setting.text)));
        }
        let folder = self.folder_of(build);
        match build_of(tested)? {
            Some(Build::Image(_)) => {
                let save = |to: &Path| {
                    block_on(docker::save_image(build, to))?.map_err(|why| anyhow!(why))
                };
                write_once(&folder.join(IMAGE), save)?;
                differences.push(Difference::new(flags::IMAGE.name, build));
            }
            Some(Build::Files(files)) => {
                let copy = folder.join(PROGRAM);
                let program = files.first().context("the broker's program is gone")?;
                write_once(&copy, |to| Ok(fs::copy(program, to).map(drop)?))?;
                differences.push(Difference::new(
                    flags::BROKER_BINARY.name,
                    &copy.to_string_lossy(),
                ));
            }
            None => {}
        }
        Ok(differences)
    }

    /// Gives Docker the image of a baseline, if that is kept and Docker lacks it.
    pub fn restore(&self, baseline: &Baseline) -> anyhow::Result<()> {
        let archive = self.folder_of(&baseline.build).join(IMAGE);
        if !archive.exists() || block_on(docker::image_defaults(&baseline.build))?.is_some() {
            return Ok(());
        }
        let loaded = block_on(docker::load_image(fs::read(&archive)?))?;
        loaded.map_err(|why| anyhow!("{} cannot be loaded: {why}", archive.display()))
    }

    pub fn remove_all_but<'a>(&self, needed: impl Iterator<Item = &'a Baseline>) {
        let needed = BTreeSet::from_iter(needed.map(|baseline| self.folder_of(&baseline.build)));
        for entry in fs::read_dir(&self.0).into_iter().flatten().flatten() {
            if entry.path().is_dir() && !needed.contains(&entry.path()) {
                // One that stays only takes room.
                let _ = fs::remove_dir_all(entry.path());
            }
        }
    }
}

/// A file that is cut short never gets its name.
fn write_once(file: &Path, write: impl FnOnce(&Path) -> anyhow::Result<()>) -> anyhow::Result<()> {
    if file.exists() {
        return Ok(());
    }
    let unfinished = file.with_extension("new");
    let written = || {
        fs::create_dir_all(file.parent().unwrap_or(file))?;
        write(&unfinished)?;
        anyhow::Ok(fs::rename(&unfinished, file)?)
    };
    written().with_context(|| format!("the build cannot be kept in {}", file.display()))
}
