//! `--change-settings`: one more client changes settings of the run's topic during the faults.
//!
//! Those on which later phases rely get their first values back when the faults are over. Every
//! broker must then report the last acknowledged value of each, also after its restart.

mod values;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use checker_history::TopicState;
use harness_base::flag::{Flag, Need, Optional};
use harness_base::history::Proof;
use harness_base::limits::Wait;
use harness_base::note;
use harness_base::rng::Rng;
use harness_base::seed::activity_stream;
use harness_kafka::kafka::{Alteration, Brokers, Conn, RequestError};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::administration::ADMINISTER;
use super::context::InterruptCheck;
use super::spec::one_of;
use super::{Activity, Context, Stage, WorkloadSpec};
use crate::traffic::{Clients, topics};
pub use values::SettingKind;
use values::{Circumstances, Setting};

const ALL: &str = "all";
const NONE: &str = "none";

harness_base::flags! {
    Workload;

    /// Change settings of the topic again and again during the faults: batches (codec and size),
    /// segments, retention, compaction, min-insync-replicas, all, or none. Retention and compaction
    /// never remove more than the topic's first settings allow. min.insync.replicas may drop to 1.
    CHANGE_SETTINGS: Optional<String> = Flag::text("change-settings", "KIND,..", parse_kinds)
        .shown(String::clone)
        .needs(&[Need::CreateTopics, Need::AlterTopics, Need::OwnTopic, Need::NoOddity])
        .drawn_elsewhere("any of them");
}

const WITHIN: Duration = Duration::from_secs(2);
/// The least and the most time between two changes, in ms.
const PAUSE_MS: (u64, u64) = (150, 2_500);
const BACKOFF: Duration = Duration::from_millis(100);

fn parse_kinds(list: &str) -> Result<String, String> {
    let names = SettingKind::ALL.iter().map(|kind| kind.name());
    let names = Vec::from_iter(names.chain([ALL, NONE]));
    (list.split(',')).try_for_each(|kind| one_of(kind.trim(), &names).map(drop))?;
    Ok(list.to_owned())
}

impl WorkloadSpec {
    /// Whether the run changes settings of this kind.
    pub fn changes_settings(&self, kind: SettingKind) -> bool {
        let list = self.text(&CHANGE_SETTINGS).unwrap_or_default();
        let mut names = list.split(',').map(str::trim);
        names.any(|name| name == ALL || name == kind.name())
    }

    /// `--administer` changes a few settings too, unless the topic is created with them.
    fn changeable_settings(&self, created_with: &[(String, String)]) -> Vec<&'static Setting> {
        let is_changed = |setting: &&Setting| {
            let is_administered = setting.is_administered
                && self.get(&ADMINISTER)
                && created_with.iter().all(|(name, _)| name != setting.name);
            self.changes_settings(setting.kind) || is_administered
        };
        values::SETTINGS.iter().filter(is_changed).collect()
    }
}

#[derive(Default)]
pub(super) struct SettingChanges {
    running: Option<JoinHandle<Changer>>,
    changer: Option<Changer>,
}

#[async_trait]
impl Activity for SettingChanges {
    async fn at(&mut self, stage: Stage, context: &Context) -> anyhow::Result<Option<Proof>> {
        match stage {
            Stage::Setup => {
                context.clients.require_own_topic(CHANGE_SETTINGS.name)?;
                let mut changer = Changer::new(context);
                changer.read_first_values(context).await;
                self.changer = Some(changer);
            }
            Stage::Start => {
                let changer = self.changer.take();
                self.running = changer.map(|changer| tokio::spawn(changer.run()));
            }
            Stage::Stop => {
                if let Some(task) = self.running.take() {
                    let changer = self.changer.insert(task.await?);
                    changer
                        .restore(context.wait(context.limits().recovery()))
                        .await;
                    changer.note_doubts();
                    changer.note_untested_kinds(&context.spec);
                }
            }
            Stage::ReadBack => {
                let changed = self.changer.as_ref().map(Changer::changed);
                let changed = changed.unwrap_or_default();
                let agreement = topics::await_agreement(
                    &context.clients,
                    &context.brokers,
                    &changed,
                    &*context.interrupted,
                );
                return Ok(Proof::of(agreement.await));
            }
            _ => {}
        }
        Ok(None)
    }
}

