//! Creates, describes and deletes the topics of a case.

use std::time::Duration;

use checker_history::conformance::Status;
use harness_kafka::secure::claim::Names;
use kafka_protocol::messages::ApiKey::{
    CreatePartitions, CreateTopics, DeleteTopics, Fetch, ListOffsets, Metadata,
};
use serde_json::{Value as Json, json};

use super::problem::{Outcome, Problem};
use super::response::Response;
use super::suite::Fixture;
use super::{Client, To, Topic, eventually, with};

/// Shorter than the default response limit. A connection raises it along with that limit.
pub const TIMEOUT_MS: i32 = 10_000;
/// After this time a case begins although ListOffsets does not work on its topic.
const LEADS_WITHIN: Duration = Duration::from_secs(5);

/// A Metadata request that creates nothing.
pub(super) fn describe(topic: &str) -> Json {
    json!({"topics": [{"name": topic}], "allow_auto_topic_creation": false})
}

fn deletion(topic: &str) -> Json {
    json!({"topic_names": [topic], "topics": [{"name": topic}], "timeout_ms": TIMEOUT_MS})
}

fn no_neighbours() -> Problem {
    Problem::new(Status::Skipped, "no two partitions have the same leader")
}

impl Topic {
    pub fn partition(&self, partition: i32) -> Self {
        Self {
            partition,
            ..self.clone()
        }
    }

    pub fn leader(&self) -> To {
        To::Leader(self.name.clone(), self.partition)
    }

    /// Its id, for a case that cannot do without.
    pub(crate) fn required_id(&self) -> Outcome<&str> {
        Some(&*self.id)
            .filter(|it| !it.is_empty())
            .ok_or_else(|| Problem::unsupported("Metadata reports no topic id"))
    }
}

impl Client {
    /// A name under which a topic may be created.
    pub fn topic_name(&self) -> Outcome<String> {
        self.claim_topic(self.name())
    }

    pub(crate) fn claim_topic(&self, name: String) -> Outcome<String> {
        self.claim(&Names {
            topics: vec![name.clone()],
            groups: Vec::new(),
        })?;
        self.topics.borrow_mut().push(name.clone());
        Ok(name)
    }

    /// A topic of a CreateTopics request.
    pub fn creatable(&self, name: &str, changes: Json) -> Json {
        let cluster = &self.suite.cluster;
        let mut configs = changes["configs"].as_array().cloned().unwrap_or_default();
        for (name, value) in cluster.topic_settings.borrow().iter().rev() {
            if configs.iter().all(|own| own["name"] != *name) {
                configs.push(json!({"name": name, "value": value}));
            }
        }
        let replicas = cluster.replication_factor.get();
        let usual = json!({"name": name, "num_partitions": 1, "replication_factor": replicas});
        with(with(usual, changes), json!({"configs": configs}))
    }

    pub async fn create(&self, name: &str, changes: Json) -> Outcome<Response> {
        let factor = &self.suite.cluster.replication_factor;
        loop {
            let may_lower = factor.get() > 1 && changes.get("replication_factor").is_none();
            let body = json!({"topics": [self.creatable(name, changes.clone())], "timeout_ms": TIMEOUT_MS});
            let response = self
                .send(To::Controller, CreateTopics, body)
                .await?
                .at("topics/0")?;
            // Brokers on shared storage may have no replicas.
            if !may_lower || response.error() != Some("INVALID_REPLICATION_FACTOR") {
                return Ok(response);
            }
            factor.set(1);
        }
    }

    /// A new topic with one partition.
    pub async fn topic(&self) -> Outcome<Topic> {
        self.topic_with(1, &[]).await
    }

    pub(crate) async fn topic_with(
        &self,
        partitions: usize,
        settings: &[(&str, &str)],
    ) -> Outcome<Topic> {
        let name = self.topic_name()?;
        if self.version(CreateTopics).is_err() && settings.is_empty() {
            let count = self.create_on_request(&name).await;
            if count >= partitions {
                return self.ready(&name, count).await;
            }
        }
        let configs = Json::from_iter(
            settings
                .iter()
                .map(|(name, value)| json!({"name": name, "value": value})),
        );
        let turn = self.suite.creations.acquire().await;
        let changes = json!({"num_partitions": partitions, "configs": configs});
        let created = self.create(&name, changes).await?;
        drop(turn);
        if settings.is_empty() {
            // Other cases create theirs at the same time.
            created.succeeded().map_err(|it| Problem {
                may_be_transient: it.status == Status::Fails,
                ..it
            })?
        } else {
            drop(created.supported()?)
        }
        self.ready(&name, partitions).await
    }

