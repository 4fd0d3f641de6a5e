//! Faults of the services on which a user's application depends, such as its database.
//!
//! They are the faults of a broker's services, executed on another [`crate::Cluster`]. So no link
//! of a broker is cut with them, and they excuse nothing that the brokers do.

use std::sync::Arc;

use serde_json::{Value, json};

use super::{Executor, FaultTask};
use crate::clients::ApplicationControl;
use crate::cluster::Cluster;
use crate::fault::Fault;
use crate::fault_effect::FaultEffect;
use crate::journal::Journal;
use crate::shape::Target;

impl Executor {
    fn application(&self) -> Option<&dyn ApplicationControl> {
        self.clients.as_ref()?.application()
    }

    /// The executor for a fault that names such a service.
    pub(super) fn for_service_of_application(&self, fault: &Fault) -> Option<Self> {
        let Some(Target::Service { name, .. }) = fault.action.target() else {
            return None;
        };
        let has_service = |cluster: &Arc<dyn Cluster>| {
            let services = cluster.services();
            services.iter().any(|service| service.name == *name)
        };
        let cluster = self.application()?.services().filter(has_service)?;
        (!has_service(&self.cluster)).then(|| Self {
            cluster,
            // The services are removed as a whole if the harness is killed.
            journal: Arc::new(Journal::unwritten()),
            ..self.clone()
        })
    }
}

impl FaultTask {
    pub(super) fn effects(&self) -> &'static [FaultEffect] {
        match self.is_of_application {
            true => &[FaultEffect::Application],
            false => self.fault.action.kind().effects(),
        }
    }

    /// An application may exit when it loses its database, and the next fault would prove nothing
    /// until it works again.
    pub(super) async fn await_application(&mut self, verified: &mut Value) {
        let application = self.executor.application();
        let Some(application) = application.filter(|_| self.is_of_application) else {
            return;
        };
        let has_resumed = self.halt.unless(application.await_output()).await;
        if let (Some(has_resumed), Some(fields)) = (has_resumed.flatten(), verified.as_object_mut())
        {
            fields.insert("output-resumed".to_owned(), json!(has_resumed));
        }
    }
}
