//! `harness list`: the names of faults, workloads, anomalies, seeded bugs, oddities and notes.

use broker_base::seeded_bug::SeededBug;
use checker_report::glossary;
use clap::ValueEnum;
use nemesis_core::{FaultKind, Platform};
use serde_json::json;

use crate::terminal::{stdout_width, table, wrap};
use harness_base::exit::Exit;
use harness_base::note;
use harness_kafka::wire::odd::Oddity;
use harness_options::Workload;
use harness_options::availability::Availability;

/// What can be listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Listing {
    /// Faults for `--nemesis`; `faults` is the same list.
    #[value(alias = "faults")]
    Nemeses,
    /// Names for `--workload`.
    Workloads,
    /// What the checker finds.
    Anomalies,
    /// Names for `--seeded-bug`.
    SeededBugs,
    /// Names for `--odd`.
    Oddities,
    /// The kinds of notes and warnings, with what follows from each.
    Notes,
}

pub fn list(what: Listing, json: bool, details: bool) -> Exit {
    if json {
        let entries = entries(what).into_iter();
        let entries = entries.map(|(name, about)| json!({"name": name, "about": about}));
        to_stdout!("{}", serde_json::Value::from_iter(entries));
    } else {
        to_stdout!("{}", text(what, details, stdout_width()));
    }
    Exit::Valid
}

fn text(what: Listing, details: bool, width: usize) -> String {
    let heading = match what {
        Listing::Nemeses => return nemeses(details, width),
        Listing::Workloads => "WORKLOAD",
        Listing::Anomalies => "ANOMALY",
        Listing::SeededBugs => "SEEDED BUG",
        Listing::Oddities => "ODDITY",
        Listing::Notes => "NOTE",
    };
    let rows = entries(what).into_iter();
    let rows = Vec::from_iter(rows.map(|(name, about)| vec![name, about]));
    table(&[heading, "DESCRIPTION"], &rows, width)
}

fn nemeses(details: bool, width: usize) -> String {
    let row = |kind: FaultKind| {
        let mut about = kind.about().to_owned();
        let lacking = Platform::ALL.into_iter();
        let lacking = lacking.filter(|it| kind.fidelity(*it).is_none());
        let lacking = Vec::from_iter(lacking.map(Platform::name));
        if details {
            about.extend(fidelity(kind).iter().map(|line| format!("\n- {line}")));
        } else if !lacking.is_empty() {
            about += &format!(" [not in: {}]", lacking.join(", "));
        }
        vec![kind.name().to_owned(), about]
    };
    let choices = choices().map(|(name, about)| vec![name, about]);
    let rows = Vec::from_iter(FaultKind::every().map(row).chain(choices));
    let hint = "Add --details to see how each runtime injects a fault, or a cluster's flags (such \
                as --target FILE) to see which faults that cluster supports.";
    let table = table(&["FAULT", "DESCRIPTION"], &rows, width);
    format!("{table}\n\n{}", wrap(hint, width).join("\n"))
}

/// The values of `--nemesis` that are not faults.
fn choices() -> [(String, String); 3] {
    let is_usual = |kind, platform| FaultKind::usual(platform).any(|usual| usual == kind);
    let never = FaultKind::every().filter(|kind| !kind.platforms().any(|it| is_usual(*kind, it)));
    let never = Vec::from_iter(never.map(FaultKind::name)).join(", ");
    let all = format!(
        "the runtime's faults in turn, except {never}, and clock outside simulations; simulations \
         and external clusters use a smaller set"
    );
    let random = "a random subset of the faults of `all` in each period, possibly none";
    [("all", &*all), ("random", random), ("none", "no faults")]
        .map(|(name, about)| (name.to_owned(), about.to_owned()))
}

/// Lists the faults of one cluster.
pub(super) fn faults(faults: &[Availability], json: bool) -> Exit {
    if json {
        let entries = faults.iter().map(|it| {
            json!({
                "name": it.kind.name(),
                "about": it.kind.about(),
                "available": it.why_not.is_none(),
                "in-all": it.in_all,
                "why-not": it.why_not,
            })
        });
        to_stdout!("{}", serde_json::Value::from_iter(entries));
        return Exit::Valid;
    }
    let row = |fault: &Availability| {
        let about = match &fault.why_not {
            Some(why) => format!("not available: {why}"),
            None => format!("{}: {}", fault.detail(), fault.kind.about()),
        };
        vec![fault.kind.name().to_owned(), about]
    };
    let (header, rows) = (["FAULT", "ON THIS CLUSTER"], faults.iter().map(row));
    to_stdout!("{}", table(&header, &Vec::from_iter(rows), stdout_width()));
    Exit::Valid
}

