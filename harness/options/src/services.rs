//! The supporting services of the cluster under test, and the faults that make sense in it.

use harness_base::source::SourceError;
use harness_run::safety;
use nemesis_core::{Fault, FaultKind, Layout, Service, Target};

use super::RunOptions;
use super::flags;
use crate::schedules::ScheduleFile;

impl RunOptions {
    /// The names of the driver's services that `keep` accepts, if the driver is open.
    fn found_services(&self, keep: impl Fn(&Service) -> bool) -> Option<Vec<String>> {
        let services = self.driver_services.as_ref()?.iter().filter(|it| keep(it));
        Some(services.map(|it| it.name.clone()).collect())
    }

    /// The name of each instance of a supporting service, so a name may repeat. Those of the
    /// application come last.
    pub fn services(&self) -> Vec<String> {
        let of_application = self.application_services().unwrap_or_default();
        [self.services_of_cluster(), of_application].concat()
    }

    pub(super) fn services_of_cluster(&self) -> Vec<String> {
        let described = || Some(self.target_file()?.service_instances());
        let found = self.found_services(|_| true);
        found.or_else(described).unwrap_or_default()
    }

    /// What is known about the cluster before it starts. If the faults are drawn, it has only the
    /// services that they may aim at.
    pub fn layout(&self) -> Layout {
        let mut layout = Layout::new(self.get(&flags::BROKERS));
        let found = self.found_services(|it| it.is_drawn || self.faults.is_some());
        layout.services = found.unwrap_or_else(|| self.services_of_cluster());
        let described = || Some(self.target_file()?.services_without_data());
        let found = self.found_services(|_| true);
        layout.without_disk = found.or_else(described).unwrap_or_default();
        let of_application = self.application_services().unwrap_or_default();
        layout.services.extend(of_application.clone());
        layout.without_disk.extend(of_application);
        layout.ports = self.target_file().map(|file| file.ports());
        layout.has_shared_storage = self.has_shared_storage();
        // The shared store is a further copy.
        if !layout.has_shared_storage {
            layout.replication_factor = u32::try_from(self.replication_factor()).ok();
        }
        layout
    }

    pub(super) fn discovers_services(&self) -> bool {
        self.get(&flags::COMPOSE).is_some() || self.get(&flags::SELECTOR).is_some()
    }

    /// Such services are known only once the driver is open. Faults are checked again then. An
    /// application that cannot start has its own error.
    fn has_unknown_services(&self) -> bool {
        self.discovers_services() && self.driver_services.is_none()
            || self.application_services().is_err()
    }

    fn durable_services(&self) -> impl Iterator<Item = &str> {
        safety::durable_services(self.text(&flags::DURABLE_SERVICES))
    }

    /// Whether a service is declared to lose nothing when it is killed or loses power.
    pub fn is_durable(&self, service: &str) -> bool {
        self.durable_services().any(|name| name == service)
            || (self.target_file()).is_some_and(|file| file.is_durable(service))
            || (self.application_container()).is_some_and(|own| own.is_durable(service))
    }

    /// Nobody is to blame for what a service loses, and that may be the user's data. So drawn
    /// faults end only the services that are durable, and otherwise hit a leader instead.
    pub(super) fn spare_services(&self, faults: &mut [Fault]) {
        for fault in faults {
            let kind = fault.action.kind();
            if let Some(target) = fault.action.target_mut()
                && (kind.ends_processes() || kind.loses_unsynced())
                && matches!(target, Target::Service { name, .. } if !self.is_durable(name))
            {
                *target = Target::Leader { partition: 0 };
            }
        }
    }

    /// Checks that this run can execute a schedule file.
    pub fn check_schedule(&self, file: &ScheduleFile) -> Result<(), SourceError> {
        let hits_service = |fault: &Fault| {
            matches!(fault.action.target(), Some(Target::Service { .. }))
                || fault.action.kind().is_of_http()
        };
        if self.has_unknown_services() && file.faults().iter().any(hits_service) {
            return Ok(());
        }
        let mut layout = self.layout();
        layout.services = self.services();
        file.check(&self.limits(), &layout)
    }

    /// Rejects fault kinds that make no sense in this cluster.
    pub(super) fn validate_layout(&self) -> Result<(), String> {
        let (layout, kinds) = (self.layout(), self.nemesis().0);
        // Drawing the schedule reports too few brokers, after a driver has said how many there are.
        let checked = kinds.iter().filter(|_| layout.brokers >= 2);
        for kind in checked.filter(|kind| !(kind.is_of_http() && self.has_unknown_services())) {
            if let Some(why) = layout.rules_out(*kind) {
                return Err(format!("--nemesis {kind} {why}"));
            }
        }
        let services = self.services();
        let mut durable = self.durable_services();
        if !self.has_unknown_services()
            && let Some(unknown) = durable.find(|name| services.iter().all(|other| other != name))
        {
            return Err(format!(
                "--durable-services: the project has no service `{unknown}` besides its brokers; \
                 it has [{}]",
                services.join(", ")
            ));
        }
        let loses_copies = kinds.contains(&FaultKind::NewDisk) && !layout.has_shared_storage;
        if self.get(&flags::OVERLAP) && self.faults.is_none() && loses_copies {
            return Err(
                "--overlap excludes --nemesis new-disk: inside another fault, a broker cannot \
                 catch up before the next one loses its disk"
                    .to_owned(),
            );
        }
        Ok(())
    }
}
