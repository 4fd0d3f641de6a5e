//! Runs the cases: first those that show which APIs and versions work, and then the others, with
//! the newest versions that do.
//!
//! Several cases run at once, so one that meets a timeout or a lost connection is repeated alone.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use checker_history::conformance::{CaseResult, Harm, Status};
use futures_util::{StreamExt as _, stream};
use kafka_protocol::messages::ApiKey;

use crate::cases::{self, Case};
use crate::client::{Client, Cluster, Problem, Suite, definition};
use crate::listener::Listener;
use crate::survey;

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
/// A broker may advertise thousands of versions that do not exist.
const UNKNOWN_VERSIONS_LISTED: i16 = 2;

const DOWN: &str = "the broker no longer responds";

/// A case, and the version of its API if it has one.
type Instance = (&'static Case, Option<i16>);

/// Runs the cases that match any of the patterns. Fails if no broker can be connected to, if the
/// cluster's rights or settings rule the cases out, or if the harness itself fails.
pub async fn run(
    cluster: Cluster,
    patterns: &[&str],
    listener: &mut dyn Listener,
) -> anyhow::Result<()> {
    let suite = Suite::connect(cluster).await?;
    survey::run(&suite, listener).await?;
    suite.probe().await;
    restart_exited(&suite, listener).await;
    if suite.is_down() {
        let what = "a broker stopped responding when the first topic was created and described";
        report_outage(&suite, listener, what.to_owned()).await;
    }
    suite.used.take();

    let is_selected = |(case, version): &Instance| {
        let name = case.name_in(*version);
        patterns
            .iter()
            .any(|pattern| cases::matches(pattern, &name))
    };
    let all = cases::all().flat_map(|case| instances(&suite, case));
    let (selected, others): (Vec<_>, Vec<_>) = all.partition(is_selected);
    if !others.is_empty() && listener.needs_results_of_full_run() {
        let results = run_selection(&suite, &selected, &others, listener).await;
        suite.check_testbed()?;
        results.into_iter().for_each(|case| listener.record(case));
        return Ok(());
    }
    for stage in stages(selected) {
        let results = run_stage(&suite, &stage, listener).await;
        suite.check_testbed()?;
        results.into_iter().for_each(|case| listener.record(case));
    }
    Ok(())
}

/// Runs some cases so that they end as in a full run, where other cases tell them which versions
/// to avoid. Most brokers need no such help, so those cases first try only the versions in use.
async fn run_selection(
    suite: &Rc<Suite>,
    selected: &[Instance],
    others: &[Instance],
    listener: &mut dyn Listener,
) -> Vec<CaseResult> {
    let those_of = |is_wanted: &dyn Fn((i16, i16)) -> bool| {
        let goes_through = |(case, version): &&Instance| {
            let own = case.each.map(|api| api as i16).zip(*version);
            own.is_some_and(is_wanted)
        };
        Vec::from_iter(others.iter().filter(goes_through).copied())
    };
    let alone = run_stages(suite, selected.to_vec(), listener).await;
    if suite.is_down() {
        return alone;
    }
    let used = suite.used.take();
    let helpers = those_of(&|version| used.contains(&version));
    let avoided_before = suite.avoided.borrow().clone();
    let helped = run_stages(suite, helpers, listener).await;
    if report_if_down(suite, &helped, listener).await {
        return alone;
    }
    let is_newly_avoided = |version: &(i16, i16)| {
        suite.avoided.borrow().contains(version) && !avoided_before.contains(version)
    };
    // A full run skips a case that fails in the same way as an earlier one.
    let is_affected = |case: &CaseResult| matches!(case.status, Status::Fails | Status::Skipped);
    let may_share_failure =
        alone.iter().any(CaseResult::is_failure) && helped.iter().any(is_affected);
    if !used.iter().any(is_newly_avoided) && !may_share_failure {
        return alone;
    }

    let names = BTreeSet::from_iter(
        selected
            .iter()
            .map(|(case, version)| case.name_in(*version)),
    );
    let mut apis = BTreeSet::from_iter(used.iter().map(|(api, _)| *api));
    let mut results = alone;
    while !listener.is_interrupted() {
        suite.reset().await;
        let helpers = those_of(&|(api, _)| apis.contains(&api));
        let mut repeated = run_stages(suite, [selected, &helpers].concat(), listener).await;
        if report_if_down(suite, &repeated, listener).await || listener.is_interrupted() {
            break;
        }
        repeated.retain(|case| names.contains(&case.name));
        results = repeated;
        // A case that has come further may have used further APIs.
        let known = apis.len();
        apis.extend(suite.used.take().into_iter().map(|(api, _)| api));
        if apis.len() == known {
            break;
        }
    }
    results
}

async fn report_outage(suite: &Suite, listener: &mut dyn Listener, what: String) {
    let outage = suite.outage.borrow().clone();
    if let Some(proof) = outage
        && suite.check_testbed().is_ok()
    {
        listener.report_outage(proof.described(what)).await;
    }
}

/// Reports an outage that these results would explain, if they were recorded.
async fn report_if_down(
    suite: &Suite,
    unrecorded: &[CaseResult],
    listener: &mut dyn Listener,
) -> bool {
    if !suite.is_down() {
        return false;
    }
    let mut what = "a broker stopped responding during the cases that --only depends on".to_owned();
    let failed = unrecorded.iter().filter(|case| case.is_failure());
    let failed = Vec::from_iter(failed.map(|case| case.name.as_str()));
    if !failed.is_empty() {
        what = format!("{what}, of which these failed: {}", failed.join(", "));
    }
    report_outage(suite, listener, what).await;
    true
}

/// The groups of cases that run at once, in their order.
fn stages(mut instances: Vec<Instance>) -> Vec<Vec<Instance>> {
    let stage = |(case, _): &Instance| {
        let basic = BASIC.iter().position(|name| *name == case.name());
        basic.unwrap_or(BASIC.len() + usize::from(case.each.is_none()))
    };
    let place = |(case, _): &Instance| cases::all().position(|other| std::ptr::eq(other, *case));
    instances.sort_by_cached_key(|instance| (stage(instance), place(instance), instance.1));
    let stages = instances.chunk_by(|a, b| stage(a) == stage(b));
    stages.map(<[Instance]>::to_vec).collect()
}

async fn run_stages(
    suite: &Rc<Suite>,
    instances: Vec<Instance>,
    listener: &mut dyn Listener,
) -> Vec<CaseResult> {
    let mut results = Vec::new();
    for stage in stages(instances) {
        results.extend(run_stage(suite, &stage, listener).await);
    }
    results
}

async fn run_stage(
    suite: &Rc<Suite>,
    instances: &[Instance],
    listener: &mut dyn Listener,
) -> Vec<CaseResult> {
    let was_up_before = !suite.is_down();
    let attempts = instances
        .iter()
        .enumerate()
        .take_while(|_| !listener.is_interrupted())
        .map(async |(at, instance)| (at, attempt(suite, *instance).await));
    let mut ended: Vec<_> = stream::iter(attempts)
        .buffer_unordered(CONCURRENT)
        .collect()
        .await;
    // The versions that fail by themselves come first, so that other cases can avoid them.
    ended.sort_by_key(|(at, problem)| {
        let problem = problem.as_ref();
        let own = problem.and_then(|problem| own_version(instances[*at], problem));
        (own.is_none(), *at)
    });
    let was_down = suite.is_down();
    let has_exited = restart_exited(suite, listener).await;
    let mut culprit = None;
    if was_up_before && suite.is_down() {
        culprit = find_culprit(suite, instances, &ended, listener).await;
    }

    let mut confirmed = BTreeSet::new();
    let mut results = BTreeMap::new();
    for (at, mut problem) in ended {
        // Another case may have overloaded the broker, or brought it down.
        let is_doubtful = |problem: &Problem| {
            let is_new = was_down || has_exited || !confirmed.contains(&problem.signature);
            let can_be_avoided =
                own_version(instances[at], problem).is_none() && suite.can_avoid(problem);
            problem.may_be_transient && is_new || can_be_avoided
        };
        if problem.as_ref().is_some_and(is_doubtful) && !suite.is_down() {
            if listener.is_interrupted() {
                continue;
            }
            problem = attempt(suite, instances[at]).await;
            if restart_exited(suite, listener).await {
                problem = problem.map(|problem| problem.followed_by("a broker exited"));
            }
            culprit = suite.is_down().then_some(at);
            // One case that a quota holds up says nothing about the next.
            let failure = problem
                .iter()
                .filter(|problem| problem.status != Status::Skipped);
            confirmed.extend(failure.map(|problem| problem.signature.clone()));
        }
        if suite.is_down()
            && let Some(cut_off) = problem.take_if(|problem| is_cut_off(problem))
        {
            problem = Some(match culprit == Some(at) {
                true => cut_off.followed_by(DOWN),
                false => Problem::new(Status::Skipped, DOWN),
            });
        }
        results.insert(at, conclude(suite, instances[at], problem));
    }

    let results = Vec::from_iter(results.into_values());
    let (case, _) = instances[0];
    let works = |result: &CaseResult| matches!(result.status, Status::Passes | Status::Differs);
    // Without all its versions, a case cannot show that none works.
    let is_complete = instances.len() == self::instances(suite, case).len();
    if BASIC.contains(&&*case.name())
        && is_complete
        && results.iter().any(CaseResult::is_failure)
        && !results.iter().any(works)
    {
        let broken = case.each.map(|api| (api as i16, case.name()));
        suite.broken.borrow_mut().extend(broken);
    }
    results
}

fn is_cut_off(problem: &Problem) -> bool {
    problem.may_be_transient && problem.status != Status::Skipped
}

/// The case that has brought a broker down for good, if no other was waiting for a response then.
/// Otherwise it reports the outage with all that were.
async fn find_culprit(
    suite: &Suite,
    instances: &[Instance],
    ended: &[(usize, Option<Problem>)],
    listener: &mut dyn Listener,
) -> Option<usize> {
    let waiting = ended.iter().filter_map(|(at, problem)| {
        let problem = problem.as_ref().filter(|problem| is_cut_off(problem))?;
        Some((*at, format!("{:?} v{}", problem.api?, problem.version)))
    });
    let waiting = Vec::from_iter(waiting);
    if let [(only, _)] = waiting[..] {
        return Some(only);
    }
    let named = waiting.iter().map(|(at, request)| {
        let (case, version) = instances[*at];
        format!("{} (at {request})", case.name_in(version))
    });
    let what = match Vec::from_iter(named).join(", ").as_str() {
        "" => "a broker stopped responding during the cases".to_owned(),
        list => format!(
            "a broker stopped responding, and any of these cases may have caused that, so try \
             each with --only: {list}"
        ),
    };
    report_outage(suite, listener, what).await;
    None
}

/// Returns whether a broker had exited.
async fn restart_exited(suite: &Suite, listener: &mut dyn Listener) -> bool {
    let has_exited = listener.restart_exited().await;
    if has_exited || suite.is_down() {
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

async fn attempt(suite: &Rc<Suite>, instance: Instance) -> Option<Problem> {
    let once = async || attempt_once(suite, instance).await;
    let has_failed = |problem: &Option<Problem>| {
        problem
            .as_ref()
            .is_some_and(|problem| problem.status == Status::Fails)
    };
    let with_room = async || suite.with_room(once).await;
    suite
        .cluster
        .patience
        .unstarved(with_room, has_failed)
        .await
}

async fn attempt_once(suite: &Rc<Suite>, (case, version): Instance) -> Option<Problem> {
    let transient = |status, why: &str| Problem {
        may_be_transient: true,
        ..Problem::new(status, why)
    };
    if suite.is_down() {
        return Some(transient(Status::Skipped, DOWN));
    }
    if let Err(error) = suite.check_testbed() {
        return Some(Problem::new(Status::Skipped, error.to_string()));
    }
    let client = Client::new(suite, case.each.zip(version));
    let work = async {
        case.each.map(|api| client.version(api)).transpose()?;
        (case.run)(&client).await
    };
    let limit = client.patience().for_case();
    let ended = client.patience().within(limit, work).await;
    let seconds = limit.time().as_secs();
    let late = format!("it did not end within {seconds} s, which follows from {limit}");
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
            let why = format!("it depends on {first}, which fails in the same way");
            problem = Problem::new(Status::Skipped, why)
        }
        None if is_shared => drop(known.insert(signature, case.name())),
        None => {}
    }
    result.message = problem.message_with_limit();
    if problem.status <= Status::Differs {
        suite.document(&problem, &mut result);
        result.expected = problem.expected;
    }
    if problem.status == Status::Fails {
        let is_obsolete = case.each.zip(version).is_some_and(is_obsolete);
        let harm = if is_obsolete {
            Harm::ObsoleteVersion
        } else {
            problem.harm
        };
        // Records go missing for many reasons.
        result.symptom = match harm {
            Harm::WrongRecords => format!("{} ({})", problem.symptom, result.area()),
            _ => problem.symptom,
        };
        result.harm = Some(harm);
    }
    result.status = problem.status;
    result.defect = problem.defect;
    result
}

/// Whether Apache Kafka 4.0 has removed this version (KIP-896).
fn is_obsolete((api, version): (ApiKey, i16)) -> bool {
    use ApiKey::{
        CreateTopics, DeleteTopics, DescribeConfigs, Fetch, ListOffsets, OffsetCommit, OffsetFetch,
        OffsetForLeaderEpoch, Produce,
    };
    let oldest = match api {
        Fetch => 4,
        Produce => 3,
        OffsetCommit | CreateTopics | OffsetForLeaderEpoch => 2,
        ListOffsets | OffsetFetch | DeleteTopics | DescribeConfigs => 1,
        _ => 0,
    };
    version < oldest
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
