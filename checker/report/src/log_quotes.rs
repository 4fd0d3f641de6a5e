//! Quotes, for each incident, the few lines of the brokers' logs that name its partition, group or
//! transaction at its time. They illustrate it, and are no evidence for the verdict.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;
use std::ops::RangeInclusive;
use std::path::Path;

use checker_base::text::clip;
use checker_verdict::{Incident, Step, Verdict};

use crate::broker_log::{self, LogLine};

/// The logs are searched for this many of a verdict's incidents.
const INCIDENTS_MAX: usize = 5;
const QUOTES_MAX: usize = 10;
/// Of the lines of one broker that differ only in their numbers.
const ALIKE_MAX: usize = 2;
const QUOTE_CHARACTERS: usize = 220;
/// The most lines of one log and one rank that are considered for an incident.
const CANDIDATES_MAX: usize = 1_000;
/// Quotes reach the terminal, and so the logs of build servers. A line with one of these may not.
const SIGNS_OF_SECRETS: [&str; 7] = [
    "password",
    "secret",
    "token",
    "credential",
    "authorization:",
    "jaas",
    "://",
];
/// How far before and after its story an incident's time reaches.
const MARGIN_NS: i64 = 2_000_000_000;
const RUN_FILE_BYTES_MAX: u64 = 64 << 20;
const UUID_LENGTH: usize = 36;

/// A line that names a subject of an incident.
struct Candidate {
    broker: String,
    time: i64,
    /// Without its timestamp.
    text: String,
    /// A warning, an error or a truncation.
    is_grave: bool,
    /// It names only the topic of a coordinator, which many share.
    is_indirect: bool,
}

/// The search for one incident.
struct Search<'a> {
    incident: &'a mut Incident,
    /// The times of its story.
    moments: Vec<i64>,
    span: RangeInclusive<i64>,
    candidates: Vec<Candidate>,
    /// How many of them there are of each log and rank.
    counts: BTreeMap<(String, (bool, bool)), usize>,
}

impl Candidate {
    /// The lowest is quoted first.
    fn rank(&self) -> (bool, bool) {
        (!self.is_grave, self.is_indirect)
    }
}

/// Fills in the incidents' `log_lines` from the logs in a run's folder, if it has any.
pub fn add(verdict: &mut Verdict, dir: &Path) {
    let incidents = verdict.incidents.iter_mut().take(INCIDENTS_MAX);
    let mut searches = Vec::from_iter(incidents.filter_map(Search::new));
    let Some(start) = start_of(dir).filter(|_| !searches.is_empty()) else {
        return;
    };
    let mut topic_names = TopicNames::default();
    for (broker, path) in broker_log::files(dir) {
        let Ok(file) = std::fs::File::open(path) else {
            continue;
        };
        // What was read before an error can still be quoted.
        let _ =
            broker_log::for_each_line(std::io::BufReader::new(file), Some(start), |mut line| {
                line.text = topic_names.learn_and_apply(line.text);
                for search in &mut searches {
                    search.consider(&broker, &line);
                }
            });
    }
    for search in searches {
        search.finish();
    }
}

fn start_of(dir: &Path) -> Option<i128> {
    let file = std::fs::File::open(dir.join("run.json")).ok()?;
    let run = std::io::BufReader::new(file.take(RUN_FILE_BYTES_MAX));
    broker_log::started(&serde_json::from_reader(run).ok()?)
}

impl<'a> Search<'a> {
    fn new(incident: &'a mut Incident) -> Option<Self> {
        let of_story = incident.story.iter().map(|step| step.time);
        let moments = Vec::from_iter(of_story.chain([incident.stuck_since]).flatten());
        let from = moments.iter().min()?.saturating_sub(MARGIN_NS);
        let to = moments.iter().max()?.saturating_add(MARGIN_NS);
        Some(Self {
            incident,
            moments,
            span: from..=to,
            candidates: Vec::new(),
            counts: BTreeMap::new(),
        })
    }

    fn consider(&mut self, broker: &str, line: &LogLine) {
        // A follower may have failed long before anybody noticed a stall.
        let counts_at_any_time = line.alarm && !self.incident.stuck.is_empty();
        let is_in_time = |time: &i64| counts_at_any_time || self.span.contains(time);
        let Some(time) = line.time.filter(is_in_time) else {
            return;
        };
        let mut subjects = self.incident.subjects.iter();
        let is_internal = |subject: &str| subject.starts_with("__");
        let is_named = |subject: &str| match is_internal(subject) {
            true => line.text.contains(subject),
            false => broker_log::names(&line.text, subject),
        };
        let is_direct = subjects
            .clone()
            .any(|name| !is_internal(name) && is_named(name));
        // An exit has no subject but its broker.
        let is_brokers_alarm = line.alarm
            && self.incident.subjects.is_empty()
            && self
                .incident
                .brokers
                .iter()
                .any(|id| id.to_string() == broker);
        let is_wanted = is_direct || is_brokers_alarm || subjects.any(|name| is_named(name));
        if !is_wanted {
            return;
        }
        let lower_case = line.text.to_lowercase();
        if SIGNS_OF_SECRETS
            .iter()
            .any(|sign| lower_case.contains(sign))
        {
            return;
        }
        let candidate = Candidate {
            broker: broker.to_owned(),
            time,
            text: without_timestamp(&line.text).to_owned(),
            is_grave: line.alarm || lower_case.contains("truncat"),
            is_indirect: !is_direct,
        };
        let count = self
            .counts
            .entry((broker.to_owned(), candidate.rank()))
            .or_insert(0);
        *count += 1;
        if *count <= CANDIDATES_MAX {
            self.candidates.push(candidate);
        }
    }

