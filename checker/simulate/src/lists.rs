//! Generates list-append histories of a strictly serializable store. Each transaction takes effect
//! atomically between its invocation and its completion, or later if it is indeterminate.
//!
//! A few keys are in use at a time. The idea of retiring keys comes from Elle. Here, a key is
//! replaced after a fixed number of appends, so that lists stay short in a history of any length.

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::io::{self, Write};

use rand::Rng;

use crate::record::{Outcome, Recorder};
use crate::scripts::LISTS;
use crate::{Injection, Injector, Plan, World, scene, tick};

/// Appends to a key before it is retired.
const APPENDS_MAX: usize = 32;

/// A key with fewer appends left may never be read again.
const RETIRES_SOON: usize = 16;

/// One micro-op. A read holds its result once it has executed.
#[derive(Clone, Debug)]
enum MicroOp {
    Append(u64, u64),
    Read(u64, Option<Vec<u64>>),
}

#[derive(Debug)]
enum Stage {
    Nothing,
    Invoked(Outcome),
    Effected(Outcome),
}

#[derive(Debug)]
struct Client {
    process: u64,
    stage: Stage,
    mops: Vec<MicroOp>,
    /// When its last transaction took effect.
    effect: u64,
    /// Set if the transaction is a single read: the list position whose absence violates real-time
    /// order and nothing weaker. See [`List::overdue`].
    overdue: Option<usize>,
}

/// One list and its key.
#[derive(Debug)]
struct List {
    key: u64,
    issued: usize,
    elements: Vec<u64>,
    /// The positions of acknowledged elements, and when their appends took effect.
    acknowledged: Vec<(usize, u64)>,
}

impl List {
    /// The first acknowledged position that took effect after the moment `after`. A process whose
    /// last transaction took effect at that moment depends on nothing after the append, so missing
    /// the element from now on violates only real-time order. `None` if the list retires soon: no
    /// other client might read the element, and only a read proves its position.
    fn overdue(&self, after: u64) -> Option<usize> {
        if self.issued + RETIRES_SOON > APPENDS_MAX {
            return None;
        }
        let places = self.acknowledged.iter();
        let later = places.filter(|(_, effect)| *effect > after);
        later.map(|(place, _)| *place).min()
    }
}

/// The store and its clients.
#[derive(Default)]
struct Store {
    /// The keys in use, and retired keys that a transaction may still access.
    lists: VecDeque<List>,
    next_key: u64,
    next_process: u64,
    late: VecDeque<Vec<MicroOp>>,
}

impl Store {
    fn with_keys(keys: u32) -> Store {
        let mut store = Store::default();
        (0..keys).for_each(|_| store.fresh_key());
        store
    }

    fn fresh_key(&mut self) {
        self.lists.push_back(List {
            key: self.next_key,
            issued: 0,
            elements: Vec::new(),
            acknowledged: Vec::new(),
        });
        self.next_key += 1;
    }

    fn list(&mut self, key: u64) -> Option<&mut List> {
        self.lists.iter_mut().find(|list| list.key == key)
    }

    /// Records when the appends that were just acknowledged took effect.
    fn acknowledge(&mut self, mops: &[MicroOp], effect: u64) {
        for mop in mops {
            if let MicroOp::Append(key, element) = mop
                && let Some(list) = self.list(*key)
                && let Some(place) = list.elements.iter().position(|one| one == element)
            {
                list.acknowledged.push((place, effect));
            }
        }
    }

    /// The position that a client must see, if its transaction is a single read.
    fn overdue(&mut self, client: &Client) -> Option<usize> {
        match client.mops[..] {
            [MicroOp::Read(key, _)] => self.list(key)?.overdue(client.effect),
            _ => None,
        }
    }

    /// Executes a transaction atomically. An aborted one performs its reads, but leaves no writes.
    fn take_effect(&mut self, mops: &mut [MicroOp], commits: bool) {
        let before: Vec<(u64, usize)> = mops
            .iter()
            .filter_map(|mop| match *mop {
                MicroOp::Append(key, _) => Some((key, self.list(key)?.elements.len())),
                MicroOp::Read(..) => None,
            })
            .collect();
        for mop in &mut *mops {
            match mop {
                MicroOp::Append(key, element) => {
                    if let Some(list) = self.list(*key) {
                        list.elements.push(*element);
                    }
                }
                MicroOp::Read(key, seen) => {
                    *seen = self.list(*key).map(|list| list.elements.clone());
                }
            }
        }
        for (key, length) in before.into_iter().rev().filter(|_| !commits) {
            if let Some(list) = self.list(key) {
                list.elements.truncate(length);
            }
        }
    }
}

