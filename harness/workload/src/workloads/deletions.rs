//! `--delete-records`: one more client sends DeleteRecords requests during the main phase.
//!
//! Only partitions with even numbers lose records, so that the final reads still cover the whole
//! run in the others. Every request names its offset, which is all that the checker excuses.

use std::time::Duration;

use anyhow::bail;
use async_trait::async_trait;
use checker_history::deletion::DELETE_RECORDS as OPERATION;
use harness_base::flag::{Flag, Need};
use harness_base::history::{Event, Kind, Proof, Value};
use harness_base::seed::{self, Use};
use harness_kafka::kafka::{Brokers, Conn, RequestError, list_offsets};
use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use serde_json::json;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::context::InterruptCheck;
use super::transactional::PROCESSORS;
use super::{Activity, Context, Stage};
use crate::traffic::Clients;

harness_base::flags! {
    Workload;

    /// Send DeleteRecords for every second partition during the faults, sometimes up to the high
    /// watermark. No other record may disappear.
    DELETE_RECORDS: Flag<bool> = Flag::switch("delete-records")
        .needs(&[
            Need::DeleteRecords, Need::OwnTopic,
            Need::Without("lagging-ends"), Need::Without("moving-start"),
        ])
        .drawn("on or off", |draw, rng| {
            let share = draw.share_of_disk_work(8);
            draw.switch(&DELETE_RECORDS, rng.percent(share) && !draw.plan.is_given(&PROCESSORS));
        });
}

const PAUSE: Duration = Duration::from_millis(300);
const WITHIN: Duration = Duration::from_secs(2);
/// One request in this many deletes every committed record, and so each producer's last batch.
const EVERYTHING: u32 = 3;
/// Errors that every request of the run would get.
const FORBIDDEN: [&str; 3] = [
    "UNSUPPORTED_VERSION",
    "TOPIC_AUTHORIZATION_FAILED",
    "POLICY_VIOLATION",
];

#[derive(Default)]
pub(super) struct Deletions {
    /// Returns whether any deletion was acknowledged.
    task: Option<JoinHandle<bool>>,
}

#[async_trait]
impl Activity for Deletions {
    async fn at(&mut self, stage: Stage, context: &Context) -> anyhow::Result<Option<Proof>> {
        let (clients, brokers) = (context.producers.clone(), context.brokers.clone());
        if stage == Stage::Setup {
            clients.require_own_topic(DELETE_RECORDS.name)?;
            check_support(&clients, &brokers).await?;
        } else if stage == Stage::Start {
            // No producer has this number.
            let rng = seed::stream(context.seed, Use::Batches, u32::MAX);
            let is_interrupted = context.interrupted.clone();
            let work =
                async move { delete_until_stopped(&clients, &brokers, rng, is_interrupted).await };
            self.task = Some(tokio::spawn(work));
        } else if let Some(task) = self.task.take_if(|_| stage == Stage::Stop)
            && !task.await?
        {
            let note = "No DeleteRecords request was acknowledged, so deletion was not tested.";
            clients.note_left_out(&DELETE_RECORDS, note);
        }
        Ok(None)
    }
}

/// Sends each broker a request that deletes nothing.
async fn check_support(clients: &Clients, brokers: &Brokers) -> anyhow::Result<()> {
    for (id, address) in brokers.addresses() {
        let Ok(mut conn) = brokers.open(address, WITHIN).await else {
            continue;
        };
        match conn.delete_records((&clients.topic, 0), 0, WITHIN).await {
            Err(RequestError::Unsupported { .. }) => {
                bail!("--delete-records needs the DeleteRecords API, which broker {id} lacks")
            }
            Err(error) if FORBIDDEN.contains(&error.code()) => bail!(
                "--delete-records cannot be applied: {error}; it needs the Delete right on the \
                 topic, and cleanup.policy=delete"
            ),
            _ => {}
        }
    }
    Ok(())
}

/// Goes to each broker in turn, for a partition that it believes it leads: it may be deposed.
async fn delete_until_stopped(
    clients: &Clients,
    brokers: &Brokers,
    mut rng: ChaCha8Rng,
    is_interrupted: InterruptCheck,
) -> bool {
    let mut acknowledged = false;
    for (_, address) in brokers.addresses().collect::<Vec<_>>().into_iter().cycle() {
        sleep(PAUSE).await;
        if clients.stopping() {
            break;
        }
        if let Ok(conn) = brokers.open(address, WITHIN).await
            && let Ok(mut conn) = conn
                .with_versions(clients.settings.versions().as_ref(), WITHIN)
                .await
            && let Some((partition, before)) = choose(clients, &mut conn, &mut rng).await
            && !is_interrupted()
        {
            acknowledged |= delete(clients, &mut conn, partition, before).await;
        }
    }
    acknowledged
}

/// Draws a partition that has records, and the offset below which to delete them.
async fn choose(clients: &Clients, conn: &mut Conn, rng: &mut ChaCha8Rng) -> Option<(i32, i64)> {
    let offsets = list_offsets(conn, &clients.topic, clients.partitions, WITHIN).await;
    let candidates = offsets.ok()?.into_iter().filter_map(|(partition, it)| {
        let (start, end) = (it.log_start?, it.lso.or(it.high_watermark)?);
        (partition % 2 == 0 && (0..end).contains(&start)).then_some((partition, start, end))
    });
    let &(partition, start, end) = candidates.collect::<Vec<_>>().choose(rng)?;
    match rng.random_ratio(1, EVERYTHING) {
        true => Some((partition, end)),
        false => Some((partition, rng.random_range(start + 1..=end))),
    }
}

/// Deletes as one recorded operation, and returns whether that was acknowledged.
async fn delete(clients: &Clients, conn: &mut Conn, partition: i32, before: i64) -> bool {
    let process = clients.new_process();
    let value = json!({"key": clients.key(partition), "before": before});
    let event = |kind| Event::new(process, kind, OPERATION, Value::Json(value.clone()));
    clients.recorder.record(event(Kind::Invoke));
    let deleted = conn.delete_records((&clients.topic, partition), before, WITHIN);
    let error = deleted.await.err();
    let kind = match error.as_ref().map(RequestError::code) {
        None => Kind::Ok,
        Some(code) if code == "OFFSET_OUT_OF_RANGE" || FORBIDDEN.contains(&code) => Kind::Fail,
        // Even NOT_LEADER_OR_FOLLOWER may follow the leader's own deletion.
        Some(_) => Kind::Info,
    };
    let error = error.map(|it| json!({"code": it.code(), "message": it.to_string()}));
    clients.recorder.record(event(kind).with_error(error));
    if kind != Kind::Fail {
        clients.note_deleted(partition, before);
    }
    kind == Kind::Ok
}
