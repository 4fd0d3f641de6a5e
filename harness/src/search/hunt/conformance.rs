//! The conformance cases in a hunt. On a real cluster they come first, and later plans leave out
//! what they have shown to be broken, or every run would fail on the same bug.

use std::collections::BTreeMap;

use checker_history::conformance::{CaseResult, Status};
use checker_verdict::Conclusion;
use harness_base::flag::{AnyFlag as _, Definition};
use harness_search::{Plan, Trial};

use super::Hunt;
use crate::options::flags::*;
use crate::search::executor::{Executor, Ran};

/// By the beginning of a case's name, the flags that would meet its bug.
fn affected() -> [(&'static str, Vec<&'static Definition>); 15] {
    [
        ("records/", vec![&RANDOM_RECORDS]),
        ("compression/", vec![&COMPRESSION]),
        ("list-offsets/time", vec![&RANDOM_READS, &SEEK_BY_TIME]),
        ("metadata/end-of", vec![&RANDOM_READS]),
        ("fetch-sessions/", vec![&RANDOM_VERSIONS]),
        ("delete-records/", vec![&DELETE_RECORDS]),
        ("topics/", vec![&ADMINISTER, &CHANGE_TOPICS]),
        ("connection/pipelined", vec![&PIPELINE]),
        // From here on, see `NARROW`.
        ("fetch/", vec![&RANDOM_READS]),
        ("mixed-log/", vec![&RANDOM_READS]),
        ("idempotence/", vec![&ZOMBIES, &PIPELINE]),
        ("transactions/", vec![&TRANSACTIONS]),
        ("consumer-groups/", vec![&GROUP_PROTOCOL]),
        ("groups/", vec![&MEMBERS, &SUB_VIA, &PROCESSORS]),
        (
            "offsets/",
            vec![&MEMBERS, &SUB_VIA, &PROCESSORS, &IDLE_CLIENTS, &ADMINISTER],
        ),
    ]
}

/// So many of those flags are left out at once. The others test much more than one case does, so
/// they are drawn until a run with them fails.
const NARROW: usize = 8;
/// What a wrong latest offset looks like in every run.
const OF_LATEST_OFFSET: [&str; 3] = [
    "stale-watermark",
    "visible-above-watermark",
    "read-past-lso",
];

impl Hunt<'_> {
    pub(super) fn conform(
        &mut self,
        executor: &mut Executor,
        seed: u64,
    ) -> anyhow::Result<Vec<CaseResult>> {
        let (mut plan, mut cases) = (Plan::default(), Vec::new());
        plan.settings.set(&CONFORM, "all".to_owned());
        plan.time_ms = 1_000;
        executor.subject.args.accepted_cases = self.accepted.cases();
        self.say("running the conformance cases (--no-conform skips them)");
        executor.run_all(
            |_| Box::new([Ok(Trial::new(plan, seed))].into_iter()),
            |subject, ran| {
                let verdict = &ran.outcome.verdict;
                cases.clone_from(&verdict.cases);
                self.say(&verdict.sentence);
                self.summary.conformance = Some(verdict.sentence.clone());
                // It is no drawn plan, so it counts as a run only if it is not valid.
                match verdict.verdict {
                    Conclusion::Valid => Ok(true),
                    _ => self.add_run(subject, ran).map(|()| true),
                }
            },
        )?;
        self.unshrunk.clear();
        for reason in cases.iter().filter_map(|it| it.accepted.clone()) {
            self.summary.accepted.insert(reason, 1);
        }
        Ok(cases)
    }

    pub(super) fn draw_around(
        &mut self,
        cases: &[CaseResult],
        executor: &mut Executor,
    ) -> anyhow::Result<()> {
        let (limits, mut settings) = (version_limits(cases), Vec::new());
        for case in cases.iter().filter(|it| it.status == Status::Fails) {
            let why = format!("the conformance case {} fails", case.name);
            if cases.iter().any(|it| it.case() == case.case() && works(it)) {
                if limits
                    .get(&*case.api)
                    .is_none_or(|it| case.version <= Some(*it))
                    && !is_never_drawn(case)
                {
                    self.leave_out((RANDOM_VERSIONS.name, String::new()), &why);
                }
                continue;
            }
            for (at, (_, flags)) in affected()
                .into_iter()
                .enumerate()
                .filter(|it| case.name.starts_with(it.1.0))
            {
                for flag in flags {
                    match at < NARROW || case.version.is_some() {
                        true => self.leave_out((flag.name, String::new()), &why),
                        false => self.suspects.push((flag.name, why.clone())),
                    }
                }
            }
            match case.case() {
                "produce/base-offset" => settings.push((IGNORE_ACKED_OFFSETS.setting("true"), why)),
                "idempotence/producer-id" | "idempotence/retry"
                    if !executor.subject.given.get(&TRANSACTIONS) =>
                {
                    self.leave_out((TRANSACTIONS.name, String::new()), &why);
                    settings.push((NO_IDEMPOTENCE.setting("true"), why));
                }
                "list-offsets/latest"
                    if case.message.contains("the latest offset is")
                        && !self.truths.ends_with(&OF_LATEST_OFFSET) =>
                {
                    self.say(&format!(
                        "{} are no new findings: {why}",
                        OF_LATEST_OFFSET.join(", ")
                    ));
                    self.truths.extend(OF_LATEST_OFFSET);
                }
                _ => {}
            }
        }
        if !limits.is_empty() {
            let list = Vec::from_iter(limits.iter().map(|(api, it)| format!("{api}={it}")));
            settings.push((
                MAX_VERSIONS.setting(&list.join(",")),
                "conformance cases fail in newer versions".to_owned(),
            ));
        }
        for (setting, why) in settings {
            let setting = setting.map_err(anyhow::Error::msg)?;
            if !executor.subject.given.is_given(setting.flag) {
                self.say(&format!("every run has {setting}: {why}"));
                self.capabilities.fixed.push(setting.flag.name);
                self.capabilities.given.insert(setting.clone());
                executor.subject.given.insert(setting);
            }
        }
        Ok(())
    }

    /// After a failed run, stops drawing those of its flags whose area has a failed case.
    pub(super) fn leave_out_suspects(&mut self, ran: &Ran) {
        if !matches!(
            ran.outcome.verdict.verdict,
            Conclusion::Invalid | Conclusion::Stalled
        ) {
            return;
        }
        let is_drawn = |name| {
            ran.trial
                .plan
                .settings
                .iter()
                .any(|it| it.flag.name == name && it.text != "0")
        };
        for (name, why) in Vec::from_iter(self.suspects.extract_if(.., |it| is_drawn(it.0))) {
            self.leave_out(
                (name, String::new()),
                &format!("{why}, and so did a run with it"),
            );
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

/// For each API whose newest version fails a case, the newest that passes it.
fn version_limits(cases: &[CaseResult]) -> BTreeMap<&str, i16> {
    let mut limits = BTreeMap::new();
    for versions in cases.chunk_by(|a, b| a.case() == b.case()) {
        let newest = versions
            .iter()
            .rfind(|it| works(it) && !is_never_drawn(it))
            .and_then(|it| it.version);
        if let Some(newest) = newest.filter(|_| {
            versions
                .iter()
                .any(|it| it.status == Status::Fails && it.version > newest)
        }) {
            let limit = limits.entry(&*versions[0].api).or_insert(newest);
            *limit = newest.min(*limit);
        }
    }
    limits
}
