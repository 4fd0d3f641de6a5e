//! Detects missing results. Each is reported as a run with an unknown verdict, so that a night in
//! which a machine vanished does not look successful.

use std::collections::{BTreeMap, BTreeSet};

use checker_base::text::{clip, count};
use checker_report::digest::Digest;
use serde_json::json;

use harness_base::invocation::called;
use harness_results::ci::Shard;
use harness_results::stored::Found;
use harness_results::stored::series::Progress;

/// The shards whose results a folder must contain.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Expected {
    /// The folder merges the results of all jobs.
    AllShards,
    /// The folder belongs to one job. The other jobs store their results elsewhere.
    ShardsThatBegan,
}

pub fn of(found: &Found, expected: Expected) -> Vec<Digest> {
    let mut series: BTreeMap<_, Vec<&Progress>> = BTreeMap::new();
    for one in &found.series {
        series
            .entry((by_name(&one.plan.flags), one.plan.seeds))
            .or_default()
            .push(one);
    }
    let again = format!("{} index", called());
    let unreadable = found.unreadable.iter().map(|why| gap(why, &again));
    let of_series = series.values().filter_map(|shards| seeds(shards, expected));
    let mut missing: Vec<Digest> = of_series.chain(unreadable).collect();
    if found.runs.is_empty() && missing.is_empty() && expected == Expected::AllShards {
        missing.push(gap("There is no run in this folder.", &again));
    }
    missing
}

/// Each flag with its value, sorted by name, because releases store them in different orders.
fn by_name(words: &[String]) -> Vec<&[String]> {
    let mut flags = Vec::from_iter(words.chunk_by(|_, next| !next.starts_with("--")));
    flags.sort_by_key(|flag| flag[0].split('=').next());
    flags
}

fn seeds(shards: &[&Progress], expected: Expected) -> Option<Digest> {
    let plan = &shards.last()?.plan;
    let done: BTreeSet<&u64> = shards.iter().flat_map(|one| &one.done).collect();
    let owes = |shard: &Shard| {
        let mut own = shards
            .iter()
            .filter(|one| one.plan.shard == *shard)
            .peekable();
        (own.peek().is_some() || expected == Expected::AllShards) && !own.any(|one| one.stopped)
    };
    if plan.seeds == 0 {
        let names = Vec::from_iter(plan.shard.all().filter(owes).map(|it| it.to_string()));
        let (who, command) = match names.first()? {
            _ if plan.shard == Shard::WHOLE => ("The hunt".to_owned(), plan.command.clone()),
            first => (
                format!("Shard {} of the hunt", clip(&names.join(", "), 200)),
                format!("{} --shard {first}", plan.command),
            ),
        };
        let sentence = format!(
            "{who} did not finish: it was cut short, is still running, or its results were not \
             copied here."
        );
        return Some(gap(&sentence, &command));
    }
    let lacking = plan.shard.all().filter(owes).map(|shard| {
        let seeds = shard.seeds(plan.first, plan.seeds);
        (
            shard,
            seeds.filter(|seed| !done.contains(seed)).count() as u64,
        )
    });
    let lacking: Vec<(Shard, u64)> = lacking.filter(|(_, seeds)| *seeds > 0).collect();
    let names: Vec<String> = lacking.iter().map(|(shard, _)| shard.to_string()).collect();
    let (who, command) = match lacking.first()?.0 {
        Shard::WHOLE => ("the series".to_owned(), plan.command.clone()),
        first => (
            format!("shard {}", clip(&names.join(", "), 200)),
            format!("{} --shard {first}", plan.command),
        ),
    };
    let sentence = format!(
        "No result for {} of {} seeds starting at {}. Cut short, still running or not copied here: \
         {who}.",
        count(lacking.iter().map(|(_, seeds)| seeds).sum()),
        count(plan.seeds),
        plan.first,
    );
    Some(gap(&sentence, &command))
}

fn gap(sentence: &str, command: &str) -> Digest {
    Digest {
        sentence: sentence.to_owned(),
        incidents: Vec::new(),
        ..Digest::of("", &json!({"command": command}), None, None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_order_of_flags_does_not_separate_shards_but_their_values_do() {
        let words = |line: &str| Vec::from_iter(line.split(' ').map(str::to_owned));
        let one = words("--batch 5 --time 20");
        assert_eq!(by_name(&one), by_name(&words("--time 20 --batch 5")));
        assert_ne!(by_name(&one), by_name(&words("--time 5 --batch 20")));
    }
}
