//! Whether a client of the library under test works: before the faults, and again after them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use checker_base::text::{clip, visible};
use harness_base::limits::{Limit, Wait};

use super::streaks::Streaks;
use super::{AssignmentChange, DeliveryOutcome, Outgoing, Received};

/// After a failed commit, a member that still has partitions tries another within this time.
const COMMITS_AGAIN_WITHIN: Duration = Duration::from_secs(10);
/// A verifiable producer has recovered only if all its messages have succeeded for this long.
const WITHOUT_GAPS: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct Health {
    last_success: Option<Instant>,
    /// The errors since the last success, and the last of them.
    errors: u32,
    last_error: Option<String>,
    pending: Option<Pending>,
    /// The partitions to which the last send failed.
    failing_partitions: BTreeSet<i32>,
    commit_failed_at: Option<Instant>,
    /// How far a consumer without a group has read each of its partitions.
    positions: BTreeMap<i32, i64>,
    /// The partitions of a member; `None` until its adapter has reported a rebalance.
    assignment: Option<BTreeSet<i32>>,
    /// After the faults, its group has a partition for every member.
    pub needs_assignment: bool,
    /// It has a group or a transactional id.
    pub uses_coordinator: bool,
    launch: Option<Launch>,
    recovery: Option<Recovery>,
}

/// The start of a program that has not printed a report or an announcement yet.
struct Launch {
    began: Instant,
    wait: Wait<'static>,
}

/// What the harness is waiting for.
struct Pending {
    /// `None` for a verifiable client, which gets no commands.
    command: Option<&'static str>,
    since: Instant,
}

/// What has happened since the faults ended.
struct Recovery {
    /// By partition, the offset that a consumer must pass.
    ends: Vec<i64>,
    /// The last event after which the client gets the whole recovery limit again.
    counted_from: Instant,
    has_begun_operation: bool,
    has_restarted: bool,
    has_succeeded: bool,
    streaks: Streaks,
    /// By partition, the highest offset that a member of a group has received.
    received: BTreeMap<i32, i64>,
}

impl Recovery {
    fn is_behind(&self, partition: i32, position: i64) -> bool {
        let end = self.ends.get(partition as usize);
        end.is_some_and(|end| position <= *end)
    }
}

impl Health {
    pub fn began(&mut self, command: Option<&'static str>) {
        let since = Instant::now();
        self.pending = Some(Pending { command, since });
        // The operation before it may have had to wait for a timeout that a fault had started.
        if let Some(recovery) = &mut self.recovery
            && !std::mem::replace(&mut recovery.has_begun_operation, true)
        {
            recovery.counted_from = since;
        }
    }

    /// The time that one new process has needed to start does not count against it.
    pub fn started(&mut self) {
        if let Some(recovery) = &mut self.recovery
            && !std::mem::replace(&mut recovery.has_restarted, true)
        {
            recovery.counted_from = Instant::now();
        }
    }

    /// Its program has been launched, and has `limit` for its first line.
    pub fn launched(&mut self, limit: Limit) {
        let began = Instant::now();
        let wait = limit.wait(&|| false);
        self.launch = Some(Launch { began, wait });
    }

    /// The time until a program's first line does not count against it.
    pub fn reported(&mut self) {
        if let Some(launch) = self.launch.take()
            && let Some(recovery) = &mut self.recovery
        {
            let postponed = recovery.counted_from + launch.began.elapsed();
            recovery.counted_from = postponed.min(Instant::now());
        }
    }

    /// Notes a record, and returns whether it shows that its consumer works. A member may have
    /// buffered older records before its group gave their partition to another member.
    pub fn received(&mut self, partition: i32, offset: i64) -> bool {
        let Some(recovery) = self.recovery.as_mut().filter(|_| self.needs_assignment) else {
            return true;
        };
        let is_old = recovery.is_behind(partition, offset + 1);
        if is_old && recovery.received.get(&partition) < Some(&offset) {
            recovery.received.insert(partition, offset);
            recovery.counted_from = Instant::now();
        }
        !is_old
    }

    /// A verifiable producer has reported a success for the message with this number.
    pub(crate) fn reported_success(&mut self, number: i64) {
        let recovery = self.recovery.as_mut();
        let unfinished = recovery.filter(|recovery| !recovery.has_succeeded);
        let streak = unfinished.map(|recovery| recovery.streaks.add(number, Instant::now()));
        if streak.is_none_or(|age| age >= WITHOUT_GAPS) {
            self.succeeded();
        }
    }

    /// A verifiable producer that ends after a few messages has no time for a long streak.
    pub(crate) fn reported_shutdown(&mut self) {
        let recovery = self.recovery.as_mut();
        let streaks = recovery.map(|recovery| std::mem::take(&mut recovery.streaks));
        if streaks.is_some_and(|streaks| streaks.count() == 1) {
            self.succeeded();
        }
    }

    /// An assignment shows that a verifiable consumer has started, but not that it has recovered.
    pub(crate) fn reported_assignment(&mut self) {
        if !self.owes_record() {
            self.succeeded();
        }
    }

