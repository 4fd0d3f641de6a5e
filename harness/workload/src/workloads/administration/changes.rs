//! The administrator's requests, in a drawn order and with drawn arguments.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use harness_base::note;
use harness_base::rng::Rng;
use harness_kafka::kafka::{self, Brokers, Conn, CreateTopic, Placement, RequestError};
use rand::seq::SliceRandom as _;
use rand_chacha::ChaCha8Rng;
use tokio::time::{Instant, sleep};

use super::ADMINISTER;
use crate::traffic::{Clients, committed, topics};
use crate::workloads::Context;
use crate::workloads::context::InterruptCheck;

/// The partitions of both topics at first. The later numbers differ, so that Metadata shows whether
/// a broker knows of the change.
pub const PARTITIONS: i32 = 2;
pub const PARTITIONS_MAX: i32 = 6;
/// Only a request with `validate_only` asks for so many.
const TRIAL_PARTITIONS: i32 = PARTITIONS_MAX + 1;
pub const WITHIN: Duration = Duration::from_secs(3);
/// The time for the changes that are left after the faults.
const FINISHED_WITHIN: Duration = Duration::from_secs(10);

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
    OffsetDelete,
    ElectLeaders,
}

pub struct Administrator {
    clients: Clients,
    brokers: Arc<Brokers>,
    created_with: (i16, Vec<(String, String)>),
    rng: Rng,
    is_interrupted: InterruptCheck,
    left: VecDeque<Change>,
    pub group: Option<Clients>,
    /// The numbers of partitions that the two topics are to get.
    pub grown_to: i32,
    pub recreated_with: i32,
    pub has_grown: bool,
    pub is_recreated: bool,
}

impl Administrator {
    pub fn new(context: &Context, rng: ChaCha8Rng) -> Self {
        let (mut rng, created_with) = (Rng(rng), context.created_with.clone());
        let mut left = vec![
            Change::CreatePartitions,
            Change::DeleteTopics,
            rng.pick(&[Change::DeleteGroups, Change::OffsetDelete]),
            Change::ElectLeaders,
        ];
        left.shuffle(&mut rng.0);
        Self {
            clients: context.producers.own(),
            brokers: context.brokers.clone(),
            created_with,
            grown_to: rng.pick(&[3, 4, PARTITIONS_MAX]),
            recreated_with: rng.pick(&[1, 3, 4]),
            rng,
            is_interrupted: context.interrupted.clone(),
            left: left.into(),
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
        let note = format!("{change:?} was not tested: {why}.");
        self.clients.note_left_out(&ADMINISTER, note);
    }

    /// The change was made, but a fault may have hidden its outcome.
    fn note_doubt(&self, change: Change, why: &str) {
        let note = format!("{change:?} was not tested: {why}.");
        self.clients.note(note::Kind::PartlyTested, note);
    }

    /// Leaves new partitions to the controller, or puts them on drawn brokers, running or not.
    fn placement(&mut self, partitions: i32) -> Placement {
        let mut brokers = self.brokers.ids();
        // With -1, the cluster has insisted on its own replication factor.
        let replicas = usize::try_from(self.created_with.0).unwrap_or(usize::MAX);
        let mut placement = Placement::default();
        if brokers.len() >= replicas && self.rng.percent(50) {
            let of_partition = |_| {
                brokers.shuffle(&mut self.rng.0);
                brokers[..replicas].to_vec()
            };
            placement.replicas = Some((0..partitions).map(of_partition).collect());
        }
        placement
    }

    /// Sometimes, a request that a broker must not act on.
    fn trial(&mut self) -> Option<Placement> {
        let placement = Placement {
            is_trial: true,
            ..Placement::default()
        };
        self.rng.percent(30).then_some(placement)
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
            (_, Err(error)) if topics::is_refusal(&error) => self.note(change, &error.to_string()),
            // It may still take effect at any time, even on a new topic of that name.
            (Change::DeleteTopics, Err(error)) if error.code() != "NOT_CONTROLLER" => {
                self.note_doubt(change, &error.to_string())
            }
            (Change::ElectLeaders, _) | (_, Err(_)) => self.left.push_back(change),
            (_, Ok(())) => {}
        }
    }

    async fn apply(&mut self, change: Change, conn: &mut Conn) -> Result<(), RequestError> {
        let ([grown, recreated], _) = names(&self.clients.topic);
        match change {
            Change::CreatePartitions => {
                let count = self.grown_to;
                if let Some(trial) = self.trial() {
                    // Only its effect would matter.
                    let _ = conn
                        .add_partitions(&grown, TRIAL_PARTITIONS, &trial, WITHIN)
                        .await;
                }
                let placement = self.placement(count - PARTITIONS);
                let result = conn.add_partitions(&grown, count, &placement, WITHIN).await;
                unless_done(result, conn, (&grown, count)).await?;
                self.has_grown = true;
            }
            Change::DeleteTopics => {
                match self.rng.percent(50) {
                    true => conn.delete_topic_by_id(&recreated, WITHIN).await?,
                    false => kafka::delete_topic(conn, &recreated, WITHIN).await?,
                }
                self.left.push_front(Change::CreateTopics);
            }
            Change::CreateTopics => {
                let count = self.recreated_with;
                if let Some(trial) = self.trial() {
                    let larger = self.topic(&recreated, TRIAL_PARTITIONS);
                    let _ = conn.create_placed_topic(&larger, &trial, WITHIN).await;
                }
                let placement = self.placement(count);
                let topic = self.topic(&recreated, count);
                let result = conn.create_placed_topic(&topic, &placement, WITHIN).await;
                unless_done(result, conn, (&recreated, count)).await?;
                self.is_recreated = true;
            }
            Change::DeleteGroups | Change::OffsetDelete => self.delete_offsets(change).await,
            Change::ElectLeaders => {
                let partitions = Vec::from_iter(0..self.clients.partitions);
                conn.elect_preferred(&self.clients.topic, &partitions, WITHIN)
                    .await?;
            }
        }
        Ok(())
    }

    /// The group may then get one offset, and must not regain one that was deleted.
    async fn delete_offsets(&mut self, change: Change) {
        let Some(group) = &self.group else {
            return self.note(change, "no offset could be committed");
        };
        let mut coordinator = committed::coordinator(group);
        if coordinator.connect().await.is_err() {
            return self.left.push_back(change);
        }
        let deleted = match change {
            Change::OffsetDelete => committed::delete_offset(group, &mut coordinator, 1).await,
            _ => committed::delete(group, &mut coordinator).await,
        };
        if let Err(error) = deleted {
            self.note_doubt(change, &error.to_string());
        } else if self.rng.percent(50) {
            // The history has the outcome.
            let _ = committed::reset(group, &mut coordinator, &[(0, 1)]).await;
        }
    }
}

/// An error does not count if an earlier attempt has given the topic its partitions. Nor does it if
/// a trial has, so that the wrong number is reported when the topic is used.
async fn unless_done(
    result: Result<(), RequestError>,
    conn: &mut Conn,
    (topic, partitions): (&str, i32),
) -> Result<(), RequestError> {
    let Err(error) = result else {
        return Ok(());
    };
    let view = kafka::describe_cluster(conn, Some(topic), WITHIN).await?;
    match [partitions, TRIAL_PARTITIONS].contains(&(view.partitions.len() as i32)) {
        true => Ok(()),
        false => Err(error),
    }
}
