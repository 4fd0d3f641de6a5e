//! A transactional producer of either version of the protocol (KIP-890).
//!
//! In version 1 it adds partitions and offsets to its transaction itself, and bumps its epoch after
//! an abort that left a gap in its sequence numbers (KIP-360). In version 2 brokers add them, and
//! every EndTxn response brings the next epoch, or a new producer id.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kafka_protocol::ResponseError;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::error_log::ErrorLog;
use super::member::{OwnMember, code};
use super::producer::OwnProducer;
use crate::clients::transaction_outcome::{Ended, TransactionError};
use crate::clients::{BatchOutcome, ClientSettings, DeliveryOutcome, Outgoing, conclude};
use harness_base::history::Kind;
use harness_kafka::kafka::{
    Coordinator, GroupError, Membership, TransactionCoordinator, TransactionVersion,
};

/// A coordinator may have to be elected first.
const INIT_WITHIN: Duration = Duration::from_secs(10);
/// A coordinator replicates each step, so it gets this long however impatient the producer is.
const RESPONSE_WITHIN_AT_LEAST: Duration = Duration::from_millis(500);
const BACKOFF: Duration = Duration::from_millis(100);
/// The backoff of Java's client and of librdkafka while the previous transaction is completed.
const CONCURRENT_BACKOFF: Duration = Duration::from_millis(20);
/// A coordinator returns these to EndTxn before it stores a decision.
const NOT_COMMITTED: [ResponseError; 5] = [
    ResponseError::ProducerFenced,
    ResponseError::InvalidProducerEpoch,
    ResponseError::InvalidProducerIdMapping,
    ResponseError::InvalidTxnState,
    ResponseError::TransactionAbortable,
];

/// One transactional producer, which writes to one topic.
pub struct OwnTransactions {
    producer: OwnProducer,
    session: Session,
    version: TransactionVersion,
    /// The partitions that were added to the open transaction.
    added: BTreeSet<i32>,
    /// The coordinator may know the transaction.
    has_begun: bool,
    /// A message of the transaction was not acknowledged, so the sequence numbers may have a gap.
    has_gap: bool,
}

/// The producer's side of its dialogue with the coordinators.
struct Session {
    coordinator: TransactionCoordinator,
    identity: (i64, i16),
    transaction_timeout: Duration,
    /// A request is retried for this long.
    patience: Duration,
    unanswered: Vec<String>,
}

enum Request<'a> {
    /// With the producer's current identity, to bump its epoch.
    Init(Option<(i64, i16)>),
    AddPartitions(&'a [i32]),
    AddOffsets(&'a mut Coordinator),
    CommitOffsets(&'a mut Coordinator, &'a Membership, &'a [(i32, i64)]),
    /// True to commit.
    End(bool),
}

impl Request<'_> {
    fn api(&self) -> &'static str {
        match self {
            Self::Init(_) => "InitProducerId",
            Self::AddPartitions(_) => "AddPartitionsToTxn",
            Self::AddOffsets(_) => "AddOffsetsToTxn",
            Self::CommitOffsets(..) => "TxnOffsetCommit",
            Self::End(_) => "EndTxn",
        }
    }
}

/// A request that failed for good.
struct Failure {
    api: &'static str,
    error: GroupError,
    /// How often it was sent.
    attempts: u32,
}

impl From<Failure> for TransactionError {
    fn from(Failure { api, error, .. }: Failure) -> Self {
        Self::new(&error.code(), format!("{api}: {error}"))
    }
}

impl OwnTransactions {
    /// Initialises the transactional id, which fences its previous producer.
    pub async fn start(
        settings: &ClientSettings,
        id: (&str, TransactionVersion),
        topic: &str,
    ) -> Result<Self, TransactionError> {
        let within = settings.options.answer_within.max(RESPONSE_WITHIN_AT_LEAST);
        let errors = ErrorLog::of(settings).with("transactional-id", json!(id.0));
        let coordinator = Coordinator::new(&settings.bootstrap, id.0, topic, within)
            .on_error(errors.into_listener())
            .with_dialer(settings.dialer());
        let mut session = Session {
            coordinator: TransactionCoordinator::new(coordinator, id.1),
            identity: (-1, -1),
            transaction_timeout: settings.transaction_timeout(),
            patience: INIT_WITHIN,
            unanswered: Vec::new(),
        };
        session.call(Request::Init(None)).await?;
        session.patience = settings.delivery_timeout;
        Ok(Self {
            producer: OwnProducer::transactional(settings, id),
            session,
            version: id.1,
            added: BTreeSet::new(),
            has_begun: false,
            has_gap: false,
        })
    }

    pub fn identity(&self) -> (i64, i16) {
        self.session.identity
    }

    /// The APIs of the requests to coordinators that got no response since the last call.
    pub fn take_unanswered(&mut self) -> Vec<String> {
        std::mem::take(&mut self.session.unanswered)
    }

    /// Prepares the transaction for these messages. Returns their outcome if that fails.
    async fn add(&mut self, batch: &[Outgoing]) -> Result<(), BatchOutcome> {
        self.has_begun = true;
        self.producer.adopt(self.session.identity);
        let all = BTreeSet::from_iter(batch.iter().map(|message| message.partition));
        let new = Vec::from_iter(all.difference(&self.added).copied());
        if self.version == TransactionVersion::V1 && !new.is_empty() {
            let added = self.session.call(Request::AddPartitions(&new)).await;
            let unsent = |it: Failure| DeliveryOutcome::NotPersisted(code(&it.error));
            added.map_err(|failure| conclude(vec![unsent(failure); batch.len()]))?;
        }
        self.added.extend(new);
        Ok(())
    }

