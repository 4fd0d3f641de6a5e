//! Lets a fault wait for its moment, such as a point of a disk.

use serde_json::json;

use super::{FaultTask, NemesisError, StepKind};
use crate::effect::{Context, Moment};
use crate::fault::Resolved;

impl FaultTask {
    /// Returns the reason if the fault is skipped, which has then been reported. Otherwise the
    /// caller applies or withdraws it.
    pub(super) async fn await_moment(
        &mut self,
        context: &Context,
        resolved: &mut Resolved,
    ) -> Result<Option<String>, NemesisError> {
        let moment = resolved.effect.await_moment(context).await;
        if !matches!(moment, Ok(Moment::Any | Moment::Reached(..))) {
            resolved.effect.withdraw(context).await;
        }
        match moment.map_err(|failure| self.no_effect(failure))? {
            Moment::Any => Ok(None),
            Moment::Reached(node, about) => {
                resolved.targets = vec![node];
                resolved.changed = vec![node];
                resolved.about.extend(about);
                Ok(None)
            }
            Moment::Missed(why, mut about) => {
                about.extend(resolved.about.clone());
                let why = context.with_names(&why);
                self.measured.insert("about".to_owned(), json!(about));
                about.insert("why".to_owned(), json!(why));
                self.report(StepKind::Skipped, &[], &about, None);
                Ok(Some(why))
            }
        }
    }
}
