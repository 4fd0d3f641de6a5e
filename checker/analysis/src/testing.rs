//! Test helpers that run the analyses on a script ([`checker_history::script`]).

use checker_base::Options;
use checker_history::History;
use checker_history::script::script;

use crate::Strict;
use crate::facts::{Dialect, Facts};
use crate::findings::Findings;
use crate::profile::AppliedProfile;
use crate::{recheck, run};

/// The findings for a script, in the checker's own dialect.
pub(crate) fn own(text: &str) -> Findings<'static> {
    let history = script(text);
    run(
        &Facts::derive(&history, Dialect::Own),
        &Strict,
        &Options::default(),
    )
    .0
}

/// Like [`own`], with write dependencies.
pub(crate) fn own_with_ww(text: &str) -> Findings<'static> {
    let options = Options::default().with_ww_deps(true);
    run(
        &Facts::derive(&script(text), Dialect::Own),
        &Strict,
        &options,
    )
    .0
}

/// The types that every profile allows.
const ALWAYS_ALLOWED: [&str; 5] = [
    "int-send-skip",
    "empty-transaction-graph",
    "read-skew",
    "G-nonadjacent-item",
    "G2-item",
];

/// The names of the types found, omitting those that are always allowed.
pub(crate) fn names(findings: &Findings) -> Vec<&'static str> {
    let names = findings.forbidden().map(|(kind, _)| kind.name());
    names
        .filter(|name| !ALWAYS_ALLOWED.contains(name))
        .collect()
}

/// The types that the fitting profile forbids in a history, after rechecking each finding.
pub(crate) fn forbidden(history: &History) -> Vec<&'static str> {
    let options = Options::default();
    let applied = AppliedProfile::new(history, &options).expect("good options");
    let (findings, _) = run(&Facts::judged_by(history, &applied), &applied, &options);
    recheck::kafka(history, &findings).expect("every witness holds");
    names(&findings)
}
