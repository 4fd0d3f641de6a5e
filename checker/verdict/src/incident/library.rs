//! Whether a client library under test or the broker is to blame for an incident.
//!
//! The history's other clients are trusted. A finding that their reports prove by themselves is the
//! broker's. One that needs a report of the library is probably the library's, unless the broker
//! has failed elsewhere in the run, or its bug could have hit the library alone.

use checker_analysis::Role;
use std::collections::{BTreeMap, BTreeSet};

use checker_analysis::Kind;
use checker_analysis::definition::Tag;
use checker_analysis::facts::NONE;
use checker_base::text::clip;
use checker_history::client_library::{
    CLUSTER_WORKED, LAST_SUCCESS, LIBRARY_PROCESS, LibraryProcesses, TRUSTED_BROKERS,
    USES_COORDINATOR,
};
use checker_history::{Function, KeyId, Moment, OpId, RunKind};
use serde_json::Value as Json;

use super::Sources;
use super::cause::{CLIENT_LIBRARY, Diagnosis};
use super::draft::{Draft, What};
use super::groups::{Family, Group, Member};
use super::records::Fate;
use super::scope::Scope;
use crate::Blame;

/// Where the trusted clients saw the messages of one partition that findings concern.
#[derive(Default)]
struct TrustedView {
    offsets_by_message: BTreeMap<u32, BTreeSet<i64>>,
    messages_by_offset: BTreeMap<i64, BTreeSet<u32>>,
}

pub(super) struct Attribution<'a> {
    sources: &'a Sources<'a>,
    library: LibraryProcesses<'a>,
    views: BTreeMap<KeyId, TrustedView>,
    /// The types of the findings that need no report of the library.
    failures_of_broker: BTreeSet<Kind>,
}

impl<'a> Attribution<'a> {
    /// `None` if no library is under test.
    pub fn of(sources: &'a Sources<'a>, groups: &[Group]) -> Option<Self> {
        let mut attribution = Self {
            sources,
            library: LibraryProcesses::of(sources.facts.history)?,
            views: BTreeMap::new(),
            failures_of_broker: BTreeSet::new(),
        };
        attribution.collect_views(groups);
        for group in groups {
            let kinds = Vec::from_iter(attribution.proven_without_library(group));
            attribution.failures_of_broker.extend(kinds);
        }
        Some(attribution)
    }

    fn collect_views(&mut self, groups: &[Group]) {
        for (key, group) in groups.iter().filter_map(|group| Some((group.key?, group))) {
            let view = self.views.entry(key).or_default();
            for member in &group.members {
                let message = member.message.map(|message| (message, BTreeSet::new()));
                view.offsets_by_message.extend(message);
                let offset = member
                    .finding
                    .offset
                    .map(|offset| (offset, BTreeSet::new()));
                view.messages_by_offset.extend(offset);
            }
        }
        let facts = self.sources.facts;
        let trusted = facts
            .data_ops()
            .filter(|(_, op)| !self.library.executed(op));
        let runs = trusted.flat_map(|(_, op)| facts.history.runs(op));
        for run in runs.filter(|run| matches!(run.kind, RunKind::Send | RunKind::Poll)) {
            let Some(view) = self.views.get_mut(&run.key) else {
                continue;
            };
            for (record, message) in facts.messages_of(run) {
                if message == NONE || record.offset < 0 {
                    continue;
                }
                if let Some(offsets) = view.offsets_by_message.get_mut(&message) {
                    offsets.insert(record.offset);
                }
                if let Some(messages) = view.messages_by_offset.get_mut(&record.offset) {
                    messages.insert(message);
                }
            }
        }
    }

    /// A wrong offset from the library distorts the order of the log, and so makes trusted clients
    /// seem to skip or to go back. In such a partition only lost and replaced records count.
    fn proven_without_library(&self, group: &Group) -> impl Iterator<Item = Kind> {
        let findings = self.sources.findings;
        let is_order_in_doubt = findings.forbidden().any(|(kind, found)| {
            let misplaces = kind.is(Tag::Loss)
                || matches!(
                    kind,
                    Kind::InconsistentOffsets | Kind::Duplicate | Kind::G1a
                );
            let is_cut = found.total > found.listed.len() as u64;
            let mut listed = found.listed.iter();
            misplaces && (is_cut || group.key.is_none() || listed.any(|one| one.key == group.key))
        });
        let is_proven = move |member: &&Member| {
            let may_be_effect = is_order_in_doubt && depends_on_order(member);
            !may_be_effect && !self.needs_library(group.key, member)
        };
        group
            .members
            .iter()
            .filter(is_proven)
            .map(|member| member.kind)
    }

