//! Says when an incident follows a fault that was harsher than what a user is likely to meet, or
//! one that has disturbed the cluster although it does not count.

use checker_analysis::timeline::Fault;
use checker_base::text::{clip, in_words};
use checker_history::Moment;
use serde::Deserialize;
use serde_json::Value as Json;

use super::Sources;
use crate::error_codes::is_unreal;

const PATH_MAX: usize = 100;

/// An element of the field `harsher-than-ext4` of a power loss.
#[derive(Deserialize)]
struct HarshState {
    target: Json,
    what: Harshness,
    path: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Harshness {
    ZerosInFile,
    UndoneName,
    UndoneTruncation,
    #[serde(other)]
    Other,
}

impl HarshState {
    fn describe(&self, fault: &Fault) -> String {
        let what = match self.what {
            Harshness::ZerosInFile => "left zeros in place of appended bytes in",
            Harshness::UndoneName => "undid an unsynced change to the directory",
            Harshness::UndoneTruncation => "undid an unsynced truncation of",
            Harshness::Other => "changed",
        };
        let node = match self.target.as_i64() {
            Some(broker) => format!("broker {broker}"),
            None => clip(&in_words(&self.target), PATH_MAX),
        };
        format!(
            "{} {what} {} on {node}, and may have done the same elsewhere on that disk. POSIX \
             allows that, but ext4 and XFS rarely or never do it, and this incident may depend on \
             it.",
            fault.label(),
            clip(&self.path, PATH_MAX)
        )
    }
}

/// Tells of the last such fault of each sort before `shown`. A damaged file stays damaged, so the
/// fault need not be part of the story.
pub(super) fn before(sources: &Sources, shown: Moment) -> String {
    let earlier = || {
        let faults = sources.timeline.faults.iter().rev();
        faults.filter(|fault| !fault.skipped && fault.began.seq <= shown.seq)
    };
    let of_disk = earlier().find_map(|fault| {
        let mut steps = fault.steps.iter();
        let state = steps
            .find_map(|step| HarshState::deserialize(&step.value["harsher-than-ext4"][0]).ok())?;
        Some(state.describe(fault))
    });
    let of_code = earlier().find(|fault| is_unreal(fault)).map(|fault| {
        format!(
            "{} returned an error code that Kafka does not send for that request, and that a \
             correct client need not survive.",
            fault.label()
        )
    });
    let has_acted = |fault: &&Fault| fault.has_acted() && fault.began.seq <= shown.seq;
    let of_side_effect = sources
        .timeline
        .faults
        .iter()
        .rfind(has_acted)
        .and_then(|fault| {
            let (label, deed) = (fault.label(), fault.side_effect()?);
            Some(format!("{label} missed its target, but it {deed}."))
        });
    let sentences = of_disk.into_iter().chain(of_code).chain(of_side_effect);
    let sentences = sentences.map(|sentence| checker_base::text::capitalised(&sentence));
    Vec::from_iter(sentences).join(" ")
}

#[cfg(test)]
mod tests {
    use checker_base::Options;
    use checker_history::script::script;
    use serde_json::json;

    use super::*;
    use crate::check;

    /// The caveat of an incident that follows a fault whose steps have these further `fields`.
    fn caveat_after(fault: &str, last_step: &str, fields: &Json) -> String {
        let step = |step: &str| {
            let mut value = fields.clone();
            value["fault"] = json!(fault);
            value["id"] = json!(1);
            value["step"] = json!(step);
            value["targets"] = json!([2]);
            json!({"process": "nemesis", "type": "info", "f": fault, "value": value})
        };
        let lines = format!(
            "0 ok send x=1@0\n{}\n{}\n1 ok poll x:2@0",
            step("asked"),
            step(last_step)
        );
        let verdict = check(&script(&lines), &Options::default()).expect("a verdict");
        verdict.incidents[0].caveat.clone()
    }

    fn caveat(harsher: &Json) -> String {
        let fields = json!({"harsher-than-ext4": harsher});
        caveat_after("torn-writes", "effective", &fields)
    }

    #[test]
    fn an_incident_names_what_a_fault_did_before_it_missed_its_target() {
        let told = caveat_after("new-disk", "skipped", &json!({"side-effects": ["kill"]}));
        let expected = "missed its target, but it killed a broker.";
        assert!(told.ends_with(expected), "{told}");
        assert_eq!(caveat_after("new-disk", "skipped", &json!({})), "");
    }

    #[test]
    fn an_incident_after_a_harsh_power_loss_names_the_file() {
        let zeros = json!([{"target": 2, "what": "zeros-in-file", "path": "/x-0/0.log"}]);
        let told = caveat(&zeros);
        assert!(
            told.contains("zeros in place of appended bytes in /x-0/0.log on broker 2"),
            "{told}"
        );
        assert_eq!(caveat(&Json::Null), "");
    }
}
