//! What a run can do with a client library: the settings that need a feature of its adapter.

use harness_base::exit::Exit;
use harness_base::flag::{Definition, Setting, Settings};
use harness_base::limits::{Given, Limits};
use harness_base::program;
use harness_workload::clients::subprocess::announced_features;
use harness_workload::clients::{Feature, Features};
use harness_workload::workloads::{CLIENT_COMMAND, CLIENT_FEATURES, library_features};

use super::{RunOptions, flags};

/// Settings that a library cannot run, because it lacks a feature.
pub struct Unsupported {
    pub flag: &'static Definition,
    /// The values that contain this word, or else all values.
    pub word: Option<String>,
    feature: Feature,
}

impl Unsupported {
    fn covers(&self, setting: &Setting) -> bool {
        let is_meant = match self.word.as_deref() {
            // `-1` stands for `all`.
            Some(word) if setting.is(&flags::ACKS) => setting.text == word,
            Some(word) => setting.text.contains(word),
            None => !["0", "false"].contains(&setting.text.as_str()),
        };
        setting.is(self.flag) && is_meant
    }
}

/// All settings that need a feature which is not among these.
pub fn unsupported_by(features: &Features) -> Vec<Unsupported> {
    let mut all = Vec::new();
    let mut needs = |feature, flag: &'static Definition, word: Option<&str>| {
        if !features.has(feature) {
            let word = word.map(str::to_owned);
            all.push(Unsupported {
                flag,
                word,
                feature,
            });
        }
    };
    needs(Feature::Groups, &flags::MEMBERS, None);
    needs(Feature::Groups, &flags::SUB_VIA, Some("subscribe"));
    needs(
        Feature::ConsumerProtocol,
        &flags::GROUP_PROTOCOL,
        Some("consumer"),
    );
    needs(Feature::Headers, &flags::RANDOM_RECORDS, None);
    needs(Feature::Headers, &flags::COMPACTION, None);
    needs(Feature::Headers, &flags::TOPIC_CONFIG, Some("=compact"));
    needs(Feature::Transactions, &flags::TRANSACTIONS, None);
    for feature in [Feature::SendOffsets, Feature::Groups, Feature::Produce] {
        needs(feature, &flags::PROCESSORS, None);
    }
    if features.has(Feature::Produce) {
        needs(Feature::Acks, &flags::ACKS, Some("0"));
        needs(Feature::Acks, &flags::ACKS, Some("1"));
        needs(Feature::Idempotence, &flags::PIPELINE, None);
        needs(Feature::Idempotence, &flags::TRANSACTIONS, None);
        for kind in ["abort-in-flight", "all"] {
            needs(
                Feature::AbortInFlight,
                &flags::TRANSACTION_KINDS,
                Some(kind),
            );
        }
    }
    let consumes = features.has(Feature::Assign) || features.has(Feature::Groups);
    for codec in [Feature::Gzip, Feature::Snappy, Feature::Lz4, Feature::Zstd] {
        let name = codec.to_string();
        needs(codec, &flags::COMPRESSION, Some(&name));
        if consumes {
            needs(codec, &flags::TOPIC_CONFIG, Some(&name));
        }
        // These change the topic's `compression.type`, though never to zstd.
        if consumes && codec != Feature::Zstd {
            needs(codec, &flags::ADMINISTER, None);
            needs(codec, &flags::CHANGE_SETTINGS, Some("batches"));
            needs(codec, &flags::CHANGE_SETTINGS, Some("all"));
        }
    }
    all
}

/// Starts the adapter of `--client-command`, if there is one, and makes what it announces the
/// default of `--client-features`. A dry run starts nothing.
pub fn learn_client_features(settings: &mut Settings) -> Result<(), (Exit, String)> {
    let command = settings.get(&CLIENT_COMMAND);
    let Some(command) = command.filter(|_| !settings.is_given(&flags::DRY_RUN)) else {
        return Ok(());
    };
    let exists = program::check_exists(&command);
    exists.map_err(|why| (Exit::Usage, format!("--client-command: {why}")))?;
    let mut given = Given::default();
    given.recovery = settings.get(&flags::RECOVERY_LIMIT);
    given.start = settings.get(&flags::START_LIMIT);
    given.is_real_time = true;
    let announced = announced_features(&command, Limits::new(given).start()).map_err(|what| {
        let why = format!("the adapter of --client-command {what}; see docs/client-libraries.md");
        (Exit::Infrastructure, why)
    })?;
    let wanted = settings
        .get(&CLIENT_FEATURES)
        .unwrap_or_else(|| announced.clone());
    if let Some(feature) = wanted.iter().find(|feature| !announced.has(*feature)) {
        let why = format!(
            "--client-features has `{feature}`, but the adapter announces only {announced}"
        );
        return Err((Exit::Usage, why));
    }
    settings.set(&CLIENT_FEATURES, wanted);
    Ok(())
}

impl RunOptions {
    /// Whether there is an adapter, and it lacks this feature.
    pub(super) fn adapter_lacks(&self, feature: Feature) -> bool {
        self.text(&CLIENT_COMMAND).is_some()
            && library_features(self).is_some_and(|features| !features.has(feature))
    }

    /// Whether the producers are those of an adapter that has no idempotence.
    pub fn adapter_lacks_idempotence(&self) -> bool {
        self.adapter_lacks(Feature::Idempotence) && !self.adapter_lacks(Feature::Produce)
    }

    /// The size of the group in a hunt, if the library leaves no choice: it has no groups, or no
    /// other way to consume.
    pub fn members_in_every_plan(&self) -> Option<u32> {
        let features = library_features(self)?;
        match features.has(Feature::Groups) {
            true => (!features.has(Feature::Assign)).then_some(2),
            false => Some(0),
        }
    }

    pub(super) fn validate_adapter(&self) -> Result<(), String> {
        let has_adapter = self.text(&CLIENT_COMMAND).is_some();
        let Some(features) = library_features(self).filter(|_| has_adapter) else {
            return Ok(());
        };
        let spec = self.protocols();
        if spec.has_verifiable_clients() || spec.command().is_some() {
            let why = "--client-command excludes verifiable clients and an application's command; \
                       test one of them at a time";
            return Err(why.to_owned());
        }
        for unsupported in unsupported_by(&features) {
            let mut settings = self.in_force(unsupported.flag).into_iter();
            if let Some(setting) = settings.find(|setting| unsupported.covers(setting)) {
                let feature = unsupported.feature;
                return Err(format!(
                    "{setting} needs the feature `{feature}`, but the adapter has only \
                     {features}; leave it out"
                ));
            }
        }
        if !features.has(Feature::Produce) && !features.has(Feature::Assign) && !self.has_group() {
            return Err("the adapter consumes only in groups; add --members 2".to_owned());
        }
        Ok(())
    }
}
