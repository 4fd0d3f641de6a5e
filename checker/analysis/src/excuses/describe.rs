//! A ruling in words, and the events that it names.

use checker_base::text::{capitalised, clip, in_words, moment};
use checker_history::{Function, History, KeyId, OpId};
use serde::{Deserialize, Serialize};

use super::{Event, Reason, Ruling};

/// The most characters that are quoted from a history.
const QUOTED: usize = 60;

/// A reason, or what a history lacks, as `verdict.json` has it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Description {
    /// The name of the excuse, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub excuse: Option<String>,
    /// Otherwise, the name of what the history lacks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lacks: Option<String>,
    /// In whole sentences.
    pub says: String,
    /// The operations that are part of the reason, by `index`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub operations: Vec<i64>,
    /// The ids of the faults that are part of it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<String>,
}

impl Ruling {
    /// Describes the reason or the lack, for a finding on that partition.
    pub fn describe(self, history: &History, key: KeyId) -> Option<Description> {
        match self {
            Ruling::Excused(reason) => Some(reason.describe(history, key)),
            Ruling::NotJudged(lack) => Some(Description {
                lacks: Some(lack.name().to_owned()),
                says: format!("This could not be judged, because {}.", lack.says()),
                ..Description::default()
            }),
            Ruling::Forbidden | Ruling::Allowed => None,
        }
    }
}

impl Reason {
    fn describe(self, history: &History, key: KeyId) -> Description {
        let definition = self.excuse.definition();
        let mut description = Description {
            excuse: Some(definition.name.to_owned()),
            says: capitalised(definition.because) + ".",
            ..Description::default()
        };
        for (clause, event) in definition.events.iter().zip(self.events) {
            let Some(event) = event else { continue };
            let clause = clause.replace("{}", &event.describe(history, key));
            description.says += &format!(" {}.", capitalised(&clause));
            let op = event.op(history).map(|id| history.op(id).index);
            description.operations.extend(op);
            if let Event::Fault(step) = event {
                let id = &history.nemesis[step as usize].id;
                description.faults.push(id.clone());
            }
        }
        description
    }
}

impl Event {
    /// The operation, if it is one.
    pub(super) fn op(self, history: &History) -> Option<OpId> {
        match self {
            Event::Op(id) => Some(id),
            Event::Invocation(seq) => {
                let first = history.ops().partition_point(|op| op.completed.seq < seq);
                let later = &history.ops()[first..];
                let at = later.iter().position(|op| op.invoked.seq == seq)?;
                Some(OpId((first + at) as u32))
            }
            Event::Fault(_) | Event::Phase(_) => None,
        }
    }

    /// A noun phrase.
    fn describe(self, history: &History, key: KeyId) -> String {
        match self {
            Event::Fault(step) => {
                let step = &history.nemesis[step as usize];
                let targets = step.targets.as_array().filter(|it| !it.is_empty());
                let targets = targets.map(|all| {
                    let noun = match all.iter().all(|it| it.is_i64()) {
                        true if all.len() == 1 => "broker ",
                        true => "brokers ",
                        false => "",
                    };
                    format!(" on {noun}{}", in_words(&step.targets))
                });
                let what = clip(&(step.fault.clone() + &targets.unwrap_or_default()), QUOTED);
                let name = format!("fault {}", clip(&step.id, QUOTED));
                format!("{} ({what}{})", name.trim_end(), at(history, step.at.time))
            }
            Event::Phase(phase) => {
                let phase = &history.phases[phase as usize];
                let name = clip(&phase.name, QUOTED);
                format!("the phase `{name}` (begun{})", at(history, phase.at.time))
            }
            Event::Op(_) | Event::Invocation(_) => match self.op(history) {
                Some(id) => operation(history, id, key),
                None => "an operation".to_owned(),
            },
        }
    }
}

fn operation(history: &History, id: OpId, key: KeyId) -> String {
    let op = history.op(id);
    if op.function != Function::ListOffsets {
        let name = clip(history.function_name(op), QUOTED);
        let time = at(history, op.invoked.time);
        return format!("operation {} (`{name}`{time})", op.index);
    }
    let first = history.samples.partition_point(|it| it.op < id);
    let mut samples = history.samples[first..].iter().take_while(|it| it.op == id);
    let fields = samples.find(|it| it.key == key).map(|sample| {
        [
            ("broker", sample.asked.or(sample.leader)),
            ("leader epoch", sample.epoch),
            ("log start offset", sample.log_start),
            ("high watermark", sample.high_watermark),
        ]
    });
    let known = fields.into_iter().flatten();
    let known = known.filter_map(|(name, value)| Some(format!("{name} {}", value?)));
    let time = at(history, op.completed.time);
    let known = Vec::from_iter(known).join(", ");
    format!("operation {} (ListOffsets{time}: {known})", op.index)
}

/// ` at 1.25 s`, if the time is known.
fn at(history: &History, time: i64) -> String {
    match time >= 0 && history.has_nanosecond_times() {
        true => format!(" at {}", moment(time)),
        false => String::new(),
    }
}