/// Writes a list-append history.
pub(super) fn generate(plan: &Plan, world: &mut World, out: &mut impl Write) -> io::Result<()> {
    let mut recorder = Recorder::new(out);
    let mut store = Store::with_keys(plan.partitions.max(1));
    let mut clients: Vec<Client> = Vec::new();
    clients.resize_with(plan.clients.max(1) as usize, || fresh(&mut store));
    let mut started = 0;
    let mut busy = 0;
    let mut moment = 0;
    while started < plan.operations || busy > 0 {
        moment += 1;
        if world.chance(0.05)
            && let Some(mut mops) = store.late.pop_front()
        {
            store.take_effect(&mut mops, true);
        }
        play_due(&mut world.injector, &mut store, &mut recorder)?;
        let at = world.pick(clients.len());
        match clients[at].stage {
            Stage::Nothing if started < plan.operations => {
                clients[at].mops = transaction(plan, world, &mut store);
                clients[at].overdue = store.overdue(&clients[at]);
                clients[at].stage = Stage::Invoked(world.outcome(plan.trouble));
                write(&mut recorder, &clients[at], "invoke", false)?;
                (started, busy) = (started + 1, busy + 1);
                tick(world);
            }
            Stage::Nothing => {}
            Stage::Invoked(outcome) => {
                let mut mops = std::mem::take(&mut clients[at].mops);
                match outcome {
                    Outcome::Info if world.chance(0.3) => store.late.push_back(mops.clone()),
                    Outcome::Info if world.chance(0.3) => {}
                    Outcome::Ok | Outcome::Fail | Outcome::Info => {
                        let appends = mops.iter().any(|mop| matches!(mop, MicroOp::Append(..)));
                        let stays = appends
                            && outcome == Outcome::Fail
                            && world.injector.take(Injection::AbortedRead);
                        store.take_effect(&mut mops, outcome != Outcome::Fail || stays);
                    }
                }
                if outcome == Outcome::Ok && !world.injector.idle() {
                    damage(&mut mops, clients[at].overdue, &mut world.injector);
                }
                clients[at].mops = mops;
                clients[at].effect = moment;
                clients[at].stage = Stage::Effected(outcome);
            }
            Stage::Effected(outcome) => {
                let kind = outcome.word();
                write(&mut recorder, &clients[at], kind, outcome == Outcome::Ok)?;
                if outcome == Outcome::Ok {
                    store.acknowledge(&clients[at].mops, clients[at].effect);
                }
                match outcome {
                    Outcome::Info => clients[at] = fresh(&mut store),
                    Outcome::Ok | Outcome::Fail => clients[at].stage = Stage::Nothing,
                }
                busy -= 1;
            }
        }
    }
    Ok(())
}

/// Plays the scenes that are due, on keys of their own.
fn play_due(
    injector: &mut Injector,
    store: &mut Store,
    recorder: &mut Recorder<impl Write>,
) -> io::Result<()> {
    if injector.idle() {
        return Ok(());
    }
    for &(injection, script) in LISTS {
        if injector.take(injection) {
            let (key, process) = (store.next_key, store.next_process);
            store.next_key += scene::KEYS;
            store.next_process += scene::PROCESSES;
            scene::play_lists(recorder, script, (key, process))?;
        }
    }
    Ok(())
}

/// Injects anomalies into a transaction's reads.
fn damage(mops: &mut [MicroOp], overdue: Option<usize>, injector: &mut Injector) {
    if mops.len() > 1 {
        return; // Two reads of one key would contradict each other in other ways too.
    }
    for mop in mops {
        let MicroOp::Read(_, Some(seen)) = mop else {
            continue;
        };
        let count = seen.len();
        if let Some(place) = overdue
            && injector.take(Injection::StaleRead)
        {
            seen.truncate(place);
        } else if count >= 3 && injector.take(Injection::IncompatibleOrder) {
            seen.swap(count - 1, count - 2);
        } else if count >= 3 && injector.take(Injection::DuplicateElements) {
            seen.push(seen[count - 1]);
        }
    }
}

fn fresh(store: &mut Store) -> Client {
    store.next_process += 1;
    Client {
        process: store.next_process - 1,
        stage: Stage::Nothing,
        mops: Vec::new(),
        effect: 0,
        overdue: None,
    }
}

fn transaction(plan: &Plan, world: &mut World, store: &mut Store) -> Vec<MicroOp> {
    let active = plan.partitions.max(1) as usize;
    let length = world.random.random_range(1..=plan.batch.max(1));
    let mut mops = Vec::new();
    for _ in 0..length {
        let at = store.lists.len() - active + world.pick(active);
        let list = &mut store.lists[at];
        let key = list.key;
        if world.chance(0.5) {
            mops.push(MicroOp::Read(key, None));
            continue;
        }
        list.issued += 1;
        mops.push(MicroOp::Append(key, list.issued as u64));
        if list.issued == APPENDS_MAX {
            // Retired, but kept as long as a transaction in flight may touch it.
            let list = store.lists.remove(at).expect("it was just picked");
            let retired = store.lists.len() + 1 - active;
            store.lists.insert(retired, list);
            store.fresh_key();
            if store.lists.len() > active + 256 {
                store.lists.pop_front();
            }
        }
    }
    mops
}

fn write(
    recorder: &mut Recorder<impl Write>,
    client: &Client,
    kind: &str,
    known: bool,
) -> io::Result<()> {
    let line = recorder.begin(client.process, kind, "txn");
    line.push('[');
    for (at, mop) in client.mops.iter().enumerate() {
        if at > 0 {
            line.push(',');
        }
        let written = match mop {
            MicroOp::Append(key, element) => write!(line, r#"["append",{key},{element}]"#),
            MicroOp::Read(key, Some(seen)) if known => write_read(line, *key, seen),
            MicroOp::Read(key, _) => write!(line, r#"["r",{key},null]"#),
        };
        written.expect("writing to a string cannot fail");
    }
    line.push(']');
    recorder.end("")
}

fn write_read(line: &mut String, key: u64, seen: &[u64]) -> std::fmt::Result {
    write!(line, r#"["r",{key},["#)?;
    for (at, element) in seen.iter().enumerate() {
        let comma = if at > 0 { "," } else { "" };
        write!(line, "{comma}{element}")?;
    }
    line.push_str("]]");
    Ok(())
}
