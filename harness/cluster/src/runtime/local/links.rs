//! The nemesis's rules for the links between plain processes, which decide what data is held and
//! for how long.
//!
//! A link carries a byte stream, not packets. It can be cut, slowed, stalled and reset, per
//! direction and port. It cannot lose or reorder data, because both kernels have already
//! acknowledged it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use nemesis_core::NodeId;
use nemesis_core::agent::{Manner, RuleStatus};
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until};

use crate::runtime::lock;

/// The read size on a link without a rate limit.
const CHUNK_BYTES: usize = 32 << 10;
/// On a rate-limited link, reads are sized to give this many chunks a second.
const CHUNKS_PER_SECOND: u32 = 20;
const CHUNK_BYTES_MIN: usize = 64;
/// The size of a handshake packet, for rate limits.
const HANDSHAKE_BYTES: usize = 60;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum End {
    /// Any process that is not one of this cluster's brokers.
    Clients,
    Node(NodeId),
}

impl std::fmt::Display for End {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Clients => f.write_str("clients"),
            Self::Node(node) => node.fmt(f),
        }
    }
}

/// A connection from `caller` to a port of `called`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// Unique within the cluster.
    pub id: u64,
    pub caller: End,
    pub called: NodeId,
    pub port: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From the caller.
    Forward,
    /// To the caller.
    Backward,
}

impl Direction {
    pub fn other(self) -> Self {
        match self {
            Self::Forward => Self::Backward,
            Self::Backward => Self::Forward,
        }
    }
}

impl Route {
    /// (sender, receiver)
    fn ends(&self, direction: Direction) -> (End, End) {
        let called = End::Node(self.called);
        match direction {
            Direction::Forward => (self.caller, called),
            Direction::Backward => (called, self.caller),
        }
    }
}

/// A fault on one node's links.
#[derive(Clone, Debug, PartialEq)]
pub enum Order {
    /// Holds what the peers in `from` send to the node.
    Cut {
        from: Vec<End>,
        /// Ports that are exempt.
        spare: Vec<u16>,
        /// If not empty: the only ports whose connections are cut.
        only: Vec<u16>,
    },
    /// Delays traffic to and from these ports of the node.
    Delay {
        ports: Vec<u16>,
        /// Empty means all peers.
        peers: Vec<End>,
        inbound: Duration,
        outbound: Duration,
    },
    /// Slows every connection with these peers, in both directions.
    Impair {
        peers: Vec<End>,
        /// Ports that are exempt.
        spare: Vec<u16>,
        manner: Manner,
    },
    /// Resets existing and new connections from these peers to these ports of the node.
    Reset { ports: Vec<u16>, peers: Vec<End> },
    /// Makes connections half-open: the node receives nothing more on them.
    HalfOpen {
        /// The ids of the connections that were open when the fault began.
        routes: BTreeSet<u64>,
    },
}

/// A rule at one node, with its counters.
struct Rule {
    serial: u64,
    at: NodeId,
    tag: String,
    order: Order,
    /// (description, chunks, bytes) per sender, per connection, or in total.
    counts: BTreeMap<u64, (String, u64, u64)>,
    /// When a rate-limited link becomes idle: inbound, outbound.
    idle_at: [Option<Instant>; 2],
}

impl Rule {
    /// If the rule blocks this direction, the key of its counter.
    fn stops(&self, route: &Route, direction: Direction) -> Option<u64> {
        let (from, to) = route.ends(direction);
        if to != End::Node(self.at) {
            return None;
        }
        match &self.order {
            Order::Cut {
                from: senders,
                spare,
                only,
            } => {
                let hit = only.is_empty() || only.contains(&route.port);
                let index = senders.iter().position(|sender| *sender == from)?;
                (hit && !spare.contains(&route.port)).then_some(index as u64)
            }
            Order::HalfOpen { routes } => routes.contains(&route.id).then_some(route.id),
            _ => None,
        }
    }

