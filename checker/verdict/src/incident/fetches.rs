//! What the followers of an incident's partition said about their logs while the run went on. A
//! follower fetches from the end of its log, so a lower fetch offset shows a truncation.
//!
//! Only fetches that passed through a proxy between brokers are known. On a real cluster, those are
//! the connections that a fault has diverted. A broker sends no fetches while it leads.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use checker_base::text::moment;
use checker_history::observation::REPLICA_FETCHES;
use checker_history::{History, KeyId};

/// The most changes that are told of one follower.
const CHANGES_MAX: usize = 4;

#[derive(Clone, Copy)]
struct Fetch {
    time: i64,
    leader: i64,
    offset: i64,
    /// The leader epoch of the follower's last batch, or -1.
    epoch: i64,
}

/// For each follower, when its log began and ceased to reach beyond `offset`. Without an offset, it
/// tells how far each has come. There is nothing to tell if the harness saw no such request.
pub(super) fn tell(history: &History, key: KeyId, offset: Option<i64>) -> String {
    let sentence = |(follower, fetches): (i64, Vec<Fetch>)| {
        let changes = offset.map(|offset| changes(&fetches, offset));
        let clauses = match changes.filter(|changes| !changes.is_empty()) {
            Some(changes) => changes.join("; it "),
            None => {
                let last = format!("was last seen to move {}", describe(fetches.last()?));
                match offset {
                    Some(offset) => format!("was never seen to have offset {offset}; it {last}"),
                    None => last,
                }
            }
        };
        Some(format!("Broker {follower} {clauses}."))
    };
    let followers = by_follower(history, history.keys().name(key));
    let sentences = followers.into_iter().filter_map(sentence);
    Vec::from_iter(sentences).join(" ")
}

/// The first time within `times` at which a follower was seen to have truncated a partition.
pub(super) fn first_truncation(
    history: &History,
    key: &str,
    times: RangeInclusive<i64>,
) -> Option<String> {
    let of_follower = |(follower, fetches): (i64, Vec<Fetch>)| {
        let mut pairs = fetches.iter().zip(fetches.iter().skip(1));
        let (before, after) = pairs
            .find(|(before, after)| after.offset < before.offset && times.contains(&after.time))?;
        Some((*after, before.offset, follower))
    };
    let truncations = by_follower(history, key)
        .into_iter()
        .filter_map(of_follower);
    let (after, end, follower) = truncations.min_by_key(|(after, ..)| after.time)?;
    Some(format!(
        "Broker {follower} had truncated it from offset {end} {}.",
        describe(&after)
    ))
}

/// Each follower's fetches from all leaders, in the order of time.
fn by_follower(history: &History, key: &str) -> BTreeMap<i64, Vec<Fetch>> {
    let mut all: BTreeMap<i64, Vec<Fetch>> = BTreeMap::new();
    let values = history.observed(REPLICA_FETCHES).map(|seen| seen.value);
    for value in values.filter(|value| value["key"] == key) {
        let Some((follower, leader)) = value["follower"].as_i64().zip(value["leader"].as_i64())
        else {
            continue;
        };
        let positions = value["positions"].as_array().into_iter().flatten();
        let fetches = positions.filter_map(|position| {
            Some(Fetch {
                time: position[0].as_i64()?,
                leader,
                offset: position[1].as_i64()?,
                epoch: position[2].as_i64()?,
            })
        });
        all.entry(follower).or_default().extend(fetches);
    }
    for fetches in all.values_mut() {
        fetches.sort_by_key(|fetch| fetch.time);
    }
    all
}

fn changes(fetches: &[Fetch], offset: i64) -> Vec<String> {
    let mut was_beyond = false;
    let mut clauses = Vec::new();
    for fetch in fetches {
        let is_beyond = fetch.offset > offset;
        if is_beyond != was_beyond {
            let state = match is_beyond {
                true => "was seen to have a record at",
                false => "had truncated",
            };
            clauses.push(format!("{state} offset {offset} {}", describe(fetch)));
        }
        was_beyond = is_beyond;
    }
    clauses.truncate(CHANGES_MAX);
    clauses
}

/// `at 3.10 s (it asked broker 1 for offset 120, after leader epoch 3)`
fn describe(fetch: &Fetch) -> String {
    let epoch = match fetch.epoch {
        ..0 => String::new(),
        epoch => format!(", after leader epoch {epoch}"),
    };
    format!(
        "at {} (it asked broker {} for offset {}{epoch})",
        moment(fetch.time),
        fetch.leader,
        fetch.offset
    )
}

#[cfg(test)]
mod tests {
    use checker_base::Options;
    use checker_history::script::script;
    use serde_json::json;

    #[test]
    fn a_follower_that_had_the_lost_record_is_seen_to_truncate_it() {
        let mut history =
            "0 ok send t-0=1@0 t-0=2@1\n0 ok send t-0=3@2\n1 ok poll t-0:1@0,3@2\n".to_owned();
        let second = 1_000_000_000_i64;
        for (key, follower, leader, positions) in [
            ("t-0", 2, 3, json!([[3 * second, 1, 0]])),
            ("t-0", 2, 1, json!([[second, 1, 0], [2 * second, 2, 0]])),
            ("t-0", 3, 1, json!([[second, 1, -1]])),
            ("t-1", 1, 3, json!([[second, 9, 0]])),
        ] {
            let value = json!({"kind": "replica-fetches", "key": key, "follower": follower,
                "leader": leader, "positions": positions});
            let event =
                json!({"process": "sampler", "type": "ok", "f": "observation", "value": value});
            history += &format!("{event}\n");
        }
        let verdict = crate::check(&script(&history), &Options::default()).expect("a verdict");
        assert_eq!(
            verdict.incidents[0].fetches,
            "Broker 2 was seen to have a record at offset 1 at 2.00 s (it asked broker 1 for offset \
             2, after leader epoch 0); it had truncated offset 1 at 3.00 s (it asked broker 3 for \
             offset 1, after leader epoch 0). Broker 3 was never seen to have offset 1; it was \
             last seen to move at 1.00 s (it asked broker 1 for offset 1)."
        );
    }
}
