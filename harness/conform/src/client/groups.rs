//! A group's offsets, and its members in the classic protocol.

use bytes::BufMut as _;
use checker_history::conformance::Status;
use harness_kafka::secure::claim::Names;
use kafka_protocol::messages::ApiKey::{
    self, Heartbeat, JoinGroup, LeaveGroup, OffsetCommit, OffsetFetch, SyncGroup,
};
use serde_json::{Value as Json, json};

use super::problem::{Outcome, Problem};
use super::response::Response;
use super::settings::Settings;
use super::{Client, To, Topic, eventually, with};

/// The usual session timeout, and the rebalance timeout. By default, no client's rebalance timeout
/// is below its session timeout, and some brokers wait that long for the other members.
const SESSION_MS: i32 = 20_000;
/// For a cluster whose bounds exclude that: the default of Kafka's clients, and that before 3.0.
const OTHER_SESSIONS_MS: [i32; 2] = [45_000, 10_000];
pub(super) const SESSION_REFUSED: &str = "INVALID_SESSION_TIMEOUT";
const INITIAL_DELAY: &str = "group.initial.rebalance.delay.ms";

/// Version 0 of the consumer protocol's subscription or assignment, in hexadecimal.
fn embedded(topic: &Topic, partitions: Option<&[i32]>) -> String {
    let mut bytes = vec![0, 0, 0, 0, 0, 1];
    bytes.put_u16(topic.name.len() as u16);
    bytes.extend(topic.name.bytes());
    if let Some(partitions) = partitions {
        bytes.put_u32(partitions.len() as u32);
        partitions.iter().for_each(|it| bytes.put_i32(*it));
    }
    // The user data.
    bytes.extend(b"\0\0\0\x04data");
    hex::encode(bytes)
}

pub fn subscription(topic: &Topic) -> String {
    embedded(topic, None)
}

pub fn assignment(topic: &Topic, partitions: &[i32]) -> String {
    embedded(topic, Some(partitions))
}

/// Skips a case whose first JoinGroup has timed out, if the coordinator may be set to hold a new
/// group's JoinGroup for longer than the rebalance timeout (KIP-134).
fn skip_for_initial_delay(coordinator: Outcome<Settings>) -> Option<Problem> {
    let why = match coordinator {
        Ok(settings) => {
            let delay_ms: i32 = settings.get(INITIAL_DELAY)?.parse().ok()?;
            if delay_ms <= SESSION_MS {
                return None;
            }
            format!("{INITIAL_DELAY}={delay_ms} is longer than a case waits")
        }
        Err(problem) if problem.is_denial => format!(
            "the first JoinGroup of a group timed out, which is correct if {INITIAL_DELAY} is \
             that long; grant DescribeConfigs on the cluster, so that the harness can tell"
        ),
        Err(_) => return None,
    };
    Some(Problem::new(Status::Skipped, why))
}

/// A consumer of one topic. Until it has joined, it is one that assigns partitions itself.
#[derive(Clone)]
pub struct Member<'a> {
    pub client: &'a Client,
    pub group: String,
    pub topic: Topic,
    pub id: String,
    /// Or its member epoch.
    pub generation: i64,
    pub instance: Option<&'static str>,
    pub session_ms: i32,
    pub protocols: &'static [&'static str],
}

impl Client {
    /// A consumer of a new group, which has not joined it.
    pub async fn consumer(&self) -> Outcome<Member<'_>> {
        let (group, topic) = (self.name(), self.empty_topic().await?);
        self.claim(&Names {
            topics: Vec::new(),
            groups: vec![group.clone()],
        })?;
        Ok(Member {
            client: self,
            group,
            topic,
            id: String::new(),
            generation: -1,
            instance: None,
            session_ms: SESSION_MS,
            protocols: &["range"],
        })
    }

    /// The only member of a new, stable group.
    pub async fn member(&self) -> Outcome<Member<'_>> {
        let mut member = self.consumer().await?;
        member.join_alone().await.map(|_| member)
    }

    /// A consumer that can commit: one outside its group, or a member if the broker demands that.
    pub async fn committer(&self) -> Outcome<Member<'_>> {
        match self.consumer().await?.try_commit(0).await?.error() {
            Some("UNKNOWN_MEMBER_ID" | "ILLEGAL_GENERATION" | "GROUP_ID_NOT_FOUND") => {
                self.member().await
            }
            _ => self.consumer().await,
        }
    }
}

