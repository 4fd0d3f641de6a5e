//! The part of a verdict's sentence that concerns a client library under test.

use std::collections::BTreeMap;

use checker_analysis::facts::{Facts, acknowledged};
use checker_base::text::{clip, plural, visible};
use checker_history::client_library::{LIBRARY_FATAL_ERROR, LIBRARY_NAME, LibraryProcesses};
use checker_history::{History, RunKind};

use crate::phrase::grouped;
use crate::{Blame, Conclusion, Incident};

/// Adds what the library did, or who is to blame.
pub(super) fn amend(
    sentence: String,
    verdict: Conclusion,
    facts: &Facts,
    incidents: &[Incident],
) -> String {
    let Some(processes) = LibraryProcesses::of(facts.history) else {
        return sentence;
    };
    let library = match facts.history.observed(LIBRARY_NAME).next() {
        Some(name) => format!("client library ({})", clip(name.message(), 60)),
        None => "client library".to_owned(),
    };
    if verdict == Conclusion::Valid {
        return format!("{sentence} The {library} {}.", work(facts, &processes));
    }
    let blames = |blame| {
        incidents
            .iter()
            .any(|incident| incident.blame == Some(blame))
    };
    let addition = match (blames(Blame::Broker), blames(Blame::Library)) {
        (true, true) => format!(
            "The broker is to blame for what the harness's own clients saw, and the {library} \
             probably for the rest."
        ),
        (true, false) => "The broker is to blame: it failed the harness's own clients.".to_owned(),
        (false, true) => format!(
            "The {library} is probably to blame: the harness's own clients worked beside it, and \
             saw no such failure."
        ),
        (false, false) if blames(Blame::Open) => format!(
            "The blame is open between the {library} and the broker. A run with another broker or \
             another client tells which."
        ),
        (false, false) => return sentence,
    };
    format!("{sentence} {addition}")
}

/// How many of the library's clients ended with a fatal error, by its code.
pub(super) fn fatal_errors(history: &History) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for error in history.observed(LIBRARY_FATAL_ERROR) {
        let code = error.value["code"].as_str().unwrap_or("no code");
        *counts.entry(visible(&clip(code, 60))).or_default() += 1;
    }
    counts
}

/// A library that ends its client breaks no promise about records, but would end an application.
pub(super) fn sentence_of_fatal_errors(history: &History) -> Option<String> {
    let counts = fatal_errors(history);
    let all = plural(counts.values().sum(), "fatal error", "fatal errors");
    let each = counts
        .iter()
        .map(|(code, count)| format!("{code}: {count}"));
    let each = Vec::from_iter(each).join(", ");
    (!counts.is_empty()).then(|| format!("The client library reported {all} ({each})."))
}

fn work(facts: &Facts, processes: &LibraryProcesses) -> String {
    let mut sent = 0;
    let mut polled = 0;
    for (_, op) in facts.data_ops().filter(|(_, op)| processes.executed(op)) {
        for run in facts.history.runs(op) {
            for (record, _) in facts.messages_of(run) {
                sent += u64::from(run.kind == RunKind::Send && acknowledged(op, record));
                polled += u64::from(run.kind == RunKind::Poll);
            }
        }
    }
    let amount = |count| match count {
        0 => "none".to_owned(),
        _ => grouped(count),
    };
    format!(
        "sent {} of the messages, and polled {}",
        amount(sent),
        amount(polled)
    )
}

#[cfg(test)]
mod tests {
    use checker_base::Options;
    use checker_history::script::script;
    use serde_json::{Value as Json, json};

    use super::*;
    use crate::{Verdict, check};

    fn observed(value: Json) -> String {
        json!({"process": "sampler", "type": "ok", "f": "observation", "value": value}).to_string()
    }

    /// Process 7 is the library.
    fn judged(operations: &str) -> Verdict {
        let library = observed(json!({"kind": "library-process", "process": 7}));
        check(
            &script(&format!("{library}\n{operations}")),
            &Options::default(),
        )
        .unwrap()
    }

    fn blame(operations: &str) -> Option<Blame> {
        judged(operations).incidents[0].blame
    }

    #[test]
    fn a_duplicate_is_the_fault_of_the_library_only_on_trusted_brokers() {
        let duplicate = |is_trusted: bool| {
            let value = json!({"idempotence": true, "trusted-brokers": is_trusted});
            let config = json!({"process": "sampler", "type": "ok", "f": "config", "value": value});
            format!("{config}\n7 ok send x=1@1\n1 ok poll x:1@0,1@1")
        };
        assert_eq!(blame(&duplicate(true)), Some(Blame::Library));
        assert_eq!(blame(&duplicate(false)), Some(Blame::Open));
    }

    #[test]
    fn a_valid_run_says_what_the_library_did() {
        let verdict = judged("7 ok send x=1@0\n0 ok send x=2@1\n1 ok poll x:1@0,2@1");
        assert!(
            verdict
                .sentence
                .ends_with("sent 1 of the messages, and polled none.")
        );
    }

    #[test]
    fn fatal_errors_are_counted_by_code_and_fail_no_run() {
        let codes = [
            json!("Fenced"),
            json!("OutOfOrder"),
            json!("Fenced"),
            json!(null),
        ];
        let error = |code| observed(json!({"kind": "library-fatal-error", "code": code}));
        let errors = codes.map(error).join("\n");
        let verdict = judged(&format!("7 ok send x=1@0\n1 ok poll x:1@0\n{errors}"));
        assert_eq!(verdict.verdict, Conclusion::Valid);
        assert_eq!(verdict.library_fatal_errors["Fenced"], 2);
        let counts = "reported 4 fatal errors (Fenced: 2, OutOfOrder: 1, no code: 1).";
        assert!(verdict.sentence.ends_with(counts), "{}", verdict.sentence);
    }

    #[test]
    fn a_skip_is_the_fault_of_the_library_only_if_its_consumer_skipped() {
        let skip = |by| {
            format!("7 ok send x=1@0 x=2@1 x=3@2\n1 ok poll x:1@0,2@1,3@2\n{by} ok poll x:1@0,3@2")
        };
        assert_eq!(blame(&skip(7)), Some(Blame::Library));
        assert_eq!(blame(&skip(2)), Some(Blame::Broker));
    }

    #[test]
    fn an_offset_that_only_the_library_contradicts_is_not_the_brokers_fault() {
        let read = |by| format!("0 ok send x=1@0 x=2@1\n1 ok poll x:1@0,2@1\n{by} ok poll x:1@1");
        assert_eq!(blame(&read(7)), Some(Blame::Open));
        assert_eq!(blame(&read(2)), Some(Blame::Broker));
    }

    #[test]
    fn a_record_of_the_library_that_was_read_and_then_replaced_is_the_brokers_fault() {
        let operations = "7 ok send x=1@0\n1 ok poll x:1@0\n7 ok send x=2@0\n2 ok poll x:2@0";
        assert_eq!(blame(operations), Some(Blame::Broker));
    }

    #[test]
    fn a_stall_is_the_fault_of_the_library_only_if_the_cluster_worked() {
        let stall = |worked| {
            let value = json!({"kind": "client-stalled", "message": "x", "cluster-worked": worked});
            format!("7 ok send x=1@0\n1 ok poll x:1@0\n{}", observed(value))
        };
        assert_eq!(judged(&stall(true)).verdict, Conclusion::Stalled);
        assert_eq!(blame(&stall(true)), Some(Blame::Library));
        assert_eq!(blame(&stall(false)), Some(Blame::Open));
    }
}
