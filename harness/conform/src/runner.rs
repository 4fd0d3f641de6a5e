//! Runs the cases: first those that show which APIs and versions work, and then the others, with
//! the newest versions that do.

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use checker_history::conformance::{CaseResult, Status};
use futures_util::{StreamExt as _, stream};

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

/// What the suite needs of the run that it is part of.
#[async_trait(?Send)]
pub trait Listener {
    fn record(&mut self, result: CaseResult);

    /// Starts the brokers again that have exited. Returns whether there were any.
    async fn restart_exited(&mut self) -> bool;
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
            .map(async |(at, it)| (at, attempt(&suite, *it).await));
        let mut ended: Vec<_> = stream::iter(attempts)
            .buffer_unordered(CONCURRENT)
            .collect()
            .await;
        ended.sort_by_key(|it| it.0);
        let has_exited = listener.restart_exited().await;
        if has_exited {
            suite.forget_fixtures().await;
        }
        let mut results = Vec::new();
        for (at, mut problem) in ended {
            // Another case may have overloaded the broker, or brought it down.
            let is_doubtful = |it: &Problem| {
                it.may_be_transient && (has_exited || !confirmed.contains(&it.signature))
            };
            if problem.as_ref().is_some_and(is_doubtful) {
                problem = attempt(&suite, instances[at]).await;
                if listener.restart_exited().await {
                    suite.forget_fixtures().await;
                    problem = problem.map(Problem::with_exit);
                }
                confirmed.extend(problem.as_ref().map(|it| it.signature.clone()));
            }
            results.push(conclude(&suite, instances[at], problem));
        }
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
    let client = Client::new(suite, case.each.zip(version));
    let work = async {
        case.each.map(|api| client.version(api)).transpose()?;
        (case.run)(&client).await
    };
    let ended = tokio::time::timeout(CASE_WITHIN, work).await;
    let ended = ended.unwrap_or_else(|_| {
        Err(Problem::new(
            Status::Fails,
            format!("it did not end within {CASE_WITHIN:?}"),
        ))
    });
    client.finish(ended).await
}

fn conclude(suite: &Suite, (case, version): Instance, problem: Option<Problem>) -> CaseResult {
    let mut result = case.result(version);
    let Some(mut problem) = problem else {
        return result;
    };
    let own = case
        .each
        .zip(version)
        .filter(|(api, _)| problem.api.is_none_or(|it| it == *api));
    if let Some((api, version)) =
        own.filter(|_| matches!(problem.status, Status::Fails | Status::Unsupported))
    {
        suite.avoided.borrow_mut().insert((api as i16, version));
    }
    let mut known = suite.failures.borrow_mut();
    match known
        .get(&problem.signature)
        .filter(|it| **it != case.name())
    {
        _ if problem.status != Status::Fails => {}
        Some(first) => {
            problem = Problem::new(
                Status::Skipped,
                format!("it depends on {first}, which fails in the same way"),
            )
        }
        None if case.each.is_some() => drop(known.insert(problem.signature.clone(), case.name())),
        None => {}
    }
    if problem.status <= Status::Differs {
        (result.exchanges, result.expected) = (problem.exchanges, problem.expected);
    }
    (result.status, result.message) = (problem.status, problem.message);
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
