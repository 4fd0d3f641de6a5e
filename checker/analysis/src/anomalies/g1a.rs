//! `G1a`, aborted read (Adya, 2000): a poll returned a message whose send definitely failed.
//!
//! A failed send did not happen. In the checker's own dialect, a value that was sent twice proves
//! nothing, because the other send may have succeeded (`non-unique-write`). There is one finding
//! per message, for its first ok read. Without one, this dialect takes a read in an operation that
//! failed or is indeterminate, because its consumer has received the message all the same.
//!
//! For list-append: an ok transaction read an element that a failed one appended.

use checker_history::{History, Op, OpId, Outcome, RunKind};
use rustc_hash::FxHashSet;
use serde_json::{Map, Value as Json};

use crate::definition::{
    Anomaly, Context, Counted, Describe, InLists, InLogs, ListContext, ListSearch, Picture, Search,
    Tag,
};
use crate::excuses::late_end_txn::blaming;
use crate::facts::{Dialect, Message, NONE};
use crate::findings::{Claim, Details, Findings};
use crate::kind::Kind;
use crate::list_append::detail::{detail, element};
use crate::list_facts::Lists;
use crate::lookup::lists::named_read;
use crate::lookup::logs::among;
use crate::lookup::{Confirmed, Listed, Lookup, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};
use crate::wording::{fill, has};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "G1a",
    title: "Aborted reads",
    meaning: "A value was read although its write had definitely failed.",
    cause: "An aborted or rejected write stayed visible.",
    sketch: "send A fails  ·  read A",
    rank: 90,
    describe: Describe::By(describe),
    hint: Some(hint),
    lists: Some(InLists {
        under_every_model: None,
        search: ListSearch::Alone(find_in_lists),
        recheck: recheck_in_lists,
    }),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::READ_UNCOMMITTED,
        "a write that definitely failed is never read",
        "Adya 1999, G1a",
    ),
    exceptions: &[
        rule(
            Allowed::BEFORE_KIP_890,
            "a delayed commit of an earlier transaction may commit a later one that is then \
             aborted",
            source::KIP_890,
        )
        .under(ProfileId::Txn),
        rule(Allowed::Never, "no aborted reads", source::JEPSEN_KAFKA).under(ProfileId::Jepsen),
    ],
    guarantee: Some(Guarantee::Integrity),
    tags: &[Tag::Jepsen, Tag::Grave],
    needs: &[Need::Deliveries, Need::FailedSends],
    counted: Counted::Each(
        "message of an aborted or failed write was polled",
        "messages of aborted or failed writes were polled",
    ),
    picture: Picture::WrongMessage,
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// Finds aborted reads.
fn find(context: &Context, findings: &mut Findings) {
    let facts = context.facts;
    let aborted = |message: &Message| {
        message.failed() && (message.sends == 1 || facts.dialect == Dialect::Jepsen)
    };
    let mut messages = facts.keys.iter().flat_map(|key| &key.messages);
    if !messages.any(|message| aborted(message) && message.read()) {
        return;
    }
    let mut reported = FxHashSet::default();
    let is_reader = |op: &Op| op.outcome == Outcome::Ok || facts.dialect == Dialect::Own;
    for (id, op) in facts.data_ops().filter(|(_, op)| is_reader(op)) {
        for run in facts.history.runs_of(op, RunKind::Poll) {
            for (_, number) in facts.messages_of(run).filter(|&(_, number)| number != NONE) {
                let message = &facts.key(run.key).messages[number as usize];
                // A later read that ended ok is the better witness, and a transaction that reads
                // its own message is a `precommitted-read`.
                let is_witness =
                    op.outcome == Outcome::Ok || !message.read_ok() && message.writer() != Some(id);
                // jepsen.tests.kafka reports every read of the message.
                if aborted(message)
                    && is_witness
                    && (facts.dialect == Dialect::Jepsen || reported.insert((run.key, number)))
                {
                    let claim = blaming(facts, Claim::from(run.key), message.writer().as_slice());
                    findings.add(Kind::G1a, claim, || {
                        let mut details = Details::new(facts.history);
                        if claim.transactional && facts.dialect == Dialect::Own {
                            details = details.aborted(true);
                        }
                        details
                            .key(run.key)
                            .value(message.value)
                            .writer(message.writer())
                            .reader(Some(id))
                    });
                }
            }
        }
    }
}

