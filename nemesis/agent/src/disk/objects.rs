//! The points of an object store. The HTTP proxy of a service treats each sender as a disk treats
//! its broker, and each connection as a thread.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::breakpoints::Breakpoints;
use super::point::{Access, Operation, PointReport, PointRequest};
use super::threads::Wait;

/// See [`crate::AgentCommand::HttpPoints`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, clap::Args)]
#[non_exhaustive]
pub struct HttpPoints {
    /// The node whose HTTP requests are meant
    #[arg(long)]
    pub sender: Ipv4Addr,
    /// What to do at their points, in JSON
    #[arg(long, value_parser = |text: &str| serde_json::from_str::<PointRequest>(text))]
    pub request: PointRequest,
}

impl HttpPoints {
    /// Describes the request.
    pub fn new(sender: Ipv4Addr, request: PointRequest) -> Self {
        Self { sender, request }
    }
}

/// The points of all senders.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct ObjectPoints {
    by_sender: BTreeMap<IpAddr, Breakpoints>,
}

/// The wait of an HTTP request at a point.
#[derive(Debug)]
#[non_exhaustive]
pub struct Waiting(Arc<Wait>);

impl ObjectPoints {
    /// Takes note of an HTTP request, and returns what it must wait for.
    pub fn reach(&mut self, sender: SocketAddr, method: &str, path: &str) -> Option<Waiting> {
        let access = Access {
            operation: Operation::named(method).filter(|operation| operation.is_of_http())?,
            path: path.into(),
            renamed_to: None,
            thread: sender.port().into(),
        };
        let breakpoints = self.by_sender.entry(sender.ip()).or_default();
        breakpoints.reach(&access).map(Waiting)
    }

    /// Executes a request. Repeating it changes nothing.
    pub fn execute(&mut self, command: HttpPoints) -> PointReport {
        let breakpoints = self.by_sender.entry(command.sender.into()).or_default();
        breakpoints.execute(command.request)
    }

    /// Ends every fault, and lets all requests go on.
    pub fn release_all(&mut self) {
        self.by_sender
            .values_mut()
            .for_each(Breakpoints::release_all);
    }
}

impl Waiting {
    /// Whether the request may go on, or must fail.
    pub fn is_over(&self) -> bool {
        self.0.is_over()
    }

    /// Whether the request must not reach the service.
    pub fn has_failed(&self) -> bool {
        self.0.has_failed()
    }
}
