//! Witnesses of groups: owners of partitions, and committed offsets.

use checker_history::{Function, Op, Outcome, RunKind};
use serde_json::Value as Json;

use super::{Claim, Finding, Raw, claim, integer, text};

/// Two members were given a key, or committed offsets of it, in one generation.
pub fn double_ownership(raw: &Raw, finding: &Finding) -> Claim {
    let members = finding.details.get("members").and_then(Json::as_array);
    let members = members.ok_or("it has members")?;
    let generation = integer(finding, "generation");
    let ops = raw.ops(finding, "ops");
    claim(
        members.len() > 1 && ops.len() == members.len(),
        "it names an operation for each of several members",
    )?;
    let distinct = (1..members.len()).all(|at| !members[..at].contains(&members[at]));
    claim(distinct, "they are different members")?;
    let owns = members.iter().zip(ops).all(|(member, op)| {
        let told = offsets_told(raw, op, finding);
        let said = raw.history.detail(op).is_some_and(|detail| {
            let group = detail.group.as_deref();
            detail.member.as_deref() == member.as_str()
                && detail.generation == generation
                && group.map_or(!told.is_empty(), |group| group == text(finding, "group"))
        });
        let concerned = [RunKind::Poll, RunKind::Assign]
            .iter()
            .any(|&kind| raw.touches(op, kind, finding.key));
        said && (concerned || !told.is_empty())
    });
    claim(
        owns,
        "each acted for the key as a member of that generation",
    )
}

/// The offsets that an operation committed for the key and group, or was told; a `None` for an
/// answer that there is none.
fn offsets_told(raw: &Raw, op: &Op, finding: &Finding) -> Vec<Option<i64>> {
    let group = text(finding, "group");
    let mut all = Vec::new();
    let answers = raw.history.group_offsets.iter();
    for answer in answers.filter(|told| told.group == group) {
        if raw.history.op(answer.op).index != op.index {
            continue;
        }
        let of_key = answer.offsets.iter();
        let of_key = of_key.filter(|(key, _)| Some(*key) == finding.key);
        all.extend(of_key.map(|&(_, offset)| offset));
        all.extend(answer.offsets.is_empty().then_some(None));
    }
    let sent = raw.history.detail(op).map(|detail| &detail.sent_offsets);
    let sent = sent.into_iter().flatten().filter(|(of, _)| of == group);
    let sent = sent.flat_map(|(_, offsets)| offsets);
    let of_key = sent.filter(|(key, _)| Some(*key) == finding.key);
    all.extend(of_key.map(|&(_, offset)| Some(offset)));
    all
}

/// Where a consumer's poll of the key began.
fn began_at(raw: &Raw, op: &Op, finding: &Finding) -> Option<i64> {
    let runs = raw.history.runs(op).iter();
    let polled = runs.filter(|run| run.kind == RunKind::Poll && Some(run.key) == finding.key);
    let mut records = polled.flat_map(|run| raw.history.records(run));
    records.next()?.offset()
}

/// A committed offset was known, and a lower one was answered to who asked after that, or a
/// consumer went on at a lower one.
pub fn regression(raw: &Raw, finding: &Finding) -> Claim {
    let [earlier, later] = raw.ops(finding, "ops")[..] else {
        return Err("it names two operations");
    };
    claim(
        earlier.outcome == Outcome::Ok && earlier.completed.seq < later.completed.seq,
        "the first was over before the second was asked",
    )?;
    let (from, to) = (integer(finding, "from"), integer(finding, "to"));
    claim(
        from.is_some() && offsets_told(raw, earlier, finding).contains(&from),
        "the first has that offset",
    )?;
    let asked = later.function == Function::FetchOffsets && earlier.precedes(later);
    let told = offsets_told(raw, later, finding).into_iter();
    let mut told = told.map(|told| told.filter(|&offset| offset >= 0));
    let answered = asked && later.outcome == Outcome::Ok && told.any(|told| told == to);
    let went_on = later.function.is_data() && began_at(raw, later, finding) == to;
    claim(
        answered || (went_on && to.is_some()),
        "it was answered, or somebody went on there",
    )?;
    claim(to < from, "it is lower")
}

/// The committed offset is above everything that the group was given before.
pub fn overrun(raw: &Raw, finding: &Finding) -> Claim {
    let op = raw.op(finding, "op").ok_or("somebody committed it")?;
    let offset = integer(finding, "offset");
    let told = offsets_told(raw, op, finding).contains(&offset)
        || (op.function.is_data() && began_at(raw, op, finding) == offset);
    claim(
        told && offset.is_some(),
        "that is what was committed, or where somebody went on",
    )?;
    let (delivered, passed) = (integer(finding, "delivered"), integer(finding, "passed-by"));
    claim(delivered < offset, "it is above what was given")?;
    claim(
        passed.is_none_or(|passed| delivered < Some(passed) && Some(passed) < offset),
        "what was passed by lies in between",
    )
}

/// A commit was accepted after another member's of a higher generation.
pub fn zombie_commit(raw: &Raw, finding: &Finding) -> Claim {
    let [seen, successor, zombie] = raw.ops(finding, "ops")[..] else {
        return Err("it names three operations");
    };
    let generation = |op| raw.history.detail(op)?.generation;
    let member = |op| raw.history.detail(op)?.member.as_deref();
    let (old, new) = (integer(finding, "generation"), integer(finding, "granted"));
    let named = Some(text(finding, "member"));
    claim(
        [seen, zombie]
            .iter()
            .all(|op| member(op) == named && generation(op) == old),
        "it acted as that member",
    )?;
    claim(
        member(successor) != named && generation(successor) == new && old < new,
        "another member had a higher generation",
    )?;
    let accepted =
        |op: &Op| op.outcome == Outcome::Ok && !offsets_told(raw, op, finding).is_empty();
    claim(
        accepted(successor) && accepted(zombie) && successor.precedes(zombie),
        "both committed the key, the successor first",
    )
}
