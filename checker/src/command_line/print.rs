//! Formats verdicts and profiles for the terminal: the sentence first, then the evidence. Text from
//! a history is put on one line, with control characters escaped.

use std::fmt::Write;

use checker_analysis::Kind;
use checker_analysis::consume_counts::ConsumeCounts;
use checker_analysis::profile::Profile;
use checker_base::text::{plural, visible};
use checker_report::explain::{Explanation, Operation, Trace};
use checker_verdict::{Evidence, ExcusedErrors, Incident, Missing, Verdict};
use serde_json::{Value as Json, json};

/// The number of stories printed; `--json` has more.
const STORIES_SHOWN: usize = 3;
/// The same for groups of missing messages.
const MISSING_SHOWN: usize = 3;
/// The same for groups of fatal errors that have a reason.
const EXCUSED_SHOWN: usize = 3;

/// Escapes text from a history and puts it on one line.
fn plain(text: &str) -> String {
    visible(text).replace(['\n', '\t'], " ")
}

/// The number of incidents that a verdict tells in full.
pub const INCIDENTS_SHOWN: usize = 1;
/// The number of further incidents whose headlines it lists.
const HEADLINES_SHOWN: usize = 4;

/// Formats the headline, the stories of the first `in_full` incidents, the headlines of some more,
/// and the totals. Without incidents, that is the verdict's sentence.
pub fn incidents(verdict: &Verdict, in_full: usize) -> String {
    let mut lines = vec![verdict.headline()];
    let shown = verdict
        .incidents
        .iter()
        .take(in_full.saturating_add(HEADLINES_SHOWN));
    for (at, incident) in shown.clone().enumerate() {
        if at > 0 {
            lines.push(format!("Incident {}: {}", at + 1, incident.headline));
        }
        if at < in_full {
            let story = incident.lines_with_logs();
            lines.extend(story.iter().map(|line| format!("  {line}")));
        }
    }
    match verdict.incidents.len() - shown.len() {
        0 => {}
        more if verdict.incidents.len() >= Incident::MAX => {
            lines.push(format!("And at least {more} more incidents."))
        }
        more => lines.push(format!(
            "And {}.",
            plural(more as u64, "more incident", "more incidents")
        )),
    }
    if !verdict.incidents.is_empty() {
        lines.push(verdict.in_all());
    }
    String::from_iter(lines.iter().map(|line| plain(line) + "\n"))
}