/// One setting of the run's topic.
struct Tracked {
    kind: SettingKind,
    name: &'static str,
    first: String,
    /// The values to draw from.
    values: Vec<String>,
    /// Whether deleting the topic's value restores the first.
    is_default: bool,
    is_restored: bool,
    /// `--administer` changes a setting only once.
    is_repeated: bool,
    /// The last value that was acknowledged.
    last: Option<String>,
    /// A change is indeterminate, and may still take effect at any time.
    is_in_doubt: bool,
    is_refused: bool,
}

impl Tracked {
    fn is_open(&self) -> bool {
        let is_untouched = self.last.is_none() && !self.is_in_doubt;
        !self.is_refused && (self.is_repeated || is_untouched)
    }
}

struct Changer {
    clients: Clients,
    brokers: Arc<Brokers>,
    rng: Rng,
    is_interrupted: InterruptCheck,
    settings: Vec<Tracked>,
}

impl Changer {
    fn new(context: &Context) -> Self {
        Self {
            clients: context.producers.own(),
            brokers: context.brokers.clone(),
            rng: Rng(activity_stream(context.seed, CHANGE_SETTINGS.name)),
            is_interrupted: context.interrupted.clone(),
            settings: Vec::new(),
        }
    }

    fn note(&self, name: &str, why: &str) {
        let note = format!("A change of {name} was not tested: {why}.");
        self.clients.note(note::Kind::PartlyTested, note);
    }

    async fn connect(&mut self) -> Result<Conn, RequestError> {
        let (_, address) = self.rng.pick(&Vec::from_iter(self.brokers.addresses()));
        let conn = self.brokers.open(address, WITHIN).await?;
        let versions = self.clients.settings.versions();
        conn.with_versions(versions.as_ref(), WITHIN).await
    }

    /// A setting's value, and whether it is the default of every broker. `Err` says why it is
    /// unknown.
    async fn first_value(&self, name: &str) -> Result<(String, bool), String> {
        let mut reports = Vec::new();
        for (_, address) in self.brokers.addresses() {
            if let Ok(mut conn) = self.brokers.open(address, WITHIN).await {
                let report = conn
                    .describe_setting(&self.clients.topic, name, WITHIN)
                    .await;
                reports.extend(report.map_err(|error| error.to_string())?);
            }
        }
        let first = reports.first().ok_or("no broker reports that setting")?;
        let is_default = first.is_default && reports.iter().all(|report| report == first);
        Ok((first.value.clone(), is_default))
    }

    async fn read_first_values(&mut self, context: &Context) {
        let (replicas, created_with) = &context.created_with;
        let mut idle_kinds = SettingKind::ALL.to_vec();
        idle_kinds.retain(|kind| context.spec.changes_settings(*kind));
        for setting in context.spec.changeable_settings(created_with) {
            let (first, is_default) = match self.first_value(setting.name).await {
                Ok(first) => first,
                Err(why) => {
                    self.note(setting.name, &why);
                    idle_kinds.retain(|kind| *kind != setting.kind);
                    continue;
                }
            };
            let is_given = created_with.iter().any(|(name, _)| name == setting.name);
            let values = (setting.values)(&Circumstances {
                first: &first,
                is_given,
                replicas: *replicas,
                compacts: context.spec.compacts(),
                is_simulated: broker_runtime::sim::world::current().is_some(),
            });
            if values.is_empty() {
                continue;
            }
            idle_kinds.retain(|kind| *kind != setting.kind);
            let is_relied_on = [SettingKind::MinInsyncReplicas, SettingKind::Compaction];
            self.settings.push(Tracked {
                kind: setting.kind,
                name: setting.name,
                first,
                values,
                is_default,
                is_restored: is_given || is_relied_on.contains(&setting.kind),
                is_repeated: context.spec.changes_settings(setting.kind),
                last: None,
                is_in_doubt: false,
                is_refused: false,
            });
        }
        for kind in idle_kinds {
            self.note(kind.name(), kind.why_idle());
        }
    }

    /// Makes changes until the producers stop.
    async fn run(mut self) -> Self {
        loop {
            let pause = Duration::from_millis(self.rng.log_uniform(PAUSE_MS.0, PAUSE_MS.1));
            let open = 0..self.settings.len();
            let open = Vec::from_iter(open.filter(|number| self.settings[*number].is_open()));
            if open.is_empty() || self.clients.wait(pause).await {
                return self;
            }
            let number = self.rng.pick(&open);
            self.draw_change(number).await;
        }
    }