/// The kinds of the harness, and then those of the checker.
fn notes() -> Vec<(String, String)> {
    let mut entries = Vec::new();
    for kind in note::Kind::value_variants() {
        let value = kind.to_possible_value().expect("no kind is skipped");
        let about = value
            .get_help()
            .map(ToString::to_string)
            .unwrap_or_default();
        entries.push((
            kind.name(),
            format!("[{}] {about}", kind.consequence().name()),
        ));
    }
    for kind in checker_verdict::NOTE_KINDS {
        let about = format!("[{}] {}", kind.consequence.name(), kind.about);
        entries.push((kind.name.to_owned(), about));
    }
    entries
}

fn entries(what: Listing) -> Vec<(String, String)> {
    let owned = |(name, about): (&str, &str)| (name.to_owned(), about.to_owned());
    match what {
        Listing::Notes => notes(),
        Listing::Nemeses => {
            let described = |kind: FaultKind| {
                let about = format!("{} [{}]", kind.about(), fidelity(kind).join("; "));
                (kind.name().to_owned(), about)
            };
            FaultKind::every().map(described).chain(choices()).collect()
        }
        Listing::Workloads => {
            let flags = |workload: Workload| {
                let flags = workload.defaults().iter();
                flags
                    .map(|(flag, value)| format!(" --{flag} {value}"))
                    .collect::<String>()
            };
            let about = |workload: Workload| match flags(workload) {
                flags if flags.is_empty() => workload.about().to_owned(),
                flags => format!("{} [batch{flags}]", workload.about()),
            };
            Workload::every()
                .map(|one| (one.name().to_owned(), about(one)))
                .collect()
        }
        Listing::Anomalies => {
            let terms = glossary::ANOMALIES.iter();
            terms.map(|term| owned((term.name, term.what))).collect()
        }
        Listing::Oddities => Oddity::DISKLESS
            .into_iter()
            .map(|oddity| (oddity.name().to_owned(), oddity.about()))
            .collect(),
        Listing::SeededBugs => {
            let about = |bug: &SeededBug| format!("{}  removes: {}", bug.id(), bug.rule());
            let row = |bug: &SeededBug| (bug.name().to_owned(), about(bug));
            SeededBug::ALL.iter().map(row).collect()
        }
    }
}

/// How the runtimes inject a fault, and how faithfully. Those that agree share a line.
fn fidelity(kind: FaultKind) -> Vec<String> {
    let mut fidelity: Vec<(&str, Vec<&str>)> = Vec::new();
    for platform in kind.platforms() {
        let how = kind.fidelity(platform).unwrap_or_default();
        match fidelity.iter_mut().find(|(other, _)| *other == how) {
            Some((_, names)) => names.push(platform.name()),
            None => fidelity.push((how, vec![platform.name()])),
        }
    }
    let line = |(how, names): (&str, Vec<&str>)| format!("{}: {how}", names.join(", "));
    fidelity.into_iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_table_fits_the_terminal_and_has_a_row_for_each_name() {
        for what in Listing::value_variants() {
            for (width, details) in [(80, false), (100, false), (100, true)] {
                let text = text(*what, details, width);
                for line in text.lines() {
                    assert!(line.chars().count() <= width, "{line}");
                }
                for (name, _) in entries(*what) {
                    assert!(text.contains(&format!("\n{name}  ")), "{name}: {text}");
                }
            }
        }
    }

    #[test]
    fn only_the_details_say_how_a_runtime_injects_a_fault() {
        let [brief, detailed] = [false, true].map(|it| text(Listing::Nemeses, it, 100));
        let faults = entries(Listing::Nemeses).len();
        assert!(brief.lines().count() < 2 * faults, "{brief}");
        assert!(!brief.contains("NFQUEUE") && detailed.contains("NFQUEUE"));
    }

    #[test]
    fn faults_is_another_word_for_nemeses() {
        assert_eq!(Listing::from_str("faults", false), Ok(Listing::Nemeses));
    }

    #[test]
    fn all_names_the_faults_that_it_leaves_out() {
        let [(_, all), ..] = choices();
        assert!(all.contains("kill-followers") && all.contains("bit-flip"));
    }
}
