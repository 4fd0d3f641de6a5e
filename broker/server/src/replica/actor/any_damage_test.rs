//! Whatever a disk returns, a consumer gets the right record or an error.
//!
//! One or three replicas run transactions, compaction and deletion in tiny WAL files, across
//! restarts, repairs and elections. Bits flip in any file, and reads fail. All of that passes,
//! except on the first of three replicas, so in the end every replica must be whole again.
//! `DAMAGE_SEEDS=FROM..TO` tries other seeds.

use std::path::PathBuf;

use broker_base::records::batch::headers;
use broker_base::records::marker::Marker;
use broker_base::types::{BrokerEpoch, Compaction, ProducerIdAndEpoch};
use broker_rules::replication::follower::FetchPosition;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

use self::oracle::Entry;
use super::compaction::keyed;
use super::*;
use crate::replica::cleaner::expired;
use crate::replica::cleaner::pass::Pass;
use crate::replica::partition::compaction::Request;
use crate::replica::partition::{TransactionRequest, transactions};
use crate::replica::view::{Isolation, PartitionView};

#[path = "damage_oracle_test.rs"]
mod oracle;

const STEPS: usize = 400;

struct Replica {
    disk: MemoryStorage,
    bench: Bench,
    /// What it should have at each offset.
    log: Vec<Entry>,
    /// The flipped bits that will flip back.
    passing: Vec<(PathBuf, usize)>,
}

fn id(at: usize) -> i32 {
    i32::try_from(at).unwrap() + 1
}

fn start(at: usize, disk: &MemoryStorage) -> Option<Bench> {
    let config = LogConfig {
        wal_roll_bytes: 2048,
        checkpoint_bytes: 4096,
        verify_bytes: 0,
        min_free_bytes: 0,
        cache_bytes: 0,
        ..LogConfig::new("log".into())
    };
    let fatal = Box::new(|why: &str| panic!("{why}"));
    let store = LogStore::open_manual(config, Arc::new(disk.clone()), fatal).ok()?;
    store.enable_compaction();
    store.enable_kept_files();
    Some(bench_of(id(at), store, BugSet::NONE))
}

fn flip(disk: &MemoryStorage, (path, bit): &(PathBuf, usize)) {
    if disk
        .files()
        .iter()
        .any(|(it, size)| it == path && bit / 8 < *size)
    {
        disk.tamper(path, |bytes| bytes[bit / 8] ^= 1 << (bit % 8));
    }
}

fn any_bit(disk: &MemoryStorage, rng: &mut ChaCha8Rng) -> (PathBuf, usize) {
    let files = Vec::from_iter(disk.files().into_iter().filter(|(_, size)| *size > 0));
    let (path, size) = files.choose(rng).unwrap().clone();
    (path, rng.random_range(0..size * 8))
}

fn heal(disk: &MemoryStorage, passing: &mut Vec<(PathBuf, usize)>) {
    disk.clear_faults();
    passing.drain(..).for_each(|bit| flip(disk, &bit));
}

impl std::fmt::Debug for Replica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (view, intact) = (self.view(), self.bench.actor.log.fetch_position().0);
        let (start, lso, hw, end) = (view.log_start(), view.lso(), view.hw, view.end());
        write!(
            f,
            "{start}..{end}, LSO {lso}, high watermark {hw}, intact below {intact}"
        )
    }
}

impl Replica {
    fn view(&self) -> Arc<PartitionView> {
        self.bench.actor.published.load()
    }

    fn handle(&mut self, message: Message) {
        self.bench.turn(vec![message]);
        self.bench.commit();
    }

    fn scrub(&mut self) {
        let (view, mut from) = (self.view(), Offset::ZERO);
        while let (next, Some(damaged)) = view.scrub(from, usize::MAX) {
            self.handle(Message::Damaged(damaged));
            from = next;
        }
    }

    /// One pass, in which tombstones and markers expire as soon as every replica is cleaned.
    fn compact(&mut self) -> Option<()> {
        self.bench.ask::<()>(|_| Request::Advance {
            delete_retention_ms: 0,
            now: 0,
        });
        let input = self.bench.ask(Request::Begin)?;
        let (revision, to) = (input.revision, input.stable);
        if to < input.log.cleaner_checkpoint().cleaned() {
            return None;
        }
        let expired = expired(&input.log, &Compaction::default(), i64::MAX);
        let mut pass = Pass::new(input, to, expired, u64::MAX);
        while !pass.is_finished() {
            if let Some(step) = pass.advance().ok()? {
                pass.continue_with(self.bench.ask(|reply| Request::Apply {
                    revision,
                    step,
                    reply,
                })?);
            }
        }
        Some(())
    }
}

#[derive(Debug, Default)]
struct Counts {
    reads: u64,
    errors: u64,
    repairs: u64,
    refused_starts: u64,
}

