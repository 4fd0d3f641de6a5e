//! Quotes, for each incident, the few log entries that name its producer, partition, group or
//! transaction at its time. They illustrate it, and are no evidence for the verdict.

mod entries;
mod exceptions;
mod excerpts;

use checker_analysis::Kind;
use checker_analysis::definition::Tag;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::BufReader;
use std::ops::RangeInclusive;
use std::path::Path;

use checker_base::text::count;
use checker_verdict::{Incident, Step, Verdict};

use crate::broker_log;
use entries::{Entry, Level};
pub(crate) use exceptions::add as add_exceptions;
use excerpts::{ClientLog, LastWords};

/// The logs are searched for this many of a verdict's incidents.
pub(crate) const INCIDENTS_MAX: usize = 5;
/// Of the brokers' logs, besides the last words of a process.
const QUOTES_MAX: usize = 4;
/// Entries that are neither alarms nor truncations only fill the quotes up to this number.
const PLAIN_QUOTES_MAX: usize = 3;
/// Of the entries that differ only in their numbers.
const ALIKE_MAX: usize = 2;
/// The most different entries that are considered for an incident.
const CANDIDATES_MAX: usize = 5_000;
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

/// How much an entry says about an incident. The first is quoted first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Relevance {
    /// An alarm that names the producer, the transactional id or the group.
    AlarmAboutClient,
    /// An exception or a truncation of the partition, or of the coordinator's partition.
    Failure,
    Alarm,
    AboutClient,
    AboutLeadership,
    AboutPartition,
    /// It names only the topic of a coordinator, which many share.
    AboutInternalTopic,
}

/// Of one broker's entries that differ only in their numbers, the nearest to the incident.
struct Candidate {
    broker: String,
    time: i64,
    text: String,
    relevance: Relevance,
    /// How many such entries there are.
    count: u64,
}

/// The search for one incident.
struct Search<'a> {
    incident: &'a mut Incident,
    /// When it began and when it showed.
    moments: Vec<i64>,
    span: RangeInclusive<i64>,
    /// By broker, and by their text without its numbers.
    candidates: BTreeMap<(String, String), Candidate>,
    last_words: LastWords,
}

/// Fills in the incidents' exceptions and `log_lines` from the logs in a run's folder.
pub fn add(verdict: &mut Verdict, dir: &Path) {
    let Some(start) = start_of(dir) else {
        return;
    };
    add_exceptions(&mut verdict.incidents, dir, start);
    let incidents = verdict.incidents.iter_mut().take(INCIDENTS_MAX);
    let mut searches = Vec::from_iter(incidents.filter_map(Search::new));
    if searches.is_empty() {
        return;
    }
    for (broker, path) in broker_log::files(dir) {
        entries::for_each(&path, start, |entry| {
            for search in &mut searches {
                search.consider(&broker, entry);
            }
        });
    }
    for search in searches {
        let of_client = search.quotes_of_client(dir, start);
        search.finish(of_client);
    }
}

/// A line of a broker's log.
#[derive(Clone, Debug)]
pub struct Logged {
    /// The name of the log, such as `2`.
    pub log: String,
    /// In ns since the run began; `None` if the log has no timestamps.
    pub time: Option<i64>,
    /// A line without a timestamp follows the line that it continues.
    pub text: String,
}

/// The lines with one of these texts in the logs of a run's folder. `start` is the time 0 of its
/// history, in ns since 1970.
pub fn lines_with(texts: &[&str], dir: &Path, start: i128) -> Vec<Logged> {
    let mut found = Vec::new();
    for (log, path) in broker_log::files(dir) {
        let Ok(file) = File::open(path) else {
            continue;
        };
        let mut previous = String::new();
        let mut time = None;
        // What cannot be read is no evidence.
        let _ = broker_log::for_each_line(BufReader::new(file), Some(start), |line| {
            let of_other_layout = || Some(entries::time_in_other_layout(&line.text, start)?.0);
            let own_time = line.time.or_else(of_other_layout);
            time = own_time.or(time);
            if texts.iter().any(|text| line.text.contains(text)) {
                let continued = if own_time.is_some() { "" } else { &previous };
                found.push(Logged {
                    log: log.clone(),
                    time,
                    text: format!("{continued} {}", line.text),
                });
            }
            previous = line.text;
        });
    }
    found
}

fn start_of(dir: &Path) -> Option<i128> {
    broker_log::started(&crate::stored::json(&dir.join("run.json")).ok()??)
}

