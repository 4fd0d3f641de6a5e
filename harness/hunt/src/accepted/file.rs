//! Reads a file of accepted findings, and refuses the names in it that nothing could match.

use std::collections::BTreeSet;

use checker_base::suggest::nearest;
use checker_base::text::visible;
use checker_history::fatal_errors::{Api, kafka_names};
use checker_report::glossary;
use checker_verdict::Rule;
use harness_base::source::{Parsed, Text};
use harness_options::flags;
use nemesis_core::FaultKind;
use serde::Deserialize;
use toml::Spanned;

/// The names of rules and conditions that earlier releases had. A stored file with one still opens.
const RETIRED_RULES: &str = include_str!("retired_rules.txt");
const RETIRED_CONDITIONS: &str = include_str!("retired_conditions.txt");

type Word = Spanned<String>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    accepted: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Entry {
    anomalies: Option<Spanned<Vec<Word>>>,
    /// This field and the next five are those of an incident's fingerprint.
    pub rule: Option<Word>,
    #[serde(default)]
    pub conditions: Vec<Word>,
    pub api: Option<Word>,
    pub error: Option<Word>,
    pub exception: Option<Word>,
    #[serde(default)]
    pub frames: Vec<Word>,
    /// Conformance cases, or their areas.
    #[serde(default)]
    pub cases: Vec<Word>,
    /// The suspicions whose signatures contain one of these texts.
    #[serde(default)]
    pub suspicions: Vec<Word>,
    /// The entry holds only for plans that have all these fault kinds,
    #[serde(default)]
    pub faults: Vec<Word>,
    /// and all these settings: `transactions`, `acks=1`, or `pipeline` with any value.
    #[serde(default)]
    pub settings: Vec<Word>,
    /// An incident must contain this text.
    pub signature: Option<Word>,
    /// A line that a broker has logged during the run must contain this text,
    pub log: Option<Word>,
    /// and with this, such lines must name every partition of an incident.
    #[serde(default)]
    pub log_names_partitions: bool,
    pub reason: Word,
}

/// The entries, and warnings about what is allowed but probably not meant.
pub(super) fn parse(name: &str, text: &str) -> Result<(Vec<Entry>, Vec<String>), String> {
    let source = Text { name, text };
    let entries = checked_entries(&source).map_err(|error| error.to_string())?;
    let warning = |blank: &Word| {
        format!(
            "{name}:{}: an empty text matches everything, so this entry also hides bugs that you \
             do not know; use the entry that a hunt prints",
            source.line(&blank.span())
        )
    };
    let blank_texts = entries.iter().flat_map(Entry::blank_texts);
    let mut warnings = Vec::from_iter(blank_texts.map(warning));
    for Entry { reason, .. } in &entries {
        if reason.get_ref().trim().is_empty() {
            warnings.push(format!(
                "{name}:{}: the reason is empty, so summaries and the index cannot name this bug; \
                 write its name or its ticket there",
                source.line(&reason.span())
            ));
        }
    }
    for retired in entries.iter().filter_map(Entry::retired_name) {
        warnings.push(format!(
            "{name}:{}: no incident has `{retired}` any more, so this entry accepts nothing; \
             replace it with the entry that a hunt prints",
            source.line(&retired.span())
        ));
    }
    Ok((entries, warnings))
}

fn checked_entries(source: &Text<'_>) -> Parsed<Vec<Entry>> {
    let mut file: File = source.deserialize()?;
    for entry in &mut file.accepted {
        entry.check(source)?;
        // It is printed inside a line, where it cannot pass for a command of a CI runner.
        let lines = Vec::from_iter(entry.reason.get_ref().lines());
        *entry.reason.get_mut() = visible(&lines.join(" "));
    }
    Ok(file.accepted)
}

/// `fix` is the advice if no known name is near.
fn check_known<'n>(
    source: &Text<'_>,
    word: &Word,
    noun: &str,
    known: impl IntoIterator<Item = &'n str>,
    fix: &str,
) -> Parsed<()> {
    let known = BTreeSet::from_iter(known);
    if known.contains(word.get_ref().as_str()) {
        return Ok(());
    }
    let what = match nearest(word.get_ref(), known) {
        Some(near) => format!("unknown {noun} `{word}`; did you mean `{near}`?"),
        None => format!("unknown {noun} `{word}`; {fix}"),
    };
    Err(source.error_at(word.span(), what))
}

