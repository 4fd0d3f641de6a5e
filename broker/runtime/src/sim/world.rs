//! The simulated world: machines by address, the links between them, and the random generator.
//!
//! Rules are installed on the receiving machine, like the nftables rules in containers. A cut drops
//! incoming traffic; a delay slows traffic to or from a port.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Waker;
use std::time::Duration;

use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tokio::time::Instant;

use crate::moment::Moment;
use crate::sim::pipe::Backlog;
pub use crate::sim::process::OUTSIDE;
use crate::sim::process::locked;

/// The wall-clock time at which every world starts, in milliseconds since 1970.
const START_UNIX_MILLIS: i64 = 1_700_000_000_000;

/// The first ephemeral port.
const EPHEMERAL: u16 = 32_768;

thread_local! {
    static WORLD: RefCell<Option<World>> = const { RefCell::new(None) };
}

/// The behavior of links without faults.
#[derive(Clone, Copy, Debug)]
pub struct Links {
    /// The range of one-way latency, drawn per segment.
    pub latency: (Duration, Duration),
    /// The probability that a segment is lost and retransmitted. Other connections overtake it.
    pub loss: f64,
    /// The delay that a retransmission adds.
    pub resend: Duration,
}

impl Default for Links {
    fn default() -> Self {
        Self {
            latency: (Duration::from_micros(50), Duration::from_millis(1)),
            loss: 0.0,
            resend: Duration::from_millis(200),
        }
    }
}

/// A rule that drops traffic arriving at a machine from certain others.
#[derive(Clone, Debug)]
pub struct Cut {
    /// The fault that it belongs to.
    pub tag: String,
    /// Senders.
    pub from: Vec<Ipv4Addr>,
    /// Connections with one of these ports at either end are exempt.
    pub spare: Vec<u16>,
    /// If not empty: only connections with one of these ports are cut.
    pub only: Vec<u16>,
}

/// A rule that delays traffic on a machine's ports.
#[derive(Clone, Debug)]
pub struct Delay {
    /// The fault that it belongs to.
    pub tag: String,
    /// Ports of this machine.
    pub ports: Vec<u16>,
    /// The affected peers; all if empty.
    pub peers: Vec<Ipv4Addr>,
    /// The delay of incoming traffic.
    pub inbound: Duration,
    /// The delay of outgoing traffic.
    pub outbound: Duration,
}

/// An installed rule and its match count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleCount {
    /// The fault that it belongs to.
    pub tag: String,
    /// A description of the rule.
    pub what: String,
    /// The number of segments it matched.
    pub packets: u64,
}

struct Rule<R> {
    rule: R,
    packets: u64,
}

/// Maps the time since a clock was set to its skew, in milliseconds ahead.
pub type Ahead = Box<dyn Fn(Duration) -> i64 + Send>;

pub(super) struct Machine {
    powered: bool,
    next_port: u16,
    pub(super) listeners: BTreeMap<u16, Arc<Mutex<Backlog>>>,
    cuts: Vec<Rule<Cut>>,
    delays: Vec<Rule<Delay>>,
    /// When its wall clock was skewed, and how.
    clock: Option<(Instant, Ahead)>,
}

impl Default for Machine {
    fn default() -> Self {
        Self {
            powered: true,
            next_port: EPHEMERAL,
            listeners: BTreeMap::new(),
            cuts: Vec::new(),
            delays: Vec::new(),
            clock: None,
        }
    }
}

pub(super) struct State {
    rng: ChaCha8Rng,
    links: Links,
    pub(super) machines: BTreeMap<Ipv4Addr, Machine>,
    /// Tasks waiting for a link to change.
    blocked: Vec<Waker>,
    /// When the wall clock was first read.
    started: Option<Instant>,
}

/// A callback, invoked synchronously when a machine reaches a [`Moment`].
pub type Watcher = Box<dyn FnMut(Ipv4Addr, Moment) + Send>;

/// The world of one simulation. Cheap to clone.
#[derive(Clone)]
pub struct World {
    state: Arc<Mutex<State>>,
    watcher: Arc<Mutex<Option<Watcher>>>,
}

