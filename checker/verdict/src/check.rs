//! One check from end to end: derive facts, find anomalies, build the verdict.
//!
//! Findings are rechecked against the history in parallel with building the verdict.

use checker_analysis::facts::Facts;
use checker_analysis::list_append::Demand;
use checker_analysis::list_facts::Lists;
use checker_analysis::profile::AppliedProfile;
use checker_analysis::{Findings, Kind};
use checker_base::{CheckError, Model, Options, parallel};
use checker_history::History;

use crate::{Verdict, conclude, conformance, expired_limits, lists};

/// For an excerpt, keeps only findings of the type that it was made to show.
fn restrict_to_excerpt(history: &History, findings: &mut Findings) {
    if let Some(kind) = history.excerpt_for().and_then(Kind::named) {
        findings.keep_only(kind);
    }
}

/// Checks a history in memory.
///
/// # Errors
/// [`CheckError::Usage`] if an option names something that does not exist.
pub fn check(history: &History, options: &Options) -> Result<Verdict, CheckError> {
    if options.model == Model::ListAppend {
        let demand = Demand::new(options)?;
        let facts = Lists::derive(history);
        let mut findings = checker_analysis::list_append::find(&facts, &demand, options);
        restrict_to_excerpt(history, &mut findings);
        // Dropping the facts takes as long as building the verdict.
        let ((), verdict) = parallel::both_if(
            history.is_worth_threads(),
            || drop(facts),
            || {
                checker_analysis::recheck::lists(history, &findings)?;
                Ok(lists::conclude(history, &demand, &findings))
            },
        );
        return verdict;
    }
    // Forbidding write cycles implies write-write dependencies, except under the `jepsen` profile,
    // where `--ww-deps` would allow other anomalies.
    let of_writes = |name: &String| name.starts_with("G0") || name.contains("PL-1-");
    let needs_ww_deps = options.profile != "jepsen" && options.anomalies.iter().any(of_writes);
    let effective = options
        .clone()
        .with_ww_deps(options.ww_deps || needs_ww_deps);
    let options = &effective;
    let applied = AppliedProfile::new(history, options)?;
    let facts = Facts::judged_by(history, &applied);
    let (mut findings, evidence) = checker_analysis::run(&facts, &applied, options);
    restrict_to_excerpt(history, &mut findings);
    let (rechecked, verdict) = parallel::both_if(
        history.is_worth_threads(),
        || checker_analysis::recheck::kafka(history, &findings),
        || conclude::conclude(&facts, &applied, &findings, &evidence, options),
    );
    rechecked?;
    let verdict = conformance::amend(verdict, history);
    Ok(expired_limits::amend(verdict, history, options))
}

#[cfg(test)]
mod tests {
    use super::*;
    use checker_history::script::script;

    #[test]
    fn of_an_excerpt_only_what_it_was_made_to_show_is_judged() {
        let judged = |excerpt: &str| {
            let history = script(&format!(
                r#"
                {{"process":"sampler","type":"ok","f":"config","value":{{"excerpt":"{excerpt}"}}}}
                0 ok send x=1@0
                1 ok poll x:1@0,2@1
            "#
            ));
            let verdict = check(&history, &Options::default()).expect("a verdict");
            let has_note = |words: &str| verdict.notes.iter().any(|note| note.contains(words));
            let everything = has_note("not an anomaly type, so everything was checked");
            assert_ne!(everything, has_note("Nothing else was checked"));
            (verdict.anomalies.contains_key("unwritten-read"), everything)
        };
        assert_eq!(judged("unwritten-read"), (true, false));
        assert_eq!(judged("duplicate"), (false, false));
        assert_eq!(judged("duplicates"), (true, true));
    }
}
