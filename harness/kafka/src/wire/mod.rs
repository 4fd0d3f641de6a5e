//! A Kafka-aware proxy between clients and brokers, for faults that cannot be injected into bytes:
//! a response lost after the broker acted, a duplicated or delayed request, an injected error,
//! stale metadata.
//!
//! * [`proxy`], [`pump`]: the listeners, and forwarding on one connection
//! * [`peers`]: the same for requests between brokers; [`holds`]: which one is held
//! * [`fetch_positions`]: what those requests say about the followers' logs
//! * [`tap`]: what a connection adds to the log of requests
//! * [`frame`], [`shapes`]: parsing untrusted input
//! * [`response`], [`errors`]: synthetic responses; [`metadata_cache`]: stale metadata
//! * [`upstream`]: TLS and SASL on behalf of clients; [`owner`]: which clients may use that
//! * [`odd`]: unusual but safe broker behaviour; [`Rewriter`]: brokers that fail grossly
//! * [`address`]: keeps the clients of an external cluster from bypassing the proxy
//!
//! Traffic that no fault targets is forwarded byte for byte, except for broker addresses.

mod address;
mod errors;
mod fetch_positions;
mod frame;
mod holds;
mod metadata_cache;
pub mod odd;
mod owner;
pub mod peers;
mod proxy;
mod pump;
pub mod response;
mod rewriter;
pub mod shapes;
mod tap;
mod upstream;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use checker_history::requests::Interference;
use harness_base::threads::lock;
use nemesis_core::Client;
use nemesis_core::wire::{Request, WireCommand, WireFault, WireStatus};
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tokio::sync::watch;

pub use address::{Addresses, Gateway};
pub use frame::RequestHead;
pub use proxy::{KafkaProxies, KafkaProxy};
pub use rewriter::Rewriter;

use fetch_positions::FetchPositions;
use holds::Holds;
use metadata_cache::MetadataCache;

/// The `client.id` whose requests no fault affects.
pub const SPARED_CLIENT: &str = "harness-input";

struct Active {
    tag: String,
    fault: WireFault,
    seen: u64,
    hit: u64,
    /// The isolated client, for a fault that targets one.
    client: Option<Client>,
}

struct State {
    active: Vec<Active>,
    holds: Holds,
    fetch_positions: FetchPositions,
    /// The senders of the open connections.
    senders: BTreeSet<SocketAddr>,
    /// Workload clients that have sent a request through this proxy.
    callers: BTreeSet<Client>,
    rng: ChaCha8Rng,
}

/// The faults that the nemesis has applied to one broker's proxy.
pub struct Wire {
    state: Mutex<State>,
    metadata_cache: Mutex<MetadataCache>,
    /// Notified when a fault begins or ends.
    changed: watch::Sender<()>,
    /// Whether the requests come from other brokers rather than from clients.
    between_brokers: bool,
}

/// What to do with one request and its response.
#[derive(Debug, PartialEq)]
enum Action {
    /// Forward both.
    Pass,
    /// Drop the response, and then the connection.
    Lost { tag: String, linger: Duration },
    /// Delay the response.
    Held { tag: String, delay: Duration },
    /// Send the request twice, with `behind` others in between.
    Twice { tag: String, behind: u32 },
    /// Disconnect the client, and send the request later.
    Late { tag: String, delay: Duration },
    /// Respond with an error.
    InjectError(Injection),
    /// Respond with stale metadata.
    Stale { tag: String, body: Bytes },
}

impl Action {
    /// How the log of requests marks the request that is forwarded now.
    fn interference(&self) -> Option<Interference> {
        match self {
            Self::Lost { .. } => Some(Interference::DroppedResponse),
            Self::Held { .. } => Some(Interference::DelayedResponse),
            Self::InjectError(_) => Some(Interference::InjectedError),
            Self::Pass | Self::Twice { .. } | Self::Late { .. } | Self::Stale { .. } => None,
        }
    }
}

/// An error to inject into one response.
#[derive(Debug, PartialEq)]
struct Injection {
    tag: String,
    /// `None` means all.
    partition: Option<u32>,
    code: i16,
    /// Whether the broker still handles the request.
    forwards_request: bool,
}

impl Default for Wire {
    fn default() -> Self {
        let state = State {
            active: Vec::new(),
            holds: Holds::default(),
            fetch_positions: FetchPositions::default(),
            senders: BTreeSet::new(),
            callers: BTreeSet::new(),
            // Which requests are hit depends on timing, which no seed reproduces.
            rng: ChaCha8Rng::seed_from_u64(0),
        };
        let (changed, _) = watch::channel(());
        Self {
            state: Mutex::new(state),
            metadata_cache: Mutex::default(),
            changed,
            between_brokers: false,
        }
    }
}

fn ms(ms: u32) -> Duration {
    Duration::from_millis(ms.into())
}

