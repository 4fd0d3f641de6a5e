//! What the entries accept of one run.

use checker_base::text::in_words;
use checker_report::Logged;
use checker_verdict::{Fingerprint, Incident, Verdict};
use harness_options::flags;
use harness_run::results::stored::Suspicion;

use super::Context;
use super::entry::{Entry, Word};
use super::file::name_and_value;
use super::scope::{self, Scope};

/// An entry whose faults, settings and line of a log the run had.
struct Applied<'a> {
    entry: &'a Entry,
    fingerprint: Option<Fingerprint>,
    /// The scopes of those lines.
    logged: Vec<Scope>,
    /// The scopes within which an incident needs no evidence of its own.
    scopes: Vec<Scope>,
}

impl<'a> Applied<'a> {
    fn of(entry: &'a Entry, verdict: &Verdict, lines: &[Logged]) -> Option<Self> {
        let has_text = |line: &&Logged| {
            entry
                .log
                .iter()
                .any(|log| line.text.contains(log.get_ref()))
        };
        let lines = lines.iter().filter(has_text);
        let logged = Vec::from_iter(lines.map(|line| Scope::of_line(line, &entry.scope)));
        if entry.log.is_some() && logged.is_empty() {
            return None;
        }
        let mut applied = Self {
            entry,
            fingerprint: entry.fingerprint(),
            logged,
            scopes: Vec::new(),
        };
        if entry.is_migrated || !entry.has_evidence() {
            return Some(applied);
        }
        applied.scopes = if applied.fingerprint.is_some() {
            let is_own = |incident: &&Incident| {
                applied.describes(incident) && incident.anomalies().any(|name| entry.has(name))
            };
            let own = verdict.incidents.iter().filter(is_own);
            own.flat_map(Scope::all_of).collect()
        } else {
            applied.logged.clone()
        };
        Some(applied)
    }

    /// Whether an incident has the entry's evidence itself.
    fn describes(&self, incident: &Incident) -> bool {
        let entry = self.entry;
        let mut fingerprint = self.fingerprint.iter();
        fingerprint.all(|fingerprint| fingerprint.recurs_in(incident))
            && !self.is_of_other_bug(incident)
            && (entry.scope.is_empty() || scope::contain(&self.logged, incident))
            && entry.released_keys_match(incident, &self.logged)
    }

    /// An exception that the entry does not expect is the sign of another bug.
    fn is_of_other_bug(&self, incident: &Incident) -> bool {
        let entry = self.entry;
        let mut fingerprint = incident.fingerprint.iter();
        let has_exception = fingerprint.any(|own| own.exception.is_some());
        let names_mechanism = !entry.invariants.is_empty() || entry.rule.is_some();
        has_exception && names_mechanism && entry.exception.is_none()
    }

    /// Without an incident, whether it accepts an anomaly whatever its incidents are.
    fn accepts(&self, anomaly: &str, incident: Option<&Incident>) -> bool {
        let entry = self.entry;
        let is_covered = match incident {
            Some(incident) if self.is_of_other_bug(incident) => false,
            Some(incident) => self.describes(incident) || scope::contain(&self.scopes, incident),
            None => {
                self.fingerprint.is_none() && entry.scope.is_empty() && !entry.has_released_keys()
            }
        };
        // An accepted case is no anomaly, so that anomaly has other cases.
        let is_of_other_cases = anomaly == NONCONFORMANCE && !entry.cases.is_empty();
        entry.has(anomaly) && !is_of_other_cases && is_covered
    }

    fn accepts_suspicion(&self, suspicion: &Suspicion) -> bool {
        let (texts, wanted) = (&self.entry.suspicions, self.entry.wanted_exception());
        let is_part = |text: &Word| suspicion.signature.contains(text.get_ref());
        let has_text = texts.iter().any(is_part) || texts.is_empty() && wanted.is_some();
        let mut thrown = suspicion.exception.iter();
        has_text && wanted.is_none_or(|wanted| thrown.any(|thrown| wanted.covers(thrown)))
    }
}

pub(super) const NONCONFORMANCE: &str = "nonconformance";

pub(super) struct Applicable<'a>(Vec<Applied<'a>>);

