//! The conformance cases in a hunt. On a real cluster they come first, and later plans leave out
//! what they have shown to be broken, or every run would fail on the same bug.

use std::collections::BTreeMap;

use checker_history::conformance::{CaseResult, Defect, Status};
use checker_verdict::Conclusion;
use harness_base::flag::{AnyFlag, Setting};
use harness_kafka::kafka::Requirement;
use harness_options::flags::*;

use super::Hunt;
use crate::draw::Exclusion;
use crate::executor::Executor;
use crate::{Event, Plan, Trial};

/// The cases, and the flags whose every run would meet their bugs. A final `*` stands for any
/// rest of a name. Any other case leaves most of its feature working, which later plans must test.
#[rustfmt::skip]
static BROKEN_BY: &[(&[&str], &[&dyn AnyFlag])] = &[
    (&["records/*"], &[&RANDOM_RECORDS]),
    (&["compression/*"], &[&COMPRESSION]),
    (&["list-offsets/time*"], &[&RANDOM_READS, &SEEK_BY_TIME]),
    (&["metadata/end-of*", "fetch/returns-records", "fetch/whole-log"], &[&RANDOM_READS]),
    (&["fetch-sessions/*"], &[&RANDOM_VERSIONS]),
    (&["delete-records/*"], &[&DELETE_RECORDS]),
    (&["topics/*"], &[&ADMINISTER, &CHANGE_TOPICS]),
    (&["configs/change*"], &[&CHANGE_SETTINGS]),
    (&["connection/pipelined*"], &[&PIPELINE]),
    (&["idempotence/producer-id"], &[&ZOMBIES, &PIPELINE]),
    (&["groups/static-*"], &[&STATIC_MEMBERS]),
    (&["offsets/metadata*", "offsets/leader-epoch*", "offsets/all-of-a-group*"],
        &[&RANDOM_ARGUMENTS]),
    (&["offsets/delete", "groups/delete", "groups/describe", "groups/list"], &[&ADMINISTER]),
    (&["offsets/commit", "offsets/fetch", "groups/find-coordinator"],
        &[&MEMBERS, &SUB_VIA, &PROCESSORS, &IDLE_CLIENTS, &ADMINISTER]),
    (&["groups/join", "groups/sync", "groups/heartbeat", "groups/leave"],
        &[&MEMBERS, &SUB_VIA, &PROCESSORS]),
    (&["consumer-groups/join"], &[&GROUP_PROTOCOL]),
    (&["transactions/commit", "transactions/add-partition", "transactions/next-epoch"],
        &[&TRANSACTIONS]),
    (&["transactions/add-offsets", "transactions/commit-offset"], &[&PROCESSORS]),
];

fn fits(case: &str, pattern: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(start) => case.starts_with(start),
        None => case == pattern,
    }
}

fn flags_broken_by(case: &str) -> impl Iterator<Item = &'static dyn AnyFlag> {
    let rows = BROKEN_BY.iter();
    let rows = rows.filter(move |(cases, _)| cases.iter().any(|pattern| fits(case, pattern)));
    rows.flat_map(|(_, flags)| flags.iter().copied())
}

/// What a wrong latest offset looks like in every run.
const OF_LATEST_OFFSET: [&str; 3] = [
    "stale-watermark",
    "visible-above-watermark",
    "read-past-lso",
];

impl Hunt {
    /// Runs all cases, as one run without faults.
    pub(super) fn run_cases(&mut self, executor: &Executor) -> anyhow::Result<Vec<CaseResult>> {
        self.are_cases_due = false;
        self.setup.subject.args.accepted_cases = self.setup.accepted.cases();
        let mut plan = Plan {
            time_ms: 1_000,
            ..Plan::default()
        };
        plan.settings.set(&CONFORM, "all".to_owned());
        let trial = Trial::new(plan, self.setup.choices.first_seed);

        self.report(Event::CasesBegan);
        let Some(ran) = executor.run_one(&self.setup.subject, trial)? else {
            return Ok(Vec::new());
        };
        let verdict = &ran.outcome.verdict;
        let cases = verdict.cases.clone();
        self.are_cases_due = cases.is_empty() && verdict.verdict == Conclusion::Infrastructure;
        self.report(Event::CasesEnded(verdict));
        self.summary.conformance = Some(verdict.sentence.clone());

        // It is no drawn plan, so it counts as a run only if it is not valid.
        if verdict.verdict != Conclusion::Valid {
            self.record_run(ran)?;
        }
        for reason in cases.iter().filter_map(|case| case.accepted.clone()) {
            self.summary.accepted.insert(reason, 1);
        }
        self.report_plan(None)?;
        Ok(cases)
    }

    /// Makes later plans avoid the bugs that the cases have shown.
    pub(super) fn avoid_what_fails(&mut self, cases: &[CaseResult]) -> anyhow::Result<()> {
        let newest_versions = newest_working_versions(cases);
        for failed in cases.iter().filter(|case| case.status == Status::Fails) {
            let why = format!("the conformance case {} fails", failed.name);
            let is_same_case = |other: &&CaseResult| other.case() == failed.case();
            let works_in_another_version = cases.iter().filter(is_same_case).any(works);
            if works_in_another_version {
                self.avoid_version(failed, &newest_versions, &why);
            } else {
                for flag in flags_broken_by(failed.case()) {
                    self.exclude(Exclusion::of_flag(flag), &why);
                }
                self.work_around(failed, &why);
            }
        }
        // ApiVersions cannot tell that a cluster refuses transactions for its kind of topics.
        let is_commit = |case: &&CaseResult| case.case() == "transactions/commit";
        let commits = Vec::from_iter(cases.iter().filter(is_commit));
        let is_unsupported = |case: &&CaseResult| case.status == Status::Unsupported;
        if !commits.is_empty() && commits.iter().all(is_unsupported) {
            let why = "the conformance case transactions/commit is unsupported";
            self.exclude(Exclusion::of_flag(&TRANSACTIONS), why);
        }
        if !newest_versions.is_empty() {
            let limits = (newest_versions.iter()).map(|(api, version)| format!("{api}={version}"));
            let setting = MAX_VERSIONS.setting(&Vec::from_iter(limits).join(","));
            let why = "conformance cases fail in newer versions";
            self.impose(setting.map_err(anyhow::Error::msg)?, why);
            self.avoid_newer_workloads(&newest_versions, why);
        }
        Ok(())
    }