/// Formats a verdict. `explain` returns the command that explains a finding, if there is one.
pub fn verdict(verdict: &Verdict, explain: impl Fn(&str) -> Option<String>) -> String {
    let mut text = incidents(verdict, INCIDENTS_SHOWN);
    if !verdict.anomalies.is_empty() {
        text += "\nFound, and forbidden by the profile `";
        text += &format!("{}`:\n", verdict.profile);
        for name in by_severity(&verdict.anomalies) {
            let clause = verdict.clauses.get(name).map_or("", String::as_str);
            line(&mut text, name, verdict.forbidden_total(name), clause);
        }
        let first = verdict
            .incidents
            .iter()
            .flat_map(|it| &it.findings)
            .next()
            .cloned();
        let first = first.unwrap_or_else(|| format!("{}/1", by_severity(&verdict.anomalies)[0]));
        if let Some(command) = explain(&first) {
            text += &format!("\nStep by step, with a picture: {}\n", plain(&command));
        }
    }
    if !verdict.allowed.is_empty() {
        let clause = |name: &&str| verdict.clauses.get(*name).map_or("", String::as_str);
        let names = by_severity(&verdict.allowed).into_iter();
        let (protocols, others): (Vec<_>, Vec<_>) =
            names.partition(|name| verdict.permitted_by_protocol.contains(*name));
        for (title, names) in [
            ("allowed", others),
            ("permitted by the protocol before KIP-890", protocols),
        ] {
            if !names.is_empty() {
                text += &format!("\nFound, and {title}:\n");
            }
            for name in names {
                // The clause of a type with forbidden findings is the one that those violate.
                let clause = if verdict.anomalies.contains_key(name) {
                    ""
                } else {
                    clause(&name)
                };
                line(&mut text, name, verdict.allowed_total(name), clause);
            }
        }
    }
    let with_reason = verdict.missing.iter().filter(|it| it.reason.is_some());
    let with_reason = Vec::from_iter(with_reason.cloned());
    if !with_reason.is_empty() {
        text += "\nMessages that were not read back:\n";
        text += &missing(&with_reason, MISSING_SHOWN);
    }
    if !verdict.excused_errors.is_empty() {
        text += "\nFatal errors that have a reason:\n";
        text += &excused_errors(&verdict.excused_errors);
    }
    for story in verdict.stories.iter().take(STORIES_SHOWN) {
        text += &format!("\n{}\n", plain(&story.sentence));
        evidence(&mut text, &story.evidence);
    }
    if !verdict.criteria.is_empty() {
        text += "\nWhat the run had to exercise:\n";
        for criterion in &verdict.criteria {
            let mark = if criterion.met { "yes" } else { "NO " };
            text += &format!("  {mark}  {}\n", plain(&criterion.says));
        }
    }
    if !verdict.not_checked.is_empty() {
        text += "\nNot checked:\n";
        for line in verdict.not_checked_lines() {
            text += &format!("  {}\n", plain(&line));
        }
    }
    text += &format!("\n{}\n", counted(verdict));
    // Skip notes that the sentence already contains.
    let in_sentence = |note: &str| {
        let mut letters = note.trim_end_matches('.').chars();
        letters.next();
        verdict.sentence.contains(letters.as_str())
    };
    for note in verdict.notes.iter().filter(|note| !in_sentence(note)) {
        write_line(&mut text, &plain(note));
    }
    text
}

/// Formats the first groups of fatal errors, each with its reason.
fn excused_errors(groups: &[ExcusedErrors]) -> String {
    let mut text = String::new();
    for group in groups.iter().take(EXCUSED_SHOWN) {
        let times = plural(group.operations.len() as u64, "time", "times");
        let api = match &group.apis[..] {
            [api] => format!(" from {api}"),
            _ => String::new(),
        };
        let broker = group.broker.map(|broker| format!(" on broker {broker}"));
        let broker = broker.unwrap_or_default();
        let (error, reason) = (&group.error, &group.reason.says);
        let line = format!("{error}{api}{broker}, {times}. {reason}");
        text += &format!("  {}\n", plain(&line));
    }
    if groups.len() > EXCUSED_SHOWN {
        let more = plural(
            (groups.len() - EXCUSED_SHOWN) as u64,
            "more group",
            "more groups",
        );
        text += &format!("  `--json` lists {more}.\n");
    }
    text
}

/// Formats the first groups of missing messages, each with its reason.
pub fn missing(groups: &[Missing], shown: usize) -> String {
    let mut text = String::new();
    for group in groups.iter().take(shown) {
        text += &format!("  {}\n", plain(&group.sentence()));
        if let Some(why) = group.why() {
            text += &format!("    {}\n", plain(&why));
        }
    }
    if groups.len() > shown {
        let more = plural((groups.len() - shown) as u64, "more group", "more groups");
        text += &format!("  `explain missing --all` lists {more}.\n");
    }
    text
}

/// Formats the totals.
fn counted(verdict: &Verdict) -> String {
    let counts = &verdict.counts;
    let events = if counts.ops == 1 { "event" } else { "events" };
    let mut text = format!(
        "{} {events}: {} ok, {} failed, {} indeterminate",
        counts.ops, counts.ok, counts.fail, counts.info
    );
    // Lists have no messages.
    if (counts.acknowledged, counts.polled, counts.indeterminate) != (0, 0, 0) {
        text += &format!(
            "; {} messages acknowledged, {} polled, {} indeterminate",
            counts.acknowledged, counts.polled, counts.indeterminate
        );
    }
    text + &format!("; profile `{}`", verdict.profile)
}