    /// If the rule slows this direction: how, and whether it is inbound.
    fn slows(&self, route: &Route, direction: Direction) -> Option<(Slowness, bool)> {
        let (from, to) = route.ends(direction);
        let here = End::Node(self.at);
        match &self.order {
            Order::Delay {
                ports,
                peers,
                inbound,
                outbound,
            } => {
                let caller = peers.is_empty() || peers.contains(&route.caller);
                if route.called != self.at || !ports.contains(&route.port) || !caller {
                    return None;
                }
                let is_inbound = direction == Direction::Forward;
                let by = if is_inbound { *inbound } else { *outbound };
                (!by.is_zero()).then_some((Slowness::By(by), is_inbound))
            }
            Order::Impair {
                peers,
                spare,
                manner,
            } => {
                let inbound = to == here && peers.contains(&from);
                let outbound = from == here && peers.contains(&to);
                let hit = (inbound || outbound) && !spare.contains(&route.port);
                hit.then_some((Slowness::In(*manner), inbound))
            }
            _ => None,
        }
    }

    fn resets(&self, route: &Route) -> bool {
        match &self.order {
            Order::Reset { ports, peers } => {
                let (node, port) = (route.called == self.at, ports.contains(&route.port));
                node && port && peers.contains(&route.caller)
            }
            _ => false,
        }
    }

    fn count(&mut self, counter: u64, bytes: usize) {
        if let Some((_, chunks, sum)) = self.counts.get_mut(&counter) {
            *chunks += 1;
            *sum += bytes as u64;
        }
    }
}

enum Slowness {
    By(Duration),
    In(Manner),
}

fn counters(order: &Order) -> BTreeMap<u64, (String, u64, u64)> {
    let one = |what: String| BTreeMap::from([(0, (what, 0, 0))]);
    match order {
        Order::Cut {
            from, spare, only, ..
        } => {
            let ports = match (only.as_slice(), spare.as_slice()) {
                ([], []) => String::new(),
                ([], spare) => format!(", except on ports {spare:?}"),
                (only, _) => format!(", only on ports {only:?}"),
            };
            let what = |from: &End| (format!("hold what {from} sends{ports}"), 0, 0);
            (0..).zip(from.iter().map(what)).collect()
        }
        Order::Delay {
            ports,
            inbound,
            outbound,
            ..
        } => one(format!(
            "hold ports {ports:?} {inbound:?} inbound, {outbound:?} outbound"
        )),
        Order::Impair { manner, .. } => one(format!("slow: {manner:?}")),
        Order::Reset { ports, .. } => one(format!("reset connections to ports {ports:?}")),
        Order::HalfOpen { routes } => {
            let what = |id: &u64| (*id, (format!("hold what connection {id} carries"), 0, 0));
            routes.iter().map(what).collect()
        }
    }
}

struct State {
    rules: Vec<Rule>,
    next_serial: u64,
    next_route: u64,
    /// Open connections, each with the signal that resets it.
    connections: BTreeMap<u64, (Route, Arc<Notify>)>,
    waiting: BTreeMap<u64, Chunk>,
    rng: ChaCha8Rng,
}

impl State {
    /// How long the current rules hold a chunk; `None` if it may pass.
    fn verdict(&self, chunk: &Chunk) -> Option<Until> {
        let Chunk {
            route,
            direction,
            due,
        } = chunk;
        let (route, direction) = (route, *direction);
        let stops = |rule: &Rule| rule.stops(route, direction).is_some();
        if self.rules.iter().any(stops) {
            return Some(Until::Healed);
        }
        // Healing releases delayed chunks early.
        let slow = |rule: &Rule| rule.slows(route, direction).is_some();
        let early = Instant::now() < *due;
        (early && self.rules.iter().any(slow)).then_some(Until::At(*due))
    }
}

/// All links of a cluster.
pub struct Links {
    state: Mutex<State>,
    /// Notified whenever the rules change.
    changed: watch::Sender<()>,
}

#[derive(Clone, Copy)]
struct Chunk {
    route: Route,
    direction: Direction,
    due: Instant,
}

enum Until {
    At(Instant),
    /// Until the rules change.
    Healed,
}

