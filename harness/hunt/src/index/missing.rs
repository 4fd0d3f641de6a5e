//! Detects missing results. Each is reported as a run with an unknown verdict, so that a night in
//! which a machine vanished does not look successful.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use checker_base::text::{clip, count};
use checker_report::digest::Digest;
use checker_verdict::Conclusion;

use harness_run::results::ci::Shard;
use harness_run::results::stored::Found;
use harness_run::results::stored::series::{Ending, Plan, Progress};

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
    let mut newest_first = Vec::from_iter(&found.series);
    newest_first.sort_by_key(|one| Reverse(&one.name));
    for one in newest_first {
        let key = (by_name(&one.plan.flags), one.plan.seeds);
        let shards = series.entry(key).or_default();
        // A shard's newest attempt counts: an earlier night with its seeds must not stand in.
        if shards
            .iter()
            .all(|newer| newer.plan.shard != one.plan.shard)
        {
            shards.push(one);
        }
    }
    let unfinished = series.values().filter_map(|shards| seeds(shards, expected));
    let endings = series.values().flatten().filter_map(|one| {
        let ending = one.ending.as_ref()?;
        ending.gap(Some(&command_of(&one.plan, one.plan.shard)))
    });
    let unreadable = found.unreadable.iter().filter_map(|why| gap(why, None));
    let mut missing: Vec<Digest> = unfinished.chain(endings).chain(unreadable).collect();
    if found.runs.is_empty() && missing.is_empty() && expected == Expected::AllShards {
        missing.extend(gap("There is no run in this folder.", None));
    }
    missing
}

fn command_of(plan: &Plan, shard: Shard) -> String {
    match shard {
        Shard::WHOLE => plan.command.clone(),
        _ => format!("{} --shard {shard}", plan.command),
    }
}

/// Each flag with its value, sorted by name, because releases store them in different orders.
fn by_name(words: &[String]) -> Vec<&[String]> {
    let mut flags = Vec::from_iter(words.chunk_by(|_, next| !next.starts_with("--")));
    flags.sort_by_key(|flag| flag[0].split('=').next());
    flags
}

fn seeds(shards: &[&Progress], expected: Expected) -> Option<Digest> {
    let plan = &shards.first()?.plan;
    let done: BTreeSet<&u64> = shards.iter().flat_map(|one| &one.done).collect();
    let lacking = |shard: Shard| {
        let seeds = shard.seeds(plan.first, plan.seeds);
        seeds.filter(|seed| !done.contains(seed)).count() as u64
    };
    let owes = |shard: &Shard| match shards.iter().find(|one| one.plan.shard == *shard) {
        Some(own) => own.ending.is_none(),
        None => expected == Expected::AllShards,
    };
    let is_hunt = plan.seeds == 0;
    let owing = plan.shard.all().filter(owes);
    let owing = Vec::from_iter(owing.filter(|shard| is_hunt || lacking(*shard) > 0));
    let first = *owing.first()?;
    let names = Vec::from_iter(owing.iter().map(Shard::to_string)).join(", ");
    let names = clip(&names, 200);
    let sentence = if is_hunt {
        let who = match first {
            Shard::WHOLE => "The hunt".to_owned(),
            _ => format!("Shard {names} of the hunt"),
        };
        format!(
            "{who} did not finish: it was cut short, is still running, or its results were not \
             copied here."
        )
    } else {
        let who = match first {
            Shard::WHOLE => "the series".to_owned(),
            _ => format!("shard {names}"),
        };
        format!(
            "No result for {} of {} seeds starting at {}. Cut short, still running or not copied \
             here: {who}.",
            count(owing.iter().map(|shard| lacking(*shard)).sum()),
            count(plan.seeds),
            plan.first,
        )
    };
    gap(&sentence, Some(&command_of(plan, first)))
}

fn gap(sentence: &str, command: Option<&str>) -> Option<Digest> {
    Ending::cut_short(Conclusion::Unknown, sentence).gap(command)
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
