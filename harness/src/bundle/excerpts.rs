//! The parts of a run's files that go into a bundle: log lines around the incident, and no secret.
//!
//! A run masks the secrets that it knows. A broker may log others, so everything is
//! also masked by the names of settings.

use std::collections::VecDeque;
use std::io::{BufRead as _, BufReader};
use std::ops::RangeInclusive;
use std::path::Path;

use anyhow::Context as _;
use checker_base::text::clip;
use checker_history::requests::{self, Request, Requests};
use checker_report::broker_log::time_of;
use checker_verdict::Incident;
use harness_base::secrets::{HIDDEN, hide, is_secret, masked};
use serde_json::Value as Json;

/// How much of a log is kept before an incident's first step and after its last.
const MARGIN_NS: i64 = 5_000_000_000;
pub(super) const APPLICATION_LOG: &str = "application.log";
/// The most lines of one log. Later ones are preferred, since they are closer to the failure.
const LINES_MAX: usize = 3_000;
const LINE_CHARS_MAX: usize = 1_000;

/// The time around an incident, if it has times.
fn window(incident: &Incident) -> Option<RangeInclusive<i64>> {
    let of_story = incident.story.iter().filter_map(|step| step.time);
    let times = of_story.chain(incident.stuck_since);
    let (first, last) = times.clone().min().zip(times.max())?;
    Some(first - MARGIN_NS..=last.saturating_add(MARGIN_NS))
}

/// The file of the requests that were sent around an incident, and name one of its subjects.
pub(super) fn of_requests(
    dir: &Path,
    incident: &Incident,
) -> anyhow::Result<Option<(String, Vec<u8>)>> {
    let file = std::fs::File::open(dir.join(requests::FILE)).ok();
    let Some((file, window)) = file.zip(window(incident)) else {
        return Ok(None);
    };
    let is_wanted = |request: &Request| {
        let names = [&request.key, &request.group, &request.transactional_id];
        let mut names = names.into_iter().flatten();
        let subjects = &incident.subjects;
        let is_named = subjects.is_empty() || names.any(|name| subjects.contains(name));
        is_named && window.contains(&request.time) || incident.requests.contains(request)
    };
    let mut near = Requests::read_from(BufReader::new(file), is_wanted);
    let mut bytes = Vec::new();
    near.omitted.dropped += drop_middle(&mut near.lines);
    near.write_to(&mut bytes)?;
    Ok(Some((requests::FILE.to_owned(), bytes)))
}

/// Keeps the beginning and the end of a long incident, and returns how many lines it has dropped.
fn drop_middle(lines: &mut Vec<Request>) -> u64 {
    let surplus = lines.len().saturating_sub(LINES_MAX);
    let start = lines.len().min(LINES_MAX / 2);
    lines.drain(start..start + surplus).len() as u64
}

/// Each log's name and its lines around the incident. Of a log without timestamps, its end.
pub(super) fn of_logs(
    dir: &Path,
    incident: &Incident,
    start: Option<i128>,
) -> anyhow::Result<Vec<(String, String)>> {
    let window = window(incident);
    let logs = std::fs::read_dir(dir.join("brokers")).into_iter().flatten();
    let mut logs = Vec::from_iter(logs.flatten().map(|it| it.path()));
    logs.retain(|path| path.is_file() && path.extension().is_some_and(|it| it == "log"));
    logs.sort();
    logs.extend(Some(dir.join(APPLICATION_LOG)).filter(|path| path.is_file()));
    let excerpt = |path: &Path| {
        let (mut around, mut end, mut time) = (VecDeque::new(), VecDeque::new(), None);
        let mut redactor = Redactor::default();
        let mut log = std::fs::read(path)?;
        hide(&mut log);
        for line in std::io::Cursor::new(log).split(b'\n') {
            // Before anything is cut, which could separate a secret from its name.
            let line = redactor.line(&String::from_utf8_lossy(&line?));
            let line = clip(&line, LINE_CHARS_MAX) + "\n";
            // The lines of a stack trace have the time of the line before them.
            time = time_of(&line, start).or(time);
            let is_near = window
                .as_ref()
                .zip(time)
                .is_some_and(|(it, time)| it.contains(&time));
            let kept = if is_near { &mut around } else { &mut end };
            kept.push_back(line);
            kept.drain(..kept.len().saturating_sub(LINES_MAX));
        }
        let lines = if around.is_empty() { end } else { around };
        std::io::Result::Ok(String::from_iter(lines))
    };
    let named = logs.iter().map(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let lines = excerpt(path).with_context(|| format!("{} cannot be read", path.display()));
        Ok((name.into_owned(), lines?))
    });
    named.collect()
}

/// Cuts lines at their first secret, and hides the lines of PEM private keys.
#[derive(Default)]
struct Redactor {
    is_in_key: bool,
}

impl Redactor {
    fn line(&mut self, line: &str) -> String {
        let (was_in_key, has_marker) = (self.is_in_key, line.contains("PRIVATE KEY-----"));
        if has_marker {
            self.is_in_key = !line.contains("-----END");
        }
        match was_in_key || has_marker {
            true => HIDDEN.to_owned(),
            false => masked(&masked_in_other_notations(line)),
        }
    }
}

pub(super) fn redacted(text: &str) -> String {
    let mut redactor = Redactor::default();
    Vec::from_iter(text.split('\n').map(|line| redactor.line(line))).join("\n")
}

/// Logs also print settings as JSON or YAML, and the headers of requests to object stores.
fn masked_in_other_notations(line: &str) -> String {
    let is_of_name = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let secret = line.match_indices([':', '=']).find(|(at, _)| {
        let before = line[..*at].trim_end_matches(['"', '\'', '\\', ' ']);
        let name = before[before.trim_end_matches(is_of_name).len()..].to_lowercase();
        let endings = ["authorization", "accountkey", "signature"];
        is_secret(&name) || endings.iter().any(|it| name.ends_with(it))
    });
    secret.map_or(line.to_owned(), |(at, _)| {
        format!("{}{HIDDEN}", &line[..=at])
    })
}

/// Masks secrets in JSON, which stays well-formed.
pub(super) fn without_secrets(json: Json) -> Json {
    let field = |(name, value): (String, Json)| match is_secret(&name) && value.is_string() {
        true => (name, Json::from(HIDDEN)),
        false => (name, without_secrets(value)),
    };
    match json {
        Json::String(text) => redacted(&text).into(),
        Json::Array(all) => all.into_iter().map(without_secrets).collect(),
        Json::Object(fields) => Json::Object(fields.into_iter().map(field).collect()),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_masked_in_every_usual_notation() {
        for line in [
            "ssl.key.password = hunter2",
            r#"{"level":"info","s3_secret_key": "hunter2"}"#,
            "  token: hunter2",
            "Proxy-Authorization: Bearer hunter2",
            "AccountName=a;AccountKey=hunter2",
            "connecting to postgres://app:hunter2@db/x",
            "-----BEGIN EC PRIVATE KEY-----\nhunter2\n-----END EC PRIVATE KEY-----",
        ] {
            let text = redacted(&format!("before\n{line}\nafter: 1"));
            assert!(!text.contains("hunter2"), "{text}");
            assert!(
                text.starts_with("before\n") && text.ends_with("\nafter: 1"),
                "{text}"
            );
        }
    }
}
