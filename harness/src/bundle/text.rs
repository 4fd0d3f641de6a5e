//! The text of a bug report, as Markdown that can be pasted into an issue.

use checker_base::text::{capitalised, in_words};
use checker_report::ci::markdown::{block, prose};
use checker_verdict::Verdict;
use serde_json::Value as Json;

use harness_hunt::investigation::ShrinkFile;

/// The settings that are command lines.
pub(super) const PROGRAMS: [&str; 4] = [
    "exec",
    "client-command",
    "verifiable-producer",
    "verifiable-consumer",
];

/// The settings that decide what a cluster has promised.
const SETTINGS: [&str; 18] = [
    "exec",
    "application",
    "guarantee",
    "client-command",
    "verifiable-producer",
    "verifiable-consumer",
    "target",
    "runtime",
    "brokers",
    "replication-factor",
    "min-isr",
    "acks",
    "idempotence",
    "isolation",
    "durability",
    "broker-config",
    "topic-config",
    "seeded-bug",
];

const CONTENTS: [(&str, &str); 12] = [
    (
        "cases.txt",
        "each conformance case that fails, with its requests and responses",
    ),
    (
        "scripts/",
        "for most of them, a Python script that shows the failure without the harness",
    ),
    ("incident.png", "the steps above, on a time axis"),
    ("requests.png", "the requests above, as a sequence diagram"),
    (
        "requests.jsonl",
        "all requests around the incident, without payloads",
    ),
    ("finding.txt", "the first finding, operation by operation"),
    ("finding.png", "the same as a picture"),
    (
        "witness.jsonl",
        "the fewest operations that show it; `checker check` judges them",
    ),
    ("schedule.toml", "the faults and the workload"),
    ("settings.json", "all settings, and the client's version"),
    ("brokers/", "the brokers' logs around the incident"),
    ("application.log", "the same of the application"),
];

/// The report. `files` are the other files of the bundle.
pub(super) fn report(
    verdict: &Verdict,
    run: &Json,
    shrunk: Option<&ShrinkFile>,
    files: &[&str],
) -> String {
    let incident = &verdict.incidents[0];
    let title = capitalised(incident.headline.trim_end_matches('.'));
    let mut parts = vec![
        format!("# {}", prose(&title)),
        "## What happened".to_owned(),
    ];
    if let Some(started) = run["started"].as_str() {
        parts.push(prose(&format!(
            "Times count from {started} when the run began."
        )));
    }
    parts.push(block("text", &incident.lines().join("\n")));
    if !verdict.cases.is_empty() && verdict.incidents.len() > 1 {
        let further = verdict.incidents[1..].iter();
        let further = Vec::from_iter(further.map(|other| other.lines().join("\n")));
        parts.push("## Further failures, by their harm".to_owned());
        parts.push(block("text", &further.join("\n\n")));
    }
    parts.push(prose(&verdict.in_all()));
    let clauses = verdict
        .clauses
        .iter()
        .filter(|(name, _)| incident.has(name));
    let clauses = clauses.map(|(name, clause)| format!("{name}: {clause}"));
    parts.extend([
        "## What was expected".to_owned(),
        block("text", &Vec::from_iter(clauses).join("\n")),
    ]);

    let image = run["flags"].as_array().into_iter().flatten();
    let image = image.filter_map(|it| it.as_str()?.strip_prefix("--image="));
    let mut settings = Vec::from_iter(image.map(|it| format!("image: {it}")));
    settings.extend(SETTINGS.iter().filter_map(|name| {
        let value = in_words(&run["config"][name]);
        (!value.is_empty()).then(|| format!("{name}: {value}"))
    }));
    settings.extend(client(run).map(|client| format!("client: {client}")));
    parts.extend(["## Setup".to_owned(), block("text", &settings.join("\n"))]);
    if run["config"]["exec"].as_str() > Some("") {
        let hint = "The client and its settings are the harness's own, not the application's.";
        parts.push(hint.to_owned());
    }

    if files.contains(&"schedule.toml") {
        parts.push("## To reproduce it".to_owned());
        parts.push(block("sh", "harness --schedule schedule.toml"));
        let needed = files_left_out(run);
        if !needed.is_empty() {
            parts.push("That command also reads these files, which this archive lacks:".to_owned());
            parts.push(block("text", &needed.join("\n")));
            let hint = "Name your own copy of each file with its flag, such as `--target FILE` or \
                        `--broker-config-file FILE`.";
            parts.push(hint.to_owned());
        }
        if PROGRAMS
            .iter()
            .any(|name| run["config"][name].as_str() > Some(""))
        {
            let hint = "That command runs the commands under Setup, which are not in this archive. \
                        Start it in the folder from which they work, and give the schedule's path.";
            parts.push(hint.to_owned());
        }
        parts.push(match shrunk {
            Some(it) if it.faults.is_empty() => prose(&format!(
                "It needs no fault. The schedule is shrunk: {}.",
                it.sentence()
            )),
            Some(it) => {
                let faults = block("text", &it.faults.join("\n"));
                let sentence = prose(&format!("The schedule is shrunk: {}.", it.sentence()));
                format!("{sentence}\n\n{faults}")
            }
            None if !verdict.cases.is_empty() => "It needs no fault.".to_owned(),
            None => "Outside a simulation, the failure may need several attempts.".to_owned(),
        });
    }
    let has = |name: &str| files.iter().any(|file| file.starts_with(name));
    let contents = CONTENTS.iter().filter(|(name, _)| has(name));
    let contents = contents.map(|(name, what)| format!("* `{name}`: {what}"));
    parts.extend(["## Files".to_owned(), Vec::from_iter(contents).join("\n")]);
    let version = run["environment"]["harness"].as_str().unwrap_or_default();
    parts.push(prose(&format!("Found with kafka-log-harness {version}")));
    parts.join("\n\n") + "\n"
}