    /// Excludes the settings that need versions above these limits.
    fn avoid_newer_workloads(&mut self, limits: &BTreeMap<&str, i16>, why: &str) {
        for (requirement, exclusion) in [
            (Requirement::FencedOffsets, Exclusion::of_flag(&PROCESSORS)),
            (
                Requirement::StaticMembers,
                Exclusion::of_flag(&STATIC_MEMBERS),
            ),
            (
                Requirement::TopicSettings,
                Exclusion::of_flag(&CHANGE_TOPICS),
            ),
            (
                Requirement::TransactionVersion2,
                Exclusion::of_flag(&TRANSACTION_VERSION),
            ),
            (
                Requirement::Zstd,
                Exclusion::of_values(&COMPRESSION, "zstd"),
            ),
        ] {
            let is_forbidden = requirement.oldest_versions().iter().any(|(api, oldest)| {
                let name = format!("{api:?}");
                limits
                    .get(name.as_str())
                    .is_some_and(|limit| limit < oldest)
            });
            if is_forbidden {
                self.exclude(exclusion, why);
            }
        }
    }

    /// A limit keeps clients below a broken version, but not above one.
    fn avoid_version(&mut self, failed: &CaseResult, limits: &BTreeMap<&str, i16>, why: &str) {
        let limit = limits.get(failed.api.as_str());
        let is_above_limit = limit.is_some_and(|limit| failed.version > Some(*limit));
        if !is_above_limit && !is_never_drawn(failed) {
            self.exclude(Exclusion::of_flag(&RANDOM_VERSIONS), why);
        }
    }

    /// Handles the few bugs that every workload would meet, whatever its flags.
    fn work_around(&mut self, failed: &CaseResult, why: &str) {
        let wants_transactions = self.setup.subject.given.get(&TRANSACTIONS);
        match failed.case() {
            "produce/base-offset" => self.impose(Setting::of(&IGNORE_ACKED_OFFSETS, true), why),
            "idempotence/producer-id" | "idempotence/retry" if !wants_transactions => {
                self.exclude(Exclusion::of_flag(&TRANSACTIONS), why);
                self.impose(Setting::of(&NO_IDEMPOTENCE, true), why);
            }
            "list-offsets/latest" if failed.defect == Some(Defect::WrongLatestOffset) => {
                self.explain(&OF_LATEST_OFFSET, why);
            }
            _ => {}
        }
    }

    /// Gives every later run a setting, unless the user has given that flag.
    fn impose(&mut self, setting: Setting, why: &str) {
        if self.setup.subject.given.is_given(setting.flag) {
            return;
        }
        self.report(Event::Imposed {
            setting: &setting,
            why,
        });
        self.capabilities.fixed.push(setting.flag.name);
        self.capabilities.given.insert(setting.clone());
        self.setup.subject.given.insert(setting);
    }

    /// Stops counting these anomalies as findings.
    fn explain(&mut self, anomalies: &[&'static str], why: &str) {
        let is_explained = |anomaly| self.explained_anomalies.contains(anomaly);
        if !anomalies.iter().all(is_explained) {
            self.report(Event::Explained { anomalies, why });
            self.explained_anomalies.extend(anomalies);
        }
    }
}

fn works(case: &CaseResult) -> bool {
    matches!(case.status, Status::Passes | Status::Differs)
}

/// Workloads do not use message formats 0 and 1.
fn is_never_drawn(case: &CaseResult) -> bool {
    matches!(
        (&*case.api, case.version),
        ("Produce", Some(..3)) | ("Fetch", Some(..4)) | ("ListOffsets", Some(0))
    )
}

/// For each API that fails a case in a newer version, the newest version that passes it.
fn newest_working_versions(cases: &[CaseResult]) -> BTreeMap<&str, i16> {
    let mut limits = BTreeMap::new();
    for versions in cases.chunk_by(|one, next| one.case() == next.case()) {
        let is_usable = |case: &&CaseResult| works(case) && !is_never_drawn(case);
        let Some(working) = versions.iter().rfind(is_usable) else {
            continue;
        };
        let Some(version) = working.version else {
            continue;
        };
        let mut newer = versions.iter().filter(|case| case.version > Some(version));
        if newer.any(|case| case.status == Status::Fails) {
            let limit = limits.entry(working.api.as_str()).or_insert(version);
            *limit = version.min(*limit);
        }
    }
    limits
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_case_removes_only_the_flags_whose_every_run_would_meet_it() {
        let removed = |case| Vec::from_iter(flags_broken_by(case).map(|flag| flag.name));
        assert_eq!(removed("offsets/recreated-topic"), [""; 0]);
        assert_eq!(removed("transactions/list"), [""; 0]);
        assert_eq!(removed("transactions/commit"), [TRANSACTIONS.name]);
        assert_eq!(removed("transactions/commit-offset"), [PROCESSORS.name]);
        for pattern in BROKEN_BY.iter().flat_map(|(cases, _)| *cases) {
            let mut cases = harness_conform::all();
            assert!(cases.any(|case| fits(&case.name(), pattern)), "{pattern}");
        }
    }
}
