//! Judges runs that have ended earlier.

use std::path::Path;

use checker_report::digest::Digest;
use checker_report::{broker_log, stored};
use checker_verdict::{Incident, Verdict};
use harness_base::flag::Setting;
use harness_options::{RunOptions, flags};
use harness_run::results::stored::{Run, RunFile};
use serde_json::{Value as Json, json};

use super::file::name_and_value;
use super::{Acceptance, Accepted, Context};
use crate::is_failure;

impl Accepted {
    /// Judges the verdict of a run's folder, or of a bare history, and labels its incidents.
    pub fn judge_folder(&self, verdict: &mut Verdict, path: &Path, aside: &[String]) -> Acceptance {
        let file = RunFile::read(path).ok();
        let start = file
            .as_ref()
            .and_then(|file| broker_log::started(&json!(file)));
        if let Some(start) = start {
            checker_report::add_exceptions(verdict, path, start);
        }
        let words = file.as_ref().and_then(|file| file.flags.as_ref());
        let settings = words.map(|words| words.iter().filter_map(|word| setting(word)).collect());
        let args = settings.map(RunOptions::new);
        let context = Context {
            args: args.as_ref(),
            recorded: file.as_ref().map(|file| &file.config),
            logs: start.map(|start| (path, start)),
            suspicions: file.as_ref().map_or(&[], |file| &file.suspicions),
        };
        let acceptance = self.acceptance(verdict, &context, aside);
        acceptance.label(&mut verdict.incidents);
        acceptance
    }

    /// Enters what is accepted in a run's digest, beside what its hunt has accepted. A run without
    /// a folder has no logs and no settings, so only its fingerprints can match.
    pub fn judge_stored(&self, run: &mut Run) {
        let digest = &mut run.digest;
        if !is_failure(digest.verdict) && digest.suspicions.is_empty() {
            return;
        }
        let (verdict, acceptance) = if let Some(folder) = &run.folder {
            let mut verdict = match stored::verdict(folder) {
                Ok(verdict) => verdict,
                Err(error) => return notice!("nothing is accepted in {}: {error}", digest.name),
            };
            let acceptance = self.judge_folder(&mut verdict, folder, &digest.known);
            (verdict, acceptance)
        } else {
            let mut verdict = verdict_of(digest);
            let acceptance = self.acceptance(&verdict, &Context::default(), &digest.known);
            acceptance.label(&mut verdict.incidents);
            (verdict, acceptance)
        };
        // Their order stays, because it says to which finding the run belongs.
        for incident in run.own_incidents.as_mut().unwrap_or(&mut digest.incidents) {
            let mut judged = verdict.incidents.iter();
            let same = judged.find(|judged| judged.findings == incident.findings);
            let reason = same.and_then(|same| same.accepted.clone());
            incident.accepted = reason.or(incident.accepted.take());
        }
        acceptance.enter_in(digest);
        run.slight |= acceptance.covers_all;
    }
}

/// A flag that this release no longer has can narrow no entry.
fn setting(word: &str) -> Option<Setting> {
    let (name, value) = name_and_value(word);
    flags::named(name)?.setting(value.unwrap_or("true")).ok()
}

/// A digest has only one incident with each fingerprint, so nothing else of it stands for the rest.
fn verdict_of(digest: &Digest) -> Verdict {
    let only_fingerprint = |incident: &Incident| {
        let mut stripped = Incident::default();
        stripped.findings.clone_from(&incident.findings);
        stripped.fingerprint.clone_from(&incident.fingerprint);
        stripped
    };
    let incidents = digest
        .incidents
        .iter()
        .filter(|_| digest.has_all_fingerprints);
    let names = digest.findings.iter().map(|finding| finding.name.clone());
    let mut verdict = Verdict::default();
    verdict.verdict = digest.verdict;
    verdict.anomalies = names.map(|name| (name, Json::Null)).collect();
    verdict.incidents = incidents.map(only_fingerprint).collect();
    verdict
}
