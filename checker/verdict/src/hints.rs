//! What a finding may come from other than the broker, and how such a history is mended.

use checker_analysis::{Findings, Kind};
use checker_history::{History, Outcome};
use rustc_hash::FxHashSet;
use serde_json::{Map, Value as Json};

/// Parts of errors, by their letters alone, after which nobody knows whether a message was stored:
/// no answer came, or one that brokers give for what they have stored, too.
const LEAVE_OPEN: [&str; 12] = [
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

/// One for each type that needs it.
pub(super) fn hints(history: &History, findings: &Findings) -> Vec<String> {
    let found = findings.forbidden().chain(findings.allowed());
    let hints = found.filter_map(|(kind, found)| {
        let details: Vec<_> = found.listed.iter().map(|one| &one.details).collect();
        hint(history, kind, &details)
    });
    hints.collect()
}

/// What is to be said of findings of one type.
pub fn hint(history: &History, kind: Kind, details: &[&Map<String, Json>]) -> Option<String> {
    match kind {
        Kind::G1a => called_failed(history, details),
        Kind::InconsistentOffsets => made_again(history, details),
        _ => None,
    }
}

/// A send that is said to have failed, by an error that does not prove it.
fn called_failed(history: &History, details: &[&Map<String, Json>]) -> Option<String> {
    let writers = details.iter().filter_map(|one| one.get("writer")?.as_i64());
    let writers: FxHashSet<i64> = writers.collect();
    let failed = history.ops().iter();
    let mut failed = failed.filter(|op| op.outcome == Outcome::Fail && writers.contains(&op.index));
    failed.find_map(|op| {
        let error = history.detail(op)?.error.as_ref()?;
        let text = error.get("code").unwrap_or(error).to_string();
        let letters = text.chars().filter(char::is_ascii_alphabetic);
        let letters = letters.collect::<String>().to_lowercase();
        let open = LEAVE_OPEN.iter().any(|part| letters.contains(part));
        open.then(|| {
            let error: String = text.trim_matches('"').chars().take(80).collect();
            format!(
                "`G1a`: operation {} is called failed, but {error} leaves open whether it happened. \
                 Unless its client knew more, write `info`, not `fail`.",
                op.index
            )
        })
    })
}

/// Two logs, one after the other, under one key.
fn made_again(history: &History, details: &[&Map<String, Json>]) -> Option<String> {
    let mut functions = history.unknown_functions.keys();
    let told = functions.any(|name| name.contains("topic"));
    let from_the_start = || {
        details
            .iter()
            .any(|one| one.get("offset") == Some(&0.into()))
    };
    (told || from_the_start()).then(|| {
        "`inconsistent-offsets`: a topic that was deleted and made again is another log. If that was \
         done here, give its partitions new keys from then on."
            .to_owned()
    })
}

#[cfg(test)]
mod tests {
    use crate::check;
    use checker_base::Options;
    use checker_history::script::script;

    fn notes(text: &str) -> String {
        let verdict = check(&script(text), &Options::default()).expect("a verdict");
        verdict.notes.join("\n")
    }

    #[test]
    fn an_error_that_proves_nothing_is_told_whatever_it_is_called() {
        let failed = |error: &str| {
            notes(&format!(
                r#"{{"process":0,"type":"fail","f":"send","value":[["send","x",1]],"error":{error}}}
                1 ok poll x:1@0"#
            ))
        };
        for error in [
            r#"{"code":"REQUEST_TIMED_OUT"}"#,
            r#""TimeoutException: expired""#,
            r#"["~:timeout","x"]"#,
            r#"{"code":"NOT_ENOUGH_REPLICAS_AFTER_APPEND"}"#,
        ] {
            assert!(failed(error).contains("write `info`"), "{error}");
        }
        assert!(!failed(r#"{"code":"NOT_ENOUGH_REPLICAS"}"#).contains("`G1a`"));
    }

    #[test]
    fn offsets_that_begin_anew_may_be_those_of_another_log() {
        let anew = "0 ok send x=1@0 x=2@1\n0 ok send x=3@0\n1 ok poll x:3@0";
        assert!(notes(anew).contains("new keys"));
        let later = "0 ok send x=1@0 x=2@1\n0 ok send x=3@1\n1 ok poll x:1@0,3@1";
        assert!(!notes(later).contains("new keys"));
    }
}
