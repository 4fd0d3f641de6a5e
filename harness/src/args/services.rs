//! The supporting services of the cluster under test, and the faults that make sense in it.

use harness_base::source::SourceError;
use nemesis::{FaultKind, Layout};

use super::run_args::RunArgs;
use crate::schedule_file::ScheduleFile;

impl RunArgs {
    /// The name of each instance of a supporting service, so a name may repeat.
    #[must_use]
    pub fn services(&self) -> Vec<String> {
        Vec::new()
    }

    /// What is known about the cluster before it starts.
    #[must_use]
    pub fn layout(&self) -> Layout {
        let mut layout = Layout::new(self.brokers);
        layout.services = self.services();
        layout.replication_factor = u32::try_from(self.replication_factor()).ok();
        layout
    }

    /// Checks that this run can execute a schedule file.
    pub(crate) fn check_schedule(&self, file: &ScheduleFile) -> Result<(), SourceError> {
        file.check_in(&self.limits(), &self.layout())
    }

    /// Rejects fault kinds that make no sense in this cluster.
    pub(super) fn validate_layout(&self) -> Result<(), String> {
        let (layout, kinds) = (self.layout(), self.nemesis().0);
        // Drawing the schedule reports too few brokers, after a driver has said how many there are.
        let checked = kinds.iter().filter(|_| layout.brokers >= 2);
        for kind in checked {
            if let Some(why) = layout.rules_out(*kind) {
                return Err(format!("--nemesis {kind} {why}"));
            }
        }
        if self.overlap && self.faults.is_none() && kinds.contains(&FaultKind::NewDisk) {
            return Err(
                "--overlap excludes --nemesis new-disk: inside another fault, a broker cannot \
                 catch up before the next one loses its disk"
                    .to_owned(),
            );
        }
        Ok(())
    }
}
