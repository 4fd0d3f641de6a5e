//! JUnit XML, restricted to the subset that Jenkins, GitLab and GitHub Actions all read.
//!
//! A broker anomaly is a `failure`, with one test case per type, because GitLab shows only one
//! failure per case. An inconclusive run is an `error`. What does not fail the job is `skipped`.
//! A regression test and a conformance case are each one test case, whose name never changes.
//! There is no `system-out`, because CI servers scan it for directives to attach files.

use std::collections::{BTreeMap, BTreeSet};

use checker_analysis::Kind;
use checker_base::text::{capitalised, escape};
use checker_verdict::{Conclusion, Incident};

use super::MARK;
use crate::digest::{Case, CaseStatus, Digest, Excused, Finding};

/// The file's name.
pub const FILE: &str = "junit.xml";

/// The budget for stories in one file, in bytes: GitLab rejects a file of 30 MB. Further failures
/// get only their first witness and their command.
const STORIES: usize = 8_000_000;

/// The class of the conformance cases.
const CONFORM: &str = "harness.conform";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Blame {
    Failure,
    Error,
    Skipped,
}

struct Problem<'a> {
    blame: Blame,
    kind: &'a str,
    message: String,
    story: String,
}

impl Problem<'_> {
    fn skipped(message: String) -> Self {
        Self {
            blame: Blame::Skipped,
            kind: "skipped",
            message,
            story: String::new(),
        }
    }
}

#[derive(Default)]
struct Sums {
    tests: u64,
    failures: u64,
    errors: u64,
    skipped: u64,
    took_ms: u64,
}

impl Sums {
    fn add(&mut self, blame: Option<Blame>, took_ms: u64) {
        self.tests += 1;
        self.failures += u64::from(blame == Some(Blame::Failure));
        self.errors += u64::from(blame == Some(Blame::Error));
        self.skipped += u64::from(blame == Some(Blame::Skipped));
        self.took_ms = self.took_ms.saturating_add(took_ms);
    }

    fn attributes(&self) -> String {
        let (tests, failures, errors) = (self.tests, self.failures, self.errors);
        let time = seconds(self.took_ms);
        format!(r#"tests="{tests}" failures="{failures}" errors="{errors}" time="{time}""#)
    }
}

/// The document for these suites, each a name and its runs.
pub fn document(suites: &[(&str, Vec<&Digest>)]) -> String {
    of_job(suites, &|run| run.verdict != Conclusion::Valid)
}

/// The same, with a failure or an error for exactly those runs that are red.
pub fn of_job(suites: &[(&str, Vec<&Digest>)], is_red: &dyn Fn(&Digest) -> bool) -> String {
    let (mut body, mut all, mut room) = (String::new(), Sums::default(), STORIES);
    for (suite, runs) in suites {
        let (mut cases, mut sums) = (String::new(), Sums::default());
        let mut seen: BTreeMap<String, u32> = BTreeMap::new();
        for run in runs {
            // GitLab keeps only one of several cases with the same name.
            let identity = match run.cases.is_empty() {
                true => run.label(),
                false => CONFORM.to_owned(),
            };
            let times = seen.entry(identity).and_modify(|n| *n += 1).or_insert(1);
            let suffix = match *times {
                1 => String::new(),
                times => format!(" (run {times})"),
            };
            // Jenkins treats everything before the last dot as a package.
            let class = match run.cases.is_empty() {
                true => attribute(&format!("harness.{}", suite.replace('.', "_"))),
                false => CONFORM.to_owned(),
            };
            let mut took_ms = run.took_ms;
            for (name, problem) in test_cases(run, &suffix, is_red(run)) {
                for sums in [&mut sums, &mut all] {
                    sums.add(problem.as_ref().map(|problem| problem.blame), took_ms);
                }
                let inside = problem.map(|problem| element(run, &problem, &mut room));
                cases += &format!(
                    "    <testcase classname=\"{class}\" name=\"{}\" time=\"{}\">{}</testcase>\n",
                    attribute(&name),
                    seconds(std::mem::take(&mut took_ms)),
                    inside.unwrap_or_default()
                );
            }
        }
        body += &format!(
            "  <testsuite name=\"{}\" {} skipped=\"{}\">\n{}{cases}  </testsuite>\n",
            attribute(suite),
            sums.attributes(),
            sums.skipped,
            properties(runs)
        );
    }
    with_root(&all, &body)
}

/// The name of each test case of a run, and what is wrong in it.
fn test_cases<'a>(
    run: &'a Digest,
    suffix: &str,
    is_red: bool,
) -> Vec<(String, Option<Problem<'a>>)> {
    let mut problems = problems_in_job(run, is_red);
    if !run.cases.is_empty() {
        let of_case = |case: &Case| (format!("{}{suffix}", case.name), problem_of(case, is_red));
        problems.retain(|problem| problem.kind != Kind::Nonconformance.name());
        let of_run = |problem: Problem<'a>| (format!("{}{suffix}", problem.kind), Some(problem));
        let others = problems.into_iter().map(of_run);
        return run.cases.iter().map(of_case).chain(others).collect();
    }
    let label = format!("{}{suffix}", run.label());
    if run.test.is_some() && run.has_only_known_findings() {
        let message = format!("An expected failure. {}", run.sentence);
        return vec![(label, Some(Problem::skipped(message)))];
    }
    if run.test.is_some() || problems.is_empty() {
        return vec![(label, problems.into_iter().next())];
    }
    let named = |problem: Problem<'a>| (format!("{label}: {}", problem.kind), Some(problem));
    problems.into_iter().map(named).collect()
}

