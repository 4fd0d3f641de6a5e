//! The partition actor as a follower: it applies the leader's fetch responses to its log.

use broker_base::seeded_bug::SeededBug;
use broker_base::types::Offset;
use broker_log::AppendError;
use broker_rules::replication::follower::{FetchAnswer, FollowStep, LeaderResponse};
use bytes::Bytes;
use tracing::{error, info, warn};

use super::Actor;
use crate::replica::sequences::Producers;

/// What became of a fetch response.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Applied,
    /// All but its records was applied.
    DiskFull,
    Refused,
}

impl Actor {
    /// Applies a leader's fetch response to the log, and adopts the leader's `log_start`. Returns
    /// whether that succeeded.
    pub(super) fn follow(
        &mut self,
        answer: &FetchAnswer,
        records: &Bytes,
        log_start: Offset,
    ) -> bool {
        let outcome = self.apply_response(answer, records);
        if outcome != Outcome::Refused {
            // On a full disk, deleting old records is what makes room for the new ones.
            self.advance_log_start(log_start);
        }
        outcome == Outcome::Applied
    }

    fn apply_response(&mut self, answer: &FetchAnswer, records: &Bytes) -> Outcome {
        let step = self.core.follow(answer, &self.log);
        // A response to a repair fetch implies nothing about the records after the damage.
        let again = self.log.is_damaged();
        let done = match step {
            FollowStep::Ignore => return Outcome::Applied,
            FollowStep::Refuse => {
                match answer.said {
                    LeaderResponse::Diverging(_) => error!(
                        partition = %self.tp, ?answer,
                        "the leader's log lacks what is committed here: nothing is cut, and this \
                         replica stays out of sync; when a disk of the leader was replaced, this \
                         may be the last copy: look at both with dump-log, remove none of them"
                    ),
                    _ => warn!(partition = %self.tp, ?answer, "the answer contradicts this log"),
                }
                return Outcome::Refused;
            }
            FollowStep::Keep => Ok(()),
            FollowStep::Append if again => match self.repair(records) {
                Ok(true) => Ok(()),
                Ok(false) => return Outcome::Refused,
                Err(error) => Err(error),
            },
            FollowStep::RestartAt(at) if again && at <= self.log.written_end() => {
                if !self.skip_deleted_damage(at) {
                    return Outcome::Refused;
                }
                Ok(())
            }
            FollowStep::Append => self.log.append_as_follower(records).map(|_| {
                self.grew = true;
                if let Some(producers) = &mut self.producers {
                    producers.fetched(records);
                }
            }),
            FollowStep::Truncate(to) => self.truncate(to),
            FollowStep::RestartAt(at) => match answer.said {
                LeaderResponse::OutOfRange { .. } => self.restart_at(at, records),
                _ => self.restart_at(at, &[]),
            },
        };
        if let Err(error) = &done {
            warn!(partition = %self.tp, %error, "the leader's records are not taken over");
        }
        let outcome = match done {
            Ok(()) => Outcome::Applied,
            // The logs agree as far as this one goes, as after a response without records.
            Err(AppendError::DiskFull { .. }) if step == FollowStep::Append && !again => {
                Outcome::DiskFull
            }
            Err(_) => return Outcome::Refused,
        };
        let leader_hw = match answer.said {
            LeaderResponse::Records { leader_hw, .. } if !again => Some(leader_hw),
            _ => None,
        };
        let effects = self.core.followed(leader_hw, &self.log);
        self.apply_effects(effects);
        outcome
    }

    /// Empties the log and starts it at `at`. Without the leader's `producers` as of there, this
    /// replica would store the retry of a deleted batch again.
    fn restart_at(&mut self, at: Offset, producers: &[u8]) -> Result<(), AppendError> {
        info!(partition = %self.tp, %at, "below the leader's log: starting anew");
        let forgets = self.bugs().has(SeededBug::NewReplicaForgetsProducers);
        match Producers::inherit(producers, at).filter(|_| !forgets) {
            Some(inherited) => {
                self.log.restart_with(at, inherited)?;
                self.rebuild_producers();
            }
            None => {
                self.log.restart_at(at)?;
                self.reset_producers(at);
            }
        }
        self.grew = true;
        Ok(())
    }

    pub(super) fn truncate(&mut self, to: Offset) -> Result<(), AppendError> {
        let end = self.log.written_end();
        info!(partition = %self.tp, %to, %end, "truncating what the leader does not have");
        let to = self
            .log
            .truncate(to)
            .inspect_err(|_| self.note_damage(to))?;
        if to < self.core.hw() {
            // Those offsets will be used again, by producers that are not idle.
            self.producer_arrivals = Default::default();
        }
        let known = self.producers.as_mut();
        if !known.is_some_and(|known| known.truncate(to)) {
            self.rebuild_producers();
        }
        self.rebuild_partial_producers();
        self.grew = true;
        Ok(())
    }
}
