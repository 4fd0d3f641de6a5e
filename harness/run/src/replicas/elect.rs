//! Moves leadership without a restart: AlterPartitionReassignments puts a replica first, and
//! ElectLeaders elects it. The set of replicas stays the same, so no data moves.

use std::collections::BTreeMap;

use harness_kafka::kafka::{RequestError, is_permanent};
use tokio::time::{Instant, sleep};

use super::{AGAIN, Comparison, MOVED_WITHIN, Partitions, WITHIN};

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
            && is_permanent(&error)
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
            if let Some(partitions) = self.leaders().await
                && !self.shutdown.is_requested()
            {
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
                    Err(error) if is_permanent(&error) => return Err(explain(&error)),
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

    async fn request(
        &self,
        reordered: &BTreeMap<i32, Vec<i32>>,
        preferred: &[i32],
    ) -> Result<(), RequestError> {
        let (brokers, topic) = (&self.sampler.brokers, &self.clients.topic);
        if !reordered.is_empty() {
            let replicas = reordered.iter().map(|(it, to)| (*it, Some(to.clone())));
            let replicas = BTreeMap::from_iter(replicas);
            brokers.reassign(topic, &replicas, WITHIN).await?;
        }
        if !preferred.is_empty() && !self.shutdown.is_requested() {
            brokers.elect_preferred(topic, preferred, WITHIN).await?;
        }
        Ok(())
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