/// A guard that keeps its world current on this thread.
pub struct Entered(());

impl Drop for Entered {
    fn drop(&mut self) {
        WORLD.set(None);
    }
}

/// The world that this thread simulates, if it simulates one.
pub fn current() -> Option<World> {
    WORLD.with_borrow(Clone::clone)
}

/// Notifies the watcher, if any, that the running code has reached `moment`.
pub fn notify(moment: Moment) {
    let Some(process) = super::process::current() else {
        return;
    };
    let Some(world) = current() else { return };
    if process.status() != super::ProcessStatus::Lives {
        // The process died earlier in this poll.
        return;
    }
    let watcher = world.watcher().take();
    if let Some(mut watcher) = watcher {
        // The watcher may kill the calling process.
        watcher(super::process::machine(), moment);
        world.watcher().get_or_insert(watcher);
    }
}

impl World {
    /// Installs `watcher` for every [`Moment`], replacing any previous one.
    pub fn watch(&self, watcher: Watcher) {
        *self.watcher() = Some(watcher);
    }

    /// Removes the watcher.
    pub fn unwatch(&self) {
        *self.watcher() = None;
    }

    fn watcher(&self) -> MutexGuard<'_, Option<Watcher>> {
        locked(&self.watcher)
    }

    /// The current machine's wall-clock time, in milliseconds since 1970.
    pub fn unix_millis(&self) -> i64 {
        let mut state = self.state();
        let started = *state.started.get_or_insert_with(Instant::now);
        let since = started.elapsed().as_millis();
        let right = START_UNIX_MILLIS.saturating_add(i64::try_from(since).unwrap_or(i64::MAX));
        let here = state.machines.get(&super::process::machine());
        let wrong = here.and_then(|machine| machine.clock.as_ref());
        right.saturating_add(wrong.map_or(0, |(since, ahead)| ahead(since.elapsed())))
    }

    /// Skews the wall clock of `machine` from now on; `None` corrects it.
    pub fn set_clock(&self, machine: Ipv4Addr, ahead: Option<Ahead>) {
        let clock = ahead.map(|ahead| (Instant::now(), ahead));
        self.state().machine(machine).clock = clock;
    }

    /// Creates an empty world. Machines are created on first use.
    pub fn new(seed: u64, links: Links) -> Self {
        Self {
            state: Arc::new(Mutex::new(State {
                rng: ChaCha8Rng::seed_from_u64(seed),
                links,
                machines: BTreeMap::new(),
                blocked: Vec::new(),
                started: None,
            })),
            watcher: Arc::default(),
        }
    }

    /// Makes this the world of this thread.
    pub fn enter(&self) -> Entered {
        WORLD.set(Some(self.clone()));
        Entered(())
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        locked(&self.state)
    }

    /// A draw from the world's generator.
    pub fn draw<T>(&self, draw: impl FnOnce(&mut ChaCha8Rng) -> T) -> T {
        draw(&mut self.state().rng)
    }

    /// Cuts links at `machine`.
    pub fn cut(&self, machine: Ipv4Addr, cut: Cut) {
        let mut state = self.state();
        let cuts = &mut state.machine(machine).cuts;
        cuts.retain(|old| old.rule.tag != cut.tag);
        cuts.push(Rule {
            rule: cut,
            packets: 0,
        });
    }

    /// Delays ports of `machine`.
    pub fn delay(&self, machine: Ipv4Addr, delay: Delay) {
        let mut state = self.state();
        let delays = &mut state.machine(machine).delays;
        delays.retain(|old| old.rule.tag != delay.tag);
        delays.push(Rule {
            rule: delay,
            packets: 0,
        });
    }

    /// Removes the rules of one fault at `machine`, or all of them.
    pub fn heal(&self, machine: Ipv4Addr, tag: Option<&str>) {
        let mut state = self.state();
        let machine = state.machine(machine);
        let stays = |of: &str| tag.is_some_and(|tag| tag != of);
        machine.cuts.retain(|cut| stays(&cut.rule.tag));
        machine.delays.retain(|delay| stays(&delay.rule.tag));
        state.changed();
    }

    /// Returns the rules installed on `machine`.
    pub fn rules(&self, machine: Ipv4Addr) -> Vec<RuleCount> {
        let mut state = self.state();
        let machine = state.machine(machine);
        let cuts = machine.cuts.iter().map(|cut| RuleCount {
            tag: cut.rule.tag.clone(),
            what: format!("drop from {:?}", cut.rule.from),
            packets: cut.packets,
        });
        let delays = machine.delays.iter().map(|delay| RuleCount {
            tag: delay.rule.tag.clone(),
            what: format!("delay ports {:?}", delay.rule.ports),
            packets: delay.packets,
        });
        cuts.chain(delays).collect()
    }

    /// Turns a machine's power off or on. Without power it sends nothing, not even a FIN for its
    /// dead processes, so call this before killing them.
    pub fn power(&self, machine: Ipv4Addr, on: bool) {
        let mut state = self.state();
        state.machine(machine).powered = on;
        state.changed();
    }
}

