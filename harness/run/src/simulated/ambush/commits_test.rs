//! Crashes brokers between the steps of a metadata commit: appended, synced, committed, applied.
//! Acknowledged changes must survive on every broker, even after all of them lose power.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use broker_runtime::sim::{Links, World};
use rand::Rng as _;
use tokio::time::{Instant, sleep};

use super::Ambusher;
use crate::config::Config;
use crate::simulated::{self, addresses, settings};
use harness_base::history;
use harness_base::seed::{self, Use};
use harness_cluster::runtime::sim::{Crash, SimCluster};
use harness_kafka::kafka::{Brokers, CreateTopic};

const BROKERS: u32 = 3;
const PARTITIONS: i32 = 2;
const ROUNDS: u32 = 6;
const WITHIN: Duration = Duration::from_secs(1);

/// The last leader epoch that any broker reported, by topic and partition.
type Epochs = BTreeMap<(String, i32), i32>;

fn ambusher(seed: u64, world: &World) -> Ambusher {
    let mut rng = seed::stream(seed, Use::World, 7);
    let cluster = SimCluster::new(
        world,
        rng.random(),
        &[1.0; BROKERS as usize],
        &settings::of_brokers(&Config::usual()).unwrap(),
    );
    let (recorder, _memory) = history::in_memory(None);
    Ambusher {
        brokers: Brokers::new(addresses(&cluster)),
        cluster,
        topic: Arc::from("none"),
        partitions: PARTITIONS,
        recorder,
        rng,
        until: Instant::now(),
    }
}

/// Creates a topic, retrying for up to a simulated minute.
async fn created(brokers: &Brokers, name: &str) {
    let topic = CreateTopic {
        name,
        partitions: PARTITIONS,
        replication_factor: 3,
        min_insync_replicas: None,
        settings: &[],
    };
    let began = Instant::now();
    while let Err(error) = brokers.create_topic(&topic, WITHIN).await {
        let waited = began.elapsed();
        assert!(waited.as_secs() < 60, "{name} is not created: {error:?}");
        sleep(Duration::from_millis(100)).await;
    }
}

/// Asserts that every broker knows all these topics, and that no leader epoch is lower than one
/// that any broker reported before.
async fn all_there(brokers: &Brokers, names: &[String], shared: &mut Epochs) {
    for name in names {
        let began = Instant::now();
        loop {
            let views = brokers.views(Some(name), WITHIN).await;
            let whole = |partitions: usize| partitions == PARTITIONS as usize;
            if views.len() == BROKERS as usize
                && views.values().all(|view| whole(view.partitions.len()))
            {
                for view in views.values() {
                    for (partition, seen) in &view.partitions {
                        let known = shared.entry((name.clone(), *partition)).or_insert(-1);
                        *known = (*known).max(seen.epoch);
                    }
                }
                break;
            }
            let waited = began.elapsed();
            assert!(
                waited.as_secs() < 30,
                "{name} is not known to everybody: {views:?}"
            );
            sleep(Duration::from_millis(200)).await;
        }
    }
}

/// Tries to crash one broker at each of `ROUNDS` commits. Returns the number of crashes.
fn play(seed: u64, moment: &'static str, how: Crash) -> u32 {
    let runtime = simulated::runtime(seed).expect("a runtime");
    let world = World::new(seed, Links::default());
    let _entered = world.enter();
    let mut deaths = 0;
    runtime.block_on(async {
        let mut ambusher = ambusher(seed, &world);
        ambusher.cluster.start_all();
        let mut names = vec!["first".to_owned()];
        created(&ambusher.brokers, &names[0]).await;
        let mut shared = Epochs::new();
        for round in 0..ROUNDS {
            let name = format!("t{round}");
            let skip = ambusher.rng.random_range(0..3);
            let seen = AtomicU32::new(0);
            let dies = ambusher.when(
                Duration::from_secs(5),
                move |_, reached| {
                    let meant = reached.of_commit() == Some(moment);
                    meant && seen.fetch_add(1, Ordering::Relaxed) >= skip
                },
                move |cluster, node| cluster.crash(node, how),
            );
            // Restart the crashed broker meanwhile: creating a topic needs three live brokers.
            let dies_and_returns = async {
                let died = dies.await;
                sleep(Duration::from_secs(2)).await;
                ambusher.cluster.start_all();
                died
            };
            let (died, ()) = tokio::join!(dies_and_returns, created(&ambusher.brokers, &name));
            deaths += u32::from(died);
            names.push(name);
            ambusher.cluster.start_all();
            all_there(&ambusher.brokers, &names, &mut shared).await;
        }
        let before = shared.clone();
        ambusher.cluster.end_all(Crash::PowerLoss);
        ambusher.cluster.start_all();
        all_there(&ambusher.brokers, &names, &mut shared).await;
        for (key, epoch) in before {
            assert!(
                shared[&key] >= epoch,
                "{key:?} went back to {}",
                shared[&key]
            );
        }
        let unasked: Vec<_> = ambusher.cluster.ended();
        assert_eq!(unasked, [], "seed {seed}, {moment}, {how:?}");
        ambusher.cluster.end_all(Crash::PowerLoss);
    });
    drop(runtime);
    deaths
}

#[test]
fn nothing_acknowledged_is_lost_when_a_broker_dies_between_the_steps_of_a_commit() {
    let moments = [
        "meta-appended",
        "meta-synced",
        "meta-committed",
        "meta-applied",
    ];
    let ways = [Crash::Kill, Crash::PowerLoss, Crash::TornWrites];
    // A power loss discards the most. The nightly job tries every kind of crash.
    let all = std::env::var("ALL_FAULTS").is_ok_and(|value| value == "1");
    for (seed, moment) in (100..).step_by(10).zip(moments) {
        let plays = (seed..)
            .zip(ways)
            .filter(|(_, how)| all || matches!(how, Crash::PowerLoss));
        let each: Vec<u32> = plays.map(|(seed, how)| play(seed, moment, how)).collect();
        let (deaths, plays) = (each.iter().sum::<u32>(), each.len() as u32);
        println!("{moment}: {deaths} brokers died");
        assert!(
            deaths >= plays * (ROUNDS - 1),
            "{moment}: only {deaths} died"
        );
    }
}
