//! One interface over the client libraries: our own, and those in subprocesses. The
//! workload is the same code for all of them.
//!
//! Calls of a subprocess block their thread, so a future over them is ready at its first poll
//! ([`expect_ready`]), and concurrent work needs its own thread ([`run_concurrently`]).

use std::time::Duration;

use futures_util::FutureExt as _;
use rdkafka::types::RDKafkaErrorCode;

use super::own::{OwnMember, OwnProducer, OwnReader};
use super::subprocess::{SubprocessClient, killed};
use super::tasks::{KILLED, unless_killed};
use super::{
    AssignmentChange, BatchOutcome, ClientSettings, Library, NotCommitted, Outgoing, Received,
};
use harness_kafka::kafka::Membership;

/// A producer of either library; see [`super::BatchProducer`].
pub enum Producer {
    Own(Box<OwnProducer>),
    Subprocess(Box<SubprocessClient>),
}

impl Producer {
    /// Fails if librdkafka rejects the configuration.
    pub fn new(settings: &ClientSettings) -> Result<Self, String> {
        Ok(match settings.library {
            Library::Own => Self::Own(Box::new(OwnProducer::new(settings))),
            Library::Librdkafka => {
                Self::Subprocess(Box::new(SubprocessClient::producer(settings, None)?))
            }
        })
    }

    /// Whether its process was killed during an operation.
    pub fn is_gone(&self) -> bool {
        matches!(self, Self::Subprocess(producer) if producer.is_gone())
    }

    /// Whether it is to go on after a failed send. Another library's producer does, as it would in
    /// an application, unless it reports the error as fatal.
    pub(crate) fn survives_failure(&self) -> bool {
        matches!(self, Self::Subprocess(producer) if producer.is_usable())
    }

    /// Sends the messages in order, and returns when each has an outcome.
    pub async fn send_batch(
        &mut self,
        topic: &str,
        run: u64,
        batch: &[Outgoing],
        give_up: &(dyn Fn() -> bool + Send + Sync),
    ) -> BatchOutcome {
        match self {
            Self::Own(producer) => {
                let sent = unless_killed(producer.send_batch(topic, run, batch, give_up));
                sent.await.unwrap_or_else(|| killed(batch))
            }
            Self::Subprocess(producer) => producer.send_batch(topic, run, batch, give_up),
        }
    }

    /// The longest time for which a broker throttled it since the last call, where that is known.
    pub(crate) fn take_throttle_time(&mut self) -> Option<Duration> {
        match self {
            Self::Subprocess(producer) => producer.take_throttle_time(),
            Self::Own(_) => None,
        }
    }
}

/// A consumer of either library; see [`super::LogReader`].
pub enum Reader {
    Own(Box<OwnReader>),
    Subprocess(Box<SubprocessClient>),
}

impl Reader {
    /// Makes our own consumer wait for a slow Fetch response as long as librdkafka does. During
    /// faults it gives up early to find a new leader, but a cold read would then never finish.
    pub fn await_slow_responses(&mut self) {
        if let Self::Own(reader) = self {
            reader.await_slow_responses();
        }
    }

    /// Makes sure that polls report the ends of partitions.
    pub(crate) fn report_ends(&mut self) {
        if let Self::Own(reader) = self {
            reader.report_ends();
        }
    }

    /// Why our own consumer gets nothing of a partition. Its polls do not report what it retries.
    pub(crate) fn retried_problem(&self, partition: i32) -> Option<super::ReadProblem> {
        match self {
            Self::Own(reader) => reader.retried_problem(partition),
            Self::Subprocess(_) => None,
        }
    }

    /// Starts to consume each partition at its offset.
    pub fn start(
        settings: &ClientSettings,
        topic: &str,
        run: u64,
        from: &[(i32, i64)],
    ) -> Result<Self, String> {
        Ok(match settings.library {
            Library::Own => Self::Own(Box::new(OwnReader::start(settings, topic, run, from))),
            Library::Librdkafka => {
                let reader = SubprocessClient::reader(settings, topic, run, from)?;
                Self::Subprocess(Box::new(reader))
            }
        })
    }