fn may_concern_cleaner(incident: &Incident) -> bool {
    let mut kinds = incident.anomalies().filter_map(Kind::named);
    kinds.any(|kind| {
        kind.is(Tag::Loss)
            || matches!(
                kind,
                Kind::ResurrectedKey | Kind::G1a | Kind::PollSkip | Kind::IntPollSkip
            )
    })
}

fn may_hold_secret(text: &str) -> bool {
    let lower_case = text.to_lowercase();
    let mut signs = SIGNS_OF_SECRETS.iter();
    signs.any(|sign| lower_case.contains(sign))
}

fn without_numbers(text: &str) -> String {
    text.replace(|character: char| character.is_ascii_digit(), "")
}

impl<'a> Search<'a> {
    fn new(incident: &'a mut Incident) -> Option<Self> {
        let own = [incident.from, incident.to, incident.stuck_since];
        let of_story = incident.story.iter().map(|step| step.time);
        let all = Vec::from_iter(of_story.chain(own).flatten());
        let from = all.iter().min()?.saturating_sub(MARGIN_NS);
        let to = all.iter().max()?.saturating_add(MARGIN_NS);
        let moments = Vec::from_iter(own.into_iter().flatten());
        let moments = if moments.is_empty() { all } else { moments };
        let began = moments.iter().min()?.saturating_sub(MARGIN_NS);
        Some(Self {
            incident,
            moments,
            span: from..=to,
            candidates: BTreeMap::new(),
            last_words: LastWords::within(began..=to),
        })
    }

    fn distance(&self, time: i64) -> u64 {
        let distances = self.moments.iter().map(|moment| moment.abs_diff(time));
        distances.min().unwrap_or(u64::MAX)
    }

    fn consider(&mut self, broker: &str, entry: &Entry) {
        let Some(time) = entry.time.filter(|time| time <= self.span.end()) else {
            return;
        };
        if self.incident.ended_process.as_deref() == Some(broker) {
            self.last_words.consider(time, entry);
        }
        // A follower may have failed long before anybody noticed a stall.
        let counts_earlier = entry.level > Level::Info && !self.incident.stuck.is_empty();
        if time < *self.span.start() && !counts_earlier {
            return;
        }
        let Some(relevance) = self.relevance(broker, entry) else {
            return;
        };
        let text = entry.quote();
        let key = (broker.to_owned(), without_numbers(&text));
        let known = self.candidates.get(&key);
        let is_full = known.is_none() && self.candidates.len() >= CANDIDATES_MAX;
        if is_full || may_hold_secret(&text) {
            return;
        }
        let order = |relevance: Relevance, time: i64| (relevance, self.distance(time));
        let is_better =
            known.is_none_or(|known| order(relevance, time) < order(known.relevance, known.time));
        let count = known.map_or(0, |known| known.count) + 1;
        if is_better {
            let broker = broker.to_owned();
            let candidate = Candidate {
                broker,
                time,
                text,
                relevance,
                count,
            };
            self.candidates.insert(key, candidate);
        } else if let Some(known) = self.candidates.get_mut(&key) {
            known.count = count;
        }
    }

    fn relevance(&self, broker: &str, entry: &Entry) -> Option<Relevance> {
        let incident = &*self.incident;
        let contains = |text: &str| entry.lines().any(|line| line.contains(text));
        let names =
            |name: &str| contains(name) && entry.lines().any(|line| broker_log::names(line, name));
        let is_partition =
            |name: &str| name.starts_with("__") || incident.key.as_deref() == Some(name);
        let named = Vec::from_iter(incident.subjects.iter().filter(|subject| names(subject)));
        let is_alarm = entry.level > Level::Info;
        if named.is_empty() {
            // An exit has no subject but its broker.
            let is_party = || incident.brokers.iter().any(|id| id.to_string() == broker);
            let has_no_subject = incident.subjects.is_empty() && incident.ended_process.is_none();
            if is_alarm && has_no_subject && is_party() {
                return Some(Relevance::Alarm);
            }
            let mut topics = incident.subjects.iter();
            let is_whole_topic = |name: &&String| name.starts_with("__") && !name.contains('-');
            let names_topic =
                is_alarm && topics.any(|name| is_whole_topic(&name) && contains(name));
            return names_topic.then_some(Relevance::AboutInternalTopic);
        }
        let names_producer = incident
            .producer_id
            .is_some_and(|id| names(&id.to_string()));
        let names_client = names_producer && contains("roducer")
            || named.iter().any(|subject| !is_partition(subject));
        let truncates = contains("runcat") && !contains("has no effect");
        let names_partition = named.iter().any(|name| incident.key.as_ref() == Some(name));
        Some(match (is_alarm, names_client) {
            (true, true) => Relevance::AlarmAboutClient,
            // A coordinator rarely has a reason to name one partition of a transaction.
            (false, true) if names_partition && !names_producer => Relevance::Failure,
            _ if truncates || is_alarm && entry.has_exception() => Relevance::Failure,
            (true, false) => Relevance::Alarm,
            (false, true) => Relevance::AboutClient,
            (false, false) if ["eader", "ISR"].into_iter().any(contains) => {
                Relevance::AboutLeadership
            }
            // A cleaner writes such lines about every partition, all the time.
            (false, false)
                if ["ompact", "lean"].into_iter().any(contains)
                    && !may_concern_cleaner(incident) =>
            {
                return None;
            }
            (false, false) => Relevance::AboutPartition,
        })
    }

