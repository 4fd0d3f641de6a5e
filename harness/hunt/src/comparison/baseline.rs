//! The build with which a hunt compares the tested one, named by the flags in which it differs.

use anyhow::{Context as _, anyhow, ensure};
use checker_verdict::Conclusion;
use harness_base::flag::{AnyFlag, Definition, Scope, Setting, Settings};
use harness_options::flags;
use harness_run::Features;
use serde::{Deserialize, Serialize};

use crate::executor::{Executor, Lease};
use crate::{Plan, Ran, Refusal, Subject, Trial, usage};

pub const LAST_GREEN: &str = "last-green";
/// The flags that a baseline may have, besides those of its build.
static SETTINGS: [&dyn AnyFlag; 8] = [
    &flags::LABEL,
    &flags::BROKER_CONFIG,
    &flags::BROKER_CONFIG_FILE,
    &flags::TOPIC_CONFIG,
    &flags::BROKERS,
    &flags::DURABILITY,
    &flags::REPLICATION_FACTOR,
    &flags::MIN_INSYNC_REPLICAS,
];

fn allowed_flags() -> impl Iterator<Item = &'static str> {
    flags::OF_BUILD
        .iter()
        .chain(&SETTINGS)
        .map(|flag| flag.name)
}

pub(crate) fn names_build(setting: &Setting) -> bool {
    setting.is(&flags::LABEL) || flags::OF_BUILD.iter().any(|flag| setting.is(flag))
}

/// One `--baseline FLAG=VALUE`. An empty value leaves the flag out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    flag: String,
    value: String,
}

/// A value of `--baseline`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Choice {
    /// The build of the last night without a regression.
    LastGreen,
    Differing(Difference),
}

impl std::str::FromStr for Choice {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == LAST_GREEN {
            return Ok(Self::LastGreen);
        }
        let is_known = |(flag, _): &(&str, &str)| allowed_flags().any(|known| known == *flag);
        let pair = text.trim_start_matches("--").split_once('=');
        let Some((flag, value)) = pair.filter(is_known) else {
            let names = Vec::from_iter(allowed_flags()).join(", ");
            return Err(format!(
                "write {LAST_GREEN}, or FLAG=VALUE such as image=my-broker:1.2 or target=old.toml, \
                 with one of these flags: {names}"
            ));
        };
        let difference = Difference::new(flag, value);
        difference.setting().map(|_| Self::Differing(difference))
    }
}

impl Difference {
    pub(super) fn new(flag: &str, value: &str) -> Self {
        Self {
            flag: flag.to_owned(),
            value: value.to_owned(),
        }
    }

