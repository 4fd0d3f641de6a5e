//! Background writes to a topic with short retention. All partitions of a broker share its WAL
//! files, so this makes every run roll them, delete them and copy the checked topic's records out
//! of them, during faults. These writes are not recorded, because they are meant to be deleted.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use harness_kafka::kafka::{self, Brokers, Conn, CreateTopic, batch_of, newest};

const TOPIC: &str = "churn";
const PARTITIONS: i32 = 2;
const SETTINGS: [(&str, &str); 2] = [("segment.bytes", "16384"), ("retention.bytes", "32768")];
const BATCH_BYTES: usize = 12 << 10;
/// These writes cost as much CPU time as the checked ones, so they are few.
const PAUSE: Duration = Duration::from_millis(600);
const WITHIN: Duration = Duration::from_secs(2);

/// Produces until it is stopped. After a failure it tries again with the next batch.
pub async fn run(brokers: &Brokers, addresses: &[(i32, String)], mut stop: watch::Receiver<bool>) {
    tokio::select! {
        biased;
        // An error means that the sender was dropped.
        _ = stop.wait_for(|stop| *stop) => {}
        () = churn(brokers, addresses) => {}
    }
}

async fn churn(brokers: &Brokers, addresses: &[(i32, String)]) {
    let topic = CreateTopic {
        name: TOPIC,
        partitions: PARTITIONS,
        replication_factor: i16::try_from(addresses.len()).unwrap_or(3).min(3),
        min_insync_replicas: Some(1),
        settings: &SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned())),
    };
    while brokers.create_topic(&topic, WITHIN).await.is_err() {
        sleep(PAUSE).await;
    }
    let records = batch_of(Some(vec![b'c'; BATCH_BYTES].into()));
    let mut lines: BTreeMap<i32, Conn> = BTreeMap::new();
    let mut leaders = BTreeMap::new();
    loop {
        if leaders.len() < PARTITIONS as usize {
            let views = brokers.views(Some(TOPIC), WITHIN).await;
            let known = newest(&views).into_iter();
            leaders = known
                .filter_map(|(partition, view)| Some((partition, view.leader?)))
                .collect();
        }
        for (partition, leader) in leaders.clone() {
            let address = addresses.iter().find(|(id, _)| *id == leader);
            let Some((_, address)) = address else {
                leaders.remove(&partition);
                continue;
            };
            let line = match lines.remove(&leader).filter(Conn::usable) {
                Some(line) => Ok(line),
                None => Conn::open(address, WITHIN).await,
            };
            let sent = match line {
                Ok(mut line) => {
                    let sent = kafka::produce(&mut line, TOPIC, partition, records.clone(), WITHIN);
                    let sent = sent.await.is_ok();
                    lines.insert(leader, line);
                    sent
                }
                Err(_) => false,
            };
            if !sent {
                leaders.remove(&partition);
            }
        }
        sleep(PAUSE).await;
    }
}