    /// Whether a finding could be false if the library's reports were.
    fn needs_library(&self, key: Option<KeyId>, member: &Member) -> bool {
        let facts = self.sources.facts;
        let is_library = |op: OpId| self.library.executed(facts.history.op(op));
        let view = key.and_then(|key| self.views.get(&key));
        let places = || Some(view?.offsets_by_message.get(&member.message?)?.len());
        let rivals = || Some(view?.messages_by_offset.get(&member.finding.offset?)?.len());
        let writer = || facts.key(key?).messages[member.message? as usize].writer();
        let was_sent_by_library = writer().is_some_and(is_library);
        match member.kind {
            Kind::ClientFailed | Kind::ClientStalled => true,
            kind if kind.is_of_application() => true,
            Kind::InconsistentOffsets => rivals() < Some(2),
            Kind::Duplicate => was_sent_by_library || places() < Some(2),
            Kind::LostPartition | Kind::FatalError => false,
            // The library may have changed a record before it sent it.
            Kind::UnwrittenRead if self.has_unread_message(key) => true,
            Kind::Unseen => self.has_unread_message(key),
            kind if kind.is(Tag::Loss) => was_sent_by_library && places() < Some(1),
            _ => is_of_group(member) || member.ops.iter().copied().any(is_library),
        }
    }

    /// Whether an acknowledged message of the library was never read, and none of another client.
    fn has_unread_message(&self, key: Option<KeyId>) -> bool {
        let facts = self.sources.facts;
        let partitions = facts.keys.iter();
        let partitions = partitions.filter(|partition| key.is_none_or(|key| key == partition.key));
        let messages = partitions.flat_map(|partition| &partition.messages);
        let unread = messages.filter(|message| message.acknowledged() && !message.read_ok());
        let mut writers = unread.filter_map(|message| message.writer()).peekable();
        writers.peek().is_some() && writers.all(|op| self.library.executed(facts.history.op(op)))
    }

    pub fn blame(&self, group: &Group) -> Blame {
        if self.proven_without_library(group).next().is_some() {
            return Blame::Broker;
        }
        let lead = group.lead();
        // A cluster that does not recover explains a stall or an exit, but no wrong record.
        let is_of_progress = lead.kind.is(Tag::Liveness) || lead.kind == Kind::ClientFailed;
        let explains = |kind: &Kind| is_of_progress || !kind.is(Tag::Liveness);
        let setting = self.sources.facts.history.config.get(TRUSTED_BROKERS);
        let are_brokers_trusted = setting.is_some_and(|value| value == true);
        let is_open = self.failures_of_broker.iter().any(explains)
            || observation(self.sources, lead)[CLUSTER_WORKED] == false
            || !are_brokers_trusted && self.may_have_hit_only_library(group);
        if is_open { Blame::Open } else { Blame::Library }
    }

    /// Whether a broker's bug of this kind could well have missed the trusted clients. Most need a
    /// request in flight at the right moment, or a coordinator that only the library uses.
    fn may_have_hit_only_library(&self, group: &Group) -> bool {
        let history = self.sources.facts.history;
        let lead = group.lead();
        let has_transactions = history.ops().iter().any(|op| op.transactional);
        let has_group = history
            .ops()
            .iter()
            .any(|op| op.function == Function::Subscribe);
        match lead.kind {
            Kind::ClientFailed => false,
            Kind::ClientStalled => observation(self.sources, lead)[USES_COORDINATOR] == true,
            Kind::IntPollSkip | Kind::IntNonmonotonicPoll => has_transactions,
            Kind::PollSkip | Kind::NonmonotonicPoll => has_transactions || has_group,
            // No broker has given these records an offset.
            _ if group.family() == Family::Rewrite => lead.offsets.is_some() || has_transactions,
            _ => true,
        }
    }
}

/// All members of a group are the library's, so no trusted client shares their experience.
fn is_of_group(member: &Member) -> bool {
    member.finding.group.is_some()
}

fn depends_on_order(member: &Member) -> bool {
    const OF_ORDER: [Kind; 8] = [
        Kind::PollSkip,
        Kind::IntPollSkip,
        Kind::NonmonotonicPoll,
        Kind::IntNonmonotonicPoll,
        Kind::IntSendSkip,
        Kind::NonmonotonicSend,
        Kind::IntNonmonotonicSend,
        Kind::ReorderedSend,
    ];
    OF_ORDER.contains(&member.kind) || !member.finding.named(Role::Cycle).is_empty()
}

/// The value of the observation on which a finding rests, or null.
fn observation<'a>(sources: &Sources<'a>, member: &Member) -> &'a Json {
    let history = sources.facts.history;
    let detail = member
        .ops
        .first()
        .and_then(|op| history.detail(history.op(*op)));
    let value = detail.and_then(|detail| detail.other.get("value"));
    value.unwrap_or(&Json::Null)
}