/// The user's files that the run's flags name. They may hold secrets, so a bundle has none.
fn files_left_out(run: &Json) -> Vec<&str> {
    let flags = run["flags"].as_array().into_iter().flatten();
    let flags = flags.filter_map(|it| it.as_str()?.strip_prefix("--")?.split_once('='));
    let files = flags.filter(|&(flag, value)| match flag {
        "target" => !["broker", "kafka"].contains(&value),
        _ => ["driver", "compose", "application"].contains(&flag) || flag.ends_with("config-file"),
    });
    files.map(|(_, file)| file).collect()
}

/// The client library of a run on a real cluster.
fn client(run: &Json) -> Option<String> {
    let config = &run["config"];
    if config["runtime"] == "sim" {
        return None;
    }
    let is_own = config["client-library"] == "own"
        || config["conform"].is_string()
        || config["random-versions"] == true
        || config["transaction-version"] == 2;
    if is_own {
        return Some("the harness's own".to_owned());
    }
    let version = run["environment"]["librdkafka"].as_str()?;
    let is_given = |name: &&str| config[name].as_str() > Some("");
    let others = [
        "client-command",
        "verifiable-producer",
        "verifiable-consumer",
    ];
    let others = others.into_iter().filter(is_given);
    let others: String = others.map(|name| format!(", --{name}")).collect();
    Some(format!("librdkafka {version}{others}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_files_that_a_replay_needs_are_named() {
        let flags = ["--target=mine.toml", "--client-config-file=c", "--seed=1"];
        assert_eq!(files_left_out(&json!({"flags": flags})), ["mine.toml", "c"]);
        assert!(files_left_out(&json!({"flags": ["--target=kafka"]})).is_empty());
    }

    #[test]
    fn the_client_that_ran_is_named() {
        let of = |config| client(&json!({"config": config, "environment": {"librdkafka": "2"}}));
        assert_eq!(of(json!({"runtime": "sim"})), None);
        assert_eq!(
            of(json!({"transaction-version": 1})).unwrap(),
            "librdkafka 2"
        );
        let consumer = of(json!({"verifiable-consumer": "java"}));
        assert_eq!(consumer.unwrap(), "librdkafka 2, --verifiable-consumer");
        for own in [
            json!({"client-library": "own"}),
            json!({"random-versions": true}),
            json!({"transaction-version": 2}),
        ] {
            assert_eq!(of(own).unwrap(), "the harness's own");
        }
    }
}
