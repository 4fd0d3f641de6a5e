//! An excuse vanishes when its reason is moved to another broker, partition or time.

use std::collections::BTreeSet;

use checker_analysis::excuses::Excuse;
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use serde_json::{Value as Json, json};

use super::{SECOND, Sample, excuses, generated, handwritten, rng};

/// Changes a history, and returns false if that change does not apply to it.
type Move = fn(&mut Sample, &mut ChaCha8Rng) -> bool;

/// The ways out of each excuse. A new excuse fails the test until it has some.
fn moves(excuse: &str) -> &'static [Move] {
    match excuse {
        "retention-by-age" => &[sent_too_recently],
        "retention-by-size" => &[followed_by_too_little],
        "retention-by-a-wrong-clock" => &[faults_earlier, faults_later, faults_on_another_broker],
        "delete-records" => &[deletions_later, deletions_of_another_partition],
        "compaction" => &[other_record_keys],
        "tombstone-expiry" => &[tombstones_too_young],
        "rebalance" => &[consumers_assigned],
        "late-offset-commit" => &[commits_answered],
        "deposed-leader"
        | "last-stable-offset-at-log-start"
        | "log-start-of-a-new-leader"
        | "unreplicated"
        | "unclean-election" => &[elections_of_another_partition],
        "forgotten-producer" => &[
            elections_of_another_partition,
            deletions_of_another_partition,
        ],
        "metadata-replay" | "unsynced" | "log-start-lost-in-a-crash" => {
            &[faults_earlier, faults_later, faults_on_another_broker]
        }
        "only-copy" | "timeout-by-a-wrong-clock" => &[faults_earlier, faults_later],
        "move-of-the-only-replica" => &[faults_earlier, faults_later, moves_of_another_partition],
        "late-abort" | "late-commit" => &[requests_of_another_producer],
        "fencing" => &[timeout_far_away],
        "epoch-bump" => &[epochs_kept],
        "acks-0" | "read-uncommitted" | "not-idempotent" => &[safe_settings],
        "offset-expiry"
        | "transactional-id-expiry"
        | "producer-expiry"
        | "expired-producer"
        | "timestamp-limit" => &[default_broker_settings],
        "injected-error" | "unseen-fencing" | "delayed-request" | "failover" | "wrong-clock" => {
            &[faults_earlier, faults_later]
        }
        "broken-disk" => &[faults_later],
        "ended-by-a-late-request" => &[requests_of_another_producer],
        "removed-records" => &[deletions_later, deletions_of_another_partition],
        "unopened-transaction" => &[transaction_version_2],
        "changed-topic" => &[changes_of_another_topic],
        "own-abort"
        | "later-epoch"
        | "rival-instance"
        | "record-without-a-key"
        | "never-accepted"
        | "newer-request" => &[code_that_needs_more],
        _ => &[],
    }
}

fn gap(rng: &mut ChaCha8Rng) -> i64 {
    rng.random_range(60 * SECOND..3_600 * SECOND)
}

fn set_for_topic(sample: &mut Sample, name: &str, value: i64) -> bool {
    let topic = sample.config().and_then(|it| it.get_mut("topic-config"));
    topic.map(|topic| topic[name] = value.into()).is_some()
}

fn sent_too_recently(sample: &mut Sample, rng: &mut ChaCha8Rng) -> bool {
    let times = Vec::from_iter(sample.times().filter_map(|it| it.as_i64()));
    let span_ms = times
        .last()
        .zip(times.first())
        .map_or(0, |(last, first)| last - first)
        / 1_000_000;
    sample.take(|it| it["f"] == "change-topic");
    // A minute allows for clock skew.
    set_for_topic(
        sample,
        "retention.ms",
        span_ms + rng.random_range(61_000..1_000_000),
    )
}

fn followed_by_too_little(sample: &mut Sample, rng: &mut ChaCha8Rng) -> bool {
    set_for_topic(
        sample,
        "retention.bytes",
        rng.random_range(1 << 32..1 << 50),
    )
}

fn tombstones_too_young(sample: &mut Sample, rng: &mut ChaCha8Rng) -> bool {
    faults_earlier(sample, rng);
    set_for_topic(
        sample,
        "delete.retention.ms",
        rng.random_range(1 << 32..1 << 40),
    )
}

/// The faults of the nemesis. The planned restart stays, so a history that has one is left alone.
fn take_faults(sample: &mut Sample) -> Option<Vec<Json>> {
    let restarts = sample.events.iter().any(|it| it["value"] == "restart");
    let faults = sample.take(|it| it["process"] == "nemesis");
    (!faults.is_empty() && !restarts).then_some(faults)
}