impl<'a> Applicable<'a> {
    pub fn of(entries: &'a [Entry], verdict: &Verdict, context: &Context) -> Self {
        let has_fault = |kind: &Word| {
            verdict
                .faults
                .iter()
                .any(|fault| fault.fault == *kind.get_ref())
        };
        let fits_plan = |entry: &&Entry| {
            let mut settings = entry.settings.iter();
            entry.faults.iter().all(has_fault)
                && settings.all(|setting| has_setting(context, setting.get_ref()))
        };
        let entries = Vec::from_iter(entries.iter().filter(fits_plan));
        let logs = entries.iter().filter_map(|entry| entry.log.as_ref());
        let texts = Vec::from_iter(logs.map(|text| text.get_ref().as_str()));
        let lines = match context.logs.filter(|_| !texts.is_empty()) {
            Some((folder, start)) => checker_report::lines_with(&texts, folder, start),
            None => Vec::new(),
        };
        let applied = |entry| Applied::of(entry, verdict, &lines);
        Self(entries.into_iter().filter_map(applied).collect())
    }

    pub fn scopes(&self) -> Vec<Scope> {
        let scopes = self.0.iter().flat_map(|applied| &applied.scopes);
        scopes.cloned().collect()
    }

    fn reason(&self, accepts: impl Fn(&Applied) -> bool) -> Option<String> {
        let applied = self.0.iter().find(|applied| accepts(applied))?;
        Some(applied.entry.reason().to_owned())
    }

    /// An entry whose evidence the incident has comes before one in whose scope it merely lies.
    fn reason_in(&self, incident: &Incident, anomaly: &str) -> Option<String> {
        let accepts = |applied: &Applied| applied.accepts(anomaly, Some(incident));
        let own = self.reason(|applied| accepts(applied) && applied.describes(incident));
        own.or_else(|| self.reason(accepts))
    }

    pub fn reasons_of_anomaly(&self, anomaly: &str, verdict: &Verdict) -> Option<Vec<String>> {
        if anomaly == NONCONFORMANCE
            && let Some(reasons) = self.reasons_of_cases(verdict)
        {
            return Some(reasons);
        }
        let incidents = verdict.incidents.iter().filter(|one| one.has(anomaly));
        let reasons = incidents.map(|incident| self.reason_in(incident, anomaly));
        let reasons: Option<Vec<String>> = reasons.collect();
        // A verdict with the most incidents may have further ones, which could differ.
        let lists_all = verdict.incidents.len() < Incident::MAX;
        let of_incidents = reasons.filter(|reasons| lists_all && !reasons.is_empty());
        let of_all = || self.reason(|applied| applied.accepts(anomaly, None));
        of_incidents.or_else(|| Some(vec![of_all()?]))
    }

    /// A run that had the file has accepted these cases itself.
    fn reasons_of_cases(&self, verdict: &Verdict) -> Option<Vec<String>> {
        let failures = verdict.cases.iter().filter(|case| case.is_failure());
        let reason = |case| self.reason(|applied| applied.entry.accepted_cases().has(case));
        let reasons: Vec<String> = failures.map(reason).collect::<Option<_>>()?;
        (!reasons.is_empty()).then_some(reasons)
    }

    /// That of its leading anomaly, if none of its anomalies is left over.
    pub fn reason_of_incident(&self, incident: &Incident, aside: &[String]) -> Option<String> {
        let is_open = |anomaly: &&str| !aside.iter().any(|name| name == anomaly);
        let anomalies = incident.anomalies().filter(is_open);
        let reasons = anomalies.map(|anomaly| self.reason_in(incident, anomaly));
        reasons.collect::<Option<Vec<_>>>()?.into_iter().next()
    }

    pub fn reason_of_suspicion(&self, suspicion: &Suspicion) -> Option<String> {
        self.reason(|applied| applied.accepts_suspicion(suspicion))
    }
}

/// Whether a run had a setting of an entry: by its flags, or by default.
fn has_setting(context: &Context, wanted: &str) -> bool {
    let (name, value) = name_and_value(wanted);
    let Some((flag, args)) = flags::named(name).zip(context.args) else {
        return false;
    };
    let given = Vec::from_iter(args.iter().filter(|setting| setting.is(flag)));
    let Some(value) = value.map(|text| flag.canonical(text)) else {
        return !given.is_empty();
    };
    if !given.is_empty() {
        return given
            .iter()
            .any(|setting| setting.canonical_text() == value);
    }
    let recorded = context.recorded.and_then(|recorded| recorded.get(name));
    if recorded.is_some_and(|recorded| in_words(recorded) == value) {
        return true;
    }
    let default = flag.default_text().map(|text| flag.canonical(text));
    args.in_force(flag).is_empty() && default == Some(value)
}