    /// Asks Metadata for a new topic. Returns its number of partitions, or 0 if it was not created.
    async fn create_on_request(&self, name: &str) -> usize {
        // Some brokers give such a topic its leaders only in a periodic round of assignments.
        const ATTEMPTS: usize = 2;
        let request = json!({"topics": [{"name": name}]});
        for _ in 0..ATTEMPTS {
            match self.call(To::Any, Metadata, request.clone()).await {
                Ok(response) => {
                    let topic = response.at("topics/0");
                    return topic.map_or(0, |topic| topic.each("partitions").len());
                }
                Err(_) if self.is_listed(name).await => {}
                Err(_) => break,
            }
        }
        0
    }

    async fn is_listed(&self, name: &str) -> bool {
        let response = self.send(To::Any, Metadata, describe(name)).await;
        let topic = response.and_then(|response| response.at("topics/0"));
        topic.is_ok_and(|topic| !topic.each("partitions").is_empty())
    }

    /// Waits until every broker knows these partitions, and their leaders serve them.
    pub async fn ready(&self, name: &str, partitions: usize) -> Outcome<Topic> {
        let mut topic = Topic {
            name: name.to_owned(),
            partitions,
            ..Topic::default()
        };
        for broker in self.every_broker().await? {
            let described = eventually(self, async || {
                let described = self
                    .call(broker.clone(), Metadata, describe(name))
                    .await?
                    .at("topics/0")?;
                let led = described
                    .each("partitions")
                    .iter()
                    .filter(|it| it.number("leader_id") >= 0)
                    .count();
                let what = format!("{led} partitions have a leader");
                let checked = described.ensure(led >= partitions, what, partitions);
                let with_leader =
                    |index| json!({"partition_index": index, "leader_id": {"$least": 0}});
                let due = Json::from_iter((0..partitions).map(with_leader));
                let pattern = json!({"partitions": {"$has": due}});
                checked.map_err(|problem| problem.unless_it_matches(pattern))?;
                Ok(described)
            });
            topic.id = Some(described.await?.text("topic_id"))
                .filter(|it| it.contains(|c| c != '0'))
                .unwrap_or_default()
                .to_owned();
        }
        if topic.id.is_empty() {
            self.suite.avoided.borrow_mut().extend(
                (13..=super::definition(Fetch)[0].last_version).map(|it| (Fetch as i16, it)),
            );
        }
        self.addresses.take();
        // Kafka lists a leader a moment before it leads. Other cases judge ListOffsets itself.
        let other = Self::new(&self.suite, None);
        for partition in (0..).take(partitions).map(|it| topic.partition(it)) {
            let body = json!({"replica_id": -1, "topics": [{"name": name, "partitions": [{"partition_index": partition.partition, "timestamp": -1}]}]});
            let leads = other.request(
                partition.leader(),
                ListOffsets,
                body,
                &["NOT_LEADER_OR_FOLLOWER"],
            );
            let within = LEADS_WITHIN + self.patience().latency_allowance();
            let _ = tokio::time::timeout(within, leads).await;
        }
        Ok(topic)
    }

    pub(crate) async fn every_broker(&self) -> Outcome<Vec<To>> {
        let brokers = Self::new(&self.suite, None)
            .brokers()
            .await?
            .each("brokers");
        Ok(brokers
            .iter()
            .map(|it| To::Address(self.address_of(it)))
            .collect())
    }

    /// A topic of three partitions that all cases share, and none writes to.
    pub(crate) async fn empty_topic(&self) -> Outcome<Topic> {
        self.shared(&self.suite.empty_topic, async |client| {
            client.topic_with(3, &[]).await
        })
        .await
    }

