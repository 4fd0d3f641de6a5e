//! Consume-transform-produce (KIP-447): a member of a group polls the input, writes to the output,
//! and commits its offsets in the same transaction. Each input message must so be polled by exactly
//! one committed transaction, and the output of exactly those transactions must be visible.
//!
//! After a transaction that is not committed, member and producer are replaced, and so resume at
//! the group's committed offsets.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rand::Rng as _;
use rand_chacha::ChaCha8Rng;

use super::Clients;
use super::consumers::{POLL, polled};
use super::members::{self, Disruption, MemberChurn};
use super::plan::Plan;
use super::transaction::{Session, Transaction};
use super::transactions::id_of;
use crate::clients::Member;
use harness_base::history::Kind;
use harness_base::threads::lock;
use harness_kafka::kafka::TransactionVersion;

/// Before a processor that ended is replaced.
const BACKOFF: Duration = Duration::from_millis(250);
/// One in this many transactions is aborted on purpose, after it has sent its offsets.
const ABORTED: u32 = 30;

/// The name of the processors' group, given [`Clients::stem`].
pub(crate) fn group_of(stem: &str) -> String {
    format!("{stem}-processors")
}

/// One processor, which works until the clients of its input are stopped.
pub(crate) struct Processor {
    pub input: Clients,
    pub output: Clients,
    /// Its number among the run's transactional producers.
    pub writer: u32,
    pub version: TransactionVersion,
    /// Its replacements go on with the same messages.
    pub plan: Arc<Mutex<Plan>>,
    pub rng: ChaCha8Rng,
    pub churn: MemberChurn,
    /// Set if retention has deleted input that it had yet to read.
    pub is_overtaken: Arc<AtomicBool>,
    /// Whether the coordinator has ever forgotten one of its producers.
    pub was_forgotten: bool,
}

/// What becomes of a member after a transaction.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Next {
    Continue,
    Leave,
    Crash,
}

impl Processor {
    pub async fn run(mut self) {
        let id = id_of(self.input.stem(), self.writer);
        loop {
            let mut session = Session::new(&self.output, &id, self.version);
            if let Some(mut member) = members::subscribe(&self.input, session.process) {
                let mut next = Next::Continue;
                while next == Next::Continue && !self.input.stopping() {
                    members::resume(&self.input, session.process, &mut member).await;
                    next = self.transact(&mut session, &mut member).await;
                }
                if next != Next::Crash {
                    members::end(&self.input, member).await;
                }
            }
            if self.input.wait(BACKOFF).await {
                return session.clean_up().await;
            }
        }
    }

    async fn transact(&mut self, session: &mut Session, member: &mut Member) -> Next {
        let process = session.process;
        let batch = lock(&self.plan).next_batch();
        let mut transaction = session.invoke(true, batch).await;
        let (received, moved) = member.poll(POLL).await;
        transaction.polled = Some(polled(&self.input, process, &received));
        let ends = received
            .records
            .iter()
            .map(|it| (it.partition, it.offset + 1));
        let offsets = Vec::from_iter(BTreeMap::from_iter(ends));
        let mut next = Next::Continue;
        // Other libraries return a partition's first records in the poll that assigns it.
        let has_only_gained =
            self.input.library_client.is_some() && moved.iter().all(|change| change.assigned);
        if offsets.is_empty() {
            transaction.send_no_more();
            transaction.commit().await;
        } else if moved.is_empty() || has_only_gained {
            next = self.process(&mut transaction, member, &offsets).await;
        } else {
            // The member's new generation would let it commit offsets of partitions that it lost.
            transaction.expect_failure("after a rebalance");
        }
        let completed = transaction.complete_as(|event| {
            let event = members::in_group(&self.input, member.membership(), event);
            members::with_rebalances(&self.input, &moved, event)
        });
        let fatal = received.problems.iter().find(|problem| problem.ends);
        if fatal.is_some_and(|problem| problem.code == "_AUTO_OFFSET_RESET") {
            self.is_overtaken.store(true, Ordering::Relaxed);
        }
        self.was_forgotten |= completed.is_forgotten;
        let can_go_on = completed.kind == Kind::Ok && session.is_usable() && fatal.is_none();
        let awaits_first_records = match self.input.library_client {
            // Its next poll may both assign a partition and return records.
            Some(_) => session.begun == 0,
            None => offsets.is_empty() && moved.iter().any(|change| change.assigned),
        };
        // Joining may outlast `transactional.id.expiration.ms`, for each successor too.
        // A processor that was replaced would close its successor's producer.
        if can_go_on && awaits_first_records && self.was_forgotten && !self.input.stopping() {
            session.initialise().await;
        }
        match next {
            Next::Continue if !can_go_on => Next::Leave,
            next => next,
        }
    }

    /// Writes the output, sends the offsets, and ends the transaction.
    async fn process(
        &mut self,
        transaction: &mut Transaction<'_>,
        member: &mut Member,
        offsets: &[(i32, i64)],
    ) -> Next {
        // librdkafka's heartbeats would go on during a pause.
        let disruption = self
            .churn
            .due(&self.input)
            .filter(|_| matches!(member, Member::Own(_)));
        let pauses = matches!(disruption, Some(Disruption::Pause));
        // Before the offsets, the generation must fence it. After them, they are pending, and the
        // partitions' next owner must wait for them.
        let pauses_early = self.rng.random_bool(0.5);
        transaction.send_rest().await;
        if pauses && pauses_early {
            self.pause(transaction).await;
        }
        transaction.send_offsets(&self.input, member, offsets).await;
        if pauses && !pauses_early {
            self.pause(transaction).await;
        }
        if matches!(disruption, Some(Disruption::Crash)) {
            transaction.abandon();
            return Next::Crash;
        }
        if self.rng.random_ratio(1, ABORTED) && self.input.may_disturb() {
            transaction.expect_failure("on purpose");
            transaction.abort().await;
        } else {
            transaction.commit().await;
        }
        match disruption {
            Some(Disruption::Leave) => Next::Leave,
            _ => Next::Continue,
        }
    }

    async fn pause(&self, transaction: &mut Transaction<'_>) {
        members::outlast_session(&self.input).await;
        transaction.expect_failure("after a pause");
    }
}
