//! `committed-offset-regression`: a group's committed offset went back, though no client reset it.
//!
//! A `fetch-offsets` response, or the offset at which a subscribed consumer resumed, is lower than
//! an offset known to be committed before the request. No attempt to commit the lower offset was
//! in flight after the operation that proves the higher offset was invoked. (A client that seeks
//! back and commits is such an attempt.) An earlier one may be
//! [late](crate::excuses::late_commits).
//! Auto-commit must be ruled out too: either the run disables it (`auto-commit`), or no poll in
//! between ended at that offset or was indeterminate.

use checker_history::{Function, KeyId, Outcome};

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search};
use crate::evidence::group_offsets::{Entry, GroupOffsets, Source};
use crate::excuses::late_commits::LateCommits;
use crate::excuses::late_end_txn::blaming;
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::lookup::groups::{began_at, offsets_of};
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "committed-offset-regression",
    title: "Committed offset decreased",
    meaning: "A group's committed offset decreased, although no client reset it.",
    cause: "The commit was lost when the group coordinator moved.",
    sketch: "committed 9  ·  later 4",
    rank: 230,
    describe: Describe::As(
        "the committed offset of group {group} for {key} decreased from {from} to {to|none} \
         ({operations}).",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a committed offset stays until another one is committed",
        source::GROUPS,
    ),
    exceptions: &[
        rule(
            Allowed::ONLY_COPY,
            "the group's offsets may also have been on the lost disk",
            source::KIP_966,
        )
        .under(ProfileId::OneCopy),
        rule(
            Allowed::BEFORE_KIP_890,
            "a delayed abort of an earlier transaction may abort a later one, including its \
             offsets",
            source::KIP_890,
        )
        .under(ProfileId::Txn),
    ],
    guarantee: Some(Guarantee::TransactionsAndGroups),
    needs: &[Need::Commits],
    counted: Counted::Each(
        "time a group's committed offset decreased",
        "times a group's committed offset decreased",
    ),
    ..InLogs::found_by(Search::Groups(find), recheck)
};

/// The number of earlier proven offsets to compare with: a regression shows between neighbours.
const REACH: usize = 64;

/// Finds committed offsets that went back.
fn find(context: &Context, offsets: &GroupOffsets, findings: &mut Findings) {
    let facts = context.facts;
    for (group, key, entries) in offsets.iter() {
        let mut late = LateCommits::new(key, entries);
        for (at, observed) in entries.iter().enumerate() {
            if matches!(observed.source, Source::Attempt | Source::Failed) {
                continue;
            }
            let proofs = entries[..at].iter().rev().filter(|entry| entry.proven);
            let higher = proofs.take(REACH).find(|proof| {
                proof.offset > observed.offset
                    && proof.completed < observed.invoked
                    && !late.is_concurrent(proof, observed)
                    && !offsets.unknown_between(proof.invoked, observed.completed)
                    && !auto_committed(offsets, (group, key), (proof, observed))
            });
            let Some(higher) = higher else { continue };
            let has_none = observed.offset < 0 || observed.source != Source::Fetched;
            let expiry =
                (context.excuses).of_expired_offset((group, key), observed.invoked, observed.op);
            let ruling = expiry.filter(|_| has_none);
            let claim = match ruling.or_else(|| late.explain(higher, observed)) {
                Some(ruling) => late.claim(higher, observed).dismissed(Some(ruling)),
                None => blaming(facts, late.claim(higher, observed), &[higher.op]),
            };
            findings.add(Kind::CommittedOffsetRegression, claim, || {
                Details::new(facts.history)
                    .key(key)
                    .group(group.to_owned())
                    .from(higher.offset)
                    .to((observed.offset >= 0).then_some(observed.offset))
                    .ops(&[higher.op, observed.op])
            });
        }
    }
}

/// Whether a consumer may have auto-committed the lower offset, after it received older records
/// again or after an indeterminate poll.
fn auto_committed(
    offsets: &GroupOffsets,
    of: (&str, KeyId),
    (proof, observed): (&Entry, &Entry),
) -> bool {
    offsets.may_auto_commit(
        of,
        (proof.invoked, observed.completed),
        |next| match observed.source {
            Source::Fetched => next == observed.offset,
            Source::Attempt
            | Source::Failed
            | Source::Resumed
            | Source::Continued
            | Source::Rewound => next <= observed.offset,
        },
    )
}