    pub(super) async fn shared(
        &self,
        fixture: &Fixture,
        create: impl AsyncFnOnce(&Self) -> Outcome<Topic>,
    ) -> Outcome<Topic> {
        let mut fixture = fixture.lock().await;
        let created = match &mut *fixture {
            Some(created) => created,
            none => {
                let creator = Self::new(&self.suite, None);
                let topic = create(&creator).await;
                none.insert(topic.map(|topic| (topic, creator.trace.borrow().all())))
            }
        };
        let (topic, exchanges) = created.as_ref().map_err(Problem::clone)?;
        self.trace.borrow_mut().adopt(&topic.name, exchanges);
        Ok(topic.clone())
    }

    /// Two partitions of a new topic that have the same leader.
    pub async fn neighbours(&self) -> Outcome<[Topic; 2]> {
        let topic = self
            .topic_with(self.every_broker().await?.len() + 1, &[])
            .await?;
        let leaders = Vec::from_iter(
            self.describe(&topic.name)
                .await?
                .each("partitions")
                .iter()
                .map(|it| it.number("leader_id")),
        );
        let mut pairs =
            (0..leaders.len()).flat_map(|second| (0..second).map(move |first| [first, second]));
        let pair = pairs.find(|[first, second]| leaders[*first] == leaders[*second]);
        Ok(pair
            .ok_or_else(no_neighbours)?
            .map(|it| topic.partition(it as i32)))
    }

    /// A partition of each of two new topics, with the same leader.
    pub(crate) async fn neighbouring_topics(&self) -> Outcome<[Topic; 2]> {
        let first = self.topic().await?;
        let brokers = self.every_broker().await?.len();
        let second = self.topic_with(brokers, &[]).await?;
        let leader = self
            .describe(&first.name)
            .await?
            .at("partitions/0")?
            .number("leader_id");
        let same = self
            .describe(&second.name)
            .await?
            .each("partitions")
            .iter()
            .position(|it| it.number("leader_id") == leader);
        Ok([
            first,
            second.partition(same.ok_or_else(no_neighbours)? as i32),
        ])
    }

    /// The topic's entry in Metadata.
    pub async fn describe(&self, topic: &str) -> Outcome<Response> {
        self.send(To::Any, Metadata, describe(topic))
            .await?
            .at("topics/0")
    }

    pub async fn add_partitions(&self, topic: &Topic, count: i32) -> Outcome<Response> {
        let body = json!({"topics": [{"name": topic.name, "count": count, "assignments": null}], "timeout_ms": TIMEOUT_MS});
        self.send(To::Controller, CreatePartitions, body)
            .await?
            .at("results/0")
    }

    pub async fn request_deletion(&self, name: &str) -> Outcome<Response> {
        self.send(To::Controller, DeleteTopics, deletion(name))
            .await?
            .at("responses/0")
    }

    /// Deletes a topic at the end of the case, so that no other case meets it.
    pub(crate) fn defer_deletion(&self, name: &str) {
        self.defer(To::Controller, DeleteTopics, deletion(name));
    }

    pub async fn delete(&self, topic: &Topic) -> Outcome {
        self.request_deletion(&topic.name).await?.supported()?;
        self.await_deletion(topic).await
    }

    /// Waits until no broker lists the topic. It asks for all topics, which creates none.
    pub(crate) async fn await_deletion(&self, topic: &Topic) -> Outcome {
        for broker in self.every_broker().await? {
            eventually(self, async || {
                let all = self
                    .send(broker.clone(), Metadata, json!({"topics": null}))
                    .await?;
                let checked = all.ensure(
                    all.find("topics", "name", &topic.name).is_none(),
                    "the deleted topic is still listed",
                    "the other topics only",
                );
                let pattern = json!({"topics": {"$not": {"$has": [{"name": topic.name}]}}});
                checked.map_err(|problem| problem.unless_it_matches(pattern))
            })
            .await?;
        }
        Ok(())
    }

    /// Deletes a topic, and creates another of the same name.
    pub async fn recreate(&self, topic: &Topic) -> Outcome<Topic> {
        self.delete(topic).await?;
        eventually(self, async || {
            self.create(&topic.name, json!({})).await?.succeeded()
        })
        .await?;
        self.ready(&topic.name, 1).await
    }
}
