//! Explains one finding step by step, with its operations and a picture, or traces one message.
//!
//! `checker explain DIR lost-write/3` and `checker trace DIR --key K --value V` print these
//! results. There is no separate analysis: a finding is explained from the same history and options
//! that found it.

mod cells;
mod cycle;
mod epochs;
mod fencing;
mod from_file;
mod lists;
mod observed;
mod operations;
mod order;
mod passes;
mod recovery;
mod shapes;
mod shrink;
mod steps;
mod table;
mod topics;
mod trace;

use checker_analysis::definition::Picture;
use checker_analysis::facts::{Dialect, Facts};
use checker_analysis::list_append::Demand;
use checker_analysis::profile::AppliedProfile;
use checker_analysis::{Details, Finding, Findings, Kind, anomalies};
use checker_base::text::moment;
use checker_base::{CheckError, Model, Options, suggest};
use checker_draw::Scene;
use checker_history::{History, Moment};
use checker_verdict::hints::hint;
use checker_verdict::{Evidence, Story};
use serde::Serialize;
use serde_json::Value as Json;

use operations::Operations;
use order::Subject;

pub use from_file::{explain_path, trace_path};
pub use shrink::Witness;
pub use trace::{Trace, trace};

pub use operations::Operation;

/// A finding's name: type and number, as `lost-write/3`. Numbers begin at 1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    kind: Kind,
    number: u64,
}

impl std::str::FromStr for Name {
    type Err = CheckError;

    fn from_str(text: &str) -> Result<Name, CheckError> {
        let (name, number) = text.split_once('/').unwrap_or((text, "1"));
        let kind = Kind::named(name).ok_or_else(|| {
            let names: Vec<_> = Kind::ALL.iter().map(|kind| kind.name()).collect();
            CheckError::Usage(suggest::unknown("anomaly", name, &names))
        })?;
        match number.parse() {
            Ok(number) if number >= 1 => Ok(Name { kind, number }),
            _ => Err(CheckError::Usage(format!(
                "`{number}` is not a finding's number: use {name}/1 for the first"
            ))),
        }
    }
}

/// One step of an explanation.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Step {
    /// A human-readable description.
    pub says: String,
    /// The operations that it refers to, by index.
    pub operations: Vec<i64>,
}

/// The explanation of a finding.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Explanation {
    /// Its type.
    pub anomaly: String,
    /// Its number among the findings of its type, from 1.
    pub number: u64,
    /// The number of findings of its type.
    pub total: u64,
    /// Whether the profile allows it.
    pub allowed: bool,
    /// The profile, or the required consistency models.
    pub profile: String,
    /// The clause that it violates, or that allows it.
    pub clause: String,
    /// A one-sentence summary.
    pub sentence: String,
    /// The steps.
    pub steps: Vec<Step>,
    /// The operations named, in order, and those of the witness.
    pub operations: Vec<Operation>,
    /// The smallest set of operations that reproduces the finding, by index.
    pub witness: Vec<i64>,
    /// False only if the search for a smaller witness was abandoned.
    pub witness_is_minimal: bool,
    /// The message's timeline, if the finding is about a missing message.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub evidence: Vec<Evidence>,
    /// The finding's details, as in the verdict.
    pub detail: Json,
    /// The cycle, or offsets by operation.
    #[serde(skip)]
    pub picture: Scene,
    /// The witness as a history. Checking it gives the same finding.
    #[serde(skip)]
    pub part: History,
}

/// Explains one finding of a check with these options.
///
/// # Errors
/// [`CheckError::Usage`] if there is no such finding, or an option names something that does not
/// exist.
pub fn explain(
    history: &History,
    options: &Options,
    name: &Name,
) -> Result<Explanation, CheckError> {
    // Keep enough findings to include the requested one.
    let options = options
        .clone()
        .with_limit(
            usize::try_from(name.number)
                .unwrap_or(usize::MAX)
                .max(options.limit),
        )
        .with_stories(0);
    if options.model == Model::ListAppend {
        let demand = Demand::new(&options)?;
        let findings = checker_analysis::list_append::run(history, &demand, &options);
        let mut found = pick(&findings, name, false)?;
        found.allowed &= checker_verdict::lists::under_every_model(name.kind).is_none();
        let clause = checker_verdict::lists::clause(name.kind, &demand);
        let about = (name.kind, found.finding, !found.allowed);
        let material = Inputs {
            history,
            facts: None,
            story: None,
            witness: shrink::find(history, &options, Dialect::Own, about)?,
        };
        return Ok(material.explanation(name, &found, demand.named(", "), clause));
    }
    let applied = AppliedProfile::new(history, &options)?;
    let facts = Facts::judged_by(history, &applied);
    let (findings, evidence) = checker_analysis::run(&facts, &applied, &options);
    let needs_ww_deps = !options.ww_deps && name.kind.name().starts_with("G0");
    let found = pick(&findings, name, needs_ww_deps)?;
    let clause = applied.explain(name.kind, found.allowed);
    let about = (name.kind, found.finding, !found.allowed);
    let material = Inputs {
        history,
        facts: Some(&facts),
        witness: shrink::find(history, &options, facts.dialect, about)?,
        story: trace::of_finding(&facts, &findings, &evidence, name.kind, found.finding),
    };
    Ok(material.explanation(name, &found, applied.profile.name.to_owned(), clause))
}

/// A finding among those of its type.
struct Picked<'f> {
    finding: &'f Finding,
    total: u64,
    allowed: bool,
}

