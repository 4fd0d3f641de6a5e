//! `double-ownership`: in one generation of a group, a key has two owners.
//!
//! An assignment gives each partition to one member (KIP-62, KIP-848). A member owned a key in a
//! generation if it received records or committed offsets of the key in that generation, or if it
//! lists the key in an `assign` that carries group, member and generation.
//!
//! A static member that restarts gets a new member id, and keeps its generation and its assignment
//! (KIP-345). So the members with one `instance` are one owner.

use checker_history::{Function, KeyId, Op, OpId, Outcome, ProcessId, RunKind};
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::Value as Json;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search};
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::lookup::groups::offsets_of;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require, text};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "double-ownership",
    title: "Two owners in one generation",
    meaning: "Two members of a group owned one partition in the same generation.",
    cause: "The coordinator assigned a partition twice.",
    sketch: "generation 3: member 1 and member 2",
    rank: 180,
    describe: Describe::As(
        "in generation {generation} of group {group}, {key} was assigned to members {members} \
         ({operations}).",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a partition has one owner in each generation",
        source::OWNERS,
    ),
    guarantee: Some(Guarantee::TransactionsAndGroups),
    needs: &[Need::Commits, Need::Generations],
    counted: Counted::Each(
        "time two group members owned one partition",
        "times two group members owned one partition",
    ),
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// By group, generation and key: each owner, with the first operation that shows its ownership.
type Owners<'h> = FxHashMap<(&'h str, i64, KeyId), Vec<Owner<'h>>>;

struct Owner<'h> {
    member: &'h str,
    instance: Option<&'h str>,
    op: OpId,
}

/// Finds keys with two owners.
fn find(context: &Context, findings: &mut Findings) {
    let facts = context.facts;
    let history = facts.history;
    let mut owners: Owners = FxHashMap::default();
    let mut commits = history.group_offsets.iter().peekable();
    let mut had: FxHashSet<(ProcessId, KeyId)> = FxHashSet::default();
    for (id, op) in history.iter() {
        while commits.next_if(|commit| commit.op < id).is_some() {}
        let Some(detail) = history.detail(op) else {
            continue;
        };
        // Records may come from before or after a rebalance, so their generation is unknown. The
        // exception is the consumer's first rebalance, which can only have assigned the key.
        let mut unclear: Vec<KeyId> = Vec::new();
        for (at, &key) in detail.rebalanced.iter().enumerate() {
            let again = detail.rebalanced[at + 1..].contains(&key);
            if !had.insert((op.process, key)) || again || !detail.assigned.contains(&key) {
                unclear.push(key);
            }
        }
        let commit = commits.peek().filter(|commit| commit.op == id);
        let group = detail.group.as_ref().or(commit.map(|commit| &commit.group));
        let (Some(group), Some(member), Some(generation)) =
            (group, &detail.member, detail.generation)
        else {
            continue;
        };
        // A client outside any generation reports -1.
        if generation < 0 {
            continue;
        }
        let mut own = |key: KeyId| {
            let of_key = owners.entry((group, generation, key)).or_default();
            let instance = detail.instance();
            let is_same = |known: &Owner| {
                known.member == member || instance.is_some() && known.instance == instance
            };
            if !of_key.iter().any(is_same) {
                of_key.push(Owner {
                    member,
                    instance,
                    op: id,
                });
            }
        };
        for run in history
            .runs(op)
            .iter()
            .filter(|run| shows_ownership(op, run.kind, run.len))
            .filter(|run| !unclear.contains(&run.key))
        {
            own(run.key);
        }
        if op.function == Function::CommitOffsets && op.outcome == Outcome::Ok {
            commit
                .iter()
                .flat_map(|commit| &commit.offsets)
                .for_each(|&(key, _)| own(key));
        }
    }
    let mut doubly: Vec<_> = owners
        .into_iter()
        .filter(|(_, owners)| owners.len() > 1)
        .collect();
    doubly.sort_by_key(|(_, owners)| owners[1].op);
    for ((group, generation, key), owners) in doubly {
        findings.add(Kind::DoubleOwnership, key, || {
            let members: Vec<_> = owners.iter().map(|owner| owner.member).collect();
            let ops: Vec<_> = owners.iter().map(|owner| owner.op).collect();
            Details::new(history)
                .key(key)
                .group(group.to_owned())
                .json("generation", generation)
                .json("members", members)
                .ops(&ops)
        });
    }
}