    pub fn subscribed(&mut self) {
        self.uses_coordinator = true;
        self.assignment.iter_mut().for_each(BTreeSet::clear);
    }

    pub fn rebalanced(&mut self, changes: &[AssignmentChange]) {
        for change in changes {
            let assignment = self.assignment.get_or_insert_default();
            match change.assigned {
                true => assignment.extend(&change.partitions),
                false => assignment.retain(|partition| !change.partitions.contains(partition)),
            }
        }
    }

    pub fn responded(&mut self) {
        self.pending = None;
    }

    pub fn failed(&mut self, code: Option<&str>, message: &str) {
        let code = code.filter(|code| !message.contains(code));
        let text = format!("{} {message}", code.unwrap_or_default());
        self.errors += 1;
        if let Some(recovery) = &mut self.recovery {
            recovery.streaks = Streaks::default();
        }
        self.last_error = Some(visible(&clip(text.trim(), 160)));
    }

    pub fn succeeded(&mut self) {
        self.last_success = Some(Instant::now());
        self.errors = 0;
        self.last_error = None;
        if let Some(recovery) = &mut self.recovery {
            recovery.has_succeeded |= recovery.has_begun_operation;
        }
    }

    /// A producer works only if it can write to every partition again.
    pub fn sent(&mut self, batch: &[Outgoing], outcomes: &[DeliveryOutcome]) {
        for (message, outcome) in batch.iter().zip(outcomes) {
            match outcome {
                DeliveryOutcome::Acknowledged(_) => {
                    self.failing_partitions.remove(&message.partition)
                }
                _ => self.failing_partitions.insert(message.partition),
            };
        }
        if self.failing_partitions.is_empty() {
            self.succeeded();
        }
    }

    /// After the faults, reading the same records again and again is no progress.
    pub fn assigned(&mut self, from: &[(i32, i64)]) {
        if self.recovery.is_none() {
            self.positions = from.iter().copied().collect();
        }
    }

    pub fn polled(&mut self, received: &Received) {
        let mut is_working = !self.owes_record();
        for record in &received.records {
            is_working |= self.received(record.partition, record.offset);
            let position = self.positions.get_mut(&record.partition);
            let Some(position) = position.filter(|position| **position <= record.offset) else {
                continue;
            };
            if let Some(recovery) = &mut self.recovery
                && recovery.is_behind(record.partition, *position)
            {
                recovery.counted_from = Instant::now();
            }
            *position = record.offset + 1;
        }
        let is_recent = |failure: Instant| failure.elapsed() < COMMITS_AGAIN_WITHIN;
        if received.problems.is_empty()
            && is_working
            && !self.lacks_assignment()
            && !self.commit_failed_at.is_some_and(is_recent)
        {
            self.succeeded();
        }
    }

    pub(crate) fn committed_offsets(&mut self, is_success: bool) {
        self.commit_failed_at = (!is_success).then(Instant::now);
    }

    pub fn has_worked(&self) -> bool {
        self.last_success.is_some()
    }

    pub(crate) fn errors_in_a_row(&self) -> u32 {
        self.errors
    }

    /// From now on it owes a success, and a consumer owes a record beyond each of these offsets.
    pub(crate) fn faults_ended(&mut self, ends: Vec<i64>) {
        self.recovery = Some(Recovery {
            ends,
            counted_from: Instant::now(),
            has_begun_operation: false,
            has_restarted: false,
            has_succeeded: false,
            streaks: Streaks::default(),
            received: BTreeMap::new(),
        });
    }

    pub(crate) fn owes_success(&self) -> bool {
        let recovery = self.recovery.as_ref();
        recovery
            .is_some_and(|recovery| !recovery.has_succeeded || self.lagging_partition().is_some())
    }

    /// The first partition in which a consumer is behind.
    fn lagging_partition(&self) -> Option<i32> {
        let recovery = self.recovery.as_ref()?;
        let mut partitions = self.positions.keys().copied();
        partitions.find(|partition| recovery.is_behind(*partition, self.positions[partition]))
    }

    fn lacks_assignment(&self) -> bool {
        let is_empty = self.assignment.as_ref().is_some_and(BTreeSet::is_empty);
        self.owes_record() && is_empty
    }

    fn owes_record(&self) -> bool {
        self.needs_assignment && self.recovery.is_some()
    }

    fn has_gaps(&self) -> bool {
        let recovery = self.recovery.as_ref();
        recovery.is_some_and(|recovery| recovery.streaks.count() > 1)
    }

    /// For how long it has tried in vain since the faults. The workload's own pauses do not count.
    pub(crate) fn time_without_progress(&self) -> Duration {
        let is_in_time = |launch: &Launch| !launch.wait.is_over();
        if self.launch.as_ref().is_some_and(is_in_time) {
            return Duration::ZERO;
        }
        let has_tried =
            |recovery: &&Recovery| recovery.has_begun_operation || self.pending.is_some();
        let recovery = self.recovery.as_ref().filter(has_tried);
        recovery.map_or(Duration::ZERO, |recovery| recovery.counted_from.elapsed())
    }

    /// The time since it last worked.
    pub(crate) fn time_since_success(&self) -> Option<Duration> {
        self.last_success.map(|success| success.elapsed())
    }