/// Finds reads of elements that a failed transaction appended.
fn find_in_lists(context: &ListContext, findings: &mut Findings) {
    let lists = context.lists;
    let first_failed = context.first_failed;
    // Every read is then a prefix of the version order, which contains no aborted element.
    if !context.contradicted.contains(&true) && first_failed.iter().all(|&at| at == NONE) {
        return;
    }
    let aborted = aborted(lists);
    for (id, op) in lists.committed() {
        for run in lists.history.runs_of(op, RunKind::Read) {
            let aborted = &aborted[run.key.at()];
            // A prefix of the version order that ends before any aborted element needs no scan.
            let clean =
                aborted.is_empty() || run.len <= first_failed[run.key.at()] && lists.is_prefix(run);
            for &number in lists.numbers(run).iter().filter(|_| !clean) {
                if aborted[number as usize] != NONE {
                    findings.add(Kind::G1a, run.key, || {
                        detail(lists, id, run)
                            .writer(Some(OpId(aborted[number as usize])))
                            .json("element", element(lists, run.key, number))
                    });
                }
            }
        }
    }
}

/// By key and element: the failed transaction that appended it, or [`NONE`]. Empty for a key
/// without failed appends.
fn aborted(lists: &Lists) -> Vec<Vec<u32>> {
    let mut aborted: Vec<Vec<u32>> = vec![Vec::new(); lists.keys.len()];
    for (id, op) in lists.txns().filter(|(_, op)| op.outcome == Outcome::Fail) {
        for run in lists.history.runs_of(op, RunKind::Append) {
            let of_key = &mut aborted[run.key.at()];
            of_key.resize(lists.key(run.key).elements.len(), NONE);
            of_key[lists.appended(run) as usize] = id.0;
        }
    }
    aborted
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let seen = raw.message(finding)?;
    let failed = seen
        .sends
        .iter()
        .any(|&(id, _)| raw.history.op(id).outcome == Outcome::Fail);
    require(failed, "a send of it failed")?;
    let reader = raw.op(finding, "reader");
    require(among(raw, reader, &seen.polls), "the reader polled it")
}

fn recheck_in_lists(raw: &Lookup, finding: &Listed) -> Confirmed {
    let read = named_read(raw, finding)?;
    let writer = raw.op(finding, "writer").ok_or("somebody appended it")?;
    require(
        writer.outcome == Outcome::Fail && read.element_is_of(raw, writer),
        "it was aborted",
    )?;
    require(
        read.shows_element() && read.op.outcome == Outcome::Ok,
        "and read",
    )
}

fn describe(witness: &Json) -> String {
    let sentence = if has(witness, "element") {
        "Operation {op} read {element}, which operation {writer} appended before it aborted: \
         {micro-op}."
    } else if has(witness, "aborted") {
        "Operation {reader} read {message}, of the aborted transaction {writer}."
    } else {
        "Operation {reader} read {message}, although its write (operation {writer}) had \
         definitely failed."
    };
    fill(witness, sentence)
}

/// Substrings (letters only) of indefinite errors, after which a message may or may not be stored:
/// no response arrived, or brokers also return the error for records they have stored.
const INDEFINITE_ERRORS: [&str; 12] = [
    "timedout",
    "timeout",
    "afterappend",
    "networkexception",
    "disconnect",
    "transport",
    "connectionreset",
    "brokenpipe",
    "unknownserver",
    "notleader",
    "storageerror",
    "destroybroker",
];

/// Points out a send recorded as `fail` although its error is indefinite.
fn hint(history: &History, details: &[&Map<String, Json>]) -> Option<String> {
    let writers = details.iter().filter_map(|one| one.get("writer")?.as_i64());
    let writers: FxHashSet<i64> = writers.collect();
    let failed = history.ops().iter();
    let mut failed = failed.filter(|op| op.outcome == Outcome::Fail && writers.contains(&op.index));
    failed.find_map(|op| {
        let error = history.error(op)?;
        let text = error.get("code").unwrap_or(error).to_string();
        let letters = text.chars().filter(char::is_ascii_alphabetic);
        let letters = letters.collect::<String>().to_lowercase();
        let open = INDEFINITE_ERRORS.iter().any(|part| letters.contains(part));
        open.then(|| {
            let error: String = text.trim_matches('"').chars().take(80).collect();
            format!(
                "`G1a`: operation {} is recorded as failed, but {error} means that its outcome is \
                 indeterminate. Unless the client knew more, record `info`, not `fail`.",
                op.index
            )
        })
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn a_failed_send_was_read() {
        let findings = own("
            0 fail send x=1
            1 ok poll x:1@0
        ");
        let found = &findings.get(Kind::G1a).expect("found").listed[0].details();
        assert_eq!((&found["writer"], &found["reader"]), (&json!(1), &json!(3)));
    }

    #[test]
    fn reading_what_may_have_happened_is_fine() {
        let findings = own("
            0 info send x=1
            1 ok poll x:1@0
            2 fail send x=2
        ");
        assert!(names(&findings).is_empty());
    }
}
