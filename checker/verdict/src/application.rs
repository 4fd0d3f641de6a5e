//! The part of a verdict that concerns a user's application: what it achieved, and who is to blame.

use checker_analysis::definition::Tag;
use checker_analysis::facts::Facts;
use checker_analysis::{Findings, Kind};
use checker_history::application::{APPLICATION_FINISHED, END_OF_OUTPUT, EXACTLY_ONCE};
use serde::{Deserialize, Serialize};

use crate::phrase::grouped;
use crate::{Conclusion, Criterion};

/// Whose failure an incident of the application is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Blame {
    /// The history's own clients saw nothing wrong with the brokers that could explain it.
    Application,
    /// They saw the brokers break a promise on which the application relies.
    Broker,
}

impl Blame {
    /// An outage of the brokers explains an exit or a stall, but no wrong output.
    pub(crate) fn of(kind: Kind, findings: &Findings) -> Self {
        let of_progress = matches!(kind, Kind::ApplicationFailed | Kind::ApplicationStalled);
        let explains = |it: Kind| !it.is_of_application() && (of_progress || !it.is(Tag::Liveness));
        let is_explained = findings.forbidden().any(|(it, _)| explains(it))
            || findings.allowed().any(|(it, _)| it.is(Tag::Loss));
        match is_explained {
            true => Self::Broker,
            false => Self::Application,
        }
    }

    pub(crate) fn sentence(self) -> &'static str {
        match self {
            Self::Application => {
                "The application is to blame: the harness's own clients saw no failure of the \
                 brokers that explains this."
            }
            Self::Broker => {
                "The broker is to blame: it failed the harness's own clients in this run, so \
                 nothing is proven about the application."
            }
        }
    }
}

/// The acknowledged inputs of a pipeline.
fn inputs(facts: &Facts) -> u64 {
    let keys = facts
        .keys
        .iter()
        .filter(|it| facts.history.is_input(it.key));
    let messages = keys.flat_map(|key| &key.messages);
    messages.filter(|it| it.acknowledged()).count() as u64
}

/// A pipeline is tested only if it had input, and all its output was read.
pub(super) fn criterion(facts: &Facts) -> Option<Criterion> {
    let history = facts.history;
    history
        .guarantee()
        .filter(|_| !history.partial && history.excerpt_for().is_none())?;
    let is_read = history.observed(END_OF_OUTPUT).next().is_some();
    let inputs = inputs(facts);
    Some(Criterion {
        name: "pipeline".to_owned(),
        achieved: if is_read { inputs as f64 } else { 0.0 },
        required: 1.0,
        met: is_read && inputs > 0,
        says: match is_read {
            true => format!(
                "the application had {} acknowledged inputs",
                grouped(inputs)
            ),
            false => "the application's output was not read to its end".to_owned(),
        },
    })
}

/// Adds the application's result to the verdict's sentence.
pub(super) fn amend(
    sentence: String,
    verdict: Conclusion,
    facts: &Facts,
    findings: &Findings,
) -> String {
    let history = facts.history;
    let mut failures = findings
        .forbidden()
        .filter(|(it, _)| it.is_of_application());
    if let Some((kind, _)) = failures.next() {
        return format!("{sentence} {}", Blame::of(kind, findings).sentence());
    }
    let finished = history.observed(APPLICATION_FINISHED).next();
    let result = match (history.guarantee(), finished) {
        (Some(guarantee), _) if history.observed(END_OF_OUTPUT).next().is_some() => format!(
            "the application wrote each of its {} inputs {} once{}",
            grouped(inputs(facts)),
            if guarantee == EXACTLY_ONCE {
                "exactly"
            } else {
                "at least"
            },
            if history.promises_order() {
                ", in order"
            } else {
                ""
            }
        ),
        (None, Some(finished)) => finished.message().to_owned(),
        _ => return sentence,
    };
    match verdict {
        Conclusion::Valid => sentence.replacen(": ", &format!(": {result}. The brokers: "), 1),
        Conclusion::Invalid | Conclusion::Stalled => {
            format!("{sentence} The broker is to blame; {result}.")
        }
        _ => format!("{sentence} {}.", checker_base::text::capitalised(&result)),
    }
}