fn problem_of(case: &Case, is_red: bool) -> Option<Problem<'static>> {
    match case.status.clone() {
        CaseStatus::Passed => None,
        CaseStatus::Failed { why, transcript } if is_red => Some(Problem {
            blame: Blame::Failure,
            kind: Kind::Nonconformance.name(),
            message: why,
            story: transcript,
        }),
        CaseStatus::Failed { why, .. } | CaseStatus::Skipped { why } => Some(Problem::skipped(why)),
    }
}

fn with_root(all: &Sums, body: &str) -> String {
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n{MARK}\n\
         <testsuites name=\"harness\" {}>\n{body}</testsuites>\n",
        all.attributes()
    )
}

/// Lists what no run of the suite could check, and what was excused. A case would count as a test.
fn properties(runs: &[&Digest]) -> String {
    let checked = || runs.iter().filter(|run| !run.not_checked.is_empty());
    let lines = checked().take(1).flat_map(|run| &run.not_checked);
    let common = lines.filter(|line| checked().all(|run| run.not_checked.contains(line)));
    let properties = common.map(|line| {
        let (names, reason) = line.split_once(": ").unwrap_or((line, ""));
        let (names, reason) = (attribute(names), attribute(reason));
        format!("      <property name=\"not checked: {names}\" value=\"{reason}\"/>\n")
    });
    let excused = Excused::of(runs.iter().copied()).lines();
    let excused = (!excused.is_empty()).then(|| {
        let value = attribute(&excused.join("\n"));
        format!("      <property name=\"excused\" value=\"{value}\"/>\n")
    });
    let properties = properties.chain(excused).chain(fingerprints(runs));
    match properties.collect::<String>() {
        none if none.is_empty() => none,
        some => format!("    <properties>\n{some}    </properties>\n"),
    }
}

/// One property for each bug in the suite.
fn fingerprints(runs: &[&Digest]) -> BTreeSet<String> {
    let property = |incident: &Incident| {
        let value = attribute(&incident.fingerprint.as_ref()?.to_string());
        let name = match incident.accepted {
            Some(_) => "accepted fingerprint",
            None => "fingerprint",
        };
        Some(format!(
            "      <property name=\"{name}\" value=\"{value}\"/>\n"
        ))
    };
    let incidents = runs.iter().flat_map(|run| &run.incidents);
    incidents.filter_map(property).collect()
}

fn problems_in_job(run: &Digest, is_red: bool) -> Vec<Problem<'_>> {
    let mut problems = problems(run);
    if !is_red {
        for problem in &mut problems {
            problem.blame = Blame::Skipped;
        }
    } else if problems.is_empty() {
        let mut reasons = Excused::of([run]).lines();
        reasons.extend(run.suspicions.iter().cloned());
        problems.push(Problem {
            blame: Blame::Failure,
            kind: "rejected",
            message: "The job rejects the run's excused findings or suspicions.".to_owned(),
            story: reasons.join("\n"),
        });
    }
    problems
}

fn problems(run: &Digest) -> Vec<Problem<'_>> {
    let is_new = |finding: &&Finding| !run.known.contains(&finding.name);
    let found = run.findings.iter().filter(is_new).map(|finding| {
        let own = format!("{}. {}", finding.heading(), finding.first);
        let incidents = run.incidents.iter().filter(|one| one.has(&finding.name));
        let incident = incidents.min_by_key(|incident| incident.accepted.is_some());
        let story = finding.story.join("\n");
        let (message, story) = match incident {
            Some(it) => {
                let lines = it.lines().join("\n");
                (
                    capitalised(&it.headline),
                    format!("{lines}\n\n{own}\n{story}"),
                )
            }
            None => (own, format!("{story}\n\n{}", run.sentence)),
        };
        Problem {
            blame: Blame::Failure,
            kind: &finding.name,
            message,
            story,
        }
    });
    let blame = match run.verdict {
        Conclusion::Valid => None,
        Conclusion::Invalid | Conclusion::Stalled => {
            run.findings.is_empty().then_some(Blame::Failure)
        }
        Conclusion::Infrastructure | Conclusion::Vacuous | Conclusion::Unknown => {
            Some(Blame::Error)
        }
    };
    let of_the_run = blame.map(|blame| Problem {
        blame,
        kind: run.verdict.word(),
        message: run.sentence.clone(),
        story: run.notes.join("\n"),
    });
    found.chain(of_the_run).collect()
}

fn element(run: &Digest, problem: &Problem<'_>, room: &mut usize) -> String {
    let tag = match problem.blame {
        Blame::Failure => "failure",
        Blame::Error => "error",
        Blame::Skipped => return format!("<skipped message=\"{}\"/>", attribute(&problem.message)),
    };
    let story = escape(&problem.story);
    *room = room.saturating_sub(story.len());
    let story = if *room > 0 {
        &story
    } else {
        "The story is in the run's own junit.xml."
    };
    let folder = match run.name.as_str() {
        "" => String::new(),
        name => format!("\nFolder: {}", escape(name)),
    };
    // GitLab shows the text but not the message, so the text repeats it.
    format!(
        "<{tag} type=\"{}\" message=\"{}\">{}\n{story}\n\nRun it again: {}{folder}</{tag}>",
        attribute(problem.kind),
        attribute(&problem.message),
        escape(&problem.message),
        escape(&run.command),
    )
}

fn attribute(text: &str) -> String {
    escape(text).replace('\n', "&#10;").replace('\t', "&#9;")
}

fn seconds(ms: u64) -> String {
    format!("{}.{:03}", ms / 1_000, ms % 1_000)
}