    /// Chooses the grave lines first, and then those that are nearest to a step of the story.
    fn finish(mut self) {
        let distance = |time: i64| {
            self.moments
                .iter()
                .map(|moment| moment.abs_diff(time))
                .min()
        };
        self.candidates
            .sort_by_key(|line| (line.rank(), distance(line.time)));
        let mut texts = BTreeSet::new();
        let mut alike = BTreeMap::new();
        let is_news = |line: &&Candidate| {
            let shape = line
                .text
                .replace(|character: char| character.is_ascii_digit(), "");
            let count = alike.entry((line.broker.clone(), shape)).or_insert(0);
            let is_news = *count < ALIKE_MAX && texts.insert(line.text.clone());
            *count += usize::from(is_news);
            is_news
        };
        let mut chosen = Vec::from_iter(self.candidates.iter().filter(is_news).take(QUOTES_MAX));
        chosen.sort_by_key(|line| line.time);
        let quote = |line: &Candidate| {
            let text = clip(&line.text, QUOTE_CHARACTERS);
            Step::at(line.time, format!("{}: {text}", writer(&line.broker)))
        };
        self.incident.log_lines = chosen.into_iter().map(quote).collect();
    }
}

/// `broker 2` for `2.log`. The log of a service has its name.
fn writer(log: &str) -> String {
    match log.parse::<u32>() {
        Ok(id) => format!("broker {id}"),
        Err(_) => log.to_owned(),
    }
}

fn without_timestamp(line: &str) -> &str {
    let end = if line.starts_with('[') { ']' } else { ' ' };
    line.split_once(end)
        .map_or(line, |(_, rest)| rest.trim_start())
}

/// The names of topics by their ids. The reference broker logs ids, and the name only once.
#[derive(Default)]
struct TopicNames(BTreeMap<String, String>);

impl TopicNames {
    fn learn_and_apply(&mut self, line: String) -> String {
        let field = |name: &str| {
            let value = line.split_once(name)?.1.split(' ').next()?;
            Some(value.trim_matches('"'))
        };
        let id = field(" partition=").and_then(|value| Some(value.rsplit_once('-')?.0));
        let Some(id) = id.filter(|id| id.len() == UUID_LENGTH) else {
            return line;
        };
        if let Some(name) = field(" name=") {
            self.0.insert(id.to_owned(), name.to_owned());
        }
        match self.0.get(id) {
            Some(name) => line.replace(id, name),
            None => line,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The quotes for an incident on partition `t-1` at 10 s, from the logs of brokers 1, 2, ….
    fn quotes(logs: &[&str]) -> Vec<String> {
        let dir = tempfile::tempdir().expect("a folder");
        let write = |name: &str, text: &str| {
            std::fs::write(dir.path().join(name), text).expect("it can be written");
        };
        write("run.json", r#"{"started": "2026-01-02T03:04:00Z"}"#);
        std::fs::create_dir(dir.path().join("brokers")).expect("a folder");
        for (broker, log) in (1..).zip(logs) {
            write(&format!("brokers/{broker}.log"), log);
        }
        let mut incident = Incident::default();
        incident.story = vec![Step::at(10_000_000_000, String::new())];
        incident.subjects = vec!["t-1".to_owned()];
        let mut verdict = Verdict::default();
        verdict.incidents = vec![incident];
        add(&mut verdict, dir.path());
        let lines = verdict.incidents.remove(0).log_lines;
        lines.into_iter().map(|line| line.says).collect()
    }

    #[test]
    fn only_lines_about_that_partition_at_that_time_are_quoted() {
        let log = "[2026-01-02 03:04:01,000] INFO Truncating t-1 to 3\n\
                   [2026-01-02 03:04:09,500] INFO Truncating t-10 to 4\n\
                   [2026-01-02 03:04:09,600] INFO [Log partition=t-1, dir=/d] Truncating to 5\n";
        let expected = "broker 2: INFO [Log partition=t-1, dir=/d] Truncating to 5";
        assert_eq!(quotes(&["", log]), [expected]);
    }

    #[test]
    fn a_topic_id_is_quoted_as_its_name() {
        let id = "00000000-0000-0000-0000-000000000007";
        let log = format!(
            "2026-01-02T03:04:01Z INFO opened partition={id}-1 name=\"t\"\n\
             2026-01-02T03:04:10Z INFO truncating partition={id}-1 to=5\n"
        );
        assert_eq!(
            quotes(&[&log]),
            ["broker 1: INFO truncating partition=t-1 to=5"]
        );
    }

    #[test]
    fn a_line_that_may_hold_a_secret_is_not_quoted() {
        let log = "2026-01-02T03:04:10Z WARN t-1 cannot reach s3://user:hunter2@store\n\
                   2026-01-02T03:04:10Z WARN t-1 has sasl.Password=hunter2\n";
        assert_eq!(quotes(&[log]), [""; 0]);
    }

    #[test]
    fn a_flood_of_alike_lines_hides_no_other() {
        let line = |number| format!("2026-01-02T03:04:10Z WARN t-1 lags by {number}\n");
        let log = String::from_iter((0..100).map(line)) + "2026-01-02T03:04:11Z INFO t-1 moved\n";
        let quotes = quotes(&[&log]);
        assert_eq!(quotes.len(), ALIKE_MAX + 1);
        assert_eq!(quotes[ALIKE_MAX], "broker 1: INFO t-1 moved");
    }
}
