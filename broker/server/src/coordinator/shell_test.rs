//! The shell with a counter as its state machine, on a log whose commits the test controls.

use broker_base::records::batch::ProducedBatch;
use broker_base::types::Offset;
use tokio::sync::{oneshot, watch};

use super::*;

type Key = Arc<str>;

#[derive(Default)]
struct Disk {
    batches: BTreeMap<Offset, Bytes>,
    hw: Offset,
    end: Offset,
    /// Followers do not fetch, so nothing is committed.
    stalled: bool,
    deposed: bool,
}

type TestLog = watch::Sender<Disk>;

impl Log for TestLog {
    type Replica = Self;

    fn is_leader(&self) -> bool {
        !self.borrow().deposed
    }

    fn leadership(&self) -> Option<Leadership<Self>> {
        let disk = self.borrow();
        Some(Leadership {
            replica: self.clone(),
            image: Arc::default(),
            epoch: LeaderEpoch(0),
            log_start: Offset::ZERO,
            hw: disk.hw,
            end: disk.end,
            has_followers: true,
        })
    }
}

impl Replica for TestLog {
    fn read(&self, at: Offset) -> Result<Bytes, String> {
        Ok(self.borrow().batches[&at].clone())
    }

    async fn append_at(&self, at: Offset, batch: ProducedBatch, _: Acks) -> Result<Offset, String> {
        self.send_modify(|disk| {
            assert_eq!(at, disk.end);
            let stored = [&at.get().to_be_bytes(), &batch.bytes()[8..]].concat();
            disk.batches.insert(at, stored.into());
            disk.end = at.plus(batch.header().record_count.into());
        });
        drop(self.subscribe().wait_for(|disk| !disk.stalled).await);
        self.send_modify(|disk| disk.hw = disk.end);
        Ok(at)
    }

    fn delete_before(&self, _: Offset) {}
}

struct Counter(u8);

impl StateMachine for Counter {
    const TOPIC: &'static str = "counter";
    type Key = Key;
    /// Adds a number, and responds with the sum. Adding 0 only reads.
    type Job = (u8, oneshot::Sender<u8>);
    type Setup = ();

    fn restore((): &(), records: &BTreeMap<Key, Bytes>, _: &Turn<Key>) -> Result<Self, Key> {
        Ok(Self(records.get("sum").map_or(0, |value| value[0])))
    }

    fn handle(&mut self, (more, reply): Self::Job, turn: &mut Turn<Key>) {
        self.0 += more;
        let sum = self.0;
        match more {
            0 => turn.needs_leadership = true,
            _ => turn.records.push(("sum".into(), Some(vec![sum].into()))),
        }
        turn.effects
            .push(Box::new(move || reply.send(sum).unwrap()));
    }

    fn end_turn(&mut self, _: bool, _: &mut Turn<Key>) {}
}

/// Starts a coordinator, and returns a function that sends it a job.
fn start(log: &TestLog) -> impl Fn(u8) -> oneshot::Receiver<u8> + use<> {
    let (mailbox, jobs) = mpsc::channel(16);
    let coordinator = Coordinator::<Counter, _> {
        partition: 0,
        log: log.clone(),
        setup: (),
        config: Arc::default(),
        started: Instant::now(),
    };
    broker_runtime::exec::spawn("test", coordinator.run(jobs));
    move |more| {
        let (reply, response) = oneshot::channel();
        mailbox.try_send((more, reply)).unwrap();
        response
    }
}

#[tokio::test(start_paused = true)]
async fn responses_wait_for_the_commit_and_queued_requests_share_a_batch() {
    let log = TestLog::default();
    let add = start(&log);
    log.send_modify(|disk| disk.stalled = true);
    let mut first = add(1);
    assert!(timeout(COMMIT_TIMEOUT / 2, &mut first).await.is_err());
    let (second, third) = (add(2), add(4));
    log.send_modify(|disk| disk.stalled = false);
    assert_eq!(
        [first.await, second.await, third.await],
        [Ok(1), Ok(3), Ok(7)]
    );
    assert_eq!(log.borrow().batches.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn uncommitted_state_is_never_revealed_and_is_dropped_with_its_records() {
    let log = TestLog::default();
    let add = start(&log);
    assert_eq!(add(1).await, Ok(1));
    log.send_modify(|disk| disk.stalled = true);
    assert!(add(2).await.is_err(), "the commit times out");
    sleep(2 * BACKOFF).await;
    assert!(add(0).await.is_err(), "the log has an uncommitted suffix");
    log.send_modify(|disk| {
        disk.batches.pop_last();
        (disk.end, disk.stalled) = (disk.hw, false);
    });
    assert_eq!(add(0).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_deposed_coordinator_serves_no_read_whether_or_not_it_knows() {
    let (unaware, aware) = (TestLog::default(), TestLog::default());
    let adders = [start(&unaware), start(&aware)];
    for add in &adders {
        assert_eq!(add(1).await, Ok(1));
    }
    unaware.send_modify(|disk| disk.stalled = true);
    aware.send_modify(|disk| disk.deposed = true);
    for add in &adders {
        assert!(add(0).await.is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn the_state_is_reloaded_after_another_coordinator_has_written() {
    let log = TestLog::default();
    let (one, other) = (start(&log), start(&log));
    assert_eq!(one(1).await, Ok(1));
    assert_eq!(other(2).await, Ok(3));
    assert_eq!(one(4).await, Ok(7));
}