    /// Returns as soon as something was delivered, at the latest after `within`.
    pub async fn poll(&mut self, within: Duration) -> Received {
        match self {
            Self::Own(reader) => {
                let polled = unless_killed(reader.poll(within)).await;
                polled.unwrap_or_else(|| Received::crashed(KILLED))
            }
            Self::Subprocess(reader) => reader.poll(within).0,
        }
    }

    /// The longest time for which a broker throttled it since the last call, where that is known.
    pub(crate) fn take_throttle_time(&mut self) -> Option<Duration> {
        match self {
            Self::Subprocess(reader) => reader.take_throttle_time(),
            Self::Own(_) => None,
        }
    }
}

/// A member of a group; see [`super::GroupReader`].
pub enum Member {
    Own(Box<OwnMember>),
    Subprocess(Box<SubprocessClient>),
}

impl Member {
    /// Subscribes as a member of `group`.
    pub fn join(
        settings: &ClientSettings,
        group: &str,
        topic: &str,
        partitions: i32,
        run: u64,
    ) -> Result<Self, String> {
        Ok(match settings.library {
            Library::Own => {
                let member = OwnMember::new(settings, group, topic, partitions, run);
                Self::Own(Box::new(member))
            }
            Library::Librdkafka => {
                let member = SubprocessClient::member(settings, group, topic, run)?;
                Self::Subprocess(Box::new(member))
            }
        })
    }

    /// See [`super::GroupReader::poll`].
    pub async fn poll(&mut self, within: Duration) -> (Received, Vec<AssignmentChange>) {
        match self {
            Self::Own(member) => {
                let polled = unless_killed(member.poll(within)).await;
                polled.unwrap_or_else(|| (Received::crashed(KILLED), Vec::new()))
            }
            Self::Subprocess(member) => member.poll(within),
        }
    }

    /// See [`super::GroupReader::commit`].
    pub async fn commit(&mut self, next: &[(i32, i64)]) -> Result<(), NotCommitted> {
        match self {
            Self::Subprocess(member) => member.commit_offsets(next),
            Self::Own(member) => {
                let committed = unless_killed(member.commit(next)).await;
                committed.unwrap_or(Err(NotCommitted::open(RDKafkaErrorCode::BrokerDestroy)))
            }
        }
    }

    /// How many requests of the last commit got no response, and may still reach the coordinator.
    /// `None` if the client was killed before it could tell.
    pub(crate) fn unanswered_commits(&mut self) -> Option<usize> {
        match self {
            Self::Subprocess(member) => member.take_unanswered(false).map(|apis| apis.len()),
            Self::Own(member) => Some(member.unanswered),
        }
    }

    /// The member id and generation. Unknown for librdkafka, which rejoins in the background.
    pub fn membership(&self) -> Option<&Membership> {
        match self {
            Self::Own(member) => Some(member.membership()),
            Self::Subprocess(_) => None,
        }
    }

    /// Like [`Member::leave`], but a static member keeps its partitions for its replacement.
    pub(crate) async fn make_way(self) {
        if let Self::Own(mut member) = self {
            unless_killed(member.make_way()).await;
        }
    }

    /// Leaves the group, as librdkafka's do when they are dropped.
    pub async fn leave(self) {
        if let Self::Own(mut member) = self {
            unless_killed(member.leave()).await;
        }
    }
}

/// Evaluates a future over librdkafka's clients, which block instead of yielding. Panics if it
/// yields: our own clients need a runtime.
pub fn expect_ready<T>(work: impl Future<Output = T>) -> T {
    let done = work.now_or_never();
    done.expect("librdkafka's clients block, they do not wait")
}

/// Runs work with clients of `library` without blocking the runtime: librdkafka's get a thread.
/// Panics if the work panics or no thread can be spawned.
pub async fn run_concurrently<T: Send + 'static>(
    library: Library,
    name: &str,
    work: impl Future<Output = T> + Send + 'static,
) -> T {
    if library == Library::Own {
        return work.await;
    }
    harness_base::threads::on_thread(name, move || expect_ready(work)).await
}
