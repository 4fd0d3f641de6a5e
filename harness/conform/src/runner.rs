//! Runs the cases: first those that show which APIs and versions work, and then the others, with
//! the newest versions that do.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use async_trait::async_trait;
use checker_history::conformance::{CaseResult, Status};
use futures_util::{StreamExt as _, stream};
use kafka_protocol::messages::ApiKey;

use crate::cases::{self, Case};
use crate::client::{Client, Cluster, Problem, Suite, definition};

/// If one of these fails in every version, its API is of no use. Each needs only those before it.
const BASIC: [&str; 8] = [
    "metadata/brokers",
    "topics/create",
    "metadata/partitions",
    "produce/acknowledges",
    "fetch/returns-records",
    "groups/find-coordinator",
    "idempotence/producer-id",
    "groups/join",
];
/// Most of the time goes into waiting for rebalances and long polls.
const CONCURRENT: usize = 16;
const CASE_WITHIN: Duration = Duration::from_secs(60);
/// A broker may advertise thousands of versions that do not exist.
const UNKNOWN_VERSIONS_LISTED: i16 = 2;

const DOWN: &str = "the broker no longer responds";

/// What the suite needs of the run that it is part of.
#[async_trait(?Send)]
pub trait Listener {
    fn record(&mut self, result: CaseResult);

    /// Starts the brokers again that have exited. Returns whether there were any.
    async fn restart_exited(&mut self) -> bool;

    /// From then on no case begins. Those that have begun still leave their groups.
    fn is_interrupted(&self) -> bool {
        false
    }
}