fn faults_earlier(sample: &mut Sample, rng: &mut ChaCha8Rng) -> bool {
    let is_healed = sample
        .faults()
        .last()
        .is_some_and(|it| it["value"]["step"] == "verified");
    let faults = take_faults(sample).filter(|_| is_healed);
    faults
        .map(|faults| sample.prepend(faults, gap(rng)))
        .is_some()
}

fn faults_later(sample: &mut Sample, rng: &mut ChaCha8Rng) -> bool {
    take_faults(sample)
        .map(|faults| sample.append(faults, gap(rng)))
        .is_some()
}

/// Brokers whose terms were not sampled may be any, so the history must show every epoch.
fn faults_on_another_broker(sample: &mut Sample, rng: &mut ChaCha8Rng) -> bool {
    // Without leaders, any broker may have had a message.
    if sample
        .config()
        .is_some_and(|config| config["leaderless"] == true)
    {
        return false;
    }
    let epochs = BTreeSet::from_iter(responses(sample).filter_map(|it| it["epoch"].as_i64()));
    let has_one_replica = sample
        .config()
        .is_some_and(|it| it["replication-factor"] == 1);
    let is_complete = has_one_replica || epochs.iter().copied().eq(0..epochs.len() as i64);
    let broker = rng.random_range(10..100);
    let restarts = sample.events.iter().any(|it| it["value"] == "restart");
    let faults = sample
        .faults()
        .map(|it| it["value"]["targets"] = json!([broker]));
    faults.count() > 0 && is_complete && !restarts
}

fn moves_of_another_partition(sample: &mut Sample, _: &mut ChaCha8Rng) -> bool {
    let moves = sample
        .faults()
        .filter_map(|it| it["value"].get_mut("partition"));
    moves
        .map(|partition| *partition = "elsewhere".into())
        .count()
        > 0
}

fn is_deletion(event: &Json) -> bool {
    event["f"] == "delete-records" && event["value"]["before"].is_i64()
}

fn deletions_later(sample: &mut Sample, rng: &mut ChaCha8Rng) -> bool {
    let deletions = sample.take(is_deletion);
    let has_any = !deletions.is_empty();
    sample.append(deletions, gap(rng));
    has_any
}

fn deletions_of_another_partition(sample: &mut Sample, _: &mut ChaCha8Rng) -> bool {
    let deletions = sample.events.iter_mut().filter(|it| is_deletion(it));
    let has_any = deletions
        .map(|it| it["value"]["key"] = "elsewhere".into())
        .count()
        > 0;
    // The log start offset of this partition then stays where it is.
    if has_any {
        responses(sample).for_each(|it| it["log-start"] = 0.into());
    }
    has_any
}

fn other_record_keys(sample: &mut Sample, _: &mut ChaCha8Rng) -> bool {
    let keyed = sample
        .events
        .iter_mut()
        .filter_map(|it| it.get_mut("record-keys")?.as_object_mut());
    let lists = keyed
        .flat_map(|it| it.values_mut())
        .filter_map(Json::as_array_mut);
    lists
        .flatten()
        .map(|pair| pair[1] = pair[0].clone())
        .count()
        > 0
}

fn consumers_assigned(sample: &mut Sample, _: &mut ChaCha8Rng) -> bool {
    let subscriptions = sample.events.iter_mut().filter(|it| it["f"] == "subscribe");
    let has_any = subscriptions.map(|it| it["f"] = "assign".into()).count() > 0;
    if let Some(config) = sample.config() {
        (config["sub-via"], config["members"]) = ("assign".into(), 0.into());
    }
    has_any
}

fn commits_answered(sample: &mut Sample, _: &mut ChaCha8Rng) -> bool {
    sample.take(|it| it["process"] == "nemesis");
    let commits = sample
        .events
        .iter_mut()
        .filter(|it| it["f"] == "commit-offsets");
    for commit in commits.filter(|it| it["type"] != "invoke") {
        commit["unanswered"] = json!([]);
        if commit["type"] == "info" {
            commit["type"] = "ok".into();
        }
    }
    !sample.events.iter().any(|it| it["f"] == "txn")
}

/// What the ListOffsets responses say of each partition.
fn responses(sample: &mut Sample) -> impl Iterator<Item = &mut Json> {
    let events = sample
        .events
        .iter_mut()
        .filter(|it| it["f"] == "list-offsets");
    let values = events.filter_map(|it| it.get_mut("value")?.as_object_mut());
    values.flat_map(|it| it.values_mut())
}

