//! Hints on causes of a finding other than the broker, and on how to fix such a history.

use checker_analysis::Finding;
use checker_analysis::{Findings, Kind};
use checker_history::History;
use serde_json::{Map, Value as Json};

/// One hint for each anomaly type that has one.
pub(super) fn hints(history: &History, findings: &Findings) -> Vec<String> {
    let found = findings.forbidden().chain(findings.allowed());
    let hints = found.filter_map(|(kind, found)| {
        kind.definition().hint?;
        let details: Vec<_> = found.listed.iter().map(Finding::details).collect();
        hint(history, kind, &Vec::from_iter(&details))
    });
    hints.collect()
}

/// Returns the hint for findings of one type, if any.
pub fn hint(history: &History, kind: Kind, details: &[&Map<String, Json>]) -> Option<String> {
    kind.definition().hint?(history, details)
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
    fn an_indefinite_error_gets_a_hint_whatever_its_name() {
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
            assert!(failed(error).contains("record `info`"), "{error}");
        }
        assert!(!failed(r#"{"code":"NOT_ENOUGH_REPLICAS"}"#).contains("`G1a`"));
    }

    #[test]
    fn an_acknowledgement_without_an_offset_may_have_been_inferred() {
        let lost = |first: &str| {
            notes(&format!(
                "0 ok send {first} x=2@1
                sample x hw=2 epoch=0 asked=1
                1> drain
                1 ok poll x:2@1
                1< ok drain x=0..2"
            ))
        };
        assert!(lost("x=1").contains("does not show that a broker acknowledged"));
        assert!(!lost("x=1@0").contains("does not show"));
    }

    #[test]
    fn offsets_that_begin_anew_may_be_those_of_another_log() {
        let anew = "0 ok send x=1@0 x=2@1\n0 ok send x=3@0\n1 ok poll x:3@0";
        assert!(notes(anew).contains("new keys"));
        let later = "0 ok send x=1@0 x=2@1\n0 ok send x=3@1\n1 ok poll x:1@0,3@1";
        assert!(!notes(later).contains("new keys"));
    }
}
