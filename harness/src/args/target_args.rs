//! Flags that select and configure the broker under test.

use std::path::Path;

use clap::{Args, ValueEnum as _};
use nemesis::{FaultKind, Platform};

use super::{Setting, Target};
use harness_kafka::secure::concealed;

/// Flags about the broker under test.
#[derive(Clone, Debug, Default, Args)]
pub struct TargetArgs {
    /// The broker under test: `broker` (the reference broker), `kafka` (Apache Kafka;
    /// `targets/kafka/build-image.sh` builds its image), or a target file that describes yours
    /// (docs/target-files.md).
    #[arg(long, value_name = "NAME|FILE", default_value = "broker", value_parser = parse_target)]
    pub target: Target,
    /// The broker's image, instead of the one in the target file. For Apache Kafka it needs Java on
    /// its PATH and the jars in /opt/kafka/libs [default there: harness-kafka:4.3.1].
    #[arg(long, value_name = "NAME")]
    pub image: Option<String>,
    /// A setting for every broker: a Kafka property (`unclean.leader.election.enable=true`), a flag
    /// of the reference broker without its dashes, or one of a target file's `settings`. May be
    /// repeated. On an external cluster it only declares retention settings that the cluster does
    /// not report.
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_setting)]
    pub broker_config: Vec<Setting>,
}

impl TargetArgs {
    /// Returns the settings as command-line arguments of the broker process.
    #[must_use]
    pub fn broker_settings(&self) -> Vec<String> {
        self.target.arguments(&self.broker_config)
    }

    /// Formats these flags for a command that reproduces the run.
    pub fn flags(&self) -> impl Iterator<Item = String> {
        let target = (self.target != Target::Broker)
            .then(|| ["--target".to_owned(), self.target.name().to_owned()]);
        let image = self.image.clone().map(|name| ["--image".to_owned(), name]);
        let settings = setting_flags("--broker-config", &self.broker_config);
        target.into_iter().chain(image).flatten().chain(settings)
    }

    /// Rejects conflicting flags. The error names them and the fix.
    pub fn validate(&self) -> Result<(), String> {
        if self.image.is_some() && self.target == Target::Broker {
            return Err(
                "--image needs --target kafka or a target file: the reference broker's image is \
                 built from this repository"
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// Rejects a clock fault in `wanted` if this target's clock cannot be skewed on `platform`.
    pub fn validate_clock(
        &self,
        platform: Platform,
        wanted: &[FaultKind],
        _keep: bool,
    ) -> Result<(), String> {
        if platform == Platform::Sim || !wanted.contains(&FaultKind::Clock) {
            return Ok(());
        }
        if self.target == Target::Broker {
            return Err(
                "--nemesis clock needs --target kafka or --runtime sim: it uses libfaketime, which \
                 the reference broker's image does not have"
                    .to_owned(),
            );
        }
        if platform != Platform::Docker {
            return Err("--nemesis clock needs --runtime docker".to_owned());
        }
        Ok(())
    }
}

/// [`Target::Kafka`] stands for any target file; `RunArgs::target_path` has its path.
fn parse_target(text: &str) -> Result<Target, String> {
    let is_file = text.ends_with(".toml") || text.contains('/') || Path::new(text).is_file();
    match Target::from_str(text, false) {
        Ok(target) => Ok(target),
        Err(_) if is_file => Ok(Target::Kafka),
        Err(_) => Err(match checker::suggest::nearest(text, ["broker", "kafka"]) {
            Some(near) => format!("did you mean `{near}`?"),
            None => "expected `broker`, `kafka`, or the path of a target file".to_owned(),
        }),
    }
}

/// Formats settings as command-line flags, with secrets masked.
pub(super) fn setting_flags(flag: &str, settings: &[Setting]) -> Vec<String> {
    let words =
        |(key, value): &Setting| [flag.to_owned(), concealed::word(&format!("{key}={value}"))];
    settings.iter().flat_map(words).collect()
}

pub(crate) fn parse_setting(text: &str) -> Result<Setting, String> {
    match text.split_once('=') {
        Some((key, _)) if key.is_empty() || key.contains(char::is_whitespace) => {
            Err(format!("`{text}` has no name before its `=`"))
        }
        // A property must fit on one line.
        Some((_, value)) if value.contains(['\n', '\r']) => {
            Err(format!("the value in `{text}` has more than one line"))
        }
        Some((key, value)) => Ok((key.to_owned(), value.to_owned())),
        None => Err(format!("`{text}` is not KEY=VALUE")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_has_a_name_and_one_line() {
        let pair = |k: &str, v: &str| (k.to_owned(), v.to_owned());
        assert_eq!(parse_setting("a.b=1"), Ok(pair("a.b", "1")));
        assert_eq!(parse_setting("a=b=c"), Ok(pair("a", "b=c")));
        assert_eq!(parse_setting("a="), Ok(pair("a", "")));
        for wrong in ["a", "=1", "a b=1", "a=1\nprocess.roles=broker"] {
            assert!(parse_setting(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn only_a_process_that_loads_a_library_is_told_another_time() {
        let clock = [FaultKind::Clock];
        let of = |target, platform, wanted: &[FaultKind], keep| {
            let args = TargetArgs {
                target,
                ..TargetArgs::default()
            };
            args.validate_clock(platform, wanted, keep)
        };
        let why = of(Target::Broker, Platform::Docker, &clock, false).unwrap_err();
        assert!(why.contains("libfaketime") && why.contains("--target kafka"));
        assert_eq!(of(Target::Broker, Platform::Sim, &clock, false), Ok(()));
        assert_eq!(of(Target::Broker, Platform::Docker, &[], true), Ok(()));
        assert_eq!(of(Target::Kafka, Platform::Docker, &clock, false), Ok(()));
        assert!(of(Target::Kafka, Platform::Namespaces, &clock, false).is_err());
    }

    #[test]
    fn each_target_is_told_in_its_own_way() {
        let mut args = TargetArgs {
            broker_config: vec![("a".to_owned(), "1".to_owned())],
            ..TargetArgs::default()
        };
        assert_eq!(args.broker_settings(), ["--a=1"]);
        args.target = Target::Kafka;
        assert_eq!(args.broker_settings(), ["a=1"]);
        let flags: Vec<String> = args.flags().collect();
        assert_eq!(flags, ["--target", "kafka", "--broker-config", "a=1"]);
    }
}
