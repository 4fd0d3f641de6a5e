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

use super::entry::{Entry, Word};
use super::name_of_bug;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    bug: Vec<Entry>,
    #[serde(default)]
    accepted: Vec<Entry>,
}

/// The entries, and warnings about what is allowed but probably not meant.
pub(super) fn parse(
    name: &str,
    text: &str,
    known_bugs: &[Entry],
) -> Result<(Vec<Entry>, Vec<String>), String> {
    let source = Text { name, text };
    let entries = checked_entries(&source, known_bugs).map_err(|error| error.to_string())?;
    let doubts = entries.iter().flat_map(|entry| entry.doubts(known_bugs));
    let warning = |(word, why): (&Word, _)| format!("{name}:{}: {why}", source.line(&word.span()));
    let warnings = doubts.map(warning).collect();
    let entries = entries.into_iter();
    let entries = entries.flat_map(|entry| entry.with_known_bug(known_bugs));
    Ok((entries.collect(), warnings))
}

fn checked_entries(source: &Text<'_>, known_bugs: &[Entry]) -> Parsed<Vec<Entry>> {
    let File { bug, accepted } = source.deserialize()?;
    let mut entries = Vec::new();
    for entry in bug {
        entry.check_evidence(source, known_bugs)?;
        entries.push(entry);
    }
    for mut entry in accepted {
        if entry.known.is_some() || !entry.invariants.is_empty() || !entry.scope.is_empty() {
            let why = "`known`, `invariants` and `scope` are keys of [[bug]]; rename this table";
            return Err(source.error_at(entry.reason.span(), why));
        }
        entry.migrate();
        entries.push(entry);
    }
    for entry in &mut entries {
        entry.check(source)?;
        // It is printed inside a line, where it cannot pass for a command of a CI runner.
        let lines = Vec::from_iter(entry.reason().lines());
        *entry.reason.get_mut() = visible(&lines.join(" "));
    }
    Ok(entries)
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

const COPY_IT: &str = "copy it from the entry that a hunt prints";

impl Entry {
    fn with_known_bug(self, known_bugs: &[Self]) -> Vec<Self> {
        let Some(name) = &self.known else {
            return vec![self];
        };
        let is_meant = |bug: &&Self| name_of_bug(bug.reason()) == name.get_ref();
        let with_reason = |bug: &Self| Self {
            reason: self.reason.clone(),
            ..bug.clone()
        };
        known_bugs
            .iter()
            .filter(is_meant)
            .map(with_reason)
            .collect()
    }

    fn doubts(&self, known_bugs: &[Self]) -> Vec<(&Word, String)> {
        let is_blank = |text: &&Word| text.get_ref().trim().is_empty();
        let texts = self.signature.iter().chain(&self.log);
        let blank_texts = texts.chain(&self.suspicions).filter(is_blank);
        let matches_all = "an empty text matches everything, so this entry also hides bugs that \
                           you do not know; use the entry that a hunt prints";
        let mut doubts = Vec::from_iter(blank_texts.map(|text| (text, matches_all.to_owned())));
        if is_blank(&&self.reason) {
            let why = "the reason is empty, so summaries and the index cannot name this bug; \
                       write its name or its ticket there";
            doubts.push((&self.reason, why.to_owned()));
        }
        doubts.extend(self.outdated_wording(known_bugs));
        doubts
    }

    /// The rules that only entries under `[[bug]]` must follow.
    fn check_evidence(&self, source: &Text<'_>, known_bugs: &[Self]) -> Parsed<()> {
        if let Some(name) = &self.known {
            let names = known_bugs.iter().map(|bug| name_of_bug(bug.reason()));
            check_known(source, name, "bug", names, COPY_IT)?;
        }
        let has_line = self
            .log
            .iter()
            .any(|text| !text.get_ref().trim().is_empty());
        let has_anomalies = self.anomalies.is_some();
        let is_narrowed =
            self.api.is_some() || !self.faults.is_empty() || !self.settings.is_empty();
        let has_own_keys = self.has_evidence() || has_anomalies || self.has_texts() || is_narrowed;
        let why = if self.rule.is_some() || !self.conditions.is_empty() {
            "a likely cause is no evidence; name `invariants` in place of `rule` and `conditions`"
        } else if self.signature.is_some() && self.cases.is_empty() {
            "`signature` is only for `cases`; name `invariants`, or a line of a `log`"
        } else if self.log_names_partitions {
            "write `scope = [\"partition\"]` in place of `log-names-partitions`"
        } else if self.known.is_some() && has_own_keys {
            "`known` brings its own evidence; remove all other keys but `reason`"
        } else if !self.scope.is_empty() && !has_line {
            "`scope` says what a line of a log names; give a part of that line in `log`, which may \
             not be empty"
        } else if has_line && self.scope.is_empty() && self.suspicions.is_empty() {
            "say in `scope` what this line of a log names: `partition`, `transactional-id`, \
             `group` or `broker`"
        } else if has_anomalies && !self.has_evidence() && !self.without_evidence {
            "this entry has no evidence, so it accepts every bug with these anomalies; add \
             `invariants`, `log`, `error`, `exception` or `known`, or else \
             `without-evidence = true`"
        } else {
            return Ok(());
        };
        Err(source.error_at(self.reason.span(), why))
    }

    fn has_texts(&self) -> bool {
        !self.cases.is_empty() || !self.suspicions.is_empty()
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
        for anomaly in self.anomalies.iter().flatten() {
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
        let is_of_incidents = self.fingerprint().is_some() || self.rule.is_some();
        if let Some(case) = self.cases.first().filter(|_| is_of_incidents) {
            let why = "a conformance case has no fingerprint; give the cases their own entry";
            return Err(source.error_at(case.span(), why));
        }
        if let Some(frame) = self.frames.first().filter(|_| self.exception.is_none()) {
            let why = "`frames` belong to an exception; name its class in `exception`";
            return Err(source.error_at(frame.span(), why));
        }
        let accepts_anomalies = match &self.anomalies {
            Some(names) => !names.is_empty(),
            None => self.has_evidence() || self.known.is_some(),
        };
        if !accepts_anomalies && !self.has_texts() && self.exception.is_none() {
            let why = "this entry accepts nothing; name its evidence or its `anomalies`, a \
                       conformance case in `cases`, or a text in `suspicions`";
            return Err(source.error_at(self.reason.span(), why));
        }
        Ok(())
    }

    fn check_fingerprint(&self, source: &Text<'_>) -> Parsed<()> {
        let fix = COPY_IT;
        for invariant in &self.invariants {
            check_known(source, invariant, "invariant", Rule::invariants(), fix)?;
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

    const KNOWN: &str = "[[bug]]\ninvariants = ['late-marker']\nreason = 'late-marker: it is late'";

    fn parsed(table: &str, fields: &str) -> Result<(Vec<Entry>, Vec<String>), String> {
        let (known_bugs, _) = parse("known.toml", KNOWN, &[])?;
        let text = format!("[[{table}]]\nreason = \"known\"\n{fields}\n");
        parse("a.toml", &text, &known_bugs)
    }

    fn error_of(fields: &str) -> String {
        parsed("bug", fields).err().unwrap_or_default()
    }

    #[test]
    fn an_unknown_name_is_refused_with_its_line_and_the_nearest_name() {
        for (field, advice) in [
            ("invariants = ['late-markr']", "did you mean `late-marker`?"),
            ("invariants = ['dirty-read']", "unknown invariant"),
            ("known = 'late-markr'", "did you mean `late-marker`?"),
            ("invariant = 'late-marker'", "did you mean `invariants`?"),
            ("api = 'EndTx'\nerror = 'PRODUCER_FENCED'", "`EndTxn`?"),
            ("error = 'producer_fenced'", "mean `PRODUCER_FENCED`?"),
            ("error = 'XYZ'", "copy it from the entry that a hunt prints"),
            ("exception = 'java.lang.Error'", "its package: `Error`"),
            ("frames = ['Log.append']", "name its class in `exception`"),
            ("scope = ['topic']", "one of partition"),
        ] {
            let error = error_of(field);
            assert!(error.contains("a.toml:3"), "{error}");
            assert!(error.contains(advice), "{error}");
        }
    }

    #[test]
    fn an_entry_without_evidence_is_refused_unless_it_says_so_or_was_migrated() {
        let anomalies = "anomalies = ['G1a']";
        for narrowing in ["", "faults = ['kill']", "api = 'EndTxn'", "log = ' '"] {
            let fields = format!("{anomalies}\n{narrowing}");
            assert!(error_of(&fields).contains("has no evidence"), "{fields}");
            assert!(parsed("accepted", &fields).is_ok(), "{fields}");
        }
        assert_eq!(
            error_of(&format!("{anomalies}\nwithout-evidence = true")),
            ""
        );
        for (fields, advice) in [
            ("without-evidence = true", "accepts nothing"),
            ("log = 'skipped'", "say in `scope`"),
            (
                "log = ''\nscope = ['partition']",
                "give a part of that line",
            ),
            ("rule = 'late-marker'", "name `invariants`"),
            (
                "known = 'late-marker'\nfaults = ['kill']",
                "remove all other",
            ),
        ] {
            assert!(error_of(fields).contains(advice), "{fields}");
        }
    }

    #[test]
    fn a_known_bug_brings_its_evidence_and_gets_the_users_reason() {
        let (entries, _) = parsed("bug", "known = 'late-marker'").unwrap();
        assert_eq!(entries[0].invariants[0].get_ref(), "late-marker");
        assert_eq!(entries[0].reason(), "known");
    }

    #[test]
    fn an_empty_reason_causes_a_warning_with_its_line() {
        let warnings = |reason: &str| {
            let text = format!("[[accepted]]\nanomalies = ['G1a']\nreason = '{reason}'\n");
            parse("a.toml", &text, &[]).unwrap().1.join("\n")
        };
        assert!(warnings(" ").starts_with("a.toml:3: the reason is empty"));
        assert_eq!(warnings("KAFKA-19446"), "");
    }

    #[test]
    fn an_entry_that_cannot_be_translated_is_named_with_its_replacement() {
        let warnings = |field: &str| {
            let (_, warnings) =
                parsed("accepted", &format!("anomalies = ['G1a']\n{field}")).unwrap();
            warnings.join("\n")
        };
        assert_eq!(warnings("rule = 'late-marker'"), "");
        assert_eq!(warnings("signature = 'A late marker of the'"), "");
        for field in [
            "rule = 'perhaps-late-marker'",
            "conditions = ['had-zombie']",
            "signature = 'An earlier wording'",
        ] {
            let warning = warnings(field);
            assert!(warning.starts_with("a.toml:4: no "), "{warning}");
            assert!(warning.contains("replace it with"), "{warning}");
        }
    }
}
