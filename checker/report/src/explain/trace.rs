//! Traces one message: its sends and their outcomes, the high watermarks that covered it, the polls
//! that returned or skipped it, and what each replica holds.

use checker_analysis::definition::Tag;
use checker_analysis::facts::{Facts, Message};
use checker_analysis::profile::AppliedProfile;
use checker_analysis::{Finding, Findings, Kind};
use checker_base::text::in_words;
use checker_base::{CheckError, Model, Options, suggest};
use checker_draw::Scene;
use checker_history::{History, KeyId, Op, OpId, RunKind, Value};
use checker_verdict::{Story, story};
use serde::Serialize;
use serde_json::Value as Json;

use crate::explain::operations::recorded;
use crate::explain::order::{self, Subject};
use crate::explain::{Operation, detail_of};

/// Operations shown in full.
const OPERATIONS: usize = 64;

/// A message's story.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Trace {
    /// The story.
    pub story: Story,
    /// The findings that are about it, as `explain` names them.
    pub findings: Vec<String>,
    /// The operations that sent or polled it (only the first ones, if there are many).
    pub operations: Vec<Operation>,
    /// The table of offsets by operation, around the message's offset.
    #[serde(skip)]
    pub picture: Scene,
}

/// Traces a message.
///
/// # Errors
/// [`CheckError::Usage`] for a key or value that the history does not mention.
pub fn trace(
    history: &History,
    options: &Options,
    key: &str,
    value: &str,
) -> Result<Trace, CheckError> {
    if options.model == Model::ListAppend {
        return Err(CheckError::Usage(
            "only messages in logs can be traced: for lists, explain a finding".to_owned(),
        ));
    }
    let applied = AppliedProfile::new(history, options)?;
    let facts = Facts::judged_by(history, &applied);
    let key = history.keys().find(key).ok_or_else(|| {
        let names: Vec<_> = history
            .keys()
            .iter()
            .map(|key| history.keys().name(key))
            .collect();
        CheckError::Usage(suggest::unknown("key", key, &names))
    })?;
    let number = find(&facts, key, value)?;
    let message = &facts.key(key).messages[number as usize];
    let (findings, evidence) = checker_analysis::run(&facts, &applied, options);
    let names = about(history, &findings, key, message.value);
    let kinds = names
        .iter()
        .filter_map(|name| Kind::named(name.split('/').next()?));
    let missing = kinds
        .into_iter()
        .find(|kind| *kind == Kind::Unseen || kind.is(Tag::Loss));
    let operations = touching(history, key, message.value);
    let named: Vec<i64> = operations.iter().map(|operation| operation.index).collect();
    let detail = detail_of(history, key, message.value);
    Ok(Trace {
        story: story::trace(&facts, &evidence, missing, key, number),
        findings: names,
        picture: order::picture(history, Some(&facts), Subject::Message, &detail, &named),
        operations,
    })
}

/// Finds the number of the message with this value.
fn find(facts: &Facts, key: KeyId, value: &str) -> Result<u32, CheckError> {
    let values = facts.history.values();
    let of_key = &facts.key(key).messages;
    // Accept the value as printed or as JSON.
    let parsed = serde_json::from_str::<Json>(value).ok();
    let is_it = |message: &Message| {
        let json = values.json(message.value);
        in_words(&json) == value || parsed.as_ref() == Some(&json)
    };
    let found = of_key.iter().position(is_it);
    if let Some(number) = found {
        return Ok(number as u32);
    }
    let name = facts.history.keys().name(key);
    let elsewhere = facts
        .keys
        .iter()
        .find(|other| other.messages.iter().any(is_it));
    let mut message = format!("{name} has no message {value} ({} messages)", of_key.len());
    if let Some(other) = elsewhere {
        message += &format!("; {} has one", facts.history.keys().name(other.key));
    }
    Err(CheckError::Usage(message))
}

/// Findings that name the message.
fn about(history: &History, findings: &Findings, key: KeyId, value: Value) -> Vec<String> {
    let (name, json) = (history.keys().name(key), history.values().json(value));
    let names_it = |finding: &Finding| {
        let of_key = finding.key == Some(key);
        let details = finding.details();
        let values = ["values", "skipped"]
            .iter()
            .filter_map(|field| details.get(*field));
        let listed = values
            .filter_map(Json::as_array)
            .flatten()
            .any(|other| *other == json);
        let unseen = details
            .get("messages")
            .and_then(|messages| messages.get(name));
        let unseen = unseen
            .and_then(Json::as_array)
            .is_some_and(|all| all.contains(&json));
        of_key && (finding.value == Some(value) || listed) || unseen
    };
    // Numbered as by `explain`: forbidden findings first, then allowed ones.
    let mut names = Vec::new();
    for &kind in std::collections::BTreeSet::from_iter(Kind::ALL) {
        let forbidden = findings.forbidden().filter(|&(of, _)| of == kind);
        let allowed = findings.allowed().filter(|&(of, _)| of == kind);
        let listed = forbidden
            .chain(allowed)
            .flat_map(|(_, found)| &found.listed);
        let numbered = (1..).zip(listed).filter(|(_, finding)| names_it(finding));
        names.extend(numbered.map(|(at, _)| format!("{}/{at}", kind.name())));
    }
    names
}

fn touching(history: &History, key: KeyId, value: Value) -> Vec<Operation> {
    let touches = |&(_, op): &(OpId, &Op)| {
        history.runs(op).iter().any(|run| {
            matches!(run.kind, RunKind::Send | RunKind::Poll)
                && run.key == key
                && history
                    .records(run)
                    .iter()
                    .any(|record| record.value == value)
        })
    };
    let ops = history.iter().filter(touches).take(OPERATIONS);
    recorded(history, ops.map(|(id, _)| id).collect())
}

/// The story of the message, for a finding about one missing message.
pub(super) fn of_finding(
    facts: &Facts,
    findings: &Findings,
    evidence: &checker_analysis::Evidence,
    kind: Kind,
    finding: &Finding,
) -> Option<Story> {
    if !kind.is(Tag::Loss) || findings.total(kind) == 0 {
        return None;
    }
    let (key, value) = finding.key.zip(finding.value)?;
    let number = facts.key(key).find(value)?;
    Some(story::trace(facts, evidence, Some(kind), key, number))
}