impl Entry {
    pub fn anomalies(&self) -> &[Word] {
        self.anomalies.as_ref().map_or(&[], |list| list.get_ref())
    }

    /// The fields that only an incident's fingerprint has, and a suspicion has not.
    pub(crate) fn facts_of_incident(&self) -> impl Iterator<Item = &Word> {
        let single = [&self.rule, &self.api, &self.error].into_iter().flatten();
        single.chain(&self.conditions)
    }

    fn retired_name(&self) -> Option<&Word> {
        let is_in = |list: &str, word: &Word| list.lines().any(|name| name == word.get_ref());
        let rule = self.rule.as_ref().filter(|rule| is_in(RETIRED_RULES, rule));
        rule.or_else(|| {
            self.conditions
                .iter()
                .find(|condition| is_in(RETIRED_CONDITIONS, condition))
        })
    }

    fn blank_texts(&self) -> impl Iterator<Item = &Word> {
        let texts = self.signature.iter().chain(&self.log);
        let texts = texts.chain(&self.suspicions);
        texts.filter(|text| text.get_ref().trim().is_empty())
    }

    fn check(&self, source: &Text<'_>) -> Parsed<()> {
        for setting in &self.settings {
            check_setting(setting.get_ref()).map_err(|why| source.error_at(setting.span(), why))?;
        }
        for case in &self.cases {
            harness_conform::check_pattern(case.get_ref())
                .map_err(|why| source.error_at(case.span(), why))?;
        }
        self.check_combination(source)?;
        for anomaly in self.anomalies() {
            if glossary::anomaly(anomaly.get_ref()).is_none() {
                let known = glossary::ANOMALIES.iter().map(|term| term.name);
                check_known(
                    source,
                    anomaly,
                    "name",
                    known,
                    "see `harness list anomalies`",
                )?;
            }
        }
        for fault in &self.faults {
            if fault.get_ref().parse::<FaultKind>().is_err() {
                let known = FaultKind::every().map(FaultKind::name);
                check_known(source, fault, "name", known, "see `harness list nemeses`")?;
            }
        }
        self.check_fingerprint(source)
    }

    fn check_combination(&self, source: &Text<'_>) -> Parsed<()> {
        let mut of_plan = self.faults.iter().chain(&self.settings).chain(&self.log);
        if let Some(word) = of_plan.next().filter(|_| !self.cases.is_empty()) {
            let why = "`faults`, `settings` and `log` do not apply to `cases`; give the cases \
                 their own entry";
            return Err(source.error_at(word.span(), why));
        }
        let mut of_fingerprint = self.facts_of_incident().chain(&self.exception);
        if let Some(word) = of_fingerprint.next().filter(|_| !self.cases.is_empty()) {
            let why = "a conformance case has no fingerprint; give the cases their own entry";
            return Err(source.error_at(word.span(), why));
        }
        if let Some(frame) = self.frames.first().filter(|_| self.exception.is_none()) {
            let why = "`frames` belong to an exception; name its class in `exception`";
            return Err(source.error_at(frame.span(), why));
        }
        if !self.anomalies().is_empty() {
            return Ok(());
        }
        if let Some(word) = self.facts_of_incident().next() {
            let why = "this describes an incident; name its anomalies in `anomalies`";
            return Err(source.error_at(word.span(), why));
        }
        if self.cases.is_empty() && self.suspicions.is_empty() && self.exception.is_none() {
            let empty_list = self.anomalies.as_ref().map(Spanned::span);
            let why = "name at least one anomaly in `anomalies`, a conformance case in `cases`, a \
                       text in `suspicions`, or a class in `exception`";
            return Err(source.error_at(empty_list.unwrap_or(self.reason.span()), why));
        }
        Ok(())
    }

