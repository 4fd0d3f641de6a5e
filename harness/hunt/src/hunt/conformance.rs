//! The conformance cases in a hunt. On a real cluster they come first, and later plans leave out
//! what they have shown to be broken, or every run would fail on the same bug.

use std::collections::BTreeMap;

use checker_history::conformance::{CaseResult, Defect, Status};
use checker_verdict::Conclusion;
use harness_base::flag::{AnyFlag, Definition, Setting};
use harness_kafka::kafka::Requirement;
use harness_options::flags::*;

use super::Hunt;
use crate::draw::Exclusion;
use crate::executor::Executor;
use crate::{Event, Plan, Ran, Trial, is_failure};

/// The cases whose names begin alike, and the flags that would meet their bugs.
struct Area {
    prefix: &'static str,
    flags: &'static [&'static dyn AnyFlag],
    reach: Reach,
}

/// How much an area's flags test beyond what one of its cases does.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reach {
    /// Hardly anything, so they are left out at once.
    Narrow,
    /// Much more, so they are drawn until a run with them fails.
    Wide,
}

const fn area(prefix: &'static str, reach: Reach, flags: &'static [&'static dyn AnyFlag]) -> Area {
    Area {
        prefix,
        flags,
        reach,
    }
}

#[rustfmt::skip]
static AREAS: [Area; 20] = [
    area("records/", Reach::Narrow, &[&RANDOM_RECORDS]),
    area("compression/", Reach::Narrow, &[&COMPRESSION]),
    area("list-offsets/time", Reach::Narrow, &[&RANDOM_READS, &SEEK_BY_TIME]),
    area("metadata/end-of", Reach::Narrow, &[&RANDOM_READS]),
    area("fetch-sessions/", Reach::Narrow, &[&RANDOM_VERSIONS]),
    area("delete-records/", Reach::Narrow, &[&DELETE_RECORDS]),
    area("topics/", Reach::Narrow, &[&ADMINISTER, &CHANGE_TOPICS]),
    area("configs/change", Reach::Narrow, &[&CHANGE_SETTINGS]),
    area("groups/static-", Reach::Narrow, &[&STATIC_MEMBERS]),
    area("offsets/metadata", Reach::Narrow, &[&RANDOM_ARGUMENTS]),
    area("offsets/leader-epoch", Reach::Narrow, &[&RANDOM_ARGUMENTS]),
    area("offsets/all-of-a-group", Reach::Narrow, &[&RANDOM_ARGUMENTS]),
    area("connection/pipelined", Reach::Narrow, &[&PIPELINE]),
    area("fetch/", Reach::Wide, &[&RANDOM_READS]),
    area("mixed-log/", Reach::Wide, &[&RANDOM_READS]),
    area("idempotence/", Reach::Wide, &[&ZOMBIES, &PIPELINE]),
    area("transactions/", Reach::Wide, &[&TRANSACTIONS]),
    area("consumer-groups/", Reach::Wide, &[&GROUP_PROTOCOL]),
    area("groups/", Reach::Wide, &[&MEMBERS, &SUB_VIA, &PROCESSORS]),
    area("offsets/", Reach::Wide, &[&MEMBERS, &SUB_VIA, &PROCESSORS, &IDLE_CLIENTS, &ADMINISTER]),
];

/// What a wrong latest offset looks like in every run.
const OF_LATEST_OFFSET: [&str; 3] = [
    "stale-watermark",
    "visible-above-watermark",
    "read-past-lso",
];

/// A flag whose area has a failed case, and which is still drawn.
pub(super) struct Suspect {
    flag: &'static Definition,
    why: String,
}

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
                self.avoid_area(failed, &why);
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

    /// `failed` works in no version.
    fn avoid_area(&mut self, failed: &CaseResult, why: &str) {
        let fails_in_every_version = failed.version.is_some();
        for area in (AREAS.iter()).filter(|area| failed.name.starts_with(area.prefix)) {
            for flag in area.flags {
                let flag: &'static Definition = flag;
                if area.reach == Reach::Narrow || fails_in_every_version {
                    self.exclude(Exclusion::of_flag(flag), why);
                } else {
                    let why = why.to_owned();
                    self.suspects.push(Suspect { flag, why });
                }
            }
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

    /// After a failed run, stops drawing those of its flags whose area has a failed case.
    pub(super) fn exclude_suspects(&mut self, ran: &Ran) {
        if !is_failure(ran.outcome.verdict.verdict) {
            return;
        }
        let was_on = |suspect: &mut Suspect| {
            let mut drawn = ran.trial.plan.settings.iter();
            drawn.any(|setting| setting.is(suspect.flag) && setting.text != "0")
        };
        let confirmed = Vec::from_iter(self.suspects.extract_if(.., was_on));
        for suspect in confirmed {
            let why = format!("{}, and so did a run with it", suspect.why);
            self.exclude(Exclusion::of_flag(suspect.flag), &why);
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
