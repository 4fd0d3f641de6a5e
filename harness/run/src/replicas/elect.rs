//! Moves leadership without a restart: AlterPartitionReassignments puts a replica first, and
//! ElectLeaders elects it. The set of replicas stays the same, so no data moves.

use std::collections::BTreeMap;

use harness_kafka::kafka::RequestError;
use tokio::time::{Instant, sleep};

use super::{AGAIN, Comparison, MOVED_WITHIN, Partitions, WITHIN};

/// Errors that a retry would get again.
const PERMANENT: [&str; 6] = [
    "UNSUPPORTED_VERSION",
    "CLUSTER_AUTHORIZATION_FAILED",
    "TOPIC_AUTHORIZATION_FAILED",
    "POLICY_VIOLATION",
    "INVALID_REQUEST",
    "INVALID_REPLICA_ASSIGNMENT",
];

/// By partition, the broker that is to lead it.
type Targets = BTreeMap<i32, i32>;

impl Comparison<'_> {
    pub(super) async fn by_elections(&mut self, mut partitions: Partitions) -> Result<(), String> {
        if self.unread.is_empty() {
            return Ok(());
        }
        // Requests that change nothing show whether elections are possible, before a read is spent.
        let current = partitions
            .iter()
            .map(|(p, view)| (*p, view.replicas.clone()));
        if let Err(error) = self.request(&current.collect(), &[]).await
            && PERMANENT.contains(&error.code())
        {
            return Err(explain(&error));
        }
        let rounds = partitions.values().map(|view| view.replicas.len()).max();
        self.read_leaders(&partitions).await;
        for _ in 1..rounds.unwrap_or(0) {
            let next = |(p, view): (&i32, _)| Some((*p, *self.candidates(*p, view).first()?));
            let targets: Targets = partitions.iter().filter_map(next).collect();
            partitions = self.elect(&targets).await?;
            self.read_leaders(&partitions).await;
        }
        Ok(())
    }

    /// Repeats both requests until all brokers name the targets as leaders.
    async fn elect(&self, targets: &Targets) -> Result<Partitions, String> {
        let (began, mut last_error) = (Instant::now(), None);
        while began.elapsed() < MOVED_WITHIN && !self.is_over() {
            if let Some(partitions) = self.leaders().await {
                let (mut reordered, mut preferred) = (BTreeMap::new(), Vec::new());
                for (partition, view) in &partitions {
                    match targets
                        .get(partition)
                        .filter(|it| view.leader != Some(**it))
                    {
                        None => {}
                        first if first == view.replicas.first() => preferred.push(*partition),
                        Some(target) => {
                            let mut replicas = view.replicas.clone();
                            replicas.sort_by_key(|broker| broker != target);
                            reordered.insert(*partition, replicas);
                        }
                    }
                }
                if reordered.is_empty() && preferred.is_empty() {
                    return Ok(partitions);
                }
                match self.request(&reordered, &preferred).await {
                    Err(error) if PERMANENT.contains(&error.code()) => return Err(explain(&error)),
                    result => last_error = result.err().or(last_error),
                }
            }
            sleep(AGAIN).await;
        }
        let error = last_error.map_or(String::new(), |error| format!(" ({error})"));
        Err(format!(
            "leadership did not move within {MOVED_WITHIN:?}{error}"
        ))
    }

    /// Tries each broker, because with ZooKeeper only the controller accepts these requests.
    async fn request(
        &self,
        reordered: &BTreeMap<i32, Vec<i32>>,
        preferred: &[i32],
    ) -> Result<(), RequestError> {
        let (brokers, topic) = (&self.sampler.brokers, &self.clients.topic);
        let ids = |nodes: &[i32]| nodes.iter().map(|it| brokers.kafka_id(*it)).collect();
        let reordered = &BTreeMap::from_iter(
            reordered
                .iter()
                .map(|(partition, it)| (*partition, ids(it))),
        );
        let mut result = Ok(());
        for (_, address) in brokers.addresses() {
            let attempt = async {
                let mut conn = brokers.open(address, WITHIN).await?;
                if !reordered.is_empty() {
                    conn.reassign(topic, reordered, WITHIN).await?;
                }
                if !preferred.is_empty() {
                    conn.elect_preferred(topic, preferred, WITHIN).await?;
                }
                Ok(())
            };
            result = attempt.await;
            let code = result.as_ref().err().map(RequestError::code);
            if code.is_none_or(|code| PERMANENT.contains(&code)) || self.is_over() {
                break;
            }
        }
        result
    }
}

fn explain(error: &RequestError) -> String {
    match error {
        RequestError::Unsupported { .. } => "the brokers lack AlterPartitionReassignments or \
            ElectLeaders; `--compare-replicas restart` moves leadership by stopping brokers"
            .to_owned(),
        _ if error.code().ends_with("AUTHORIZATION_FAILED") => {
            format!("moving leadership needs the Alter right on the cluster ({error})")
        }
        _ => error.to_string(),
    }
}
