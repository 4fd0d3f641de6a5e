//! A listener: accepts connections up to a limit and serves each on a task of its own.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::exec;
use crate::locks::{Lock, Mutex};
use broker_base::types::ListenerKind;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::net::connection::{End, Limits, Service};
use crate::net::gate::{self, Gate};
use crate::net::{TcpListener, TcpStream, connection, tune};

/// Backoff after `accept` fails (out of file descriptors, for example).
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// How long a stopping listener waits for in-flight requests.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Warnings about peers that a listener logs per period; the rest are only counted.
const WARNINGS_PER_PERIOD: u32 = 10;
/// See [`WARNINGS_PER_PERIOD`].
const WARNING_PERIOD: Duration = Duration::from_secs(10);

/// A listener's connection counters, for `/metrics`.
#[derive(Debug, Default)]
pub struct ListenerCounts {
    /// Connections open now.
    pub open: AtomicU64,
    /// Connections accepted so far.
    pub accepted: AtomicU64,
    /// Connections closed at once because of the connection limit.
    pub rejected: AtomicU64,
    /// Connections closed for a fault (malformed, too slow, panicked).
    pub faulty: AtomicU64,
}

/// A listener's configuration and service.
pub struct Listener<S> {
    /// Client or replication listener.
    pub kind: ListenerKind,
    /// Maximum concurrent connections.
    pub max_connections: usize,
    /// The limits of each connection.
    pub limits: Limits,
    /// The request handler.
    pub service: Arc<S>,
    /// For `/metrics`.
    pub counts: Arc<ListenerCounts>,
}

/// Everything that the tasks of one listener share.
struct Shared<S> {
    listener: Listener<S>,
    gate: Option<Box<dyn Gate>>,
    warnings: WarningLimiter,
    /// Notified whenever a connection closes, for draining at shutdown.
    ended: watch::Sender<()>,
}

impl<S: Service> Listener<S> {
    /// Accepts and serves connections until `stop` turns true, then briefly drains in-flight
    /// requests. Each connection must first pass `gate`, if there is one.
    pub async fn run(
        self,
        gate: Option<Box<dyn Gate>>,
        socket: TcpListener,
        mut stop: watch::Receiver<bool>,
    ) {
        let shared = Arc::new(Shared {
            listener: self,
            gate,
            warnings: WarningLimiter::default(),
            ended: watch::Sender::new(()),
        });
        loop {
            let accepted = tokio::select! {
                biased;
                () = crate::net::stopped(&mut stop) => break,
                accepted = socket.accept() => accepted,
            };
            match accepted {
                Ok((stream, peer)) => admit(&shared, stream, peer, &stop),
                Err(error) => {
                    let listener = shared.listener.kind.name();
                    tracing::warn!(listener, %error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
        drop(socket);
        let mut ended = shared.ended.subscribe();
        let all_ended = async {
            while shared.listener.counts.open.load(Ordering::Acquire) > 0 {
                if ended.changed().await.is_err() {
                    break;
                }
            }
        };
        // Connections that are still open are cut off when the runtime shuts down.
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, all_ended).await;
    }
}

fn admit<S: Service>(
    shared: &Arc<Shared<S>>,
    stream: TcpStream,
    peer: SocketAddr,
    stop: &watch::Receiver<bool>,
) {
    let counts = &shared.listener.counts;
    let name = shared.listener.kind.name();
    if counts.open.load(Ordering::Acquire) >= shared.listener.max_connections as u64 {
        counts.rejected.fetch_add(1, Ordering::Relaxed);
        if let Some(suppressed) = shared.warnings.pass(tokio::time::Instant::now()) {
            let limit = shared.listener.max_connections;
            tracing::warn!(listener = name, %peer, limit, suppressed, "too many connections");
        }
        return;
    }
    counts.open.fetch_add(1, Ordering::AcqRel);
    counts.accepted.fetch_add(1, Ordering::Relaxed);
    let shared = shared.clone();
    let stop = stop.clone();
    exec::spawn("connection", async move {
        let end = match tune(&stream) {
            Ok(()) => {
                let listener = &shared.listener;
                let service = listener.service.clone();
                let limits = listener.limits.clone();
                match &shared.gate {
                    Some(gate) => gate::serve(&**gate, stream, service, limits, stop).await,
                    None => connection::serve(stream, service, limits, stop).await,
                }
            }
            Err(_) => End::Closed,
        };
        shared.listener.counts.open.fetch_sub(1, Ordering::AcqRel);
        shared.ended.send_replace(());
        report(&shared, peer, &end);
    });
}

fn report<S: Service>(shared: &Shared<S>, peer: SocketAddr, end: &End) {
    let listener = shared.listener.kind.name();
    if !end.is_fault() {
        tracing::debug!(listener, %peer, why = %end, "connection ended");
        return;
    }
    let counts = &shared.listener.counts;
    counts.faulty.fetch_add(1, Ordering::Relaxed);
    if let Some(suppressed) = shared.warnings.pass(tokio::time::Instant::now()) {
        tracing::warn!(listener, %peer, why = %end, suppressed, "connection closed");
    }
}

/// Rate-limits warnings, so that a peer cannot fill the disk with them.
struct WarningLimiter {
    /// The period's start, the lines logged in it, and the lines suppressed since the last one.
    /// Closing connections hold the lock for three assignments.
    state: Mutex<Option<(Instant, u32, u64)>>,
}

impl Default for WarningLimiter {
    fn default() -> Self {
        Self {
            state: Mutex::new(Lock::ListenerComplaints, None),
        }
    }
}

impl WarningLimiter {
    /// Returns `None` to suppress this line, else the number suppressed since the last one.
    fn pass(&self, now: Instant) -> Option<u64> {
        let mut state = self.state.lock();
        let (begin, passed, suppressed) = state.get_or_insert((now, 0, 0));
        if now.duration_since(*begin) >= WARNING_PERIOD {
            (*begin, *passed) = (now, 0);
        }
        if *passed == WARNINGS_PER_PERIOD {
            *suppressed += 1;
            return None;
        }
        *passed += 1;
        Some(std::mem::take(suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_rate_limited_and_the_rest_is_counted() {
        let gate = WarningLimiter::default();
        let now = tokio::time::Instant::now();
        for _ in 0..WARNINGS_PER_PERIOD {
            assert_eq!(gate.pass(now), Some(0));
        }
        assert_eq!(gate.pass(now), None);
        assert_eq!(gate.pass(now), None);
        let later = now + WARNING_PERIOD;
        assert_eq!(gate.pass(later), Some(2));
        assert_eq!(gate.pass(later), Some(0));
    }
}