impl Links {
    pub fn new() -> Arc<Self> {
        let state = State {
            rules: Vec::new(),
            next_serial: 0,
            next_route: 0,
            connections: BTreeMap::new(),
            waiting: BTreeMap::new(),
            // Used only for jitter. The timing of real sockets is not repeatable with any seed.
            rng: ChaCha8Rng::seed_from_u64(0),
        };
        let (changed, _) = watch::channel(());
        Arc::new(Self {
            state: Mutex::new(state),
            changed,
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Adds a rule at a node. Idempotent.
    pub fn execute(&self, at: NodeId, tag: &str, order: Order) {
        let mut state = self.state();
        let same = |rule: &Rule| rule.at == at && rule.tag == tag && rule.order == order;
        if state.rules.iter().any(same) {
            return;
        }
        state.next_serial += 1;
        let mut rule = Rule {
            serial: state.next_serial,
            at,
            tag: tag.to_owned(),
            counts: counters(&order),
            order,
            idle_at: [None, None],
        };
        let mut hit = Vec::new();
        for (route, reset) in state.connections.values() {
            if rule.resets(route) {
                hit.push(reset.clone());
            }
        }
        hit.iter().for_each(|_| rule.count(0, 0));
        state.rules.push(rule);
        drop(state);
        hit.iter().for_each(|reset| reset.notify_one());
        self.changed.send_replace(());
    }

    /// Removes a node's rules for one fault, or all of them.
    pub fn heal(&self, at: NodeId, tag: Option<&str>) {
        let mine = |rule: &Rule| rule.at == at && tag.is_none_or(|tag| rule.tag == tag);
        self.state().rules.retain(|rule| !mine(rule));
        self.changed.send_replace(());
    }

    /// A node's rules, and the number of chunks to it that any rule holds. Chunks released by
    /// healing are not counted, even if their task has not woken yet.
    pub fn status(&self, at: NodeId) -> (Vec<RuleStatus>, u64) {
        let state = self.state();
        let mut rules = Vec::new();
        for rule in state.rules.iter().filter(|rule| rule.at == at) {
            for (what, packets, bytes) in rule.counts.values() {
                rules.push(RuleStatus {
                    tag: rule.tag.clone(),
                    what: what.clone(),
                    packets: *packets,
                    bytes: *bytes,
                });
            }
        }
        let held = |chunk: &&Chunk| {
            let (_, to) = chunk.route.ends(chunk.direction);
            to == End::Node(at) && state.verdict(chunk).is_some()
        };
        let held = state.waiting.values().filter(held).count();
        (rules, held as u64)
    }

    /// The ids of the open connections from `peers` to these ports of a node.
    pub(crate) fn open_connections(
        &self,
        at: NodeId,
        ports: &[u16],
        peers: &[End],
    ) -> BTreeSet<u64> {
        let state = self.state();
        let hit = |(route, _): &&(Route, Arc<Notify>)| {
            route.called == at && ports.contains(&route.port) && peers.contains(&route.caller)
        };
        let routes = state.connections.values().filter(hit);
        routes.map(|(route, _)| route.id).collect()
    }

    /// Registers a connection until the result is dropped. `None` if a rule resets it at once.
    pub fn connect(self: &Arc<Self>, caller: End, called: NodeId, port: u16) -> Option<Connection> {
        let mut state = self.state();
        state.next_route += 1;
        let route = Route {
            id: state.next_route,
            caller,
            called,
            port,
        };
        if let Some(rule) = state.rules.iter_mut().find(|rule| rule.resets(&route)) {
            rule.count(0, 0);
            return None;
        }
        let reset = Arc::new(Notify::new());
        state.connections.insert(route.id, (route, reset.clone()));
        Some(Connection {
            links: self.clone(),
            route,
            reset,
        })
    }

    /// The number of bytes to read from a socket at once.
    pub fn chunk(&self, route: &Route, direction: Direction) -> usize {
        let state = self.state();
        let rate = |rule: &Rule| match rule.slows(route, direction) {
            Some((Slowness::In(manner), _)) if manner.bytes_per_second > 0 => {
                Some((manner.bytes_per_second / CHUNKS_PER_SECOND) as usize)
            }
            _ => None,
        };
        let slowest = state.rules.iter().filter_map(rate).min();
        slowest.map_or(CHUNK_BYTES, |bytes| {
            bytes.clamp(CHUNK_BYTES_MIN, CHUNK_BYTES)
        })
    }

    /// When a chunk that is sent now arrives.
    pub fn due(&self, route: &Route, direction: Direction, bytes: usize) -> Instant {
        let now = Instant::now();
        let mut state = self.state();
        let State { rules, rng, .. } = &mut *state;
        let mut due = now;
        for rule in rules {
            let Some((slowness, inbound)) = rule.slows(route, direction) else {
                continue;
            };
            rule.count(0, bytes);
            match slowness {
                Slowness::By(time) => due += time,
                Slowness::In(manner) => {
                    let ms = |ms: u32| Duration::from_millis(ms.into());
                    due += ms(manner.delay_ms);
                    if manner.jitter_ms > 0 {
                        let most = u64::from(manner.jitter_ms) * 1_000;
                        due += Duration::from_micros(rng.random_range(0..=most));
                    }
                    if manner.bytes_per_second > 0 {
                        let size = bytes.max(HANDSHAKE_BYTES) as f64;
                        let takes = size / f64::from(manner.bytes_per_second);
                        let idle_at = &mut rule.idle_at[usize::from(!inbound)];
                        let free = idle_at.map_or(now, |at| at.max(now));
                        let free = free + Duration::from_secs_f64(takes);
                        *idle_at = Some(free);
                        due = due.max(free);
                    }
                }
            }
        }
        due
    }

    /// Waits until a chunk with this arrival time has crossed the link.
    pub async fn pass(&self, route: &Route, direction: Direction, due: Instant, bytes: usize) {
        let chunk = Chunk {
            route: *route,
            direction,
            due,
        };
        let mut changed = self.changed.subscribe();
        let mut counted = BTreeSet::new();
        let mut waiting: Option<Waiting<'_>> = None;
        loop {
            // Mark the rules as seen first, so that a change before the wait is not missed.
            changed.borrow_and_update();
            let Some(until) = self.judge(&chunk, bytes, &mut counted) else {
                return;
            };
            if waiting.is_none() {
                waiting = Some(Waiting::new(self, chunk));
            }
            match until {
                Until::At(at) => {
                    tokio::select! {
                        () = sleep_until(at) => {}
                        _ = changed.changed() => {}
                    }
                }
                // `self` owns the sender, so this cannot fail.
                Until::Healed => drop(changed.changed().await),
            }
        }
    }

    /// Counts a chunk once for each rule that blocks it, and returns how long it is held.
    fn judge(&self, chunk: &Chunk, bytes: usize, counted: &mut BTreeSet<u64>) -> Option<Until> {
        let mut state = self.state();
        for rule in &mut state.rules {
            if let Some(counter) = rule.stops(&chunk.route, chunk.direction)
                && counted.insert(rule.serial)
            {
                rule.count(counter, bytes);
            }
        }
        state.verdict(chunk)
    }
}

/// Registers a chunk as held until this is dropped.
struct Waiting<'a> {
    links: &'a Links,
    number: u64,
}

impl<'a> Waiting<'a> {
    fn new(links: &'a Links, chunk: Chunk) -> Self {
        let mut state = links.state();
        state.next_serial += 1;
        let number = state.next_serial;
        state.waiting.insert(number, chunk);
        Self { links, number }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.links.state().waiting.remove(&self.number);
    }
}

/// An open connection.
pub struct Connection {
    links: Arc<Links>,
    pub route: Route,
    reset: Arc<Notify>,
}

impl Connection {
    /// Returns when the connection is to be reset.
    pub async fn reset(&self) {
        self.reset.notified().await;
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.links.state().connections.remove(&self.route.id);
    }
}

#[cfg(test)]
#[path = "links_test.rs"]
mod tests;
