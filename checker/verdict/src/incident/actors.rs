//! The steps of a story that name transactions, producers and the members of a group.

use checker_analysis::Kind;
use checker_base::text::{clip, moment};
use checker_history::observation::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use checker_history::{Function, History, Moment, Op, OpId, Outcome};

use super::draft::partition;
use super::groups::Group;
use crate::transactions::error_code;

/// Who ran a transaction, and how it ended.
pub(super) fn transaction(history: &History, op: &Op) -> Option<(Moment, String)> {
    let detail = history.detail(op);
    let id = detail.and_then(|it| it.transactional_id.as_deref());
    let producer = detail.and_then(|it| it.producer);
    let mut names = vec![history.client_name(op)];
    names.extend(id.map(|it| format!("transactional id {}", clip(it, 80))));
    names.extend(producer.map(|(id, epoch)| format!("producer id {id}, epoch {epoch}")));
    if op.invoked.seq > 0 && op.invoked.time >= 0 {
        names.push(format!("begun at {}", moment(op.invoked.time)));
    }
    let mut end = match op.outcome {
        Outcome::Ok => "was committed",
        Outcome::Fail => "was reported as aborted",
        Outcome::Info | Outcome::Open => "ended without a known outcome",
    }
    .to_owned();
    let purpose = detail.and_then(|it| it.error.as_ref()?["message"].as_str());
    if let Some(purpose) = purpose.filter(|_| history.aborted_on_purpose(op)) {
        end += &format!(" ({})", clip(purpose, 80));
    }
    end.extend(error_code(history, op).map(|it| format!(", with {}", clip(it, 60))));
    let at = if op.outcome == Outcome::Open {
        op.invoked
    } else {
        op.completed
    };
    (op.transactional).then(|| {
        (
            at,
            format!("Transaction {} ({}) {end}.", op.index, names.join(", ")),
        )
    })
}

/// The client that an incident concerns, by the names under which brokers know it.
pub(super) struct Client {
    pub group: Option<String>,
    pub transactional_id: Option<String>,
    pub producer_id: Option<i64>,
}

impl Client {
    pub fn of(history: &History, group: &Group, writer: Option<OpId>) -> Self {
        let finding = &group.lead().finding;
        let of_writer = writer.and_then(|writer| history.detail(history.op(writer)));
        let transactional_id = of_writer.and_then(|detail| detail.transactional_id.clone());
        let producer_id = of_writer
            .and_then(|detail| detail.producer)
            .map(|(id, _)| id);
        Self {
            group: finding.group.clone(),
            transactional_id: finding.transactional_id.clone().or(transactional_id),
            producer_id: finding.producer.map(|(id, _)| id).or(producer_id),
        }
    }

    /// Its names. `coordinator_key` is the partition in which its coordinator keeps it. If that is
    /// unknown, the whole internal topic stands for it.
    pub fn subjects(&self, coordinator_key: Option<&str>) -> Vec<String> {
        let names = [
            (&self.group, OFFSETS_TOPIC),
            (&self.transactional_id, TRANSACTIONS_TOPIC),
        ];
        let mut subjects = Vec::new();
        for (name, topic) in names {
            if let Some(name) = name {
                let place = coordinator_key.filter(|key| key.starts_with(topic));
                subjects.extend([name.clone(), place.unwrap_or(topic).to_owned()]);
            }
        }
        subjects
    }
}

/// The offset commits that a group's leading finding names.
pub(super) fn commits(history: &History, group: &Group) -> Vec<(Moment, String)> {
    let (lead, mut steps, mut before) = (group.lead(), Vec::new(), None);
    // The first operation of a zombie commit only shows its generation.
    let named = lead
        .ops
        .iter()
        .skip((lead.kind == Kind::ZombieCommit).into());
    let named = |it: &&checker_history::GroupOffsets| named.clone().any(|op| *op == it.op);
    for commit in history.group_offsets.iter().filter(named) {
        let op = history.op(commit.op);
        let found = commit.offsets.iter().find(|it| Some(it.0) == group.key);
        let (Some(&(key, Some(offset))), Function::CommitOffsets) = (found, op.function) else {
            continue;
        };
        let detail = history.detail(op);
        let member = detail.and_then(|it| it.member.as_deref());
        let mut who = member.map_or(history.client_name(op), |it| {
            format!("member {}", clip(it, 80))
        });
        who.extend(
            detail
                .and_then(|it| it.generation)
                .map(|it| format!(" (generation {it})")),
        );
        let did = if op.outcome == Outcome::Ok {
            "committed"
        } else {
            "tried to commit"
        };
        let mut says = format!("{who} {did} offset {offset} of {}", partition(history, key));
        if op.outcome == Outcome::Ok
            && let Some(higher) = before.replace(offset).filter(|it| *it > offset)
        {
            says += &format!(", which took the group back from {higher}");
        }
        steps.push((op.completed, says + "."));
    }
    steps
}
