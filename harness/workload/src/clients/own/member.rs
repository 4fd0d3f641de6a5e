//! A group member of the classic or the consumer protocol (KIP-848). In both it revokes all its
//! partitions before it takes a new assignment. It does nothing between calls, so a member that is
//! not polled is like a paused process.
//!
//! A poll returns records or reports a rebalance, never both, so that the generation of each record
//! is known.

use std::time::Duration;

use kafka_protocol::ResponseError;
use rdkafka::types::RDKafkaErrorCode as Code;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::classify::code_of;
use super::error_log::ErrorLog;
use super::reader::OwnReader;
use crate::clients::{
    AssignmentChange, ClientSettings, NotCommitted, OffsetReset, ReadProblem, Received, WriteKind,
};
use harness_kafka::kafka::{ConsumerAssignment, Coordinator, GroupError, Membership};

const HEARTBEAT: Duration = Duration::from_millis(500);
const REQUEST_TIMEOUT: Duration = Duration::from_millis(2500);

enum State {
    Joining,
    /// It has partitions, but has not fetched their committed offsets yet.
    Assigned,
    Reading(Box<OwnReader>),
    /// Its assignment is empty.
    Idle,
    /// Its generation has ended, which the next poll reports.
    Revoked,
    /// The group has no offset for this partition.
    Lost(i32),
}

/// Consumes its assigned partitions of one topic.
pub struct OwnMember {
    settings: ClientSettings,
    topic: String,
    partitions: i32,
    run: u64,
    coordinator: Coordinator,
    membership: Membership,
    /// Its latest assignment, if it uses the consumer protocol.
    target: Option<ConsumerAssignment>,
    owned: Vec<i32>,
    state: State,
    /// When the coordinator last confirmed its membership.
    confirmed_at: Instant,
    /// How many requests of the last commit got no response.
    pub(in crate::clients) unanswered: usize,
}

impl OwnMember {
    /// It joins with its first poll.
    pub fn new(
        settings: &ClientSettings,
        group: &str,
        topic: &str,
        partitions: i32,
        run: u64,
    ) -> Self {
        let mut settings = settings.clone();
        // Only the committed offsets decide where a member reads.
        settings.options.reset = OffsetReset::Error;
        settings.options.seeks_by_time = false;
        let coordinator = Coordinator::new(&settings.bootstrap, group, topic, REQUEST_TIMEOUT);
        let errors = ErrorLog::of(&settings)
            .with("group", json!(group))
            .with("instance", json!(settings.instance()));
        Self {
            coordinator: coordinator
                .on_error(errors.into_listener())
                .with_dialer(settings.dialer())
                .requiring_stable(true)
                .with_arguments(settings.arguments())
                .with_instance(settings.instance()),
            target: (settings.uses_consumer_protocol()).then(ConsumerAssignment::default),
            settings,
            topic: topic.to_owned(),
            partitions,
            run,
            membership: Membership::none(),
            owned: Vec::new(),
            state: State::Joining,
            confirmed_at: Instant::now(),
            unanswered: 0,
        }
    }

    /// Its member id and generation, which may be stale.
    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    /// Returns records or changes of assignment. Requests to the coordinator may outlast `within`.
    pub async fn poll(&mut self, within: Duration) -> (Received, Vec<AssignmentChange>) {
        if matches!(
            self.state,
            State::Reading(_) | State::Idle | State::Assigned
        ) && self.confirmed_at.elapsed() >= HEARTBEAT
        {
            self.heartbeat().await;
        }
        let (mut received, mut moved) = (Received::default(), Vec::new());
        match &mut self.state {
            State::Reading(reader) => received = reader.poll(within).await,
            State::Assigned | State::Idle => sleep(within).await,
            State::Lost(partition) => received
                .problems
                .push(ReadProblem::of(Some(*partition), Code::AutoOffsetReset)),
            State::Revoked => {
                self.state = State::Joining;
                moved.push(AssignmentChange {
                    assigned: false,
                    partitions: std::mem::take(&mut self.owned),
                });
            }
            State::Joining => match self.join().await {
                Ok(partitions) => {
                    self.confirmed_at = Instant::now();
                    self.owned.clone_from(&partitions);
                    self.state = if self.owned.is_empty() {
                        State::Idle
                    } else {
                        State::Assigned
                    };
                    moved.push(AssignmentChange {
                        assigned: true,
                        partitions,
                    });
                }
                Err(error) => {
                    received.problems.push(ReadProblem::of(None, code(&error)));
                    sleep(within).await;
                }
            },
        }
        (received, moved)
    }