impl Member<'_> {
    /// Another consumer of the same group.
    pub fn peer(&self) -> Self {
        Self {
            id: String::new(),
            generation: -1,
            ..self.clone()
        }
    }

    pub async fn send(&self, api: ApiKey, body: Json) -> Outcome<Response> {
        self.client.send(To::group(&self.group), api, body).await
    }

    fn identified(&self, body: Json) -> Json {
        with(
            json!({"group_id": self.group, "member_id": self.id, "group_instance_id": self.instance}),
            body,
        )
    }

    async fn request_join(&self, session_ms: i32) -> Outcome<Response> {
        let protocols = self
            .protocols
            .iter()
            .map(|it| json!({"name": it, "metadata": subscription(&self.topic)}));
        let body = json!({
            "session_timeout_ms": session_ms, "rebalance_timeout_ms": SESSION_MS,
            "protocol_type": "consumer", "protocols": Json::from_iter(protocols),
        });
        let has_joined = &self.client.has_joined_a_group;
        match self.send(JoinGroup, self.identified(body)).await {
            Ok(response) => {
                has_joined.set(has_joined.get() || response.error().is_none());
                Ok(response)
            }
            Err(problem) if problem.is_timeout && !has_joined.get() => {
                let other = Client::new(&self.client.suite, None);
                let settings = other.coordinator_settings(&self.group).await;
                Err(skip_for_initial_delay(settings).unwrap_or(problem))
            }
            Err(problem) => Err(problem),
        }
    }

    /// One step of joining. It adopts the id and the generation of the response.
    pub(crate) async fn join_once(&mut self) -> Outcome<Response> {
        let mut response = self.request_join(self.session_ms).await?;
        for session_ms in OTHER_SESSIONS_MS {
            if self.session_ms == SESSION_MS && response.error() == Some(SESSION_REFUSED) {
                response = self.request_join(session_ms).await?;
            }
        }
        if self.id.is_empty() && !response.text("member_id").is_empty() {
            response.text("member_id").clone_into(&mut self.id);
            self.client
                .defer(To::group(&self.group), LeaveGroup, self.leave_request());
        }
        self.generation = response.number("generation_id");
        Ok(response)
    }

    /// Sends JoinGroup until the response no longer asks for another.
    pub async fn try_join(&mut self) -> Outcome<Response> {
        eventually(self.client, async || {
            let response = self.join_once().await?;
            // Kafka 3 drops a group that has only pending members whenever a topic is deleted.
            if response.error() == Some("UNKNOWN_MEMBER_ID") {
                self.id.clear();
                response.succeeded()?;
            }
            if matches!(
                response.error(),
                Some("MEMBER_ID_REQUIRED" | "REBALANCE_IN_PROGRESS")
            ) {
                response.succeeded()?;
            }
            Ok(response)
        })
        .await
    }

    pub async fn join(&mut self) -> Outcome<Response> {
        let response = self.try_join().await?;
        if response.error() == Some(SESSION_REFUSED) {
            return response.supported();
        }
        response.succeeded().map(|()| response)
    }

    pub async fn sync(&self, assignments: &[(&str, &[i32])]) -> Outcome<Response> {
        let assignments = assignments
            .iter()
            .map(|(id, it)| json!({"member_id": id, "assignment": assignment(&self.topic, it)}));
        let body = json!({
            "generation_id": self.generation, "protocol_type": "consumer", "protocol_name": "range",
            "assignments": Json::from_iter(assignments),
        });
        self.send(SyncGroup, self.identified(body)).await
    }

    /// Joins, and takes all partitions. Returns the response to SyncGroup.
    pub(crate) async fn join_alone(&mut self) -> Outcome<Response> {
        self.join().await?;
        let synced = self.sync(&[(&self.id, &[0, 1, 2])]).await?;
        synced.succeeded().map(|()| synced)
    }

    /// Sends heartbeats until one tells it to join again, and does so.
    pub async fn rejoin(&mut self) -> Outcome<Response> {
        let told = eventually(self.client, async || {
            let response = self.heartbeat().await?;
            response.refused("REBALANCE_IN_PROGRESS").map(|()| response)
        })
        .await?;
        if told.error() == Some("UNKNOWN_MEMBER_ID") {
            self.id.clear();
        }
        self.join().await
    }

    /// Lets `other` join this member's group. Returns their responses to JoinGroup.
    pub async fn admit(&mut self, other: &mut Self) -> Outcome<[Response; 2]> {
        Ok(tokio::try_join!(self.rejoin(), other.join())?.into())
    }

    /// The same, after which `other` has partition 1. Returns their responses to SyncGroup.
    pub(crate) async fn share_with(&mut self, other: &mut Self) -> Outcome<[Response; 2]> {
        let [joined, _] = self.admit(other).await?;
        let assignments: [(&str, &[i32]); 2] = [(&self.id, &[0]), (&other.id, &[1, 2])];
        let sync = async |member: &Self| {
            let own = if joined.text("leader") == member.id {
                &assignments[..]
            } else {
                &[]
            };
            eventually(self.client, async || {
                member
                    .sync(own)
                    .await
                    .and_then(|it| it.succeeded().map(|()| it))
            })
            .await
        };
        Ok(tokio::try_join!(sync(self), sync(other))?.into())
    }

    pub async fn heartbeat(&self) -> Outcome<Response> {
        let body = self.identified(json!({"generation_id": self.generation}));
        self.send(Heartbeat, body).await
    }

    fn leave_request(&self) -> Json {
        json!({"group_id": self.group, "member_id": self.id, "members": [{"member_id": self.id, "group_instance_id": self.instance}]})
    }

    pub async fn leave(&self) -> Outcome<Response> {
        self.send(LeaveGroup, self.leave_request()).await
    }

    /// One OffsetCommit request for these partitions of its topic.
    pub(crate) async fn commit_partitions(&self, partitions: Json) -> Outcome<Response> {
        let topics =
            json!([{"name": self.topic.name, "topic_id": self.topic.id, "partitions": partitions}]);
        let body = json!({"generation_id_or_member_epoch": self.generation, "topics": topics});
        self.send(OffsetCommit, self.identified(body))
            .await?
            .at("topics/0")
    }

    pub async fn try_commit(&self, offset: i64) -> Outcome<Response> {
        self.commit_partitions(json!([{"committed_offset": offset}]))
            .await?
            .at("partitions/0")
    }

    /// Commits an offset of partition 0.
    pub async fn commit(&self, offset: i64) -> Outcome {
        self.try_commit(offset).await?.succeeded()
    }

    /// One OffsetFetch request for some partitions, or for all. Returns the group's part.
    pub async fn fetch_offsets(
        &self,
        partitions: Option<&[i32]>,
        require_stable: bool,
    ) -> Outcome<Response> {
        let by_name =
            partitions.map(|it| json!({"name": self.topic.name, "partition_indexes": it}));
        let by_id = by_name
            .clone()
            .map(|it| [with(it, json!({"topic_id": self.topic.id}))]);
        let body = json!({
            "group_id": self.group, "topics": by_name.map(|it| [it]),
            "groups": [{"group_id": self.group, "topics": by_id}], "require_stable": require_stable,
        });
        let response = self.send(OffsetFetch, body).await?;
        if response.version < 8 {
            Ok(response)
        } else {
            response.at("groups/0")
        }
    }

    /// Fails if partition 0 still has this committed offset. What a broker reports in place of
    /// none is the subject of another case.
    pub(crate) async fn expect_forgotten(&self, offset: i64) -> Outcome {
        let response = self.fetch_offsets(Some(&[0]), false).await?;
        let Ok(partition) = response.at("topics/0/partitions/0") else {
            return Ok(());
        };
        let is_forgotten = partition.number("committed_offset") != offset;
        let what = format!("committed_offset is still {offset}");
        let checked = response.ensure(is_forgotten, what, -1);
        let kept = json!({"partitions": [{"committed_offset": offset}]});
        let pattern = json!({"topics": {"$not": [kept]}});
        checked.map_err(|problem| problem.unless_it_matches(pattern))
    }

    /// Fails unless this is the committed offset of partition 0. Returns that partition's part.
    pub(crate) async fn expect_committed(&self, offset: i64) -> Outcome<Response> {
        let response = self.fetch_offsets(Some(&[0]), false).await?;
        response.succeeded()?;
        let partition = response.at("topics/0/partitions/0")?;
        partition
            .expect(json!({"committed_offset": offset}))
            .map(|()| partition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_delay_that_is_long_or_may_not_be_read_explains_a_timeout() {
        let skips = |settings| skip_for_initial_delay(settings).is_some();
        let delay = |ms: i32| Settings::from([(INITIAL_DELAY.to_owned(), ms.to_string())]);
        assert!(skips(Ok(delay(SESSION_MS + 1))));
        assert!(!skips(Ok(delay(SESSION_MS))));
        assert!(!skips(Ok(Settings::new())));

        let mut problem = Problem::unsupported("no settings");
        assert!(!skips(Err(problem.clone())));
        problem.is_denial = true;
        assert!(skips(Err(problem)));
    }
}
