//! `--target FILE`: the defaults that a target file sets, and the flags that it cannot honour.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::ValueEnum as _;
use harness_base::source::SourceError;
use harness_cluster::runtime::RuntimeKind;
use harness_cluster::target_file::TargetFile;
use nemesis::{FaultKind, Platform};

use super::{RunArgs, RuntimeName, Target};

impl RunArgs {
    /// The path in `--target FILE`.
    pub(crate) fn target_path(&self) -> Option<PathBuf> {
        let (_, values) = self.given.iter().find(|(flag, _)| flag == "target")?;
        let value = values
            .last()
            .filter(|_| self.target.target != Target::Broker)?;
        Target::from_str(value, false)
            .is_err()
            .then(|| value.into())
    }

    /// Reads the file that describes the broker, if one does.
    pub(crate) fn read_target(&self) -> Result<Option<TargetFile>, SourceError> {
        match (self.target.target, self.target_path()) {
            (Target::Broker, _) => Ok(None),
            (Target::Kafka, None) => TargetFile::kafka().map(Some),
            (Target::Kafka, Some(path)) => TargetFile::read(&path).map(Some),
        }
    }

    /// [`Self::read_target`] for defaults. A file with a mistake has none, and is refused later.
    pub(crate) fn target_file(&self) -> Option<TargetFile> {
        let is_external = self.runtime() == RuntimeName::External;
        self.read_target().ok().flatten().filter(|_| !is_external)
    }

    /// `--target NAME`, for messages.
    pub(super) fn target_flag(&self) -> String {
        match self.target_path() {
            Some(path) => format!("--target {}", path.display()),
            None => format!("--target {}", self.target.target.name()),
        }
    }

    /// The platform of a target file's cluster.
    pub(super) fn target_platform(&self) -> Option<Platform> {
        let (file, image) = (self.target_file()?, self.target.image.as_deref());
        Some(RuntimeKind::of_target(&file, self.runtime, image).platform())
    }

    /// Why the target file rules out a kind of fault, if it does.
    pub(crate) fn why_not_on_target(&self, kind: FaultKind) -> Option<String> {
        self.target_file()?.why_not(kind)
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
                    "{target} starts a cluster, so it excludes an external one"
                ));
            }
            _ => return Err(format!("{target} needs --runtime docker or namespaces")),
        }
        if let Some(bug) = self.seeded_bug {
            let bug = bug.name();
            return Err(format!(
                "--seeded-bug {bug} exists only in the reference broker, not in {target}"
            ));
        }
        let is_default = self.durability.is_none() || self.durability == file.durability();
        for (flag, is_given, variable) in [
            (
                "--broker-config",
                !self.target.broker_config.is_empty(),
                "settings",
            ),
            ("--durability", !is_default, "durability"),
            ("--secure", self.clients.secure, "secure"),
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
                return Err(format!("--nemesis {kind} is not possible: {why}"));
            }
        }
        let in_container = self.platform() == Platform::Docker;
        if self.keep && !in_container {
            return Err(
                "--keep needs containers: namespaces are removed when the harness exits".to_owned(),
            );
        }
        if self.target.image.is_some() && !in_container {
            return Err("--image cannot be applied: --runtime namespaces runs no image".to_owned());
        }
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
        cluster.secure = self.clients.secure.then(|| BTreeMap::from(placeholders));
        let (image, settings) = (self.target.image.as_deref(), &self.target.broker_config);
        let checked = cluster.check(self.brokers, in_container, image, settings);
        checked.map_err(|error| match file.has_image() && !in_container {
            true => format!("{error}\n--runtime docker would run the file's image instead"),
            false => error.to_string(),
        })
    }
}
