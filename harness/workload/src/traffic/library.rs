//! How the workload treats a client of the library under test differently from its own.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Clients;
use crate::clients::Feature;
use crate::clients::library_client::LibraryClient;

const AGAIN: Duration = Duration::from_millis(100);

impl Clients {
    /// A copy for one client of the library.
    pub(crate) fn run_by(&self, client: Arc<LibraryClient>) -> Self {
        let mut clients = self.clone();
        clients.library_client = Some(client);
        clients
    }

    /// Whether the run is waiting for this client's first success after the faults.
    pub(super) fn owes_success(&self) -> bool {
        let client = self.library_client.as_ref();
        client.is_some_and(|client| client.health().owes_success())
    }

    /// Like [`Clients::wait`], but a producer that owes a success does not wait for its turn.
    pub(super) async fn wait_until_due(&self, pause: Duration) -> bool {
        if self.library_client.is_none() {
            return self.wait(pause).await;
        }
        let began = Instant::now();
        while let Some(left) = pause.checked_sub(began.elapsed()) {
            if self.wait(left.min(AGAIN)).await || self.owes_success() {
                break;
            }
        }
        self.stopping()
    }

    /// The error code of an operation whose client could not be created. librdkafka fails only for
    /// wrong settings, but other libraries connect at once, which a fault may prevent.
    pub(super) fn code_of_failed_creation(&self) -> &'static str {
        match self.library_client {
            Some(_) => "_CLIENT_NOT_CREATED",
            None => "_INVALID_CLIENT",
        }
    }

    /// Whether this client can tell which of its requests got no response.
    pub(super) fn knows_unanswered_requests(&self) -> bool {
        let client = self.library_client.as_ref();
        client.is_none_or(|client| client.features.has(Feature::UnansweredRequests))
    }
}