/// Confirms that an offset was known to be committed, and that a later offset fetch returned a
/// lower one or a consumer resumed at a lower one.
fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let [earlier, later] = raw.pair(finding, "it names two operations")?;
    require(
        earlier.outcome == Outcome::Ok && earlier.completed.seq < later.completed.seq,
        "the first completed before the second was invoked",
    )?;
    let (from, to) = (integer(finding, "from"), integer(finding, "to"));
    require(
        from.is_some() && offsets_of(raw, earlier, finding).contains(&from),
        "the first has that offset",
    )?;
    let requested = later.function == Function::FetchOffsets && earlier.precedes(later);
    let offsets = offsets_of(raw, later, finding).into_iter();
    let mut offsets = offsets.map(|offset| offset.filter(|&offset| offset >= 0));
    let fetched = requested && later.outcome == Outcome::Ok && offsets.any(|offset| offset == to);
    let resumed = later.function.is_data() && began_at(raw, later, finding) == to;
    require(
        fetched || (resumed && to.is_some()),
        "that offset was returned, or a consumer resumed there",
    )?;
    require(to < from, "it is lower")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;
    use crate::testing::{names, own};

    fn op(kind: &str, f: &str, offset: &str) -> String {
        format!(
            r#"{{"process":1,"type":"{kind}","f":"{f}","value":{{"group":"g","offsets":{{"x":{offset}}}}}}}"#
        )
    }

    fn script(steps: &[(&str, &str, &str)]) -> Findings<'static> {
        let steps = steps.iter().map(|(kind, f, offset)| {
            format!("{}\n{}\n", op("invoke", f, offset), op(kind, f, offset))
        });
        let polled = r#"{"process":1,"type":"ok","f":"poll","group":"g","value":[["poll",{"x":[[0,1],[1,2],[2,3]]}]]}"#;
        own(&format!(
            "0 ok send x=1@0 x=2@1 x=3@2\n{polled}\n{}",
            steps.collect::<String>()
        ))
    }

    #[test]
    fn the_fetched_offset_is_older_than_the_commit() {
        let findings = script(&[
            ("ok", "commit-offsets", "1"),
            ("ok", "commit-offsets", "3"),
            ("ok", "fetch-offsets", "1"),
        ]);
        let found = findings
            .get(Kind::CommittedOffsetRegression)
            .expect("found");
        assert_eq!(found.listed[0].details()["from"], json!(3));
        assert_eq!(found.listed[0].details()["to"], json!(1));
        let findings = script(&[
            ("ok", "fetch-offsets", "2"),
            ("ok", "fetch-offsets", "null"),
        ]);
        assert_eq!(findings.total(Kind::CommittedOffsetRegression), 1);
    }

    #[test]
    fn the_unanswered_request_of_a_successful_commit_may_arrive_later() {
        for (unanswered, fetched, regressions) in [(true, "1", 0), (true, "2", 1), (false, "1", 1)]
        {
            let mut completion: Json = op("ok", "commit-offsets", "1").parse().expect("JSON");
            completion["unanswered"] = json!(Vec::from_iter(unanswered.then_some("OffsetCommit")));
            let mut lines = vec![op("invoke", "commit-offsets", "1"), completion.to_string()];
            for (f, offset) in [("commit-offsets", "3"), ("fetch-offsets", fetched)] {
                lines.extend(["invoke", "ok"].map(|kind| op(kind, f, offset)));
            }
            let findings = own(&format!(
                "0 ok send x=1@0 x=2@1 x=3@2\n{}",
                lines.join("\n")
            ));
            assert_eq!(findings.total(Kind::CommittedOffsetRegression), regressions);
        }
    }

    #[test]
    fn a_failed_commit_explains_nothing() {
        let findings = script(&[
            ("ok", "commit-offsets", "3"),
            ("fail", "commit-offsets", "1"),
            ("ok", "fetch-offsets", "1"),
        ]);
        assert_eq!(findings.total(Kind::CommittedOffsetRegression), 1);
    }

    #[test]
    fn an_indeterminate_poll_may_have_been_auto_committed() {
        let poll = |kind: &str| {
            format!(r#"{{"process":2,"type":"{kind}","f":"poll","group":"g","value":[["poll"]]}}"#)
        };
        let polled = [poll("invoke"), poll("info")].join("\n");
        let responses = ["3", "1"].map(|offset| {
            ["invoke", "ok"]
                .map(|kind| op(kind, "fetch-offsets", offset) + "\n")
                .concat()
        });
        let found = |steps: [&str; 4]| {
            let findings = own(&steps.join("\n"));
            findings.total(Kind::CommittedOffsetRegression)
        };
        let by_hand =
            r#"{"process":"sampler","type":"ok","f":"config","value":{"auto-commit":false}}"#;
        let [high, low] = &responses;
        assert_eq!(found(["", high, &polled, low]), 0);
        assert_eq!(found(["", &polled, high, low]), 1, "it was before");
        assert_eq!(
            found([by_hand, high, &polled, low]),
            1,
            "it commits by hand"
        );
    }

    #[test]
    fn a_client_committed_the_lower_offset() {
        for kind in ["ok", "info"] {
            let findings = script(&[
                ("ok", "commit-offsets", "3"),
                (kind, "commit-offsets", "1"),
                ("ok", "fetch-offsets", "1"),
            ]);
            assert!(names(&findings).is_empty(), "{:?}", names(&findings));
        }
    }

    #[test]
    fn a_commit_in_transit_is_fenced_with_its_generation() {
        for (protocol, member, generation, regressions) in [
            ("classic", "a", 1, 0),
            ("classic", "a", 2, 1),
            ("consumer", "a", 2, 0),
            ("consumer", "b", 2, 1),
        ] {
            for outcome in ["ok", "info"] {
                let config = json!({"group-protocol": protocol, "auto-commit": false});
                let config =
                    json!({"process": "sampler", "type": "ok", "f": "config", "value": config});
                let mut lines = format!("{config}\n0 ok send x=1@0 x=2@1 x=3@2\n");
                for (process, f, offset, member, generation, outcome) in [
                    (1, "commit-offsets", 1, "a", 1, outcome),
                    (2, "commit-offsets", 3, member, generation, "ok"),
                    (2, "fetch-offsets", 1, member, generation, "ok"),
                ] {
                    for kind in ["invoke", outcome] {
                        let event = json!({
                            "process": process, "type": kind, "f": f,
                            "value": {"group": "g", "offsets": {"x": offset}},
                            "member": member, "generation": generation,
                            "unanswered": ["OffsetCommit"],
                        });
                        lines += &format!("{event}\n");
                    }
                }
                let found = crate::testing::own(&lines).total(Kind::CommittedOffsetRegression);
                assert_eq!(found, regressions, "{lines}");
            }
        }
    }
}
