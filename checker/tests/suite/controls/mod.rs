//! Controls: histories of a correct cluster must never fail, and every mutation of them must be
//! reported as the right anomaly.

mod lists;
mod mutations;

use std::io::Cursor;

use checker::api::{Options, Verdict, check};
use checker_history::read::read_from;
use checker_simulate::{Plan, generate};
use checker_verdict::Conclusion;

fn generated(plan: &Plan) -> String {
    let mut bytes = Vec::new();
    generate(plan, &mut bytes).expect("writing to memory cannot fail");
    String::from_utf8(bytes).expect("histories are text")
}

fn checked(history: &str, options: &Options) -> Verdict {
    let history = read_from(Cursor::new(history), "generated").expect("a good history");
    check(&history, options).expect("good options")
}

/// Plans that vary every parameter.
fn plans(count: u64) -> impl Iterator<Item = Plan> {
    (0..count).map(|seed| Plan {
        seed,
        model: checker::api::Model::Kafka,
        operations: 100 + seed % 7 * 100,
        clients: 2 + (seed % 20) as u32,
        partitions: 1 + (seed % 5) as u32,
        batch: 1 + (seed % 9) as u32,
        poll: 1 + (seed * 5 % 40) as u32,
        transactions: [0.0, 0.0, 0.3, 1.0][(seed % 4) as usize],
        trouble: [0.0, 0.05, 0.2][(seed % 3) as usize],
        failover: [0.0, 0.02, 0.2][(seed / 3 % 3) as usize],
        sampling: 0.3,
        drains: seed % 11 != 0,
        inject: Vec::new(),
    })
}

/// The number of correct histories to try: few by default, many with
/// `CHECKER_CLEAN_HISTORIES=100000 cargo test --release -p checker --test suite controls`.
fn clean_histories() -> u64 {
    let asked = std::env::var("CHECKER_CLEAN_HISTORIES").ok();
    asked.map_or(150, |count| count.parse().expect("a number"))
}

#[test]
fn a_correct_cluster_never_alarms() {
    for plan in plans(clean_histories()) {
        let history = generated(&plan);
        for ww_deps in [false, true] {
            let profile = if plan.transactions > 0.0 {
                "txn"
            } else {
                "safe"
            };
            let profile = profile.to_owned();
            let options = Options::default()
                .with_profile(profile)
                .with_ww_deps(ww_deps);
            let verdict = checked(&history, &options);
            let expected = if plan.drains { "" } else { "unseen" };
            let alarms = verdict.anomalies.keys().filter(|kind| *kind != expected);
            assert_eq!(alarms.count(), 0, "{plan:?}: {:?}", verdict.anomalies);
            if plan.drains {
                assert_eq!(
                    verdict.verdict,
                    Conclusion::Valid,
                    "{plan:?}: {}",
                    verdict.sentence
                );
                assert_eq!(verdict.counts.passes, 2);
            }
        }
    }
}

#[test]
fn the_generator_is_deterministic_and_does_what_it_says() {
    let plan = Plan {
        operations: 4000,
        transactions: 0.3,
        ..Plan::default()
    };
    let history = generated(&plan);
    assert_eq!(history, generated(&plan));
    let verdict = checked(&history, &Options::default().with_profile("txn"));
    let counts = verdict.counts;
    let data = counts.ok + counts.fail + counts.info;
    assert!(
        counts.info * 20 > data,
        "at least 5 % without an answer: {counts:?}"
    );
    assert!(counts.fail * 30 > data, "failures and aborts: {counts:?}");
    assert!(
        counts.indeterminate > 100 && counts.acknowledged > 1000,
        "{counts:?}"
    );
    let epochs: std::collections::BTreeSet<_> = history
        .match_indices("\"epoch\":")
        .map(|(at, _)| &history[at..at + 10])
        .collect();
    assert!(epochs.len() > 5, "leaders change");
}

#[test]
fn whatever_is_broken_is_caught_under_its_right_name() {
    let mut applied = std::collections::BTreeMap::new();
    let mut missed = Vec::new();
    // Applying every mutation to one history takes as long as checking dozens.
    let count = (clean_histories() / 50).max(10);
    for plan in plans(count) {
        let history = generated(&plan);
        for mutation in mutations::all() {
            let Some(broken) = mutations::apply(mutation, &history, plan.seed) else {
                continue;
            };
            *applied.entry(mutation.name).or_insert(0) += 1;
            let profile = if plan.transactions > 0.0 {
                "txn"
            } else {
                "safe"
            };
            let options = Options::default().with_profile(profile);
            let verdict = checked(&broken, &options);
            for kind in mutation.caught_as {
                if !verdict.anomalies.contains_key(*kind) {
                    missed.push(format!(
                        "{}: expected {kind}, found {:?} with {plan:?}",
                        mutation.name, verdict.totals
                    ));
                }
            }
        }
    }
    assert!(missed.is_empty(), "{}", missed.join("\n"));
    for mutation in mutations::all() {
        let times = applied.get(mutation.name).copied().unwrap_or(0);
        assert!(
            times >= count / 8,
            "{} could be applied {times} times only",
            mutation.name
        );
    }
}
