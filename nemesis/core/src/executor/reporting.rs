//! What a fault's task reports: its steps, its final record and its errors.

use serde_json::{Map, Value, json};

use super::{ExecutedFault, FaultTask, NemesisError, Step, StepKind};
use crate::cluster::ClusterError;
use crate::effect::Failure;
use crate::fault::Resolved;
use crate::node::NodeId;

impl FaultTask {
    pub(super) fn unwritten(&self, reason: std::io::Error) -> NemesisError {
        let path = self.executor.journal.path().to_owned();
        NemesisError::Journal { path, reason }
    }

    pub(super) fn report_skipped(&mut self, why: &str) {
        let about = Map::from_iter([("why".to_owned(), json!(why))]);
        self.report(StepKind::Skipped, &[], &about, None);
    }

    pub(super) fn kind(&self) -> &'static str {
        self.fault.action.kind().name()
    }

    pub(super) fn report(
        &mut self,
        kind: StepKind,
        targets: &[NodeId],
        about: &Map<String, Value>,
        measured: Option<&Value>,
    ) {
        let since = self.start.elapsed().as_millis() as u64;
        self.times_ms.insert(kind, since);
        let labels = targets.iter().map(|node| self.context.label(*node));
        let mut value = Map::from_iter([
            ("fault".to_owned(), json!(self.kind())),
            ("id".to_owned(), json!(self.fault.id)),
            ("step".to_owned(), json!(kind)),
            ("targets".to_owned(), labels.collect()),
            ("effects".to_owned(), json!(self.effects())),
        ]);
        value.extend(about.clone());
        if let Some(measured) = measured {
            value.insert("measured".to_owned(), measured.clone());
            let name = if kind == StepKind::Effective {
                "effective"
            } else {
                "verified"
            };
            self.measured.insert(name.to_owned(), measured.clone());
        }
        if kind == StepKind::Asked {
            self.measured.insert("about".to_owned(), json!(about));
        }
        let step = Step::new(self.fault.clone(), kind, targets.to_vec(), value.into());
        self.executor.observer.step(&step);
    }

    /// The record of a fault whose effect was applied, whether or not it found anything to act on.
    pub(super) fn applied(&self, resolved: Resolved, skipped: Option<String>) -> ExecutedFault {
        ExecutedFault {
            unsupported: resolved.effect.is_unsupported(),
            ..self.executed(resolved.targets, skipped.or(self.missed.clone()))
        }
    }

    pub(super) fn executed(&self, targets: Vec<NodeId>, skipped: Option<String>) -> ExecutedFault {
        let at = |kind| self.times_ms.get(&kind).copied();
        ExecutedFault {
            fault: self.fault.clone(),
            targets,
            asked_ms: at(StepKind::Asked),
            effective_ms: at(StepKind::Effective).filter(|_| self.missed.is_none()),
            healed_ms: at(StepKind::Healed),
            verified_ms: at(StepKind::Verified),
            skipped,
            unsupported: false,
            measured: Value::Object(self.measured.clone()),
        }
    }

    pub(super) fn no_effect(&self, failure: Failure) -> NemesisError {
        let (id, fault) = (self.fault.id, self.kind().to_owned());
        match self.explanation(failure) {
            Ok(why) => NemesisError::NoEffect { id, fault, why },
            Err(reason) => NemesisError::Cluster { id, fault, reason },
        }
    }

    pub(super) fn not_healed(&self, failure: Failure) -> NemesisError {
        let (id, fault) = (self.fault.id, self.kind().to_owned());
        match self.explanation(failure) {
            Ok(why) => NemesisError::NotHealed { id, fault, why },
            Err(reason) => NemesisError::Cluster { id, fault, reason },
        }
    }

    /// What was measured, with the names of services; or the error of the command that failed.
    fn explanation(&self, failure: Failure) -> Result<String, ClusterError> {
        match failure {
            Failure::Cluster(reason) => Err(reason),
            Failure::Measured(why) | Failure::NoTarget(why) | Failure::Unavailable(_, why) => {
                Ok(self.context.with_names(&why))
            }
        }
    }
}
