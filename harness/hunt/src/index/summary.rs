//! Renders runs as Markdown and annotations, with one section and one annotation per symptom.

use checker_base::text::{clip, count};
use checker_report::ci::markdown::{self, block, cell, prose};
use checker_report::ci::summary::sign;
use checker_report::digest::{Digest, Standing};

use super::failures::Group;
use super::overview::{Overview, in_words};
use harness_run::results::ci::github::Annotation;

/// The maximum number of rows in the table of setups.
const SETUPS: usize = 40;
/// The number of runs listed for a group.
const NAMED: usize = 10;
/// The number of nights in the row of verdict icons.
const NIGHTS: usize = 14;

pub fn document(all: &Overview<'_>) -> String {
    let mut parts = vec![format!("## {} {}", sign(all.verdict()), all.sentence())];
    parts.extend(all.excused().lines().iter().map(|it| prose(it)));
    parts.extend((!all.compared.is_empty()).then(|| comparison(all)));
    let nights = all.nights();
    if nights.len() > 1 {
        let last = &nights[nights.len().saturating_sub(NIGHTS)..];
        let worst = last
            .iter()
            .filter_map(|(_, verdicts)| verdicts.keys().next());
        let signs: Vec<&str> = worst.map(|verdict| sign(*verdict)).collect();
        parts.push(format!(
            "Nights since {}: {}",
            prose(last[0].0),
            signs.join(" ")
        ));
    }
    let news: String = all
        .news()
        .iter()
        .take(SETUPS)
        .map(|bug| format!("\n- {}", prose(&all.sentence_of(bug))))
        .collect();
    parts.extend((!news.is_empty()).then(|| format!("What is new:\n{news}")));
    parts.extend((!all.setups.is_empty()).then(|| setups(all)));
    parts.extend((!all.bugs.is_empty()).then(|| bugs(all)));
    parts.extend(all.failures.iter().map(|group| failure(all, group)));
    parts.extend(all.missing.iter().map(|gap| {
        let (sign, sentence) = (sign(gap.verdict), prose(&gap.sentence));
        format!(
            "### {sign} Missing\n\n{sentence}\n\n{}",
            block("sh", &gap.command)
        )
    }));
    markdown::document(&parts, "index.html")
}

fn comparison(all: &Overview<'_>) -> String {
    let mut table = "| Beside the baseline | Symptom | Evidence |\n|---|---|---|".to_owned();
    let mut regressions = String::new();
    for one in all.compared.iter().take(SETUPS) {
        let standing = one.standing.map_or("", Standing::word);
        let (symptom, evidence) = (cell(&one.label()), cell(&one.sentence));
        table += &format!("\n| {standing} | {symptom} | {evidence} |");
        if one.standing == Some(Standing::Regression) {
            let heading = prose(&format!(
                "Regression {}. {}",
                one.label(),
                one.notes.join(" ")
            ));
            regressions += &format!("\n\n{heading}\n\n{}", block("sh", &one.command));
        }
    }
    if all.compared.len() > SETUPS {
        table += &format!("\n| | and {} more | |", all.compared.len() - SETUPS);
    }
    table + &regressions
}

fn setups(all: &Overview<'_>) -> String {
    let mut table = "| Setup | Verdicts | Clean seeds | Failure probability (95 % confidence) |\n|---|---|--:|---|".to_owned();
    for setup in all.setups.iter().take(SETUPS) {
        table += &format!(
            "\n| {} {} | {} | {} | {} |",
            setup
                .verdicts
                .keys()
                .next()
                .map_or("", |worst| sign(*worst)),
            cell(&clip(&setup.name, 160)),
            in_words(&setup.verdicts),
            count(setup.tally.clean),
            setup.bound(),
        );
    }
    if all.setups.len() > SETUPS {
        table += &format!(
            "\n| and {} more, none worse | | | |",
            all.setups.len() - SETUPS
        );
    }
    table
}

fn bugs(all: &Overview<'_>) -> String {
    let mut table = "| Bug | State | Runs | Remark |\n|---|---|--:|---|".to_owned();
    for bug in all.bugs.iter().take(SETUPS) {
        table += &format!(
            "\n| {} | {} | {} | {} |",
            cell(&bug.fingerprint),
            bug.state,
            count(bug.runs),
            cell(&clip(&bug.remark(), 200))
        );
    }
    if all.bugs.len() > SETUPS {
        table += &format!("\n| and {} more | | | |", all.bugs.len() - SETUPS);
    }
    table
}

fn failure(all: &Overview<'_>, group: &Group<'_>) -> String {
    let run = group.example();
    let mut named: Vec<String> = group
        .runs
        .iter()
        .take(NAMED)
        .map(|run| run.digest.label())
        .collect();
    if group.runs.len() > NAMED {
        named.push(format!("and {} more", group.runs.len() - NAMED));
    }
    let facts = all
        .seen(group)
        .into_iter()
        .chain(group.common.iter().cloned());
    let facts = facts.chain([format!("Runs: {}.", named.join(", "))]);
    let facts: String = facts.map(|fact| format!("- {}\n", prose(&fact))).collect();
    let mut text = format!(
        "### {} {}\n\n{facts}\n{}\n\n{}",
        sign(group.verdict),
        prose(&group.heading()),
        prose(&format!(
            "For example, {}. {}",
            group.example.label_of_story(),
            run.sentence
        )),
        block("sh", &run.command),
    );
    if let Some(incident) = group.incident() {
        text += &format!("\n\n{}", block("text", &incident.lines().join("\n")));
    }
    let story = group.story();
    if !story.is_empty() {
        text += &format!(
            "\n\n<details><summary>Evidence</summary>\n\n{}\n\n</details>",
            block("text", &story)
        );
    }
    text
}

pub fn annotations(all: &Overview<'_>) -> Vec<Annotation> {
    let red = |run: &Digest| all.fail_on.is_red(run);
    let of = |title: String, run: &Digest| Annotation {
        red: red(run),
        title,
        text: run.sentence.clone(),
        command: run.command.clone(),
    };
    let failures = all.failures.iter().map(|group| {
        let shown = group
            .runs
            .iter()
            .map(|run| &run.digest)
            .find(|run| red(run));
        of(group.heading(), shown.unwrap_or(group.example()))
    });
    let missing = all
        .missing
        .iter()
        .map(|gap| of("Results are missing".to_owned(), gap));
    let excused = all
        .digests()
        .find(|run| !run.excused.is_empty() && run.findings.is_empty() && red(run));
    let excused = excused.map(|run| of("Excused findings".to_owned(), run));
    let compared = all.compared.iter().filter(|one| red(one)).map(|one| {
        let standing = one.standing.map_or("", Standing::word);
        of(format!("{standing}: {}", one.label()), one)
    });
    compared
        .chain(failures)
        .chain(excused)
        .chain(missing)
        .collect()
}