impl State {
    pub fn machine(&mut self, machine: Ipv4Addr) -> &mut Machine {
        self.machines.entry(machine).or_default()
    }

    fn changed(&mut self) {
        self.blocked.drain(..).for_each(Waker::wake);
    }

    pub(crate) fn powered(&mut self, machine: Ipv4Addr) -> bool {
        self.machine(machine).powered
    }

    /// Wakes `waker` when a link changes.
    pub(crate) fn wake_on_change(&mut self, waker: &Waker) {
        if !self.blocked.iter().any(|known| known.will_wake(waker)) {
            self.blocked.push(waker.clone());
        }
    }

    /// Whether a segment sent now would be dropped.
    pub fn is_cut(&mut self, from: SocketAddrV4, to: SocketAddrV4) -> bool {
        let has = |ports: &[u16]| ports.contains(&from.port()) || ports.contains(&to.port());
        let cuts = &mut self.machine(*to.ip()).cuts;
        let met = cuts.iter_mut().find(|cut| {
            let Cut {
                from: senders,
                spare,
                only,
                ..
            } = &cut.rule;
            senders.contains(from.ip()) && !has(spare) && (only.is_empty() || has(only))
        });
        if let Some(cut) = met {
            cut.packets += 1;
            return true;
        }
        false
    }

    /// Draws the transit time of a segment sent now.
    pub fn transit(&mut self, from: SocketAddrV4, to: SocketAddrV4) -> Duration {
        let Links {
            latency: (least, most),
            loss,
            resend,
        } = self.links;
        let mut takes = self.rng.random_range(least..=most);
        if loss > 0.0 && self.rng.random_bool(loss) {
            takes += resend;
        }
        takes += self.held(*to.ip(), to.port(), *from.ip(), |delay| delay.inbound);
        takes += self.held(*from.ip(), from.port(), *to.ip(), |delay| delay.outbound);
        takes
    }

    fn held(
        &mut self,
        machine: Ipv4Addr,
        port: u16,
        peer: Ipv4Addr,
        which: fn(&Delay) -> Duration,
    ) -> Duration {
        let mut held = Duration::ZERO;
        for delay in &mut self.machine(machine).delays {
            let rule = &delay.rule;
            let concerns = rule.peers.is_empty() || rule.peers.contains(&peer);
            if rule.ports.contains(&port) && concerns {
                delay.packets += 1;
                held += which(rule);
            }
        }
        held
    }

    /// Draws the delay until the sender's next retransmission after a cut heals.
    pub(crate) fn next_try(&mut self) -> Duration {
        let most = self.links.resend * 3;
        self.rng.random_range(Duration::ZERO..=most)
    }

    /// Allocates an ephemeral port.
    pub fn ephemeral(&mut self, machine: Ipv4Addr) -> u16 {
        let machine = self.machine(machine);
        let port = machine.next_port;
        machine.next_port = port.checked_add(1).unwrap_or(EPHEMERAL);
        port
    }
}
