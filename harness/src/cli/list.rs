//! `harness list`: the names of faults, workloads, anomalies, seeded bugs and oddities.

use broker::chaos::catalogue;
use broker::chaos::seeded_bug::SeededBug;
use checker::report::glossary;
use clap::ValueEnum;
use nemesis::FaultKind;
use serde_json::json;

use crate::args::Workload;
use crate::run::availability::Availability;
use harness_base::exit::Exit;
use harness_kafka::wire::odd::Oddity;

/// What can be listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Listing {
    /// Faults for `--nemesis`.
    Nemeses,
    /// Names for `--workload`.
    Workloads,
    /// What the checker finds.
    Anomalies,
    /// Names for `--seeded-bug`.
    SeededBugs,
    /// Names for `--odd`.
    Oddities,
}

pub fn list(what: Listing, json: bool) -> Exit {
    let entries = entries(what);
    if json {
        let entries: Vec<_> = entries
            .iter()
            .map(|(name, about)| json!({"name": name, "about": about}))
            .collect();
        to_stdout!("{}", json!(entries));
        return Exit::Valid;
    }
    let width = entries
        .iter()
        .map(|(name, _)| name.len())
        .max()
        .unwrap_or(0);
    for (name, about) in entries {
        to_stdout!("{name:width$}  {about}");
    }
    Exit::Valid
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
    let width = faults.iter().map(|it| it.kind.name().len()).max();
    let width = width.unwrap_or(0);
    for fault in faults {
        let (name, about) = (fault.kind.name(), fault.kind.about());
        match &fault.why_not {
            Some(why) => to_stdout!("{name:width$}  not available: {why}"),
            None => to_stdout!("{name:width$}  {}: {about}", fault.detail()),
        }
    }
    Exit::Valid
}

fn entries(what: Listing) -> Vec<(String, String)> {
    let owned = |(name, about): (&str, &str)| (name.to_owned(), about.to_owned());
    match what {
        Listing::Nemeses => {
            let words = [
                (
                    "all",
                    "each kind that the runtime offers, in turn, but for bit-flip, truncation, and \
                     clock in containers",
                ),
                (
                    "random",
                    "in each period some of the kinds together, or none",
                ),
                ("none", "no faults at all"),
            ];
            let kinds = FaultKind::every().map(|kind| (kind.name().to_owned(), described(kind)));
            kinds.chain(words.map(owned)).collect()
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
        Listing::Oddities => Oddity::ALL
            .into_iter()
            .map(|oddity| (oddity.name().to_owned(), oddity.about()))
            .collect(),
        Listing::SeededBugs => catalogue::entries()
            .into_iter()
            .map(|entry| {
                let name = entry.bug.map_or("-", SeededBug::name);
                (name.to_owned(), entry.about())
            })
            .collect(),
    }
}

/// Describes a fault, and how faithfully each runtime implements it.
fn described(kind: FaultKind) -> String {
    let mut fidelity: Vec<(&str, Vec<&str>)> = Vec::new();
    for platform in kind.platforms() {
        let how = kind.fidelity(platform).unwrap_or_default();
        match fidelity.iter_mut().find(|(other, _)| *other == how) {
            Some((_, names)) => names.push(platform.name()),
            None => fidelity.push((how, vec![platform.name()])),
        }
    }
    let told = fidelity
        .iter()
        .map(|(how, names)| format!("{}: {how}", names.join(", ")));
    let told: Vec<String> = told.collect();
    format!("{} [{}]", kind.about(), told.join("; "))
}