/// The story of clients that crashed or stalled.
pub(super) fn tell(sources: &Sources, group: &Group) -> Draft {
    let lead = group.lead();
    let observed = observation(sources, lead);
    let client = clip(observed["client"].as_str().unwrap_or("consumers"), 40);
    let step = |member: &Member| {
        let message = member.finding.message.as_deref().unwrap_or_default();
        (member.to, format!("{}.", clip(message, 500)))
    };
    let mut steps = Vec::from_iter(group.members.iter().map(step));
    // Empty polls succeed to the end, so only a success during the faults dates a stall.
    let last_success = observed[LAST_SUCCESS].as_i64().and_then(|time| {
        let mut later = sources.facts.history.nemesis.iter();
        let next = later.find(|step| step.at.time > time)?;
        let seq = next.at.seq.saturating_sub(1);
        Some(Moment { seq, time })
    });
    steps.extend(last_success.map(|at| (at, format!("{client} last succeeded."))));
    let began = last_success.unwrap_or(lead.to);
    let verb = match lead.kind {
        Kind::ClientFailed => "crashed",
        _ => "stopped working",
    };
    Draft {
        what: What::Worded(vec![format!("the library's {client} {verb}")]),
        count: group.members.len() as u64,
        steps,
        scope: Scope {
            from: began,
            to: began,
            change: None,
            brokers: Vec::new(),
            lingers: true,
            spans_restart: false,
            follows_restart: false,
        },
        offsets: None,
        writer: None,
        rewrite: None,
    }
}

/// The name of the library's client whose report a finding rests on, such as `producer-1`.
pub(super) fn client_of<'a>(
    sources: &Sources<'a>,
    lead: &Member,
    writer: Option<OpId>,
) -> Option<&'a str> {
    let history = sources.facts.history;
    let name_of = |op: OpId| {
        let process = history.process(history.op(op).process).json();
        let mut declared = history.observed(LIBRARY_PROCESS);
        let own = declared.find(|one| one.value["process"] == process)?;
        own.value["message"].as_str()
    };
    let is_of_send = lead.kind.is(Tag::Loss) || lead.kind == Kind::InconsistentOffsets;
    let sender = writer.filter(|_| is_of_send);
    let mut ops = sender
        .into_iter()
        .chain(lead.ops.iter().copied())
        .chain(writer);
    let observed = observation(sources, lead)["client"].as_str();
    observed.or_else(|| ops.find_map(name_of))
}

/// Corrects a diagnosis, whose rules assume that clients tell the truth.
pub(super) fn diagnose(
    of_broker: Diagnosis,
    blame: Blame,
    lead: &Member,
    fate: Option<Fate>,
) -> Diagnosis {
    let (defect, superseded) = match fate {
        Some(Fate::NeverStored) => (
            "uses a sequence number again for new records, which the broker then takes for a retry",
            format!(
                "The client library or its adapter {}.",
                defect_of_library(lead)
            ),
        ),
        _ => (defect_of_library(lead), String::new()),
    };
    match blame {
        Blame::Library => Diagnosis {
            rule: Some(CLIENT_LIBRARY),
            likely: format!("The client library or its adapter {defect}."),
            preconditions: vec![
                "the finding rests on the library's reports".to_owned(),
                "the harness's own clients worked beside it without such a failure".to_owned(),
            ],
            superseded,
            ..Diagnosis::default()
        },
        Blame::Open => Diagnosis {
            invariants: of_broker.invariants,
            rule: of_broker.rule,
            conditions: of_broker.conditions,
            undecided: format!(
                "Either the client library {defect}, or the broker is to blame. If it is the \
                 broker: {}{}",
                of_broker.likely, of_broker.undecided
            ),
            superseded: of_broker.superseded + &superseded,
            ..Diagnosis::default()
        },
        _ => of_broker,
    }
}

fn defect_of_library(lead: &Member) -> &'static str {
    match lead.kind {
        Kind::ClientFailed => "does not handle an error, which its log in the run's folder shows",
        Kind::ClientStalled => {
            "waits or retries without end, or stays unusable after an error that it does not \
             report as fatal (if it only has long timeouts, raise --recovery-limit)"
        }
        Kind::Duplicate => {
            "retries without idempotence (--no-idempotence allows that), changes its producer id, \
             epoch or sequence number for a retry (`epoch_bumped` declares that), or reports a \
             wrong offset"
        }
        Kind::InconsistentOffsets | Kind::ReorderedSend => "reports wrong offsets",
        Kind::UnwrittenRead => "changes records, or sends them to another partition",
        Kind::G1a | Kind::ReadPastLso | Kind::PrecommittedRead => {
            "reports a definite failure of a write that took effect, or ignores read_committed"
        }
        Kind::PollSkip | Kind::IntPollSkip => {
            "moves its position past records that it never delivers"
        }
        Kind::NonmonotonicPoll | Kind::IntNonmonotonicPoll => {
            "delivers records again or out of order"
        }
        Kind::NonmonotonicSend | Kind::IntNonmonotonicSend => "lets records overtake earlier ones",
        kind if kind.is(Tag::Loss) || matches!(kind, Kind::Unseen | Kind::StaleWatermark) => {
            "reports success for records that no broker has acknowledged with the run's acks"
        }
        _ => "does not follow the protocol, or misreports what it did",
    }
}