    fn quotes_of_client(&self, dir: &Path, start: i128) -> Vec<Step> {
        // The name comes from a verdict, which must not lead out of the folder.
        let is_plain = |name: &&String| !name.contains(['/', '\\']) && name.ends_with(".log");
        let Some(name) = self.incident.client_log.as_ref().filter(is_plain) else {
            return Vec::new();
        };
        let shown = self.incident.to.unwrap_or(*self.span.end());
        let mut log = ClientLog::new(name, *self.span.start(), shown);
        entries::for_each(&dir.join(name), start, |entry| log.consider(entry));
        log.quotes()
    }

    /// Takes the most relevant entries of the incident's own time, and then those further away.
    fn chosen(&self) -> Vec<Step> {
        let mut candidates = Vec::from_iter(self.candidates.values());
        let is_stall = !self.incident.stuck.is_empty();
        candidates.sort_by_key(|candidate| {
            let distance = self.distance(candidate.time);
            let is_plain = candidate.relevance > Relevance::Alarm;
            let is_far = !is_stall && distance > MARGIN_NS.unsigned_abs();
            (is_plain, is_far, candidate.relevance, distance)
        });
        let mut chosen: Vec<&Candidate> = Vec::new();
        for candidate in &candidates {
            let most = match candidate.relevance > Relevance::Alarm {
                true => PLAIN_QUOTES_MAX,
                false => QUOTES_MAX,
            };
            if chosen.len() >= most {
                break;
            }
            let shape = without_numbers(&candidate.text);
            let alike = chosen
                .iter()
                .filter(|it| without_numbers(&it.text) == shape);
            if alike.count() < ALIKE_MAX && chosen.iter().all(|it| it.text != candidate.text) {
                chosen.push(candidate);
            }
        }
        let with_the_same_text = |quoted: &&Candidate| {
            let is_same = |other: &&&Candidate| {
                let is_near = other.time.abs_diff(quoted.time) <= MARGIN_NS.unsigned_abs();
                other.text == quoted.text && is_near
            };
            let same = candidates.iter().filter(is_same);
            quote(Vec::from_iter(same.copied()))
        };
        chosen.iter().map(with_the_same_text).collect()
    }

    fn finish(self, of_client: Vec<Step>) {
        let mut quotes = self.chosen();
        if let Some(process) = &self.incident.ended_process {
            let last_words = self.last_words.quotes(&writer(process));
            quotes.retain(|quote| last_words.iter().all(|last| last.time != quote.time));
            quotes.truncate(QUOTES_MAX - last_words.len());
            quotes.extend(last_words);
        }
        quotes.extend(of_client);
        quotes.sort_by_key(|quote| (quote.time.is_none(), quote.time));
        self.incident.log_lines = quotes;
    }
}

/// One entry that several brokers may have logged at about the same time.
/// It names them all, the earliest first.
fn quote(mut same: Vec<&Candidate>) -> Step {
    same.sort_by_key(|candidate| candidate.time);
    let earliest = same[0];
    let writers = Vec::from_iter(same.iter().map(|candidate| writer(&candidate.broker)));
    let repeats = match earliest.count - 1 {
        0 => String::new(),
        more => format!(" (and {} more like it)", count(more)),
    };
    let says = format!("{}: {}{repeats}", writers.join(", "), earliest.text);
    Step::at(earliest.time, says)
}

/// `broker 2` for `2.log`. The log of a service has its name.
fn writer(log: &str) -> String {
    match log.parse::<u32>() {
        Ok(id) => format!("broker {id}"),
        Err(_) => log.to_owned(),
    }
}

#[cfg(test)]
mod tests;