    pub async fn send_batch(
        &mut self,
        (topic, run): (&str, u64),
        batch: &[Outgoing],
        give_up: &(dyn Fn() -> bool + Send + Sync),
    ) -> BatchOutcome {
        if let Err(unsent) = self.add(batch).await {
            return unsent;
        }
        let outcome = self.producer.send_batch(topic, run, batch, give_up).await;
        self.has_gap |= outcome.kind != Kind::Ok;
        outcome
    }

    /// Aborts the transaction `after` it began to send, so that EndTxn races with Produce.
    pub async fn send_and_abort(
        &mut self,
        (topic, run): (&str, u64),
        batch: &[Outgoing],
        after: Duration,
    ) -> (BatchOutcome, Result<(), TransactionError>) {
        if let Err(unsent) = self.add(batch).await {
            return (unsent, self.abort().await);
        }
        let (is_aborting, session) = (AtomicBool::new(false), &mut self.session);
        let give_up = || is_aborting.load(Ordering::Relaxed);
        let abort = async {
            sleep(after).await;
            is_aborting.store(true, Ordering::Relaxed);
            session.call(Request::End(false)).await
        };
        let send = self.producer.send_batch(topic, run, batch, &give_up);
        let (outcome, aborted) = futures_util::future::join(send, abort).await;
        self.has_gap |= outcome.kind != Kind::Ok;
        let aborted = match aborted {
            Ok(()) => self.prepare_next().await,
            Err(failure) => Err(failure.into()),
        };
        (outcome, aborted)
    }

    /// Adds the member's next offsets to the transaction.
    pub async fn send_offsets(
        &mut self,
        member: &mut OwnMember,
        next: &[(i32, i64)],
    ) -> Result<(), TransactionError> {
        self.has_begun = true;
        let (group, membership) = member.group();
        if self.version == TransactionVersion::V1 {
            self.session.call(Request::AddOffsets(group)).await?;
        }
        let request = Request::CommitOffsets(group, membership, next);
        Ok(self.session.call(request).await?)
    }

    pub async fn commit(&mut self) -> Ended {
        let Err(failure) = self.end(true).await else {
            let is_usable = self.prepare_next().await.is_ok();
            return Ended::new(Kind::Ok, is_usable, None);
        };
        let is_refusal =
            matches!(&failure.error, GroupError::Refused(it) if NOT_COMMITTED.contains(it));
        // An earlier attempt may have committed it, whatever the last one was told.
        let kind = match failure.attempts {
            0 => Kind::Fail,
            1 if is_refusal => Kind::Fail,
            _ => Kind::Info,
        };
        Ended::new(kind, false, Some(failure.into()))
    }

    /// After an error the producer is unusable.
    pub async fn abort(&mut self) -> Result<(), TransactionError> {
        self.end(false).await?;
        self.prepare_next().await
    }

    async fn end(&mut self, commit: bool) -> Result<(), Failure> {
        match self.has_begun {
            true => self.session.call(Request::End(commit)).await,
            false => Ok(()),
        }
    }

    /// If the broker cannot bump an epoch, a gap makes the producer unusable, as it does Java's.
    async fn prepare_next(&mut self) -> Result<(), TransactionError> {
        self.has_begun = false;
        self.added.clear();
        if std::mem::take(&mut self.has_gap) && self.version == TransactionVersion::V1 {
            let current = Some(self.session.identity);
            self.session.call(Request::Init(current)).await?;
        }
        Ok(())
    }
}

impl Session {
    /// Retries the request until it succeeds, fails for good, or the time is up.
    async fn call(&mut self, mut request: Request<'_>) -> Result<(), Failure> {
        let (deadline, api) = (Instant::now() + self.patience, request.api());
        let mut attempts = 0;
        loop {
            let mut result = match &mut request {
                Request::CommitOffsets(group, ..) => group.connect().await,
                _ => self.coordinator.connect().await,
            };
            if result.is_ok() {
                // It stays on the list if the producer is killed meanwhile.
                self.unanswered.push(api.to_owned());
                result = self.send(&mut request).await;
                let was_sent = !result.as_ref().is_err_and(GroupError::is_unsendable);
                attempts += u32::from(was_sent);
                if !was_sent || !matches!(result, Err(GroupError::Request(_))) {
                    self.unanswered.pop();
                }
            }
            let Err(error) = result else { return Ok(()) };
            match backoff(&error).filter(|_| Instant::now() < deadline) {
                Some(backoff) => sleep(backoff).await,
                None => {
                    return Err(Failure {
                        api,
                        error,
                        attempts,
                    });
                }
            }
        }
    }

    async fn send(&mut self, request: &mut Request<'_>) -> Result<(), GroupError> {
        let (coordinator, me) = (&mut self.coordinator, self.identity);
        match request {
            Request::Init(current) => {
                self.identity = coordinator.init(*current, self.transaction_timeout).await?;
            }
            Request::AddPartitions(new) => coordinator.add_partitions(me, new).await?,
            Request::AddOffsets(group) => coordinator.add_offsets(me, group).await?,
            Request::CommitOffsets(group, membership, next) => {
                let member = (&mut **group, *membership);
                coordinator.commit_offsets(me, member, next).await?;
            }
            Request::End(commit) => self.identity = coordinator.end(me, *commit).await?,
        }
        Ok(())
    }
}

/// How long to wait before a retry; `None` if the error is final.
fn backoff(error: &GroupError) -> Option<Duration> {
    match error {
        GroupError::Refused(ResponseError::ConcurrentTransactions) => Some(CONCURRENT_BACKOFF),
        GroupError::Refused(error) => error.is_retriable().then_some(BACKOFF),
        GroupError::Request(_) if error.is_unsendable() => None,
        GroupError::Lacks(_) => None,
        GroupError::Request(_) | GroupError::NoCoordinator => Some(BACKOFF),
    }
}
