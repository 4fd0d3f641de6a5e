//! Where and when the findings of an incident showed, by the names that brokers use.

use checker_analysis::Kind;
use checker_history::{History, KeyId, Op};
use serde::{Deserialize, Serialize};

use super::Sources;
use super::groups::Member;

/// These say that a consumer passed records, which may be anybody's.
const OF_READERS: [Kind; 4] = [
    Kind::PollSkip,
    Kind::IntPollSkip,
    Kind::FetchSkip,
    Kind::Unseen,
];

/// The names that some findings of an incident have in common.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct Place {
    /// As in `orders-3`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition: Option<String>,
    /// That of the transaction which wrote the records, or got the error.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transactional_id: Option<String>,
    /// The consumer group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// The broker that the findings name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broker: Option<i64>,
    /// When the first of them showed, in ns.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<i64>,
    /// When what led to it began, in ns.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<i64>,
}

impl Place {
    /// What an operation did in one partition.
    pub fn of_operation(history: &History, op: &Op, key: KeyId) -> Self {
        Self {
            partition: Some(history.keys().name(key).to_owned()),
            transactional_id: transactional_id(history, op),
            time: op.completed.ns(),
            ..Self::default()
        }
    }

    /// That of a leading finding. `transactional_id` is the one of its story.
    pub(super) fn of_lead(
        history: &History,
        key: Option<KeyId>,
        lead: &Member,
        transactional_id: Option<String>,
    ) -> Self {
        Self {
            partition: key.map(|key| history.keys().name(key).to_owned()),
            transactional_id,
            group: lead.finding.group.clone(),
            broker: lead.finding.broker,
            time: lead.shown.unwrap_or(lead.to).ns().max(lead.to.ns()),
            from: lead.from.ns(),
        }
    }

    /// That of a further finding beside this one, unless it merely follows from others.
    pub(super) fn beside(
        &self,
        sources: &Sources,
        key: Option<KeyId>,
        member: &Member,
    ) -> Option<Self> {
        if member.is_effect || OF_READERS.contains(&member.kind) {
            return None;
        }
        let (facts, finding) = (sources.facts, &member.finding);
        let message = key.zip(member.message);
        let message = message.map(|(key, number)| &facts.key(key).messages[number as usize]);
        let of_writer = match message.and_then(|message| message.writer()) {
            Some(writer) => transactional_id(facts.history, facts.history.op(writer)),
            None => self.transactional_id.clone(),
        };
        let transactional_id = finding.transactional_id.clone().or(of_writer);
        Some(Self {
            partition: self.partition.clone(),
            ..Self::of_lead(facts.history, None, member, transactional_id)
        })
    }

    /// Keeps the earliest of those with the same names.
    pub(super) fn without_repetitions(mut all: Vec<Self>) -> Vec<Self> {
        all.sort_unstable();
        all.dedup_by_key(|place| Self {
            time: None,
            from: None,
            ..place.clone()
        });
        all
    }
}

fn transactional_id(history: &History, op: &Op) -> Option<String> {
    history.detail(op)?.transactional_id.clone()
}
