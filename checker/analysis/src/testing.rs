//! What the analyses find in a script ([`checker_history::script`]), for tests.

use checker_base::Options;
use checker_history::History;
use checker_history::script::script;

use crate::facts::{Dialect, Facts};
use crate::findings::{About, Findings};
use crate::kind::Kind;
use crate::profile::AppliedProfile;
use crate::{Judge, recheck, run};

/// Forbids everything.
struct Strict;

impl Judge for Strict {
    fn allows(&self, _: Kind, _: Option<About>) -> bool {
        false
    }
}

/// What our own dialect finds in a script.
pub(crate) fn own(text: &str) -> Findings<'static> {
    let history = script(text);
    run(
        &Facts::derive(&history, Dialect::Own),
        &Strict,
        &Options::default(),
    )
    .0
}

/// The same, with write dependencies.
pub(crate) fn own_with_ww(text: &str) -> Findings<'static> {
    let options = Options {
        ww_deps: true,
        ..Options::default()
    };
    run(
        &Facts::derive(&script(text), Dialect::Own),
        &Strict,
        &options,
    )
    .0
}

/// What every profile allows.
const ALWAYS_ALLOWED: [&str; 5] = [
    "int-send-skip",
    "empty-transaction-graph",
    "read-skew",
    "G-nonadjacent-item",
    "G2-item",
];

/// Names of the types found, without those that are no anomaly of ours.
pub(crate) fn names(findings: &Findings) -> Vec<&'static str> {
    let names = findings.forbidden().map(|(kind, _)| kind.name());
    names
        .filter(|name| !ALWAYS_ALLOWED.contains(name))
        .collect()
}

/// The types that the fitting profile forbids in a history, after a second look at each finding.
pub(crate) fn forbidden(history: &History) -> Vec<&'static str> {
    let options = Options::default();
    let applied = AppliedProfile::new(history, &options).expect("good options");
    let (findings, _) = run(&Facts::judged_by(history, &applied), &applied, &options);
    recheck::kafka(history, &findings).expect("every witness holds");
    names(&findings)
}