    fn check_fingerprint(&self, source: &Text<'_>) -> Parsed<()> {
        let fix = "copy it from the entry that a hunt prints";
        if self.retired_name().is_some() {
            return Ok(());
        }
        let mut rules = Rule::all();
        if let Some(name) = &self.rule {
            check_known(
                source,
                name,
                "rule",
                rules.iter().map(|rule| rule.name),
                fix,
            )?;
            rules.retain(|rule| rule.name == name.get_ref());
        }
        let noun = match &self.rule {
            Some(_) => "condition of that rule",
            None => "condition",
        };
        for condition in &self.conditions {
            let known = rules.iter().flat_map(|rule| &rule.conditions);
            check_known(source, condition, noun, known.copied(), fix)?;
        }
        if let Some(api) = &self.api {
            check_known(
                source,
                api,
                "API",
                Api::ALL.iter().map(|api| api.name()),
                fix,
            )?;
        }
        if let Some(error) = &self.error {
            check_known(source, error, "error", kafka_names(), fix)?;
        }
        if let Some(class) = &self.exception
            && let Some((_, simple)) = class.get_ref().rsplit_once('.')
        {
            let why = format!("write the class without its package: `{simple}`");
            return Err(source.error_at(class.span(), why));
        }
        Ok(())
    }
}

/// Splits `acks=1` or `--transactions`.
pub(super) fn name_and_value(setting: &str) -> (&str, Option<&str>) {
    let setting = setting.trim_start_matches("--");
    setting
        .split_once('=')
        .map_or((setting, None), |(name, value)| (name, Some(value)))
}

fn check_setting(setting: &str) -> Result<(), String> {
    let (name, value) = name_and_value(setting);
    let Some(flag) = flags::named(name) else {
        let near = nearest(name, flags::ALL.iter().map(|flag| flag.name));
        let fix = near.map_or("see `harness run --help`".to_owned(), |near| {
            format!("did you mean `{near}`?")
        });
        return Err(format!("unknown setting `{name}`; {fix}"));
    };
    // A target file need not exist for the hunts of another target.
    let value = value.filter(|_| name != flags::TARGET.name);
    match value.map(|text| flag.setting(text)) {
        Some(Err(why)) => Err(format!(
            "`{setting}`: {why}; see --{name} in `harness run --help`"
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error_of(fields: &str) -> String {
        let text = format!("[[accepted]]\nreason = \"known\"\n{fields}\n");
        parse("a.toml", &text).err().unwrap_or_default()
    }

    #[test]
    fn an_unknown_name_is_refused_with_its_line_and_the_nearest_name() {
        for (field, advice) in [
            ("rule = 'late-markr'", "did you mean `late-marker`?"),
            ("rules = 'late-marker'", "did you mean `rule`?"),
            ("conditions = ['compactd']", "did you mean `compacted`?"),
            ("api = 'EndTx'", "did you mean `EndTxn`?"),
            ("error = 'producer_fenced'", "mean `PRODUCER_FENCED`?"),
            ("error = 'PRODUCER_FENCD'", "mean `PRODUCER_FENCED`?"),
            ("error = 'XYZ'", "copy it from the entry that a hunt prints"),
            ("exception = 'java.lang.Error'", "its package: `Error`"),
            ("frames = ['Log.append']", "name its class in `exception`"),
        ] {
            let error = error_of(&format!("anomalies = ['G1a']\n{field}"));
            assert!(error.contains("a.toml:4"), "{error}");
            assert!(error.contains(advice), "{error}");
        }
    }

    #[test]
    fn an_empty_reason_causes_a_warning_with_its_line() {
        let warnings = |reason: &str| {
            let text = format!("[[accepted]]\nanomalies = ['G1a']\nreason = '{reason}'\n");
            parse("a.toml", &text).expect("a valid file").1.join("\n")
        };
        assert!(warnings(" ").starts_with("a.toml:3: the reason is empty"));
        assert_eq!(warnings("KAFKA-19446"), "");
    }

    #[test]
    fn a_file_that_names_a_retired_rule_opens_with_a_warning() {
        let text = "[[accepted]]\nanomalies = ['G1a']\nrule = 'perhaps-late-marker'\nreason = 'x'";
        let (entries, warnings) = parse("a.toml", text).expect("a valid file");
        assert_eq!(entries.len(), 1);
        assert!(warnings[0].starts_with("a.toml:3: no incident has `perhaps-late-marker`"));
    }

    #[test]
    fn a_rule_needs_its_anomalies_and_its_own_conditions() {
        assert!(error_of("rule = 'late-marker'").contains("name its anomalies"));
        let entry = "anomalies = ['G1a']\nrule = 'late-marker'";
        assert_eq!(error_of(entry), "");
        let foreign = error_of(&format!("{entry}\nconditions = ['one-replica']"));
        assert!(foreign.contains("unknown condition of that rule"));
    }
}