/// Selects a finding; forbidden ones are numbered before allowed ones. `needs_ww_deps` means that
/// this type cannot be found because `--ww-deps` is off.
fn pick<'f>(
    findings: &'f Findings,
    name: &Name,
    needs_ww_deps: bool,
) -> Result<Picked<'f>, CheckError> {
    let of_kind = |(kind, _): &(Kind, _)| *kind == name.kind;
    let forbidden = findings.forbidden().find(of_kind).map(|(_, found)| found);
    let allowed = findings.allowed().find(of_kind).map(|(_, found)| found);
    let listed =
        |found: Option<&'f checker_analysis::Found>| found.map_or(&[][..], |f| &f.listed[..]);
    let first = listed(forbidden).iter().map(|finding| (finding, false));
    let all = first.chain(listed(allowed).iter().map(|finding| (finding, true)));
    // One finding covers all unseen messages, or a range of an application's inputs.
    let total = match name.kind {
        Kind::Unseen => findings.total(name.kind).min(1),
        kind if kind.is_of_application() => listed(forbidden).len() as u64,
        kind => findings.total(kind),
    };
    let at = usize::try_from(name.number - 1).unwrap_or(usize::MAX);
    let mut all = all;
    if let Some((finding, allowed)) = all.nth(at) {
        return Ok(Picked {
            finding,
            total,
            allowed,
        });
    }
    let what = name.kind.name();
    let mut message = match total {
        0 => format!("the history shows no {what}"),
        1 => format!("there is one {what}: use {what}/1"),
        n => format!("there are {n} {what}: use {what}/1 to {what}/{n}"),
    };
    if total == 0 {
        let found = findings.forbidden().chain(findings.allowed());
        let found: Vec<_> = found
            .map(|(kind, found)| format!("{} ({})", kind.name(), found.total))
            .collect();
        message += &if found.is_empty() {
            ", or any other anomaly".to_owned()
        } else {
            format!("; it shows {}", found.join(", "))
        };
        if needs_ww_deps {
            message += "; write cycles are checked only with --ww-deps";
        }
    }
    Err(CheckError::Usage(message))
}

/// The inputs of an explanation.
struct Inputs<'a, 'h> {
    history: &'h History,
    facts: Option<&'a Facts<'h>>,
    story: Option<Story>,
    witness: Witness,
}

impl Inputs<'_, '_> {
    fn explanation(
        self,
        name: &Name,
        picked: &Picked,
        profile: String,
        clause: String,
    ) -> Explanation {
        let detail = Json::Object(picked.finding.details());
        let named = shrink::named(self.history, &detail, &self.witness);
        let operations = Operations::new(self.history, &named);
        let is_cycle = detail.get("cycle").is_some();
        let witness = self.witness.indices(self.history);
        let mut steps = if is_cycle {
            steps::of_cycle(&operations, &detail, &witness)
        } else {
            steps::of_operations(&operations, &detail, &witness)
        };
        let of_application = observed::of_input(self.history, &detail)
            .or_else(|| observed::of_total(self.history, &detail))
            .or_else(|| observed::of_latest_value(self.history, &detail));
        if let Some(events) = of_application {
            let step = |(at, what): (Moment, String)| Step {
                says: format!("At {}, {what}.", moment(at.time)),
                operations: Vec::new(),
            };
            steps = events.into_iter().map(step).collect();
        }
        let picture = if is_cycle {
            cycle::picture(name.kind, &operations, &detail, &steps)
        } else {
            self.picture(name.kind, &detail, &named)
        };
        let sentence = match &self.story {
            Some(story) => story.sentence.clone(),
            None if is_cycle => steps::contradiction(name.kind, &detail),
            None => anomalies::sentence(name.kind.name(), &detail),
        };
        let reason = picked.finding.reason.clone();
        steps.extend(reason.map(|reason| Step {
            says: reason.says,
            operations: reason.operations,
        }));
        let hint = hint(self.history, name.kind, &[&picked.finding.details()]);
        steps.extend(hint.map(|says| Step {
            says,
            operations: Vec::new(),
        }));
        Explanation {
            anomaly: name.kind.name().to_owned(),
            number: name.number,
            total: picked.total,
            allowed: picked.allowed,
            profile,
            clause,
            sentence,
            steps,
            operations: operations.all(&named),
            witness,
            witness_is_minimal: self.witness.minimal,
            part: self.witness.history(self.history, name.kind),
            evidence: self.story.map_or_else(Vec::new, |story| story.evidence),
            detail,
            picture,
        }
    }

    /// The picture that shows a finding of that type best.
    fn picture(&self, kind: Kind, detail: &Json, named: &[i64]) -> Scene {
        let history = self.history;
        let logs = self.facts.and(kind.definition().logs);
        let drawn = match logs.map(|logs| logs.picture) {
            Some(Picture::Answers) => epochs::picture(history, kind, detail),
            Some(Picture::Topic) => Some(topics::picture(history, kind, detail)),
            Some(Picture::Recovery) => observed::picture(history, kind, detail)
                .or_else(|| recovery::picture(self.facts?, kind, detail)),
            Some(Picture::Offsets) if kind == Kind::WronglyFenced => {
                fencing::picture(history, kind, detail)
            }
            Some(Picture::Offsets | Picture::WrongMessage) => None,
            None => lists::picture(history, kind, detail, named),
        };
        drawn.unwrap_or_else(|| {
            order::picture(history, self.facts, Subject::Finding(kind), detail, named)
        })
    }
}

/// Builds details like a finding's, to draw a message that is not part of one.
fn detail_of(
    history: &History,
    key: checker_history::KeyId,
    value: checker_history::Value,
) -> Json {
    Json::Object(
        Details::new(history)
            .key(key)
            .value(value)
            .finish()
            .details(),
    )
}

#[cfg(test)]
mod tests;