    async fn draw_change(&mut self, number: usize) {
        let setting = &self.settings[number];
        let mut others = setting.values.clone();
        others.push(setting.first.clone());
        others.retain(|value| value != setting.last.as_ref().unwrap_or(&setting.first));
        let Some(value) = self.rng.some(&others, 1..=1).pop() else {
            return;
        };
        let alteration = if setting.last.is_some() && self.rng.percent(10) {
            Alteration::Validate(&value)
        } else if value == setting.first && setting.is_default {
            Alteration::Delete
        } else {
            Alteration::Set(&value)
        };
        self.alter(number, alteration, &value).await;
    }

    /// Sends one request that is to give a setting `value`. Returns whether it was acknowledged.
    async fn alter(&mut self, number: usize, alteration: Alteration<'_>, value: &str) -> bool {
        let conn = self.connect().await.ok();
        let Some(mut conn) = conn.filter(|_| !(self.is_interrupted)()) else {
            return false;
        };
        let name = self.settings[number].name;
        let topic = self.clients.topic.clone();
        let request = conn.alter(&topic, name, alteration, WITHIN);
        if matches!(alteration, Alteration::Validate(_)) {
            // It is no change. A broker that applies it contradicts the last one.
            return request.await.is_ok();
        }
        let state = self.state([(name.to_owned(), value.to_owned())].into());
        let result = topics::record_change(&self.clients, &state, request).await;
        let setting = &mut self.settings[number];
        match &result {
            Ok(()) => setting.last = Some(value.to_owned()),
            Err(error) => {
                setting.is_in_doubt = true;
                setting.is_refused = topics::is_refusal(error);
                if setting.is_refused {
                    self.note(name, &error.to_string());
                }
            }
        }
        result.is_ok()
    }

    async fn restore(&mut self, wait: Wait<'_>) {
        // The minimum compaction lag comes last, and must be lowered before the maximum is.
        for number in (0..self.settings.len()).rev() {
            let setting = &self.settings[number];
            let name = setting.name;
            let first = setting.first.clone();
            let was_changed = setting.last.is_some() || setting.is_in_doubt && !setting.is_refused;
            if !setting.is_restored || !was_changed {
                continue;
            }
            self.settings[number].is_refused = false;
            while !self.alter(number, Alteration::Set(&first), &first).await {
                let is_refused = self.settings[number].is_refused;
                if is_refused || wait.is_over() {
                    let note = format!("The topic's {name} could not be set back to {first}.");
                    self.clients.note(note::Kind::PartlyTested, note);
                    break;
                }
                sleep(BACKOFF).await;
            }
        }
    }

    /// Each kind that the flag names must have been changed, and under `all` one of them.
    fn note_untested_kinds(&self, spec: &WorkloadSpec) {
        let was_changed = |setting: &&Tracked| setting.last.is_some();
        let changed = self.settings.iter().filter(was_changed);
        let changed: Vec<_> = changed.map(|setting| setting.kind.name()).collect();
        let list = spec.text(&CHANGE_SETTINGS).unwrap_or(NONE);
        for name in list.split(',').map(str::trim) {
            let is_tested = match name {
                NONE => true,
                ALL => !changed.is_empty(),
                _ => changed.contains(&name),
            };
            if !is_tested {
                let text = format!("No change for --change-settings {name} was acknowledged.");
                self.clients.note_left_out(&CHANGE_SETTINGS, text);
            }
        }
    }

    fn note_doubts(&self) {
        let settings = self.settings.iter();
        for setting in settings.filter(|setting| setting.is_in_doubt && !setting.is_refused) {
            let note = format!(
                "The last value of {} was not checked, because one change was not acknowledged.",
                setting.name
            );
            self.clients.note(note::Kind::PartlyTested, note);
        }
    }

    fn state(&self, settings: BTreeMap<String, String>) -> TopicState {
        TopicState {
            topic: self.clients.topic.to_string(),
            exists: None,
            settings,
            asked: None,
        }
    }

    /// The settings that every broker must report.
    fn changed(&self) -> topics::Changed {
        let certain = self.settings.iter().filter(|setting| !setting.is_in_doubt);
        let last = |setting: &Tracked| Some((setting.name.to_owned(), setting.last.clone()?));
        let settings = BTreeMap::from_iter(certain.filter_map(last));
        let state = (!settings.is_empty()).then(|| self.state(settings));
        [(self.clients.topic.to_string(), state)].into()
    }
}