impl Wire {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    fn metadata_cache(&self) -> MutexGuard<'_, MetadataCache> {
        lock(&self.metadata_cache)
    }

    /// Executes an order idempotently, and returns the faults in effect.
    pub fn obey(&self, order: &WireCommand) -> Vec<WireStatus> {
        let mut state = self.state();
        match order {
            WireCommand::Begin { tag, fault } => {
                let known = state.active.iter().any(|active| active.tag == *tag);
                if !known {
                    state.active.push(Active {
                        tag: tag.clone(),
                        fault: *fault,
                        seen: 0,
                        hit: 0,
                        client: None,
                    });
                    self.changed.send_replace(());
                }
            }
            WireCommand::End { tag } => {
                state.active.retain(|active| active.tag != *tag);
                state.holds.end(tag);
                self.changed.send_replace(());
            }
            WireCommand::Status => {}
        }
        let status = |active: &Active| WireStatus {
            tag: active.tag.clone(),
            seen: active.seen,
            hit: active.hit,
            client: active.client,
        };
        let holds = state.holds.status().cloned();
        state.active.iter().map(status).chain(holds).collect()
    }

    /// Counts a request or response that the fault affected.
    fn hit(&self, tag: &str) {
        let mut state = self.state();
        if let Some(active) = state.active.iter_mut().find(|active| active.tag == tag) {
            active.hit += 1;
        }
    }

    fn register(&self, client: Client) {
        self.state().callers.insert(client);
    }

    /// The fault that currently isolates this client. Every frame of any client counts as seen.
    fn cuts_off(&self, caller: Option<Client>) -> Option<String> {
        let mut state = self.state();
        let State {
            active, callers, ..
        } = &mut *state;
        for active in active {
            let WireFault::OneClient { client } = active.fault else {
                continue;
            };
            active.client = active.client.or_else(|| client.among(callers.clone()));
            active.seen += 1;
            if caller.is_some() && active.client == caller {
                active.hit += 1;
                return Some(active.tag.clone());
            }
        }
        None
    }

    fn is_active(&self, tag: &str) -> bool {
        let state = self.state();
        state.active.iter().any(|active| active.tag == tag) || state.holds.is_active(tag)
    }

    fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Whether a request that arrived here is of this type.
    fn carries(&self, request: Request, head: RequestHead) -> bool {
        request.api_key() == head.key && request.is_between_brokers() == self.between_brokers
    }

    /// Notes the positions in a follower's Fetch request.
    fn note_fetch(&self, head: RequestHead, frame: &Bytes) -> Option<()> {
        let is_of_follower = self.carries(Request::ReplicaFetch, head);
        let body = frame.slice(is_of_follower.then(|| head.body_at(frame))??..);
        let request = shapes::decode(head.version, &body)?;
        self.state().fetch_positions.note(&request);
        Some(())
    }

    /// Decides what to do with a new request.
    fn action(&self, head: RequestHead, frame: &Bytes) -> Action {
        let mut state = self.state();
        if state.active.is_empty() || head.client_id(frame) == Some(SPARED_CLIENT) {
            return Action::Pass;
        }
        let State { active, rng, .. } = &mut *state;
        for active in active.iter_mut() {
            let share = active.fault.share();
            let Some((request, percent)) = share.filter(|(it, _)| self.carries(*it, head)) else {
                continue;
            };
            // Nothing deduplicates a request with acks=0, since no client ever repeats one.
            let is_duplicate = matches!(active.fault, WireFault::DuplicateRequest { .. });
            if is_duplicate
                && request == Request::Produce
                && !response::expects_response(head, frame)
            {
                continue;
            }
            active.seen += 1;
            if rng.random_range(0..100) >= percent {
                continue;
            }
            let tag = active.tag.clone();
            return match active.fault {
                WireFault::DropResponse { linger_ms, .. } => Action::Lost {
                    tag,
                    linger: ms(linger_ms),
                },
                WireFault::DelayResponse { delay_ms, .. } => Action::Held {
                    tag,
                    delay: ms(delay_ms),
                },
                WireFault::DuplicateRequest { behind, .. } => Action::Twice {
                    tag,
                    behind: rng.random_range(0..=behind),
                },
                WireFault::DelayRequest { delay_ms, .. } => Action::Late {
                    tag,
                    delay: ms(delay_ms),
                },
                WireFault::ErrorCode {
                    partition, error, ..
                } => match request.error_code(error) {
                    Some(code) => Action::InjectError(Injection {
                        tag,
                        partition,
                        code,
                        forwards_request: error.forwards_request(),
                    }),
                    None => Action::Pass,
                },
                WireFault::StaleMetadata => match self.metadata_cache().before(head, frame) {
                    Some(body) => Action::Stale { tag, body },
                    None => Action::Pass,
                },
                // That client's frames are held back before they get here.
                WireFault::OneClient { .. } => Action::Pass,
            };
        }
        Action::Pass
    }

    /// Whether to cache Metadata responses: not while stale ones are being served.
    fn caches_metadata(&self) -> bool {
        let state = self.state();
        let stale = |active: &Active| active.fault == WireFault::StaleMetadata;
        !state.active.iter().any(stale)
    }
}

#[cfg(test)]
#[path = "wire_test.rs"]
mod tests;