    fn setting(&self) -> Result<Option<Setting>, String> {
        let flag = flags::named(&self.flag).ok_or(format!("`{}` is no flag", self.flag))?;
        let has_value = !self.value.is_empty();
        has_value.then(|| flag.setting(&self.value)).transpose()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Baseline {
    pub differences: Vec<Difference>,
    /// The id of its image, or the checksum of its program.
    pub build: String,
    /// See [`identity_of`].
    pub identity: String,
    /// Its `label`, or else its differences.
    pub name: String,
}

pub(super) fn label_of(differences: &[Difference]) -> Option<&str> {
    let label = differences
        .iter()
        .rfind(|one| one.flag == flags::LABEL.name);
    label
        .map(|label| label.value.as_str())
        .filter(|label| !label.is_empty())
}

/// The name of the baseline with these differences.
pub(super) fn name_of(differences: &[Difference]) -> String {
    let words = differences
        .iter()
        .map(|one| format!("{}={}", one.flag, one.value));
    let words = harness_base::secrets::masked(&Vec::from_iter(words).join(" "));
    label_of(differences).map_or(words, str::to_owned)
}

/// The cluster that differs from the tested one in these flags.
pub(super) fn subject_of(differences: &[Difference], tested: &Subject) -> Result<Subject, Refusal> {
    let mut given = tested.given.clone();
    given.retain(|setting| !setting.is(&flags::LABEL));
    if differences.iter().any(|one| one.flag == flags::TARGET.name) {
        given.retain(|setting| !names_build(setting));
    }
    let mut own = Settings::default();
    for difference in differences {
        let Some(setting) = difference.setting().map_err(usage)? else {
            given.retain(|other| other.flag.name != difference.flag);
            continue;
        };
        let flag = setting.flag;
        let has_keys = setting.is(&flags::BROKER_CONFIG) || setting.is(&flags::TOPIC_CONFIG);
        if flag.scope != Scope::Cluster && !has_keys && !tested.given.is_given(flag) {
            return Err(usage(format!(
                "give --{} too, because the hunt would otherwise choose it for the tested cluster",
                flag.name
            )));
        }
        given.retain(|other| !flags::overrides(&setting, other));
        own.insert(setting);
    }
    let out = tested.args.get(&flags::OUT);
    let subject = Subject::open(given.with(&own).map_err(usage)?, &out, &[], true)?;
    subject.args.validate().map_err(usage)?;
    Ok(subject)
}

/// Tells a cluster from all others: by its program or image, its files and its settings.
/// The names of those do not count, because today's build is tomorrow's baseline.
fn identity_of(subject: &Subject, build: &str) -> String {
    let names = [&*flags::IMAGE, &flags::BROKER_BINARY, &flags::LABEL];
    let files = [&*flags::TARGET, &flags::BROKER_CONFIG_FILE];
    let mut parts = Vec::new();
    for setting in subject.given.iter() {
        let is_one_of = |flags: &[&Definition]| flags.iter().any(|flag| setting.is(flag));
        if is_one_of(&files) {
            // A built-in target has only its name.
            let text = std::fs::read_to_string(&setting.text);
            parts.push(text.unwrap_or_else(|_| setting.to_string()));
        } else if allowed_flags().any(|name| name == setting.flag.name) && !is_one_of(&names) {
            parts.push(setting.to_string());
        }
    }
    parts.sort();
    let checksum = crc32c::crc32c(parts.join("\n").as_bytes());
    format!("{build}-{checksum:08x}")
}

/// A build that has started tonight.
pub(super) struct Started {
    pub subject: Subject,
    /// A simulated broker lacks none.
    features: Option<Features>,
}

impl Started {
    /// Whether one of its runs could not begin because it lacks an API.
    pub fn lacks_feature_of(&self, ran: &Ran) -> bool {
        let workload = ran.args.resolve(0).workload;
        let version = ran.args.get(&flags::TRANSACTION_VERSION);
        let lacks = |has: Features| {
            !has.transactions && workload.get(&flags::TRANSACTIONS)
                || !has.groups && workload.has_group()
                || !has.consumer_protocol && workload.uses_consumer_protocol()
                || !has.transaction_version_2 && version.is_some_and(|one| one.level() == 2)
        };
        ran.outcome.verdict.verdict == Conclusion::Infrastructure
            && self.features.is_some_and(lacks)
    }
}

/// Starts a build for a light run, which tells what build it is.
pub(super) fn start(
    differences: &[Difference],
    tested: &Subject,
    executor: &Executor,
) -> anyhow::Result<(Baseline, Started)> {
    let name = name_of(differences);
    let fails = || match differences {
        [] => "the tested build does not start".to_owned(),
        _ => format!("the baseline ({name}) does not start"),
    };
    let subject = subject_of(differences, tested).map_err(|(_, why)| anyhow!(why));
    let subject = subject.with_context(fails)?;
    let mut plan = Plan {
        time_ms: 1_000,
        ..Plan::default()
    };
    plan.settings.set(&flags::MESSAGES, 1);
    plan.settings.set(&flags::NO_RESTART, true);
    let features = executor.features(&subject, &Settings::default());
    let features = features.with_context(fails)?;
    // The run gets the cluster that has just been started, and is its last.
    executor.set_lease(Lease::Renewed);
    let ran = executor.run_one(&subject, Trial::new(subject.fitted(&plan), 0));
    executor.set_lease(Lease::Reused);

    let ran = ran.with_context(fails)?.context("it was interrupted")?;
    let verdict = &ran.outcome.verdict;
    let has_served =
        verdict.verdict != Conclusion::Infrastructure && verdict.counts.acknowledged > 0;
    ensure!(has_served, "{}: {}", fails(), verdict.sentence);
    let build = ran.outcome.summary.build.clone();
    let build = build.context("the broker's program cannot be read")?;
    let baseline = Baseline {
        differences: differences.to_vec(),
        identity: identity_of(&subject, &build),
        build,
        name,
    };
    Ok((baseline, Started { subject, features }))
}

impl Baseline {
    /// Starts the baseline of an earlier night, with tonight's other flags.
    pub(super) fn start_again(
        &self,
        tested: &Subject,
        executor: &Executor,
    ) -> anyhow::Result<(Self, Started)> {
        let (mut found, started) = start(&self.differences, tested, executor)?;
        let name = &self.name;
        ensure!(
            found.build == self.build,
            "the baseline ({name}) is another build now"
        );
        found.name.clone_from(name);
        Ok((found, started))
    }
}