/// Formats evidence, collapsing consecutive identical entries.
fn evidence(text: &mut String, evidence: &[Evidence]) {
    for same in evidence.chunk_by(|a, b| (&a.actor, &a.says) == (&b.actor, &b.says)) {
        let (first, last) = (&same[0], &same[same.len() - 1]);
        let time = if first.time >= 0 {
            format!("{:>10.3} s", first.time as f64 / 1e9)
        } else {
            " ".repeat(12)
        };
        let mut line = format!("  {time}  {:<12} {}", first.who(), plain(&first.says));
        if same.len() > 1 {
            line += &format!(" ({} times", same.len());
            if last.time >= 0 {
                line += &format!(", up to {:.3} s", last.time as f64 / 1e9);
            }
            line.push(')');
        }
        write_line(text, &line);
    }
}

/// Formats the explanation of a finding.
pub fn explanation(result: &Explanation) -> String {
    let (name, number, total) = (&result.anomaly, result.number, result.total);
    let verb = if result.allowed {
        "allowed"
    } else {
        "forbidden"
    };
    let rules = match Kind::named(name).is_some_and(Kind::is_of_application) {
        true => "the application".to_owned(),
        false => format!("`{}`", result.profile),
    };
    let mut text = format!("{name}, {number} of {total}; {verb} by {rules}:\n");
    text += &format!("{}\n\n{}\n\n", result.clause, plain(&result.sentence));
    for (at, step) in (1..).zip(&result.steps) {
        text += &format!("  {at}. {}\n", plain(&step.says));
    }
    let witness = result.witness.iter().take(WITNESS_SHOWN);
    let mut witness: Vec<String> = witness.map(i64::to_string).collect();
    let more = result.witness.len() - witness.len();
    if more > 0 {
        witness.push(format!("and {more} more"));
    }
    if !witness.is_empty() {
        let few = if result.witness_is_minimal {
            "Minimal set of operations that shows it"
        } else {
            "Operations that show it (the search for a smaller set was abandoned)"
        };
        text += &format!("\n{few}: {}.\n", witness.join(", "));
    }
    if !result.evidence.is_empty() {
        text += "\nEvidence about the message:\n";
        evidence(&mut text, &result.evidence);
    }
    // Skip the many polls of a full read, which no step refers to.
    let in_steps = |one: &&Operation| {
        let mut steps = result.steps.iter();
        steps.any(|step| step.operations.contains(&one.index))
    };
    operations(&mut text, result.operations.iter().filter(in_steps));
    text
}

/// Formats a message's story.
pub fn trace(result: &Trace) -> String {
    let mut text = format!("{}\n\n", plain(&result.story.sentence));
    evidence(&mut text, &result.story.evidence);
    if let Some(reason) = &result.story.reason {
        text += &format!("\nIt is missing. {}\n", plain(&reason.says));
    }
    if result.findings.is_empty() {
        text += "\nNo finding involves this message.\n"
    } else {
        text += &format!("\nFindings: {}\n", result.findings.join(", "))
    }
    operations(&mut text, result.operations.iter());
    text
}

/// The number of redelivered messages printed; `--json` has all.
const AGAIN_SHOWN: usize = 20;