/// A case, and the version of its API if it has one.
type Instance = (&'static Case, Option<i16>);

/// Runs the cases that match any of the patterns. Fails only if no broker can be connected to.
pub async fn run(
    cluster: Cluster,
    patterns: &[&str],
    listener: &mut dyn Listener,
) -> anyhow::Result<()> {
    let suite = Suite::connect(cluster).await?;
    let is_selected = |(case, version): &Instance| {
        patterns
            .iter()
            .any(|it| cases::matches(it, &case.name_in(*version)))
    };
    let stage = |(case, _): &Instance| {
        BASIC
            .iter()
            .position(|it| *it == case.name())
            .unwrap_or(BASIC.len() + usize::from(case.each.is_none()))
    };
    let mut all = Vec::from_iter(
        cases::all()
            .flat_map(|it| instances(&suite, it))
            .filter(is_selected),
    );
    all.sort_by_cached_key(stage);
    let mut confirmed = BTreeSet::new();
    for instances in all.chunk_by(|a, b| stage(a) == stage(b)) {
        let attempts = instances
            .iter()
            .enumerate()
            .take_while(|_| !listener.is_interrupted())
            .map(async |(at, it)| (at, attempt(&suite, *it).await));
        let mut ended: Vec<_> = stream::iter(attempts)
            .buffer_unordered(CONCURRENT)
            .collect()
            .await;
        // The versions that fail by themselves come first, so that other cases can avoid them.
        ended.sort_by_key(|(at, it)| {
            (
                it.as_ref()
                    .and_then(|it| own_version(instances[*at], it))
                    .is_none(),
                *at,
            )
        });
        let was_down = suite.is_down.get();
        let has_exited = restart_exited(&suite, listener).await;
        let mut results = BTreeMap::new();
        for (at, mut problem) in ended {
            // Another case may have overloaded the broker, or brought it down.
            let is_doubtful = |it: &Problem| {
                let is_new = was_down || has_exited || !confirmed.contains(&it.signature);
                let can_be_avoided =
                    own_version(instances[at], it).is_none() && suite.can_avoid(it);
                it.may_be_transient && is_new || can_be_avoided
            };
            if problem.as_ref().is_some_and(is_doubtful) && !suite.is_down.get() {
                if listener.is_interrupted() {
                    continue;
                }
                problem = attempt(&suite, instances[at]).await;
                if restart_exited(&suite, listener).await {
                    problem = problem.map(|it| it.followed_by("a broker exited"));
                }
                confirmed.extend(problem.as_ref().map(|it| it.signature.clone()));
            }
            if suite.is_down.get()
                && let Some(it) =
                    problem.take_if(|it| it.may_be_transient && it.status != Status::Skipped)
            {
                problem = Some(it.followed_by(DOWN));
            }
            results.insert(at, conclude(&suite, instances[at], problem));
        }
        let results = Vec::from_iter(results.into_values());
        let (case, works) = (instances[0].0, |it: &CaseResult| {
            matches!(it.status, Status::Passes | Status::Differs)
        });
        if BASIC.contains(&&*case.name())
            && results.iter().any(CaseResult::is_failure)
            && !results.iter().any(works)
        {
            suite
                .broken
                .borrow_mut()
                .extend(case.each.map(|api| (api as i16, case.name())));
        }
        results.into_iter().for_each(|it| listener.record(it));
    }
    Ok(())
}

/// Returns whether a broker had exited.
async fn restart_exited(suite: &Suite, listener: &mut dyn Listener) -> bool {
    let has_exited = listener.restart_exited().await;
    if has_exited || suite.is_down.get() {
        suite.forget_fixtures().await;
        suite.probe().await;
    }
    has_exited
}

/// The API and version that the case goes through, unless the problem is with another API.
fn own_version((case, version): Instance, problem: &Problem) -> Option<(i16, i16)> {
    let api = case
        .each
        .filter(|api| problem.api.is_none_or(|it| it == *api))?;
    Some((api as i16, version?))
}

fn instances(suite: &Suite, case: &'static Case) -> Vec<Instance> {
    let versions = case.each.and_then(|api| {
        let advertised = suite.advertised(api)?;
        Some(
            (0..=definition(api)[0].last_version + UNKNOWN_VERSIONS_LISTED)
                .filter(move |it| advertised.contains(it)),
        )
    });
    match Vec::from_iter(versions.into_iter().flatten().map(|it| (case, Some(it)))) {
        none if none.is_empty() => vec![(case, None)],
        some => some,
    }
}

async fn attempt(suite: &std::rc::Rc<Suite>, (case, version): Instance) -> Option<Problem> {
    let transient = |status, why: &str| Problem {
        may_be_transient: true,
        ..Problem::new(status, why)
    };
    if suite.is_down.get() {
        return Some(transient(Status::Skipped, DOWN));
    }
    let client = Client::new(suite, case.each.zip(version));
    let work = async {
        case.each.map(|api| client.version(api)).transpose()?;
        (case.run)(&client).await
    };
    let ended = tokio::time::timeout(CASE_WITHIN, work).await;
    let late = format!("it did not end within {} s", CASE_WITHIN.as_secs());
    let problem = client
        .finish(ended.unwrap_or_else(|_| Err(transient(Status::Fails, &late))))
        .await;
    if problem.as_ref().is_some_and(|it| it.may_be_transient) {
        suite.probe().await;
    }
    problem
}

fn conclude(suite: &Suite, (case, version): Instance, problem: Option<Problem>) -> CaseResult {
    let mut result = case.result(version);
    let Some(mut problem) = problem else {
        return result;
    };
    if matches!(problem.status, Status::Fails | Status::Unsupported) {
        suite
            .avoided
            .borrow_mut()
            .extend(own_version((case, version), &problem));
    }
    // Nearly every case begins by creating a topic.
    let is_shared = case.each.is_some()
        || problem.may_be_transient && problem.api == Some(ApiKey::CreateTopics);
    let signature = format!("{} {}", problem.signature, problem.version);
    let mut known = suite.failures.borrow_mut();
    match known.get(&signature).filter(|it| **it != case.name()) {
        _ if problem.status != Status::Fails => {}
        Some(first) => {
            problem = Problem::new(
                Status::Skipped,
                format!("it depends on {first}, which fails in the same way"),
            )
        }
        None if is_shared => drop(known.insert(signature, case.name())),
        None => {}
    }
    if problem.status <= Status::Differs {
        (result.exchanges, result.expected) = (problem.exchanges, problem.expected);
    }
    result.status = problem.status;
    result.message = problem.message;
    result.defect = problem.defect;
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_basic_cases_go_through_the_versions_of_an_api() {
        for name in BASIC {
            assert!(
                cases::all().any(|it| it.name() == name && it.each.is_some()),
                "{name}"
            );
        }
    }
}