/// Another partition gets the elections, and this one keeps its first leader.
fn elections_of_another_partition(sample: &mut Sample, _: &mut ChaCha8Rng) -> bool {
    let is_cut_off = sample
        .config()
        .is_some_and(|it| it["passes"].as_u64() > Some(0));
    let events = sample
        .events
        .iter_mut()
        .filter(|it| it["f"] == "list-offsets");
    let mut has_any = false;
    for by_key in events.filter_map(|it| it.get_mut("value")?.as_object_mut()) {
        let Some(elected) = by_key.values().next().cloned() else {
            continue;
        };
        for response in by_key.values_mut() {
            (response["epoch"], response["leader"], response["asked"]) =
                (0.into(), 1.into(), 1.into());
        }
        let elsewhere =
            json!({"epoch": elected["epoch"], "leader": elected["leader"], "high-watermark": 0});
        by_key.insert("elsewhere".to_owned(), elsewhere);
        has_any = true;
    }
    has_any && !is_cut_off
}

fn requests_of_another_producer(sample: &mut Sample, rng: &mut ChaCha8Rng) -> bool {
    let mut epoch = rng.random_range(0..100);
    for event in sample.events.iter_mut().filter(|it| it["f"] == "txn") {
        event["producer"] = json!([7, epoch]);
        epoch += i64::from(event["type"] != "invoke");
    }
    true
}

fn timeout_far_away(sample: &mut Sample, rng: &mut ChaCha8Rng) -> bool {
    let transactions = sample.events.iter().filter(|it| it["f"] == "txn");
    let producers = BTreeSet::from_iter(transactions.map(|it| it["process"].to_string()));
    let timeout = rng.random_range(3_600_000..36_000_000);
    let is_set = sample
        .config()
        .map(|it| it["transaction-timeout-ms"] = timeout.into());
    is_set.is_some() && producers.len() == 1
}

fn epochs_kept(sample: &mut Sample, _: &mut ChaCha8Rng) -> bool {
    let bumps = sample
        .events
        .iter_mut()
        .filter_map(|it| it.get_mut("epoch-bumped"));
    bumps.map(|it| *it = false.into()).count() > 0
}

fn default_broker_settings(sample: &mut Sample, _: &mut ChaCha8Rng) -> bool {
    let config = sample.config().and_then(Json::as_object_mut);
    config.is_some_and(|config| config.remove("broker-config").is_some())
}

fn transaction_version_2(sample: &mut Sample, _: &mut ChaCha8Rng) -> bool {
    let config = sample.config();
    config
        .map(|it| it["transaction-version"] = 2.into())
        .is_some()
}

fn changes_of_another_topic(sample: &mut Sample, _: &mut ChaCha8Rng) -> bool {
    let changes = sample
        .events
        .iter_mut()
        .filter(|it| it["f"] == "change-topic");
    changes
        .map(|it| it["value"]["topic"] = "elsewhere".into())
        .count()
        > 0
}

/// A cause justifies only the codes that it can lead to.
fn code_that_needs_more(sample: &mut Sample, _: &mut ChaCha8Rng) -> bool {
    for event in &mut sample.events {
        for place in ["/error/code", "/error/cause/code", "/value/code"] {
            let code = event.pointer_mut(place).filter(|code| **code != "_ABORTED");
            code.into_iter()
                .for_each(|code| *code = "UNKNOWN_SERVER_ERROR".into());
        }
        let error = event.get_mut("error").and_then(Json::as_object_mut);
        error.and_then(|error| error.remove("messages"));
    }
    true
}

fn safe_settings(sample: &mut Sample, _: &mut ChaCha8Rng) -> bool {
    let Some(config) = sample.config() else {
        return false;
    };
    (config["acks"], config["idempotence"]) = ("all".into(), true.into());
    (config["isolation"], config["profile"]) = ("read_committed".into(), "safe".into());
    true
}

#[test]
fn an_excuse_vanishes_when_its_reason_is_moved() {
    let (mut tried, mut survivors) = (BTreeSet::new(), Vec::new());
    for (sample, seed) in handwritten().into_iter().chain(generated()).zip(0..) {
        for excuse in excuses(&sample.check()) {
            for (number, change) in moves(&excuse).iter().enumerate() {
                let mut moved = sample.clone();
                if !change(&mut moved, &mut rng(seed)) {
                    continue;
                }
                tried.insert((excuse.clone(), number));
                let verdict = moved.check();
                if excuses(&verdict).contains(&excuse) {
                    survivors.push(format!("{excuse}, move {number}, {}", sample.name));
                }
            }
        }
    }
    assert!(survivors.is_empty(), "{}", survivors.join("\n"));
    for name in Excuse::ALL.iter().map(|it| it.definition().name) {
        assert!(!moves(name).is_empty(), "{name} has no way out");
        for number in 0..moves(name).len() {
            let was_tried = tried.contains(&(name.to_owned(), number));
            assert!(was_tried, "move {number} of {name} applies to no history");
        }
    }
}
