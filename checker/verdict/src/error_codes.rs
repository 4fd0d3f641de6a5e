//! Warns of faults that answered a request with an error code that Kafka does not send for it. A
//! correct client need not survive such a fault.

use checker_base::text::clip;
use checker_history::NemesisStep;
use serde::Deserialize;

use checker_analysis::timeline::Fault;

/// The most warnings in one verdict.
const WARNINGS_MAX: usize = 3;
/// The most characters of a name from the history.
const NAME_MAX: usize = 60;

/// The field `injected-code` of a fault's steps.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct InjectedCode {
    name: String,
    sent_by_kafka: bool,
}

/// A request, and an error code that Kafka does not send for it.
#[derive(PartialEq)]
struct UnrealError {
    request: String,
    code: String,
}

impl UnrealError {
    fn of(step: &NemesisStep) -> Option<Self> {
        let request = step.value["wire"]["request"].as_str()?.to_owned();
        let injected = InjectedCode::deserialize(&step.value["injected-code"]).ok()?;
        let code = injected.name;
        (!injected.sent_by_kafka).then_some(Self { request, code })
    }

    fn warning(&self, first: &Fault) -> String {
        format!(
            "Warning: {} answered {} requests with {}. Kafka does not send that code for that \
             request, so a finding after this fault may be the fault's own doing.",
            clip(&first.label(), NAME_MAX),
            clip(&self.request, NAME_MAX),
            clip(&self.code, NAME_MAX)
        )
    }
}

/// Whether the fault had such a code.
pub(crate) fn is_unreal(fault: &Fault) -> bool {
    let mut steps = fault.steps.iter();
    steps.any(|step| UnrealError::of(step).is_some())
}

/// One warning for each such pair of a request and a code, which names the first fault that had it.
pub(crate) fn warnings(faults: &[Fault]) -> Vec<String> {
    let mut known = Vec::new();
    let mut warnings = Vec::new();
    for fault in faults.iter().filter(|fault| !fault.skipped) {
        let Some(error) = fault.steps.iter().find_map(UnrealError::of) else {
            continue;
        };
        if known.len() < WARNINGS_MAX && !known.contains(&error) {
            warnings.push(error.warning(fault));
            known.push(error);
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use checker_base::Options;
    use checker_history::script::script;
    use serde_json::{Value as Json, json};

    use crate::{Conclusion, check};

    const WARNING: &str = "Warning: fault 1 (injected error code) answered fetch requests with \
                           REQUEST_TIMED_OUT. Kafka does not send that code for that request, so \
                           a finding after this fault may be the fault's own doing.";

    /// The value of a fault's steps, as an earlier release wrote it.
    fn fault(request: &str, error: &str) -> Json {
        let wire = json!({"wire": "error-code", "request": request, "lie": error});
        json!({"fault": "error-code", "wire": wire})
    }

    /// The warnings of a run in which each of these faults was asked for, and then reached `stage`.
    fn warnings(faults: &[Json], stage: &str) -> Vec<String> {
        let mut lines = vec!["0 ok send x=1@0".to_owned(), "1 ok poll x:1@0".to_owned()];
        for (id, fault) in (1_u32..).zip(faults) {
            for step in ["asked", stage] {
                let mut event = json!({"process": "nemesis", "type": "info", "f": "error-code"});
                event["value"] = fault.clone();
                event["value"]["id"] = json!(id);
                event["value"]["step"] = json!(step);
                lines.push(event.to_string());
            }
        }
        let verdict = check(&script(&lines.join("\n")), &Options::default()).expect("a verdict");
        let mut notes = verdict.notes;
        notes.retain(|note| note.starts_with("Warning: "));
        assert_eq!(verdict.sentence.matches("Warning: ").count(), notes.len());
        notes
    }

    #[test]
    fn only_a_failure_after_such_a_code_is_no_proof() {
        let step = |step: &str| {
            let mut value = fault("fetch", "timed-out");
            value["id"] = json!(1);
            value["step"] = json!(step);
            json!({"process": "nemesis", "type": "info", "f": "error-code", "value": value})
        };
        let exit = json!({"kind": "application-failed", "message": "it exited", "code": 1});
        let exit = json!({"process": "sampler", "type": "ok", "f": "observation", "value": exit});
        let judged = |before: &Json, after: &Json| {
            let events = [before.clone(), after.clone(), step("effective")];
            let mut text = String::new();
            for (time, mut event) in (1..).zip(events) {
                event["time"] = json!(time);
                text += &format!(
                    "{event}
"
                );
            }
            text += &format!(
                "0 ok send x=1@0
1 ok poll x:1@0
{}",
                step("verified")
            );
            check(&script(&text), &Options::default())
                .expect("a verdict")
                .verdict
        };
        assert_eq!(judged(&step("asked"), &exit), Conclusion::Unknown);
        assert_eq!(judged(&exit, &step("asked")), Conclusion::Invalid);
    }

    #[test]
    fn the_history_says_whether_kafka_sends_a_code() {
        let recorded = |error: &str, sent_by_kafka: bool| {
            let mut value = fault("fetch", error);
            value["injected-code"] =
                json!({"number": 7, "name": "REQUEST_TIMED_OUT", "sent-by-kafka": sent_by_kafka});
            warnings(&[value], "effective")
        };
        assert_eq!(recorded("another-error", false), [WARNING]);
        assert!(recorded("timed-out", true).is_empty());
    }

    #[test]
    fn a_history_of_an_earlier_release_gets_one_warning_for_each_pair() {
        let faults = [
            fault("fetch", "timed-out"),
            fault("fetch", "not-leader"),
            fault("produce", "timed-out"),
            fault("fetch", "timed-out"),
            fault("fetch", "too-few-replicas"),
            fault("replica-fetch", "timed-out"),
        ];
        let warnings = warnings(&faults, "effective");
        assert_eq!(warnings.len(), 3, "{warnings:?}");
        assert_eq!(warnings[0], WARNING);
        assert!(warnings[1].starts_with("Warning: fault 5 "));
        assert!(warnings[2].starts_with("Warning: fault 6 "));
    }

    #[test]
    fn a_fault_that_met_no_request_gets_no_warning() {
        assert!(warnings(&[fault("fetch", "timed-out")], "skipped").is_empty());
    }
}
