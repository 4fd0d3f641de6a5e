//! `--target FILE`: the defaults that a target file sets, and the flags that it cannot honour.

use std::collections::BTreeMap;

use harness_base::source::SourceError;
use harness_base::threads::block_on;
use harness_cluster::runtime::{RuntimeKind, in_image, missing_programs};
use harness_cluster::target_file::TargetFile;
use nemesis_core::{FaultKind, Platform};

use super::{RunOptions, RuntimeName, Target, flags};
use crate::flags::Broker;

impl RunOptions {
    /// Reads the file that describes the broker, if one does.
    pub fn read_target(&self) -> Result<Option<TargetFile>, SourceError> {
        match self.get(&flags::TARGET) {
            Broker::Named(Target::Broker) => Ok(None),
            Broker::Named(Target::Kafka) => TargetFile::kafka().map(Some),
            Broker::File(path) => TargetFile::read(&path).map(Some),
        }
    }

    /// [`Self::read_target`] for defaults. A file with a mistake has none, and is refused later.
    pub fn target_file(&self) -> Option<TargetFile> {
        let is_external = self.runtime() == RuntimeName::External;
        self.read_target().ok().flatten().filter(|_| !is_external)
    }

    /// `--target NAME`, for messages.
    pub(super) fn target_flag(&self) -> String {
        match self.get(&flags::TARGET).file() {
            Some(path) => format!("--target {}", path.display()),
            None => format!("--target {}", self.target().name()),
        }
    }

    /// The platform of a target file's cluster.
    pub(super) fn target_platform(&self) -> Option<Platform> {
        let (file, image) = (self.target_file()?, self.get(&flags::IMAGE));
        Some(RuntimeKind::of_target(&file, self.get(&flags::RUNTIME), image.as_deref()).platform())
    }

    /// Whether the nodes see the files of an image, and not those of this machine.
    pub fn runs_image(&self) -> bool {
        self.platform() == Platform::Docker || in_image::is_inside()
    }

    /// Why the target file rules out a kind of fault, if it does.
    pub(crate) fn why_not_on_target(&self, kind: FaultKind) -> Option<String> {
        self.target_file()?.why_not(kind)
    }

    /// The images or programs of the target file that this machine lacks, each with its fix.
    pub fn missing_programs(&self) -> Vec<String> {
        let Some(target) = self
            .target_file()
            .and_then(|_| self.resolve(0).target().ok()?)
        else {
            return Vec::new();
        };
        let (image, in_container) = (self.get(&flags::IMAGE), self.platform() == Platform::Docker);
        let missing = block_on(missing_programs(
            &target,
            self.get(&flags::BROKERS),
            in_container,
            image.as_deref(),
        ));
        missing
            .into_iter()
            .flatten()
            .map(|it| format!("{} cannot start: {it}", self.target_flag()))
            .collect()
    }

    /// Rejects flags that the target file cannot honour, and mistakes in its templates.
    pub(super) fn validate_target_file(&self) -> Result<(), String> {
        let Some(file) = self.read_target().map_err(|error| error.to_string())? else {
            return Ok(());
        };
        let target = self.target_flag();
        match self.runtime() {
            RuntimeName::Auto | RuntimeName::Docker | RuntimeName::Namespaces => {}
            RuntimeName::External => {
                return Err(format!(
                    "{target} starts a cluster, so it excludes an external cluster"
                ));
            }
            _ => return Err(format!("{target} needs --runtime docker or namespaces")),
        }
        if let Some(bug) = self.get(&flags::SEEDED_BUG).first() {
            let bug = bug.name();
            return Err(format!(
                "--seeded-bug {bug} exists only in the reference broker, not in {target}"
            ));
        }
        let is_default = self.get(&flags::DURABILITY).is_none()
            || self.declared_durability().is_some()
            || self.get(&flags::DURABILITY) == file.durability();
        for (flag, is_given, variable) in [
            (
                "--broker-config",
                !self.get(&flags::BROKER_CONFIG).is_empty(),
                "settings",
            ),
            (
                "--broker-config-file",
                self.is_given(&flags::BROKER_CONFIG_FILE),
                "settings",
            ),
            ("--fast-aging", self.get(&flags::FAST_AGING), "settings"),
            ("--durability", !is_default, "durability"),
            ("--secure", self.get(&flags::SECURE), "secure"),
        ] {
            if is_given && !file.uses(variable) {
                return Err(format!(
                    "{flag} cannot be applied: no template of {target} uses `{variable}` (see \
                     docs/target-files.md)"
                ));
            }
        }
        for kind in self.nemesis().0 {
            if let Some(why) = self.why_not_on_target(kind) {
                return Err(format!("--nemesis {kind}: {why}"));
            }
        }
        let in_container = self.runs_image();
        if self.get(&flags::IMAGE).is_some() && !in_container {
            return Err("--image cannot be applied: --runtime namespaces runs no image".to_owned());
        }
        self.check_templates()
    }

    /// Renders the templates of every node, to find mistakes before anything starts.
    pub(super) fn check_templates(&self) -> Result<(), String> {
        let in_container = self.runs_image();
        let cluster = self.resolve(0).target();
        let Some(mut cluster) = cluster.map_err(|error| error.to_string())? else {
            return Ok(());
        };
        let members = [
            "certificate",
            "key",
            "keystore",
            "mechanism",
            "user",
            "password",
        ];
        let placeholders = members.map(|name| (name.to_owned(), name.to_owned()));
        cluster.secure = self
            .get(&flags::SECURE)
            .then(|| BTreeMap::from(placeholders));
        let image = self.get(&flags::IMAGE);
        let settings = self.get(&flags::BROKER_CONFIG);
        let checked = cluster.check(
            self.get(&flags::BROKERS),
            in_container,
            image.as_deref(),
            &settings,
        );
        checked.map_err(|error| match cluster.file.has_image() && !in_container {
            true => format!("{error}\n--runtime docker would run the file's image instead"),
            false => error.to_string(),
        })
    }
}
