//! A history in memory, in columnar form.
//!
//! Frequent data is stored as small fixed-size records in three arenas (operations, runs, records),
//! names are interned, and rare data is in side tables. A history is immutable once built. This
//! crate does not check it; the analyses do.
//!
//! Reading order: [`Op`], [`Run`] and [`Record`], then [`events`].

pub mod application;
pub mod arena;
pub mod attempts;
pub mod batch;
pub mod build;
pub mod client_library;
pub mod compression;
pub mod conformance;
pub mod declarations;
pub mod deletion;
pub mod edn;
pub mod events;
mod extra_fields;
pub mod fatal_errors;
pub mod fault_effects;
mod key;
pub mod limits;
pub mod note;
pub mod observation;
mod op;
pub mod random_reads;
pub mod read;
pub mod record_keys;
pub mod requests;
pub mod script;
pub mod select;
mod short_text;
mod subset;
mod times;
pub mod transactions;
mod upgrade;
mod value;
mod write;

pub use events::{
    Audit, AuditRecord, Detail, Drain, FaultStage, GroupOffsets, NemesisStep, Phase, Sample,
    TopicState,
};
pub use key::{KeyId, Keys};
pub use op::{Function, Moment, Op, OpId, Outcome, Process, ProcessId, Record, Run, RunKind};
pub use value::{Value, Values};

use std::collections::BTreeMap;

use serde_json::{Map, Value as Json};

/// The detail index of an operation without a [`Detail`].
pub(crate) const NO_DETAIL: u32 = u32::MAX;

/// The number of client events of each `type`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Invocations.
    pub invoke: u64,
    /// Completions that took effect.
    pub ok: u64,
    /// Completions that definitely did not take effect.
    pub fail: u64,
    /// Indeterminate completions.
    pub info: u64,
}

/// A producer's `acks` setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// `acks=all`: every in-sync replica acknowledges.
    All,
    /// `acks=1`: only the leader acknowledges.
    Leader,
    /// `acks=0`: no acknowledgement.
    Nobody,
}

/// The config key that marks an excerpt: see [`History::excerpt_for`].
#[doc(hidden)]
pub const EXCERPT: &str = "excerpt";

/// The setting of [`History::has_late_invocations`].
pub const LATE_INVOCATIONS: &str = "late-invocations";

/// The contents of a history file.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub(crate) keys: Keys,
    pub(crate) values: Values,
    pub(crate) processes: Vec<Process>,
    pub(crate) ops: Vec<Op>,
    pub(crate) runs: Vec<Run>,
    #[doc(hidden)]
    pub records: arena::Arena,
    #[doc(hidden)]
    pub details: Vec<Detail>,
    /// The `list-offsets` responses, in order of completion.
    pub samples: Vec<Sample>,
    /// The full reads, in order of completion.
    pub drains: Vec<Drain>,
    /// Contents of replicas, in the order of their completions.
    pub audits: Vec<Audit>,
    /// Steps of faults, in order.
    pub nemesis: Vec<NemesisStep>,
    /// Phases of the run, in order.
    pub phases: Vec<Phase>,
    /// Commits and fetches of group offsets.
    pub group_offsets: Vec<GroupOffsets>,
    /// The history holds only some of the file's keys.
    #[doc(hidden)]
    pub partial: bool,
    /// The number of operations whose poll results are missing: see [`Op::untold`].
    #[doc(hidden)]
    pub untold: u32,
    /// The events' indices do not increase from line to line.
    pub(crate) misnumbered: bool,
    /// The times go back by more than clocks jitter.
    pub(crate) jumps_back: bool,
    /// The number of completed sends, polls and transactions that have no invocation.
    pub(crate) uninvoked: usize,
    /// The most by which a time is below an earlier line's.
    pub(crate) step_back: i64,
    /// Some operation may be an observation.
    pub(crate) has_observations: bool,
    /// Every event has an index, and the indices increase.
    pub(crate) indexed: bool,
    /// Notes from the parser, for the user.
    #[doc(hidden)]
    pub remarks: Vec<String>,
    /// The first `config` operation's value; empty where there is none.
    pub config: Map<String, Json>,
    /// By the run's settings, every send is transactional.
    #[doc(hidden)]
    pub in_transactions: bool,
    /// How often each unknown operation occurred.
    pub unknown_functions: BTreeMap<String, u64>,
    /// The first of them whose value has sends or polls, which no check has seen.
    pub unknown_with_messages: Option<String>,
    /// Number of events (lines) read.
    pub events: u32,
    /// Client events by type, excluding those of the sampler and the nemesis.
    pub totals: Totals,
    /// The last line was half-written: everything before it counts.
    pub truncated: bool,
    /// Several events had the same index, so operations are numbered by position.
    pub renumbered: bool,
}