fn shows_ownership(op: &Op, kind: RunKind, len: u32) -> bool {
    match kind {
        RunKind::Poll => len > 0,
        RunKind::Assign => op.function == Function::Assign && op.outcome == Outcome::Ok,
        RunKind::Send | RunKind::Append | RunKind::Read | RunKind::ReadUnknown => false,
    }
}

/// Confirms that two members received or committed the same key in one generation.
fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let members = finding.details.get("members").and_then(Json::as_array);
    let members = members.ok_or("it has members")?;
    let generation = integer(finding, "generation");
    let ops = raw.ops(finding, "ops");
    require(
        members.len() > 1 && ops.len() == members.len(),
        "it names an operation for each of several members",
    )?;
    let distinct = (1..members.len()).all(|at| !members[..at].contains(&members[at]));
    require(distinct, "they are different members")?;
    let owns = members.iter().zip(ops).all(|(member, op)| {
        let offsets = offsets_of(raw, op, finding);
        let is_member = raw.history.detail(op).is_some_and(|detail| {
            let group = detail.group.as_deref();
            detail.member.as_deref() == member.as_str()
                && detail.generation == generation
                && group.map_or(!offsets.is_empty(), |group| group == text(finding, "group"))
        });
        let concerned = [RunKind::Poll, RunKind::Assign]
            .iter()
            .any(|&kind| raw.touches(op, kind, finding.key));
        is_member && (concerned || !offsets.is_empty())
    });
    require(
        owns,
        "each acted for the key as a member of that generation",
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    fn poll(member: &str, generation: i64, value: i64) -> String {
        format!(
            r#"{{"process":{value},"type":"ok","f":"poll","group":"g","member":"{member}","generation":{generation},"value":[["poll",{{"x":[[{value},{value}]]}}]]}}"#
        )
    }

    const SENDS: &str = "9 ok send x=0@0 x=1@1 x=2@2";

    #[test]
    fn two_members_read_one_key_in_one_generation() {
        let findings = own(&format!(
            "{SENDS}\n{}\n{}\n{}",
            poll("a", 1, 0),
            poll("b", 1, 1),
            poll("b", 1, 2)
        ));
        let found = &findings.get(Kind::DoubleOwnership).expect("found").listed;
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].details()["members"], json!(["a", "b"]));
        assert_eq!(found[0].details()["generation"], json!(1));
    }

    #[test]
    fn a_static_member_is_one_owner_under_all_its_member_ids() {
        let owners_of = |instances: [&str; 2]| {
            let polls = [poll("a", 1, 0), poll("b", 1, 1)]
                .into_iter()
                .zip(instances);
            let polls = polls.map(|(poll, instance)| {
                poll.replace(r#""group""#, &format!(r#""instance":"{instance}","group""#))
            });
            let polls = Vec::from_iter(polls).join("\n");
            own(&format!("{SENDS}\n{polls}")).total(Kind::DoubleOwnership)
        };
        assert_eq!(owners_of(["i", "i"]), 0);
        assert_eq!(owners_of(["i", "j"]), 1);
    }

    #[test]
    fn the_next_generation_may_have_another_owner() {
        let findings = own(&format!(
            "{SENDS}\n{}\n{}\n{}",
            poll("a", 1, 0),
            poll("b", 2, 1),
            poll("a", 3, 2)
        ));
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
    }
}
