//! `zombie-commit`: a member's commit was accepted after its partition had moved to another member.
//!
//! The coordinator rejects commits from a stale generation, so that a stalled member cannot
//! overwrite its successor's offsets. A generation is proven stale by an accepted commit of the
//! same key, by another member in a higher generation, that completed before this commit was
//! invoked. (A higher generation alone proves nothing: with KIP-848 each member has its own epoch.)
//! A deleted group restarts its generations, so the zombie must have been seen in its generation
//! before that commit.
//!
//! A static member is replaced within its generation, by a member with the same `instance`, and is
//! fenced from then on (KIP-345). That member's accepted commit proves it, if it was invoked after
//! the zombie had been seen.

use checker_history::{Detail, Function, History, KeyId, Op, OpId, Outcome};
use rustc_hash::FxHashMap;
use serde_json::Value as Json;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search};
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::lookup::groups::offsets_of;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require, text};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, rule};
use crate::wording::fill;

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "zombie-commit",
    title: "Zombie commits",
    meaning: "A member's offset commit was accepted after its partition had been reassigned to \
              another member.",
    cause: "The coordinator does not check the generation.",
    sketch: "generation 4 commits 90, then generation 3 commits 70",
    rank: 190,
    describe: Describe::By(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a member cannot commit offsets for a partition that was reassigned",
        "Kafka protocol, OffsetCommit (ILLEGAL_GENERATION, UNKNOWN_MEMBER_ID)",
    ),
    guarantee: Some(Guarantee::TransactionsAndGroups),
    needs: &[Need::Commits, Need::Generations],
    counted: Counted::Each(
        "offset was committed by a replaced group member",
        "offsets were committed by replaced group members",
    ),
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// Finds commits of members that were replaced.
fn find(context: &Context, findings: &mut Findings) {
    let history = context.facts.history;
    if history.group_offsets.is_empty() {
        return;
    }
    let mut first_seen = FxHashMap::default();
    for (id, op) in history.iter() {
        if let Some(identity) = membership(history, op) {
            first_seen.entry(identity).or_insert(id);
        }
    }
    // By group and key, the first commit of each generation that is higher than all before it.
    let mut owners: FxHashMap<(&str, KeyId), Vec<Owner>> = FxHashMap::default();
    // By group, instance id and key, the first commit of each static member.
    let mut holders: FxHashMap<(&str, &str, KeyId), Vec<Owner>> = FxHashMap::default();
    for commit in &history.group_offsets {
        let op = history.op(commit.op);
        let accepted = op.function == Function::CommitOffsets && op.outcome == Outcome::Ok;
        let Some((member, generation)) = membership(history, op).filter(|_| accepted) else {
            continue;
        };
        let seen = first_seen[&(member, generation)];
        for &(key, offset) in &commit.offsets {
            let owners = owners.entry((&commit.group, key)).or_default();
            let mut later = owners
                .iter()
                .rev()
                .take_while(|owner| owner.generation > generation && seen < owner.op);
            let successor =
                later.find(|owner| owner.member != member && history.op(owner.op).precedes(op));
            let instance = history.detail(op).and_then(Detail::instance);
            let mut holders =
                instance.map(|id| holders.entry((&commit.group, id, key)).or_default());
            let has_replaced_it = |holder: &&Owner| {
                let commit_of_holder = history.op(holder.op);
                holder.member != member
                    && holder.generation >= generation
                    && history.op(seen).precedes(commit_of_holder)
                    && commit_of_holder.precedes(op)
            };
            let replacement = holders
                .as_ref()
                .and_then(|all| all.iter().find(has_replaced_it));
            if let Some(successor) = successor.or(replacement) {
                findings.add(Kind::ZombieCommit, key, || {
                    Details::new(history)
                        .key(key)
                        .group(commit.group.clone())
                        .offset(offset)
                        .json("member", member)
                        .json("generation", generation)
                        .json("granted", successor.generation)
                        .ops(&[seen, successor.op, commit.op])
                });
            }
            let owner = Owner {
                member,
                generation,
                op: commit.op,
            };
            if owners
                .last()
                .is_none_or(|last| last.generation < generation)
            {
                owners.push(owner);
            }
            if let Some(holders) = &mut holders
                && holders.iter().all(|holder| holder.member != member)
            {
                holders.push(owner);
            }
        }
    }
}

