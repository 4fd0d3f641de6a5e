//! The administrator's requests, in a drawn order.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use checker_history::TopicState;
use checker_history::observation::NOTE;
use harness_base::rng::Rng;
use harness_kafka::kafka::{self, Brokers, Conn, CreateTopic, RequestError};
use rand::seq::SliceRandom as _;
use rand_chacha::ChaCha8Rng;
use tokio::time::{Instant, sleep};

use crate::traffic::{Clients, committed, topics};
use crate::workloads::Context;
use crate::workloads::context::InterruptCheck;

/// The partitions of both topics at first. The later numbers differ, so that Metadata shows whether
/// a broker knows of the change.
pub const PARTITIONS: i32 = 2;
pub const GROWN_TO: i32 = 5;
pub const RECREATED_WITH: i32 = 3;
pub const WITHIN: Duration = Duration::from_secs(3);
/// The time for the changes that are left after the faults.
const FINISHED_WITHIN: Duration = Duration::from_secs(10);
/// Errors that a retry would get too.
const REFUSALS: [&str; 5] = [
    "UNSUPPORTED_VERSION",
    "POLICY_VIOLATION",
    "TOPIC_AUTHORIZATION_FAILED",
    "CLUSTER_AUTHORIZATION_FAILED",
    "TOPIC_DELETION_DISABLED",
];