/// Formats how often messages were delivered to consumers.
pub fn consume_counts(counts: &ConsumeCounts) -> String {
    if counts.distribution.is_empty() {
        return "No subscribed consumer polled a message.\n".to_owned();
    }
    let mut text = "Messages, by how often the same subscribed consumer polled them:\n".to_owned();
    for (times, messages) in &counts.distribution {
        text += &format!("  {times:>4} x  {messages:>12}\n");
    }
    for again in counts.dup_counts.iter().take(AGAIN_SHOWN) {
        let (key, value, process) = (&again.key, &again.value, &again.process);
        let line = format!(
            "{key}: consumer {process} polled message {value} {} times",
            again.count
        );
        write_line(&mut text, &plain(&line));
    }
    if counts.dup_counts.len() > AGAIN_SHOWN {
        let rest = counts.dup_counts.len() - AGAIN_SHOWN;
        text += &format!("and {rest} more: --json has them all\n");
    }
    text
}

/// The number of a witness's operation indexes printed; `--json` has all.
const WITNESS_SHOWN: usize = 20;

/// Characters of an operation's value that are shown; `--json` has all.
const VALUE_SHOWN: usize = 200;

/// Formats operations as recorded, truncating very long values.
fn operations<'a>(text: &mut String, operations: impl Iterator<Item = &'a Operation>) {
    for (at, operation) in operations.enumerate() {
        if at == 0 {
            *text += "\nThe operations:\n";
        }
        let mut value = operation.value.to_string();
        if !operation.beside.is_empty() {
            value += &format!(" {}", Json::Object(operation.beside.clone()));
        }
        let end = value.char_indices().nth(VALUE_SHOWN).map(|(end, _)| end);
        let value = match end {
            None => value,
            Some(end) => {
                let all = value.chars().count();
                format!(
                    "{}... ({all} characters: --json has them all)",
                    &value[..end]
                )
            }
        };
        let line = format!(
            "  {:>8}  {:<12} {:<5} {:<6} {value}",
            operation.index,
            operation.who(),
            operation.outcome,
            operation.f
        );
        write_line(text, &plain(&line));
    }
}

pub(super) fn by_severity(found: &serde_json::Map<String, Json>) -> Vec<&str> {
    let mut names: Vec<&str> = found.keys().map(String::as_str).collect();
    names.sort_by_key(|name| Kind::named(name));
    names
}

fn line(text: &mut String, name: &str, total: u64, remark: &str) {
    let line = format!("  {name:<26} {total:>8}  {remark}");
    write_line(text, line.trim_end());
}

fn write_line(text: &mut String, line: &str) {
    writeln!(text, "{line}").expect("writing to a string cannot fail");
}

/// Formats profiles as tables.
pub fn profiles(profiles: &[&Profile]) -> String {
    let mut text = String::new();
    for profile in profiles {
        text += &format!("{}: {}\n\n", profile.name, profile.says);
        for kind in Kind::of_logs().filter(|kind| profile.judges(*kind)) {
            let clause = profile.clause(kind);
            let allowed = clause.allowed.says();
            text += &format!("  {:<24} {allowed}\n", kind.name());
            text += &format!("  {:<24}   {} ({})\n", "", clause.why, clause.source);
        }
        text.push('\n');
    }
    if profiles.len() > 1 {
        text += CHOSEN;
    }
    text
}

/// Describes how the default profile is chosen (`Profile::fitting`).
const CHOSEN: &str = "\
Without --profile, the history's `config` decides: its `profile` if it has one, at-most-once for
`acks` 0, acks1 for `acks` 1, and otherwise safe. The other profiles must be named.
";

/// Profiles as one JSON object.
pub fn profiles_json(profiles: &[&Profile]) -> String {
    let table = |profile: &Profile| -> Json {
        let rows = Kind::of_logs().filter(|kind| profile.judges(*kind));
        let rows = rows.map(|kind| {
            let clause = profile.clause(kind);
            json!({
                "type": kind.name(),
                "allowed": clause.allowed.says(),
                "why": clause.why,
                "source": clause.source,
            })
        });
        json!({"says": profile.says, "clauses": rows.collect::<Vec<_>>()})
    };
    let all = profiles
        .iter()
        .map(|profile| (profile.name.to_owned(), table(profile)));
    format!("{}\n", Json::Object(all.collect()))
}