struct Cluster<'a> {
    replicas: Vec<Replica>,
    leader: usize,
    epoch: i32,
    rng: ChaCha8Rng,
    counts: &'a mut Counts,
}

impl Cluster<'_> {
    /// Every replica stays in the ISR, so any may lead.
    fn elect(&mut self, leader: usize) {
        (self.leader, self.epoch) = (leader, self.epoch + 1);
        let all = Vec::from_iter((0..self.replicas.len()).map(id));
        let meta = meta(id(leader), self.epoch, self.epoch, &all);
        let meta = Arc::new(PartitionMeta {
            replicas: meta.isr.clone(),
            min_isr: 1,
            ..meta
        });
        for replica in &mut self.replicas {
            replica.handle(Message::Image(meta.clone()));
        }
    }

    fn write(&mut self) {
        let Replica { bench, log, .. } = &mut self.replicas[self.leader];
        let entry = Entry::draw(&mut self.rng);
        match &entry {
            Entry::Record { producer, text } => {
                let writer = producer.map(|id| (id, oracle::next_sequence(log, id), true));
                bench.write_batch(&keyed(text, writer, Compression::None));
            }
            Entry::Marker {
                producer,
                committed,
            } => {
                let producer = ProducerIdAndEpoch::new(*producer, 0);
                let number = Some(TransactionNumber(bench.end()));
                let marker = Marker::new(producer, *committed, LeaderEpoch(0), number);
                let request = transactions::Request::Marker(marker, oneshot::channel().0);
                bench.turn(vec![Message::Transaction(TransactionRequest(request))]);
                bench.commit();
            }
        }
        log.resize(bench.end() as usize, entry);
    }

    fn fetch(&mut self, at: usize) -> Option<()> {
        let [follower, leader] = self.replicas.get_disjoint_mut([at, self.leader]).ok()?;
        let (own, (reply, mut outcome)) = (follower.view(), oneshot::channel());
        let FetchPosition {
            offset,
            last_epoch,
            leader_epoch,
            ..
        } = own.position?;
        let fetch = fetch(
            id(at),
            self.epoch,
            offset.get(),
            last_epoch.map(LeaderEpoch::get),
        );
        leader.handle(Message::Fetch {
            fetch,
            log_start: own.log_start(),
            reply,
        });
        let (view, mut records) = (leader.view(), Bytes::new());
        let said = match outcome.try_recv().unwrap() {
            FetchOutcome::Refused(why) => panic!("{why:?}"),
            FetchOutcome::Diverging(end) => LeaderResponse::Diverging(end),
            FetchOutcome::OutOfRange { log_start } => LeaderResponse::OutOfRange { log_start },
            FetchOutcome::Recorded => {
                let mut cleaned = own.cleaned();
                cleaned.here = cleaned.here.min(offset);
                leader
                    .bench
                    .ask::<()>(|_| Request::Report(leader_epoch, fetch.replica, cleaned));
                let read = view
                    .bound(Isolation::Replica)
                    .read(offset, usize::MAX, true);
                records = read
                    .inspect_err(|_| leader.handle(Message::Damaged(offset)))
                    .ok()?
                    .into_bytes();
                let from = BrokerId(id(self.leader));
                follower
                    .bench
                    .ask::<()>(|_| Request::Report(leader_epoch, from, view.cleaned()));
                let first = headers(&records).flatten().next();
                LeaderResponse::Records {
                    first: first.map(|it| (it.base_offset, it.leader_epoch)),
                    leader_hw: view.hw,
                }
            }
        };
        follower
            .bench
            .respond(said, records, view.log_start().get());
        let (start, end) = (
            follower.view().log_start().get() as usize,
            follower.bench.end() as usize,
        );
        follower.log.truncate(end);
        follower
            .log
            .extend((follower.log.len()..end).map(|at| leader.log[at].clone()));
        follower.log[..start].clone_from_slice(&leader.log[..start]);
        self.counts.repairs += u64::from(own.is_damaged() && !follower.view().is_damaged());
        Some(())
    }

    /// Returns `None` if the broker refuses to start for good, which is no wrong record.
    fn restart(&mut self, at: usize) -> Option<()> {
        let Replica {
            disk,
            mut bench,
            log,
            mut passing,
        } = self.replicas.remove(at);
        if self.rng.random() {
            bench.actor.snapshot_producers(true);
            bench.store.close(BrokerEpoch(1)).unwrap();
        }
        drop(bench);
        let bench = start(at, &disk).or_else(|| {
            heal(&disk, &mut passing);
            start(at, &disk)
        });
        self.counts.refused_starts += u64::from(bench.is_none());
        let bench = bench?;
        assert_eq!(
            bench.end() as usize,
            log.len(),
            "a restart cuts nothing that was held"
        );
        self.replicas.insert(
            at,
            Replica {
                disk,
                bench,
                log,
                passing,
            },
        );
        self.elect(self.leader);
        Some(())
    }

    fn damage(&mut self, at: usize) {
        let may_last = at == 0 && self.replicas.len() > 1;
        let Replica {
            disk,
            bench,
            passing,
            ..
        } = &mut self.replicas[at];
        // Two flips in the last write cannot be told from a torn one, so another write follows.
        let checkpoint = bench.actor.log.cleaner_checkpoint().clone();
        bench
            .actor
            .log
            .store_cleaner_checkpoint(checkpoint)
            .unwrap();
        bench.commit();
        let bit = any_bit(disk, &mut self.rng);
        match self.rng.random_range(0..10) {
            0 => disk.fail_reads(true),
            1 if may_last => disk.add_bad_sector(&bit.0, bit.1 as u64 / 8),
            2..7 if may_last => flip(disk, &bit),
            _ => {
                flip(disk, &bit);
                passing.push(bit);
            }
        }
    }

    /// Returns the offset up to which a consumer got, or `None` after an error.
    fn consume(&mut self, from: Offset) -> Option<Offset> {
        let leader = &self.replicas[self.leader];
        let reached = oracle::consume(&leader.view(), from, &leader.log);
        self.counts.reads += u64::from(reached > Some(from));
        self.counts.errors += u64::from(reached.is_none());
        reached
    }

    fn step(&mut self) -> Option<()> {
        let at = self.rng.random_range(0..self.replicas.len());
        let view = self.replicas[self.leader].view();
        let offset = Offset(
            self.rng
                .random_range(view.log_start().get()..=view.hw.get()),
        );
        let replica = &mut self.replicas[at];
        match self.rng.random_range(0..100) {
            0..28 => self.write(),
            28..58 => drop(self.fetch(at)),
            58..66 => replica.handle(Message::Tick),
            66..70 => replica.scrub(),
            70..74 => drop(replica.compact()),
            74..80 => self.damage(at),
            80..88 => heal(&replica.disk, &mut replica.passing),
            88..91 => self.restart(at)?,
            91..94 => self.elect(at),
            94..96 => replica.bench.actor.snapshot_producers(true),
            96..99 => replica.bench.give_up_unreadable(),
            _ => drop(replica.bench.actor.delete_records(Some(offset))),
        }
        self.replicas[at].bench.commit();
        self.consume(offset.max(self.replicas[self.leader].view().log_start()));
        Some(())
    }

    /// Once the disks are well, every replica can serve the whole log.
    fn recover(&mut self) {
        for replica in &mut self.replicas {
            heal(&replica.disk, &mut replica.passing);
        }
        let replicas = self.replicas.len();
        for (turn, leader) in (0..replicas).cycle().skip(1).take(9).enumerate() {
            self.elect(leader);
            // Only the leader's next record shows that a damaged tail has diverged.
            (0..5).for_each(|_| self.write());
            for at in (0..replicas).cycle().take(30) {
                self.replicas[at].scrub();
                self.replicas[at].handle(Message::Tick);
                self.fetch(at);
            }
            let Replica { log, .. } = &self.replicas[leader];
            let start = self.replicas[leader].view().log_start();
            let stable = oracle::last_stable_offset(log).max(start);
            // Until then, a damaged leader resigns.
            assert!(
                self.consume(start) >= Some(stable) || turn < 6,
                "{stable} is not reached: {:?}",
                self.replicas
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_consumer_gets_the_right_record_or_an_error() {
    let seeds = std::env::var("DAMAGE_SEEDS").unwrap_or("0..200".to_owned());
    let (from, to) = seeds.split_once("..").expect("DAMAGE_SEEDS is FROM..TO");
    let seeds = from.parse::<u64>().unwrap()..to.parse().unwrap();
    let mut counts = Counts::default();
    for seed in seeds.clone() {
        println!("seed {seed}");
        let replica = |at| {
            let disk = MemoryStorage::new();
            Replica {
                bench: start(at, &disk).unwrap(),
                disk,
                log: Vec::new(),
                passing: Vec::new(),
            }
        };
        let replicas = if seed % 4 == 0 { 1 } else { 3 };
        let mut cluster = Cluster {
            replicas: (0..replicas).map(replica).collect(),
            leader: 0,
            epoch: 0,
            rng: ChaCha8Rng::seed_from_u64(seed),
            counts: &mut counts,
        };
        cluster.elect(0);
        if (0..STEPS).all(|_| cluster.step().is_some()) {
            cluster.recover();
        }
    }
    println!("{counts:?}");
    let runs = seeds.end - seeds.start;
    let Counts {
        reads,
        errors,
        repairs,
        refused_starts,
    } = counts;
    assert!(reads > 20 * runs && errors > runs && repairs > runs / 4 && refused_starts < runs / 4);
}
