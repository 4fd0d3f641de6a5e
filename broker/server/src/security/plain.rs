//! Verifies PLAIN logins on a thread of their own. Each derives a key in thousands of rounds, which
//! on a data thread would delay the requests of every other client.

use std::sync::{Arc, OnceLock};

use broker_rules::config::security::Mechanism;
use broker_rules::controller::users::Users;
use broker_runtime::exec;
use tokio::sync::{mpsc, oneshot};

use crate::security::sasl::{self, Step};

/// Further logins wait for a place in the queue.
const QUEUE: usize = 64;

type Login = (Arc<Users>, Vec<u8>, oneshot::Sender<Option<Step>>);

/// The thread starts with the first login, and ends when this is dropped.
#[derive(Default)]
pub struct PlainVerifier(OnceLock<Option<mpsc::Sender<Login>>>);

impl PlainVerifier {
    /// Like [`sasl::begin`] for PLAIN.
    pub async fn verify(&self, users: Arc<Users>, message: Vec<u8>) -> Option<Step> {
        let Some(queue) = self.0.get_or_init(start) else {
            return sasl::begin(Mechanism::Plain, &users, &message);
        };
        let (reply, step) = oneshot::channel();
        queue.send((users, message, reply)).await.ok()?;
        step.await.ok()?
    }
}

fn start() -> Option<mpsc::Sender<Login>> {
    let (queue, mut logins) = mpsc::channel::<Login>(QUEUE);
    let thread = exec::spawn_thread("plain-login", move || {
        while let Some((users, message, reply)) = logins.blocking_recv() {
            // The login may have timed out, before or during this.
            if !reply.is_closed() {
                let _ = reply.send(sasl::begin(Mechanism::Plain, &users, &message));
            }
        }
    });
    let failed =
        |error: &std::io::Error| tracing::warn!(%error, "PLAIN logins have no thread of their own");
    thread.inspect_err(failed).ok().map(|_| queue)
}
