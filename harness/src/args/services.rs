//! The supporting services of the cluster under test, and the faults that make sense in it.

use harness_base::source::SourceError;
use nemesis::{Fault, FaultKind, Layout, Service, Target};

use super::run_args::RunArgs;
use crate::schedule_file::ScheduleFile;

/// The entry of [`RunArgs::given`] that holds a driver's services. It is not a flag.
pub(crate) const DRIVER_SERVICES: &str = "driver-services";
/// The same for those of them that drawn faults may aim at.
pub(crate) const DRAWN_SERVICES: &str = "drawn-services";

impl RunArgs {
    /// Records the services that the driver has found.
    pub(crate) fn set_driver_services(&mut self, services: &[Service]) {
        let name = |it: &Service| it.name.clone();
        let all = services.iter().map(name).collect();
        let drawn = services.iter().filter(|it| it.is_drawn).map(name).collect();
        self.given.push((DRIVER_SERVICES.to_owned(), all));
        self.given.push((DRAWN_SERVICES.to_owned(), drawn));
    }

    fn driver_services(&self) -> Option<&Vec<String>> {
        let found = self.given.iter().find(|(key, _)| key == DRIVER_SERVICES);
        found.map(|(_, names)| names)
    }

    /// The name of each instance of a supporting service, so a name may repeat.
    #[must_use]
    pub fn services(&self) -> Vec<String> {
        match self.driver_services() {
            Some(names) => names.clone(),
            None => self
                .target_file()
                .map_or_else(Vec::new, |it| it.service_instances()),
        }
    }

    /// What is known about the cluster before it starts. If the faults are drawn, it has only the
    /// services that they may aim at.
    #[must_use]
    pub fn layout(&self) -> Layout {
        let mut layout = Layout::new(self.brokers);
        layout.services = match self.given.iter().find(|(key, _)| key == DRAWN_SERVICES) {
            Some((_, names)) if self.faults.is_none() => names.clone(),
            _ => self.services(),
        };
        layout.without_disk = match self.driver_services() {
            Some(names) => names.clone(),
            None => self
                .target_file()
                .map_or_else(Vec::new, |it| it.services_without_data()),
        };
        layout.ports = self.target_file().map(|file| file.ports());
        layout.replication_factor = u32::try_from(self.replication_factor()).ok();
        layout
    }

    /// Checks that this run can execute a schedule file.
    pub(crate) fn check_schedule(&self, file: &ScheduleFile) -> Result<(), SourceError> {
        // A Compose project's services are known only once it is open. It is checked again then.
        let hits_service = |it: &Fault| matches!(it.action.target(), Some(Target::Service { .. }));
        if self.compose.is_some()
            && self.driver_services().is_none()
            && file.faults().iter().any(hits_service)
        {
            return Ok(());
        }
        let mut layout = self.layout();
        layout.services = self.services();
        file.check_in(&self.limits(), &layout)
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