impl History {
    /// Names of keys.
    #[inline]
    pub fn keys(&self) -> &Keys {
        &self.keys
    }

    /// Table of values.
    #[inline]
    pub fn values(&self) -> &Values {
        &self.values
    }

    /// All operations, in the order of their completions; those without one come last.
    #[inline]
    pub fn ops(&self) -> &[Op] {
        &self.ops
    }

    /// The sends, polls and transactions.
    #[inline]
    pub fn data_ops(&self) -> impl Iterator<Item = &Op> + Clone {
        self.ops.iter().filter(|op| op.function.is_data())
    }

    /// One operation.
    #[inline]
    pub fn op(&self, id: OpId) -> &Op {
        &self.ops[id.at()]
    }

    /// All operations with their numbers.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = (OpId, &Op)> {
        self.ops
            .iter()
            .enumerate()
            .map(|(at, op)| (OpId(at as u32), op))
    }

    /// The runs of records of one operation, in the order of its micro-ops.
    #[inline]
    pub fn runs(&self, op: &Op) -> &[Run] {
        let (start, len) = op.runs;
        &self.runs[start as usize..start as usize + len as usize]
    }

    /// An operation's runs of one kind.
    #[inline]
    pub fn runs_of<'h>(
        &'h self,
        op: &Op,
        kind: RunKind,
    ) -> impl Iterator<Item = &'h Run> + use<'h> {
        self.runs(op).iter().filter(move |run| run.kind == kind)
    }

    /// The records of one run.
    #[inline]
    pub fn records(&self, run: &Run) -> &[Record] {
        self.records.of(run)
    }

    /// The last operation of each process, after which its state can be dropped. Clients that time
    /// out are replaced, so there may be a process for every few operations.
    #[doc(hidden)]
    pub fn last_ops(&self) -> Vec<OpId> {
        let mut last = vec![OpId(0); self.processes.len()];
        for (id, op) in self.iter() {
            last[op.process.at()] = id;
        }
        last
    }

    /// Whether scanning the history takes longer than starting a thread. The search for a minimal
    /// witness checks thousands of tiny histories.
    #[doc(hidden)]
    pub fn is_worth_threads(&self) -> bool {
        self.runs.len() > 1_000
    }

    /// The process with that id.
    pub fn process(&self, id: ProcessId) -> Process {
        self.processes[id.at()]
    }

    /// The name of an operation's client, for readers: see [`Process::name_in`].
    pub fn client_name(&self, op: &Op) -> String {
        self.process(op.process).name_in(op.function)
    }

    /// The id of a process, if it occurs in the history.
    pub fn process_of(&self, process: Process) -> Option<ProcessId> {
        let at = self.processes.iter().position(|&known| known == process)?;
        Some(ProcessId(at as u32))
    }

    /// The number of processes.
    pub fn process_count(&self) -> usize {
        self.processes.len()
    }

    /// An operation's extra fields, if it has any.
    pub fn detail(&self, op: &Op) -> Option<&Detail> {
        (op.detail != NO_DETAIL).then(|| &self.details[op.detail as usize])
    }

    /// The error with which an operation ended.
    pub fn error(&self, op: &Op) -> Option<&Json> {
        self.detail(op)?.error.as_ref()
    }

    /// Whether the producer's epoch was bumped during the operation.
    pub fn renewed(&self, op: &Op) -> bool {
        self.detail(op).is_some_and(|detail| detail.epoch_bumped)
    }

    /// The producers' `acks` setting, if the run records a valid one.
    pub fn acks(&self) -> Option<Acks> {
        let text = self.config.get("acks")?.to_string().to_lowercase();
        match text.trim_matches('"') {
            "all" | "-1" => Some(Acks::All),
            "1" | "leader" => Some(Acks::Leader),
            "0" | "none" => Some(Acks::Nobody),
            _ => None,
        }
    }

    /// `min.insync.replicas`, if recorded.
    pub fn min_isr(&self) -> Option<i64> {
        let min_isr = self.config.get("min-isr")?;
        let text = min_isr.as_str().map(str::parse);
        min_isr.as_i64().or_else(|| text?.ok())
    }

    /// If this history is an excerpt of a longer one, the anomaly type that it was made to show.
    /// Messages absent from an excerpt are not lost.
    pub fn excerpt_for(&self) -> Option<&str> {
        self.config.get(EXCERPT)?.as_str()
    }

    /// Whether the run had a consumer group alongside manually assigned consumers.
    pub fn has_members(&self) -> bool {
        let has = |name: &str| self.config.get(name).and_then(Json::as_u64) > Some(0);
        has("members") || has("processors")
    }

    /// The topic state that an operation requested or observed.
    pub fn topic_state(&self, op: &Op) -> Option<&TopicState> {
        self.detail(op)?.topic.as_deref()
    }

    /// Whether consumers use auto-commit, if recorded.
    pub fn auto_commits(&self) -> Option<bool> {
        self.config.get("auto-commit")?.as_bool()
    }

    /// The intervals in which all brokers were restarted: from each restart phase to the next
    /// phase, if there is one.
    pub fn restarts(&self) -> impl Iterator<Item = (u32, Option<u32>)> {
        let phases = self.phases.iter().enumerate();
        let restarts = phases.filter(|(_, phase)| phase.name.contains("restart"));
        restarts.map(|(at, phase)| {
            let next = self.phases.get(at + 1).map(|next| next.at.seq);
            (phase.at.seq, next)
        })
    }

    /// Whether the client aborted the transaction deliberately, or provoked its failure.
    pub fn aborted_on_purpose(&self, op: &Op) -> bool {
        let code = self.error(op).and_then(|error| error.get("code")?.as_str());
        op.outcome != Outcome::Ok && code == Some("_ABORTED")
    }

    /// Whether the run's settings enable compaction. Topic configs override broker configs.
    pub fn compacts(&self) -> bool {
        self.has_cleanup_policy("compact")
    }

    /// Whether the topics are compacted without `delete`, so that no retention limit applies.
    pub fn only_compacts(&self) -> bool {
        self.compacts() && !self.has_cleanup_policy("delete")
    }

    fn has_cleanup_policy(&self, name: &str) -> bool {
        let policy = |field: &str, name: &str| self.config.get(field)?.get(name);
        let policy = policy("topic-config", "cleanup.policy")
            .or_else(|| policy("broker-config", "log.cleanup.policy"));
        policy.is_some_and(|policy| policy.to_string().contains(name))
    }

    /// Whether the run was cut off before its regular end.
    pub fn cut_off(&self) -> bool {
        let entered = |name: &str| self.phases.iter().any(|phase| phase.name.starts_with(name));
        let planned = self.config.get("passes").and_then(Json::as_u64) > Some(0);
        let drained = entered("drain") || !self.drains.is_empty();
        self.truncated || entered("interrupted") || (planned && !drained) || self.is_unfinished()
    }

    /// Whether the history lacks its final phase, because its writer was killed or is still
    /// running.
    pub fn is_unfinished(&self) -> bool {
        let entered = |name: &str| self.phases.iter().any(|phase| phase.name == name);
        // Earlier versions of the harness also ended with `end`, but did not announce it.
        let older = ["runtime", "passes", "seed"];
        let older = older.iter().all(|name| self.config.contains_key(*name)) && entered("main");
        let announced = self.config.get("final-phase").and_then(Json::as_str);
        let last = announced.or(older.then_some("end"));
        last.is_some_and(|last| !entered(last))
    }

    /// Whether clients reported their operations only afterwards, so that a message may have been
    /// sent before the invocation of its `send`.
    pub fn has_late_invocations(&self) -> bool {
        self.config.get(LATE_INVOCATIONS) == Some(&Json::Bool(true))
    }

    /// The replication factor, if recorded.
    pub fn replication_factor(&self) -> Option<u64> {
        self.config.get("replication-factor")?.as_u64()
    }

    /// The event from which a replica of a partition, or of any, may have been moved. Meanwhile
    /// even a partition with replication factor 1 has two replicas.
    pub fn first_move(&self, key: Option<KeyId>) -> Option<u32> {
        let was_refused = |step: &NemesisStep| {
            let mut steps = self.nemesis.iter().filter(|it| it.id == step.id);
            steps.any(|it| {
                it.step == FaultStage::Verified && it.value["measured"]["finished"].is_null()
            })
        };
        let moves = |step: &&NemesisStep| {
            let is_of_one_partition = step.value["partition"].is_string();
            step.step == FaultStage::Asked
                && self.may_move(step, key)
                && !(is_of_one_partition && was_refused(step))
        };
        Some(self.nemesis.iter().find(moves)?.at.seq)
    }

    /// Whether the step's fault moves that partition, or any. One that names none may move all.
    fn may_move(&self, step: &NemesisStep, key: Option<KeyId>) -> bool {
        let both = step.value["partition"].as_str().zip(key);
        step.effects().has(fault_effects::FaultEffect::Move)
            && both.is_none_or(|(name, key)| name == self.keys().name(key))
    }

    /// The events from [`Self::first_move`] until the last move of that partition was seen to end.
    pub fn moves(&self, key: KeyId) -> Option<(u32, u32)> {
        let asked = self
            .nemesis
            .iter()
            .filter(|it| it.step == FaultStage::Asked);
        let asked = asked.filter(|it| self.may_move(it, Some(key)));
        let end = |step: &NemesisStep| {
            let mut steps = self.nemesis.iter().filter(|it| it.id == step.id);
            let last = steps.find(|it| it.step == FaultStage::Verified);
            last.filter(|it| it.value["measured"]["finished"] != false)
                .map_or(u32::MAX, |it| it.at.seq)
        };
        Some((self.first_move(Some(key))?, asked.map(end).max()?))
    }

    /// Whether records may be gone without being lost: the run deletes them, compacts them without
    /// recording their keys, or does not record its topic configs.
    pub fn deletes_records(&self) -> bool {
        let compacts = self.compacts() && !self.has_record_keys();
        !self.config.contains_key("topic-config") || compacts || self.expires_records()
    }

    /// Whether the run is known to delete records: its retention is shorter than what it wrote, or
    /// a client requested a deletion of unknown extent. Topic configs override broker configs.
    pub fn expires_records(&self) -> bool {
        let of = |field: &str| self.config.get(field).and_then(Json::as_object);
        let (topics, brokers) = (of("topic-config"), of("broker-config"));
        let overridden = |name: &str| {
            let kind = if name.ends_with("bytes") {
                "retention.bytes"
            } else {
                "retention.ms"
            };
            topics.is_some_and(|topics| topics.contains_key(kind))
        };
        let brokers = brokers.into_iter().flatten();
        let brokers = brokers.filter(|(name, _)| !overridden(name));
        let mut all = topics.into_iter().flatten().chain(brokers);
        !self.only_compacts() && all.any(|(name, value)| self.expires_by(name, value))
            || self.deletions_without_offset(None).next().is_some()
    }

    /// Whether a setting makes records expire before the run ends.
    fn expires_by(&self, name: &str, value: &Json) -> bool {
        let unit = match name.strip_prefix("log.").unwrap_or(name) {
            "retention.bytes" => 0,
            "retention.ms" => 1_000_000,
            "retention.minutes" => 60_000_000_000,
            "retention.hours" => 3_600_000_000_000,
            _ => return false,
        };
        let number = || {
            value
                .as_i64()
                .or_else(|| value.as_str()?.trim().parse().ok())
        };
        let Some(number) = number() else {
            return !value.is_null();
        };
        let span = self.time_span().filter(|_| self.has_nanosecond_times());
        // -1 means unlimited.
        number >= 0 && span.is_none_or(|(first, last)| number.saturating_mul(unit) < last - first)
    }

    /// Whether consumers used read_uncommitted.
    pub fn reads_uncommitted(&self) -> bool {
        let isolation = self.config.get("isolation").and_then(Json::as_str);
        isolation.is_some_and(|level| level.replace('-', "_") == "read_uncommitted")
    }
}
