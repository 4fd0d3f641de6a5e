//! What the harness has asked the cluster on behalf of an engineer, and what that adds to an
//! incident. Older and foreign histories have none of these observations, and get no such parts.
//!
//! [`coordinator`] follows the coordinator of the incident's group or transaction, [`stored`] looks
//! the incident's records up in the logs, [`election`] compares the replicas after an election, and
//! [`state`] tells what the brokers reported at the end.

pub(super) mod coordinator;
pub(super) mod election;
mod epoch;
mod observations;
pub(super) mod state;
pub(super) mod stored;

use checker_analysis::Kind;
use checker_analysis::definition::Tag;
use checker_history::{History, KeyId};

use super::Sources;
use super::actors::Client;
use super::draft::{Draft, partition};
use super::groups::Group;

use coordinator::Coordinator;
pub(crate) use observations::Inspection;
pub(super) use observations::{BatchKind, TransactionPhase};
use state::Reported;
use stored::Stored;

/// All of that for one incident.
pub(super) struct Inspected<'a> {
    /// That of its group, or else of its transaction.
    pub coordinator: Option<Coordinator<'a>>,
    /// That of its transaction, if it also has a group.
    second_coordinator: Option<Coordinator<'a>>,
    pub stored: Stored<'a>,
    /// Only for a stall.
    pub reported: Option<Reported<'a>>,
}

impl<'a> Inspected<'a> {
    /// `key` is the incident's partition, or the one that is stuck.
    pub fn of(
        sources: &Sources<'a>,
        group: &Group,
        draft: &Draft,
        client: &Client,
        key: Option<KeyId>,
    ) -> Self {
        let lead = group.lead();
        let transactional_id = client.transactional_id.as_deref();
        let of_group = client
            .group
            .as_ref()
            .map(|group| Coordinator::of_group(sources.timeline, group));
        let of_transaction =
            transactional_id.map(|id| Coordinator::of_transactions(sources.timeline, id));
        let mut coordinators = of_group.into_iter().chain(of_transaction);
        let coordinator = coordinators.next().flatten();
        // The offsets of records that are gone may have been given to another transaction.
        let is_gone = draft.rewrite.is_some() && !draft.has_unserved();
        let gone_from = group.key.filter(|_| is_gone);
        let stored = match draft.writer.filter(|_| transactional_id.is_some()) {
            _ if lead.kind == Kind::SequenceRefused => Stored::of_refused_batch(sources, group),
            _ if client.group.is_some() => Stored::of_commit(sources, group, coordinator.as_ref()),
            Some(writer) if lead.kind == Kind::WronglyFenced => Stored::of_fenced(sources, writer),
            Some(writer) => Stored::of_transaction(sources, writer, gone_from),
            None => Stored::Unknown,
        };
        let is_stall = lead.kind.is(Tag::Liveness);
        let name = key.map(|key| sources.facts.history.keys().name(key));
        let reported = Reported::after(sources.inspection, lead.to, name, transactional_id);
        Self {
            coordinator,
            second_coordinator: coordinators.next().flatten(),
            stored,
            reported: reported.filter(|_| is_stall),
        }
    }

    pub fn coordinators(&self) -> impl Iterator<Item = &Coordinator<'a>> {
        self.coordinator.iter().chain(&self.second_coordinator)
    }

    /// The first supporting service that was not running when a stall showed.
    pub(crate) fn stopped_service(&self) -> Option<&'a str> {
        let services = &self.reported.as_ref()?.state.stopped_services;
        services.first().map(String::as_str)
    }
}

/// `partition 3`, for a partition that may not be one of the history's.
fn place(history: &History, name: &str) -> String {
    match history.keys().find(name) {
        Some(key) => partition(history, key),
        None => checker_base::text::clip(name, 80),
    }
}

/// `broker 2`, `brokers 1 and 3`, or `no broker`.
fn brokers(ids: &[i64]) -> String {
    let numbers = Vec::from_iter(ids.iter().take(12).map(i64::to_string));
    match numbers.len() {
        0 => "no broker".to_owned(),
        1 => format!("broker {}", numbers[0]),
        _ => format!("brokers {}", crate::phrase::joined(&numbers)),
    }
}

#[cfg(test)]
mod tests;