    /// What it does instead of working, as the predicate of a sentence. A silence counts from
    /// `noticeable` on.
    pub fn symptom(&self, noticeable: Duration) -> String {
        let silent = self
            .pending
            .as_ref()
            .filter(|pending| pending.since.elapsed() >= noticeable);
        match (silent, &self.last_error, self.lagging_partition()) {
            (Some(pending), ..) => describe_silence(pending.command, pending.since),
            (None, Some(error), _) => format!("kept failing, last with `{error}`"),
            (None, None, Some(partition)) => {
                let offset = self.positions[&partition];
                format!("stayed at offset {offset} of partition {partition}")
            }
            (None, None, None) if self.lacks_assignment() => "did not rejoin its group".to_owned(),
            (None, None, None) if self.owes_record() => "received no new record".to_owned(),
            (None, None, None) if self.has_gaps() => {
                "kept leaving sends without a success or an error".to_owned()
            }
            (None, None, None) => "completed no operation".to_owned(),
        }
    }
}

pub(super) fn describe_silence(command: Option<&str>, since: Instant) -> String {
    let seconds = since.elapsed().as_secs();
    match command {
        Some(command) => format!("did not respond to `{command}` for {seconds} s"),
        None => format!("reported nothing for {seconds} s"),
    }
}

#[cfg(test)]
mod tests {
    use harness_base::history::Polled;
    use harness_base::limits::Limits;
    use rdkafka::types::RDKafkaErrorCode;

    use super::*;

    const ACKNOWLEDGED: DeliveryOutcome = DeliveryOutcome::Acknowledged(None);

    fn send(health: &mut Health, partition: i32, outcome: DeliveryOutcome) {
        health.began(Some("send"));
        health.sent(
            &[Outgoing {
                partition,
                value: 0,
                bytes: 0,
            }],
            &[outcome],
        );
    }

    fn poll(health: &mut Health, partition: i32, offset: i64) {
        let mut received = Received::default();
        received.records.push(Polled {
            is_foreign: false,
            partition,
            offset,
            value: Ok(0),
        });
        health.began(Some("poll"));
        health.polled(&received);
    }

    #[test]
    fn a_member_must_get_partitions_again() {
        let change = |assigned| AssignmentChange {
            assigned,
            partitions: vec![0],
        };
        let mut health = Health {
            needs_assignment: true,
            ..Health::default()
        };
        health.rebalanced(&[change(true), change(false)]);
        health.faults_ended(vec![0]);
        poll(&mut health, 0, 0);
        assert!(health.owes_success());
        health.rebalanced(&[change(true)]);
        health.polled(&Received::default());
        assert!(health.owes_success());
        poll(&mut health, 0, 1);
        assert!(!health.owes_success());
    }

    #[test]
    fn a_record_from_before_the_end_of_the_faults_does_not_show_that_a_member_works() {
        let mut health = Health {
            needs_assignment: true,
            ..Health::default()
        };
        health.faults_ended(vec![5]);
        poll(&mut health, 0, 4);
        assert!(health.owes_success());
        poll(&mut health, 0, 5);
        assert!(!health.owes_success());
    }

    #[test]
    fn a_short_lived_producer_has_not_recovered_if_its_last_send_failed() {
        let mut health = Health::default();
        health.faults_ended(vec![0]);
        health.launched(Limits::default().start());
        health.began(None);
        assert_eq!(health.time_without_progress(), Duration::ZERO);
        health.reported_success(0);
        health.failed(None, "no leader");
        health.reported_shutdown();
        assert!(health.owes_success());
        health.reported_success(100);
        health.reported_shutdown();
        assert!(!health.owes_success());
    }

    #[test]
    fn a_producer_has_not_recovered_while_one_partition_fails() {
        let mut health = Health::default();
        send(
            &mut health,
            1,
            DeliveryOutcome::Unknown(RDKafkaErrorCode::Fail),
        );
        health.faults_ended(vec![0, 0]);
        send(&mut health, 0, ACKNOWLEDGED);
        assert!(health.owes_success());
        send(&mut health, 1, ACKNOWLEDGED);
        assert!(!health.owes_success());
    }

    #[test]
    fn a_consumer_must_read_a_new_record_of_each_partition() {
        let mut health = Health::default();
        health.assigned(&[(0, 0), (1, 0)]);
        health.faults_ended(vec![5, 5]);
        poll(&mut health, 0, 5);
        poll(&mut health, 1, 4);
        assert!(health.owes_success());
        assert_eq!(
            health.symptom(Duration::MAX),
            "stayed at offset 5 of partition 1"
        );
        poll(&mut health, 1, 5);
        assert!(!health.owes_success());
    }

    #[test]
    fn a_member_whose_commits_fail_has_not_recovered() {
        let mut health = Health::default();
        health.committed_offsets(false);
        health.faults_ended(vec![0]);
        poll(&mut health, 0, 0);
        assert!(health.owes_success());
        health.committed_offsets(true);
        poll(&mut health, 0, 1);
        assert!(!health.owes_success());
    }
}
