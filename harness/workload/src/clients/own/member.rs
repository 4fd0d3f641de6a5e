//! A group member with eager rebalancing: it revokes all its partitions before it rejoins. It does
//! nothing between calls, so a member that is not polled is like a paused process.
//!
//! A poll returns records or reports a rebalance, never both, so that the generation of each record
//! is known.

use std::time::Duration;

use rdkafka::types::RDKafkaErrorCode as Code;
use tokio::time::{Instant, sleep};

use super::classify::code_of;
use super::reader::OwnReader;
use crate::clients::{
    AssignmentChange, ClientSettings, NotCommitted, OffsetReset, ReadProblem, Received, WriteKind,
};
use harness_kafka::kafka::{Coordinator, GroupError, Membership};

/// The session timeout. Longer than a leader election and shorter than a fault, so that some
/// members keep their generation under a new coordinator, and some lose it.
pub const SESSION: Duration = Duration::from_secs(3);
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
    owned: Vec<i32>,
    state: State,
    /// When the coordinator last confirmed its membership.
    confirmed_at: Instant,
}

impl OwnMember {
    /// It joins with its first poll.
    #[must_use]
    pub fn new(
        settings: &ClientSettings,
        group: &str,
        topic: &str,
        partitions: i32,
        run: u64,
    ) -> Self {
        let mut settings = settings.clone();
        // Only the committed offsets decide where a member reads.
        settings.manners.reset = OffsetReset::Error;
        settings.manners.seeks_by_time = false;
        Self {
            coordinator: Coordinator::new(&settings.bootstrap, group, topic, REQUEST_TIMEOUT),
            settings,
            topic: topic.to_owned(),
            partitions,
            run,
            membership: Membership::none(),
            owned: Vec::new(),
            state: State::Joining,
            confirmed_at: Instant::now(),
        }
    }

    /// Its member id and generation, which may be stale.
    #[must_use]
    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    /// Returns records or changes of assignment. Requests to the coordinator may outlast `within`.
    pub async fn poll(&mut self, within: Duration) -> (Received, Vec<AssignmentChange>) {
        if matches!(self.state, State::Reading(_) | State::Idle)
            && self.confirmed_at.elapsed() >= HEARTBEAT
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
            State::Joining => match self
                .coordinator
                .join(&mut self.membership, self.partitions, SESSION)
                .await
            {
                Ok(assignment) => {
                    self.confirmed_at = Instant::now();
                    self.owned.clone_from(&assignment.partitions);
                    self.state = if self.owned.is_empty() {
                        State::Idle
                    } else {
                        State::Assigned
                    };
                    moved.push(AssignmentChange {
                        assigned: true,
                        partitions: assignment.partitions,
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

    async fn heartbeat(&mut self) {
        let Err(error) = self.coordinator.heartbeat(&self.membership).await else {
            self.confirmed_at = Instant::now();
            return;
        };
        // The errors that reject a commit also mean here that the generation has ended.
        if WriteKind::Commit.is_refused_by(code(&error)) || self.confirmed_at.elapsed() > SESSION {
            self.state = State::Revoked;
        }
    }

    /// Whether it reads nothing until [`OwnMember::resume`] is called.
    #[must_use]
    pub fn needs_offsets(&self) -> bool {
        matches!(self.state, State::Assigned)
    }

    /// Fetches its partitions' committed offsets, and resumes there. After an error it rejoins.
    pub async fn resume(&mut self) -> Result<Vec<(i32, Option<i64>)>, GroupError> {
        self.state = State::Revoked;
        let committed = self.coordinator.committed(&self.owned).await?;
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
        loop {
            tries += 1;
            let Err(error) = self.coordinator.commit(&self.membership, next).await else {
                return Ok(());
            };
            let code = code(&error);
            if WriteKind::Commit.is_refused_by(code) || began.elapsed() > SESSION {
                self.state = State::Revoked;
                return Err(NotCommitted::after(tries, code));
            }
            sleep(HEARTBEAT / 5).await;
        }
    }

    /// Leaves the group, best effort.
    pub async fn leave(&mut self) {
        if let Err(error) = self.coordinator.leave(&self.membership).await {
            tracing::debug!("LeaveGroup failed: {error}");
        }
    }
}

/// librdkafka's code for the error.
fn code(error: &GroupError) -> Code {
    match error {
        GroupError::NoCoordinator => Code::CoordinatorNotAvailable,
        GroupError::Request(_) => Code::BrokerTransportFailure,
        GroupError::Refused(error) => code_of(error.code()),
        GroupError::Lacks(_) => Code::BadMessage,
    }
}