#[derive(Clone, Copy)]
struct Owner<'h> {
    member: &'h str,
    generation: i64,
    op: OpId,
}

/// An operation's member id and generation. A client outside any generation reports -1.
fn membership<'h>(history: &'h History, op: &Op) -> Option<(&'h str, i64)> {
    let detail = history.detail(op)?;
    detail
        .member
        .as_deref()
        .zip(detail.generation.filter(|&number| number >= 0))
}

/// Confirms that a commit was accepted after another member's commit in a higher generation.
fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let [seen, successor, zombie] = raw.ops(finding, "ops")[..] else {
        return Err("it names three operations");
    };
    let generation = |op| raw.history.detail(op)?.generation;
    let member = |op| raw.history.detail(op)?.member.as_deref();
    let (old, new) = (integer(finding, "generation"), integer(finding, "granted"));
    let named = Some(text(finding, "member"));
    require(
        [seen, zombie]
            .iter()
            .all(|op| member(op) == named && generation(op) == old),
        "it acted as that member",
    )?;
    let instance = |op| raw.history.detail(op)?.instance();
    let has_same_instance = instance(zombie).is_some() && instance(zombie) == instance(successor);
    let is_later = old < new || old == new && has_same_instance && seen.precedes(successor);
    require(
        member(successor) != named && generation(successor) == new && is_later,
        "another member had a higher generation, or had taken its instance id",
    )?;
    let accepted = |op: &Op| op.outcome == Outcome::Ok && !offsets_of(raw, op, finding).is_empty();
    require(
        accepted(successor) && accepted(zombie) && successor.precedes(zombie),
        "both committed the key, the successor first",
    )
}

fn describe(witness: &Json) -> String {
    let start = "member {member} of group {group} committed offset {offset} of {key} in generation \
                 {generation}, after another member had taken";
    let takeover = match witness["granted"] == witness["generation"] {
        true => "its instance id ({operations}).",
        false => "the partition over in generation {granted} ({operations}).",
    };
    fill(witness, &[start, takeover].join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::own;

    /// Counts the findings in a sequence of commits, each given as (member, generation, key).
    fn found(commits: &[(&str, i64, &str)]) -> u64 {
        let lines = commits.iter().flat_map(|(member, generation, key)| {
            ["invoke", "ok"].map(|kind| format!(
                r#"{{"process":1,"type":"{kind}","f":"commit-offsets","member":"{member}","generation":{generation},"value":{{"group":"g","offsets":{{"{key}":0}}}}}}"#
            ))
        });
        own(&lines.collect::<Vec<_>>().join("\n")).total(Kind::ZombieCommit)
    }

    #[test]
    fn only_a_member_replaced_for_that_key_is_a_zombie() {
        assert_eq!(found(&[("a", 1, "x"), ("b", 2, "x"), ("a", 1, "x")]), 1);
        assert_eq!(found(&[("a", 1, "x"), ("b", 2, "y"), ("a", 1, "x")]), 0);
        assert_eq!(found(&[("a", 1, "x"), ("b", 2, "x"), ("a", 3, "x")]), 0);
    }

    #[test]
    fn a_static_member_is_fenced_by_its_successor_within_their_generation() {
        let found = |commits: &[(&str, &str)]| {
            let lines = commits.iter().flat_map(|(member, instance)| {
                ["invoke", "ok"].map(|kind| format!(
                    r#"{{"process":1,"type":"{kind}","f":"commit-offsets","member":"{member}","instance":"{instance}","generation":1,"value":{{"group":"g","offsets":{{"x":0}}}}}}"#
                ))
            });
            own(&Vec::from_iter(lines).join("\n")).total(Kind::ZombieCommit)
        };
        assert_eq!(found(&[("a", "i"), ("b", "i"), ("a", "i")]), 1);
        assert_eq!(found(&[("a", "i"), ("b", "i"), ("b", "i")]), 0);
        assert_eq!(found(&[("a", "i"), ("b", "j"), ("a", "i")]), 0);
    }

    #[test]
    fn a_group_may_be_recreated_or_reset_externally() {
        assert_eq!(found(&[("b", 2, "x"), ("c", 1, "x"), ("c", 1, "x")]), 0);
        assert_eq!(found(&[("", -1, "x"), ("b", 2, "x"), ("", -1, "x")]), 0);
    }
}