/// The topic that grows, the one that is re-created, and the group.
pub fn names(topic: &str) -> ([String; 2], String) {
    (
        ["grown", "recreated"].map(|it| format!("{topic}.{it}")),
        format!("{topic}-deleted"),
    )
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Change {
    CreatePartitions,
    DeleteTopics,
    CreateTopics,
    DeleteGroups,
    ElectLeaders,
    /// Of a setting on which no check depends.
    AlterConfigs(&'static str, &'static str),
}

pub struct Administrator {
    clients: Clients,
    brokers: Arc<Brokers>,
    created_with: (i16, Vec<(String, String)>),
    rng: Rng,
    is_interrupted: InterruptCheck,
    left: VecDeque<Change>,
    settings: BTreeMap<String, String>,
    pub group: Option<Clients>,
    pub has_grown: bool,
    pub is_recreated: bool,
}

impl Administrator {
    pub fn new(context: &Context, rng: ChaCha8Rng) -> Self {
        let (mut rng, created_with) = (Rng(rng), context.created_with.clone());
        let settings = [
            (
                "compression.type",
                rng.pick(&["gzip", "snappy", "lz4", "uncompressed"]),
            ),
            ("max.message.bytes", "2000000"),
            ("segment.ms", "4000"),
        ];
        let settings = settings
            .into_iter()
            .filter(|it| created_with.1.iter().all(|given| given.0 != it.0));
        let mut left = vec![
            Change::CreatePartitions,
            Change::DeleteTopics,
            Change::DeleteGroups,
            Change::ElectLeaders,
        ];
        left.extend(settings.map(|(name, value)| Change::AlterConfigs(name, value)));
        left.shuffle(&mut rng.0);
        Self {
            clients: context.producers.own(),
            brokers: context.brokers.clone(),
            created_with,
            rng,
            is_interrupted: context.interrupted.clone(),
            left: left.into(),
            settings: BTreeMap::new(),
            group: None,
            has_grown: false,
            is_recreated: false,
        }
    }

    /// A topic like the run's, so that the history's settings hold for it too.
    pub fn topic<'a>(&'a self, name: &'a str, partitions: i32) -> CreateTopic<'a> {
        let (replication_factor, ref settings) = self.created_with;
        CreateTopic {
            name,
            partitions,
            replication_factor,
            min_insync_replicas: None,
            settings,
        }
    }

    fn state(&self, settings: BTreeMap<String, String>) -> TopicState {
        TopicState {
            topic: self.clients.topic.to_string(),
            exists: None,
            settings,
            asked: None,
        }
    }

    /// The settings that every broker must report.
    pub fn changed(&self) -> topics::Changed {
        let state = (!self.settings.is_empty()).then(|| self.state(self.settings.clone()));
        [(self.clients.topic.to_string(), state)].into()
    }

    /// Makes changes until the producers stop.
    pub async fn run(mut self) -> Self {
        while !self
            .clients
            .wait(Duration::from_millis(self.rng.log_uniform(200, 4_000)))
            .await
        {
            self.next().await;
        }
        self
    }

    pub async fn finish(&mut self, context: &Context) {
        let began = Instant::now();
        self.left.retain(|it| *it != Change::ElectLeaders);
        while !self.left.is_empty()
            && began.elapsed() < FINISHED_WITHIN
            && !context.is_interrupted()
        {
            self.next().await;
            sleep(began.elapsed() / 10 + Duration::from_millis(10)).await;
        }
        for change in &self.left {
            self.note(*change, "it was never acknowledged");
        }
    }

    fn note(&self, change: Change, why: &str) {
        let what = match change {
            Change::AlterConfigs(name, _) => format!("A change of {name}"),
            api => format!("{api:?}"),
        };
        self.clients
            .recorder
            .observe(NOTE, format!("{what} was not tested: {why}."));
    }

    async fn connect(&mut self) -> Result<Conn, RequestError> {
        let (_, address) = self.rng.pick(&Vec::from_iter(self.brokers.addresses()));
        let conn = self.brokers.open(address, WITHIN).await?;
        conn.with_versions(self.clients.settings.versions().as_ref(), WITHIN)
            .await
    }

    async fn next(&mut self) {
        let Ok(mut conn) = self.connect().await else {
            return;
        };
        if (self.is_interrupted)() {
            return;
        }
        let Some(change) = self.left.pop_front() else {
            return;
        };
        match (change, self.apply(change, &mut conn).await) {
            (_, Err(error)) if REFUSALS.contains(&error.code()) => {
                self.note(change, &error.to_string())
            }
            // It may still take effect at any time, even on a new topic of that name.
            (Change::DeleteTopics, Err(error)) if error.code() != "NOT_CONTROLLER" => {
                self.note(change, &error.to_string())
            }
            (Change::ElectLeaders, _) | (_, Err(_)) => self.left.push_back(change),
            (_, Ok(())) => {}
        }
    }

    async fn apply(&mut self, change: Change, conn: &mut Conn) -> Result<(), RequestError> {
        let ([grown, recreated], _) = names(&self.clients.topic);
        match change {
            Change::CreatePartitions => {
                let result = conn.create_partitions(&grown, GROWN_TO, WITHIN).await;
                unless_done(result, conn, (&grown, GROWN_TO)).await?;
                self.has_grown = true;
            }
            Change::DeleteTopics => {
                kafka::delete_topic(conn, &recreated, WITHIN).await?;
                self.left.push_front(Change::CreateTopics);
            }
            Change::CreateTopics => {
                let result =
                    kafka::create_topic(conn, &self.topic(&recreated, RECREATED_WITH), WITHIN)
                        .await;
                unless_done(result, conn, (&recreated, RECREATED_WITH)).await?;
                self.is_recreated = true;
            }
            Change::DeleteGroups => self.delete_group().await,
            Change::ElectLeaders => {
                let partitions = Vec::from_iter(0..self.clients.partitions);
                conn.elect_preferred(&self.clients.topic, &partitions, WITHIN)
                    .await?;
            }
            Change::AlterConfigs(name, value) => {
                let state = self.state([(name.to_owned(), value.to_owned())].into());
                if kafka::setting_of(conn, &state.topic, name, WITHIN)
                    .await?
                    .is_none()
                {
                    self.note(change, "the broker does not report that setting");
                } else if topics::apply(&self.clients, conn, &state, 0).await {
                    self.settings.extend(state.settings);
                } else {
                    self.note(change, "it was not acknowledged");
                }
            }
        }
        Ok(())
    }

    /// The new group of that name gets one offset, and must not inherit the other.
    async fn delete_group(&mut self) {
        let Some(group) = &self.group else {
            return self.note(Change::DeleteGroups, "no offset could be committed");
        };
        let mut coordinator = committed::coordinator(group);
        if coordinator.connect().await.is_err() {
            self.left.push_back(Change::DeleteGroups);
        } else if let Err(error) = committed::delete(group, &mut coordinator).await {
            self.note(Change::DeleteGroups, &error.to_string());
        } else if self.rng.percent(50) {
            // The history has the outcome.
            let _ = committed::reset(group, &mut coordinator, &[(0, 1)]).await;
        }
    }
}

/// An error does not count if an earlier attempt has given the topic its partitions.
async fn unless_done(
    result: Result<(), RequestError>,
    conn: &mut Conn,
    (topic, partitions): (&str, i32),
) -> Result<(), RequestError> {
    if let Err(error) = result
        && kafka::describe_cluster(conn, Some(topic), WITHIN)
            .await?
            .partitions
            .len()
            != partitions as usize
    {
        return Err(error);
    }
    Ok(())
}