    /// Returns its assignment. It owns no partition at this point.
    async fn join(&mut self) -> Result<Vec<i32>, GroupError> {
        let session = self.settings.session_timeout();
        let membership = &mut self.membership;
        let Some(target) = &mut self.target else {
            let joining = self.coordinator.join(membership, self.partitions, session);
            return Ok(joining.await?.partitions);
        };
        (self.coordinator)
            .consumer_heartbeat((membership, target), &[], session)
            .await?;
        Ok(target.partitions().to_vec())
    }

    async fn heartbeat(&mut self) {
        let session = self.settings.session_timeout();
        let membership = &mut self.membership;
        let result = match &mut self.target {
            Some(target) => {
                (self.coordinator)
                    .consumer_heartbeat((membership, target), &self.owned, session)
                    .await
            }
            None => self.coordinator.heartbeat(membership).await,
        };
        let has_ended = match result {
            Ok(()) => {
                self.confirmed_at = Instant::now();
                (self.target.iter()).any(|target| target.partitions() != self.owned)
            }
            // The errors that reject a commit also mean here that the generation has ended.
            Err(error) => {
                WriteKind::Commit.is_refused_by(code(&error))
                    || self.confirmed_at.elapsed() > session
            }
        };
        if has_ended {
            self.state = State::Revoked;
        }
    }

    /// What a transaction needs to commit this member's offsets.
    pub(super) fn group(&mut self) -> (&mut Coordinator, &Membership) {
        (&mut self.coordinator, &self.membership)
    }

    /// Whether it reads nothing until [`OwnMember::resume`] is called.
    pub(crate) fn needs_offsets(&self) -> bool {
        matches!(self.state, State::Assigned)
    }

    /// Fetches its partitions' committed offsets, and resumes there. While a transaction's offsets
    /// are pending it stays without them, and after any other error it rejoins.
    pub async fn resume(&mut self) -> Result<Vec<(i32, Option<i64>)>, GroupError> {
        let committed = self.coordinator.committed(&self.owned).await;
        let committed = committed.inspect_err(|error| {
            if !matches!(
                error,
                GroupError::Refused(ResponseError::UnstableOffsetCommit)
            ) {
                self.state = State::Revoked;
            }
        })?;
        let from = committed
            .iter()
            .map(|&(partition, offset)| offset.map(|offset| (partition, offset)).ok_or(partition));
        self.state = match from.collect::<Result<Vec<_>, _>>() {
            Ok(from) => State::Reading(Box::new(OwnReader::start(
                &self.settings,
                &self.topic,
                self.run,
                &from,
            ))),
            Err(partition) => State::Lost(partition),
        };
        Ok(committed)
    }

    /// Commits the next offsets to read in its current generation, however stale that is.
    pub async fn commit(&mut self, next: &[(i32, i64)]) -> Result<(), NotCommitted> {
        let (began, mut tries) = (Instant::now(), 0);
        self.unanswered = 0;
        loop {
            tries += 1;
            let Err(error) = self.coordinator.commit(&self.membership, next).await else {
                return Ok(());
            };
            self.unanswered += usize::from(matches!(error, GroupError::Request(_)));
            let code = code(&error);
            let is_late = began.elapsed() > self.settings.session_timeout();
            if WriteKind::Commit.is_refused_by(code) || is_late || error.is_unsendable() {
                self.state = State::Revoked;
                return Err(NotCommitted::after(tries, code));
            }
            sleep(HEARTBEAT / 5).await;
        }
    }

    /// Stops before its replacement starts. A static member keeps its partitions (KIP-345).
    pub(in crate::clients) async fn make_way(&mut self) {
        if self.settings.instance().is_none() {
            return self.leave().await;
        }
        if self.target.is_some() {
            // If that fails, the member's session will expire.
            let _ = self.coordinator.consumer_restart(&self.membership).await;
        }
    }

    /// Leaves the group, best effort.
    pub async fn leave(&mut self) {
        let left = match self.target {
            Some(_) => self.coordinator.consumer_leave(&self.membership).await,
            None => self.coordinator.leave(&self.membership).await,
        };
        if let Err(error) = left {
            tracing::debug!("a member could not leave its group: {error}");
        }
    }
}

/// librdkafka's code for the error.
pub(super) fn code(error: &GroupError) -> Code {
    match error {
        GroupError::NoCoordinator => Code::CoordinatorNotAvailable,
        GroupError::Request(_) => Code::BrokerTransportFailure,
        GroupError::Refused(error) => code_of(error.code()),
        GroupError::Lacks(_) => Code::BadMessage,
    }
}
