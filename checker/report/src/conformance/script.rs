//! The script that shows a failed case without the harness, for Python's standard library alone.
//!
//! A history is untrusted, so its texts reach the script only as string literals.

use std::collections::BTreeMap;
use std::io::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use checker_history::conformance::CaseResult;
use flate2::Compression;
use flate2::write::ZlibEncoder;
use serde::Deserialize;
use serde_json::Value as Json;

const LIBRARY: &str = include_str!("../../templates/conformance_script.py");
/// The lines of the library at which the case goes, and at which its optional parts begin.
const CASE_MARK: &str = "# CASE\n";
const RECORDS_MARK: &str = "# RECORDS\n";
const CODECS_MARK: &str = "# CODECS\n";
/// Longer strings are compressed.
const PLAIN_CHARACTERS_MAX: usize = 600;

#[derive(Deserialize)]
struct Reproduction {
    errors: BTreeMap<String, i16>,
    retriable: Vec<String>,
    /// The versions of Metadata and FindCoordinator with which it finds brokers.
    lookups: BTreeMap<String, i16>,
    layouts: Vec<Layout>,
    steps: Vec<Step>,
    check: Check,
    /// Whether it reads batches in Snappy or LZ4.
    #[serde(default)]
    codecs: bool,
}

#[derive(Deserialize)]
struct Layout {
    api: String,
    key: i16,
    version: i16,
    flexible: bool,
    request: String,
    response: String,
}

#[derive(Deserialize)]
struct Step {
    to: Json,
    api: String,
    version: i16,
    request: Json,
    /// The error after which it is not repeated.
    error: Option<String>,
    /// Whether it may be sent again until its response passes the check.
    #[serde(default)]
    reads: bool,
}

/// What must hold for the part of the last response at `path`.
#[derive(Deserialize)]
struct Check {
    #[serde(default)]
    path: Vec<Json>,
    #[serde(flatten)]
    rule: Rule,
}

#[derive(Deserialize)]
#[serde(tag = "rule", rename_all = "kebab-case")]
enum Rule {
    /// The part exists.
    Present,
    Error {
        code: String,
    },
    AnyError,
    /// The pattern may have the library's `OPERATORS`.
    Matches {
        pattern: Json,
    },
    /// The partition has a batch that ends at this offset or later.
    Reaches {
        offset: i64,
    },
    /// A consumer that knows no newer message format can decode the partition's records.
    Readable {
        newest_format: u8,
    },
    /// A consumer gets these values, from this response or from the whole log.
    Values {
        from: i64,
        isolation: i8,
        whole: bool,
        extent: Extent,
        values: Vec<String>,
    },
    /// The log has the records that were written, with all their fields.
    Unchanged,
    /// A rule of another release. The script only prints the part.
    #[serde(other)]
    Unknown,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Extent {
    All,
    /// The first of them, and perhaps more.
    First,
    /// The first of them, and otherwise only those that follow it.
    Start,
    /// The same, or none.
    StartOrNone,
}

/// Where a run's folder and a bundle have the script of a case.
pub fn script_path(case: &CaseResult) -> String {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || character == '-';
    let name = case.name.replace(|character| !is_plain(character), "_");
    format!("scripts/{name:.100}.py")
}

/// The script of a failure, if it has one.
pub fn script(case: &CaseResult) -> Option<String> {
    let reproduction = Reproduction::deserialize(&case.reproduction).ok()?;
    let (imports, client) = LIBRARY.split_once(CASE_MARK)?;
    let (client, records) = client.split_once(RECORDS_MARK)?;
    let (records, codecs) = records.split_once(CODECS_MARK)?;
    let body = reproduction.body()?;
    let records = match (reproduction.has_records(), reproduction.codecs) {
        (true, true) => format!("{records}{codecs}"),
        (true, false) => records.to_owned(),
        (false, _) => String::new(),
    };
    let about = string(&format!("{}: {} ({})", case.name, case.about, case.source));
    let seen = string(&case.explanation());
    let expected = match case.expected.as_str() {
        "" => string(&case.about),
        expected => string(&format!("Apache Kafka returns {expected}.")),
    };
    Some(format!(
        "#!/usr/bin/env python3\n\
         # Usage: python3 THIS_FILE HOST:PORT\n\
         # It needs Python 3.10, and leaves topics named repro-*.\n\
         # Exit codes: 0 the broker passes, 1 it fails, 2 the script cannot tell.\n\
         {imports}RULE = {about}\nSEEN = {seen}\n\n\ndef case() -> None:\n{body}\n\n\
         {client}{records}{}main(case, {expected})\n",
        reproduction.definitions()
    ))
}

impl Reproduction {
    fn has_records(&self) -> bool {
        fn has_batch(value: &Json) -> bool {
            match value {
                Json::Array(elements) => elements.iter().any(has_batch),
                Json::Object(fields) => {
                    fields.contains_key("$batch") || fields.values().any(has_batch)
                }
                _ => false,
            }
        }
        matches!(
            self.check.rule,
            Rule::Values { .. } | Rule::Unchanged | Rule::Readable { .. } | Rule::Reaches { .. }
        ) || self.steps.iter().any(|step| has_batch(&step.request))
    }

    fn definitions(&self) -> String {
        let errors = self.errors.iter();
        let errors = errors.map(|(name, code)| format!("{code}: {}", string(name)));
        let mut lines = vec![
            format!("ERRORS.update({{{}}})", Vec::from_iter(errors).join(", ")),
            format!(
                "RETRIABLE.update({})",
                literal(&self.retriable.clone().into())
            ),
            format!(
                "LOOKUPS.update({})",
                literal(&serde_json::json!(self.lookups))
            ),
        ];
        for layout in &self.layouts {
            lines.push(format!(
                "define({}, {}, {}, {}, {}, {})",
                string(&layout.api),
                layout.key,
                layout.version,
                literal(&layout.flexible.into()),
                Json::from(layout.request.as_str()),
                Json::from(layout.response.as_str())
            ));
        }
        lines.join("\n") + "\n"
    }

    /// The body of the function `case`.
    fn body(&self) -> Option<String> {
        let (last, earlier) = self.steps.split_last()?;
        let assign =
            |(number, step): (u32, &Step)| format!("response_{number} = {}", step.call("prepare"));
        let mut lines = Vec::from_iter((1..).zip(earlier).map(assign));
        let check = self.check.lines(last);
        if last.reads && !matches!(self.check.rule, Rule::Unknown) {
            lines.extend([String::new(), "def check() -> None:".to_owned()]);
            lines.extend(check.iter().map(|line| format!("    {line}")));
            lines.extend([String::new(), "eventually(check)".to_owned()]);
        } else {
            lines.extend(check);
        }
        let indented = |line: String| format!("    {line}").trim_end().to_owned() + "\n";
        Some(lines.into_iter().map(indented).collect())
    }
}

impl Step {
    fn call(&self, function: &str) -> String {
        let error = self.error.as_deref();
        let error = error.map(|code| format!(", expected={}", string(code)));
        format!(
            "{function}({}, {}, {}, {}{})",
            literal(&self.to),
            string(&self.api),
            self.version,
            literal(&self.request),
            error.unwrap_or_default()
        )
    }

    fn read(&self, from: i64) -> String {
        let to = literal(&self.to);
        let request = literal(&self.request);
        format!("read({to}, {}, {request}, {from})", self.version)
    }
}

impl Check {
    fn lines(&self, last: &Step) -> Vec<String> {
        let part = format!("part = at({}{})", last.call("send"), arguments(&self.path));
        match &self.rule {
            Rule::Present => vec![part],
            Rule::Error { code } => {
                let holds = format!("error_of(part) == {}", string(code));
                vec![part, format!("ensure({holds}, error_of(part))")]
            }
            Rule::AnyError => {
                let check = "ensure(error_of(part) != \"NONE\", \"no error\")";
                vec![part, check.to_owned()]
            }
            Rule::Matches { pattern } => {
                let check = format!("ensure(matches(part, {}), part)", literal(pattern));
                vec![part, check]
            }
            Rule::Reaches { offset } => {
                let end = format!("end = consume(part, {offset}, 0)[1]");
                let check = format!("ensure(end > {offset}, \"no batch with that offset\")");
                vec![part, end, check]
            }
            Rule::Readable { newest_format } => {
                vec![part, format!("ensure_readable(part, {newest_format})")]
            }
            Rule::Values {
                from,
                isolation,
                whole,
                extent,
                values,
            } => {
                let mut lines = match whole {
                    true => vec![format!("got = values_of({})", last.read(*from))],
                    false => {
                        let got = format!("got = values_of(consume(part, {from}, {isolation})[0])");
                        vec![part, got]
                    }
                };
                let holds = match extent {
                    Extent::All => "got == due",
                    Extent::First => "got[:1] == due[:1]",
                    Extent::Start => "got != [] and got == due[: len(got)]",
                    Extent::StartOrNone => "got == due[: len(got)]",
                };
                lines.push(format!("due = {}", literal(&values.clone().into())));
                lines.push(format!("ensure({holds}, got)"));
                lines
            }
            Rule::Unchanged => vec![format!("ensure_unchanged({})", last.read(0))],
            Rule::Unknown => vec![
                part,
                "print(json.dumps(part, indent=2), \"Compare that with:\", SEEN, sep=\"\\n\")"
                    .to_owned(),
                "sys.exit(2)".to_owned(),
            ],
        }
    }
}

/// Further arguments of a call.
fn arguments(values: &[Json]) -> String {
    let argument = |value| format!(", {}", literal(value));
    values.iter().map(argument).collect()
}

/// JSON's escapes are Python's too.
fn string(text: &str) -> String {
    if text.len() <= PLAIN_CHARACTERS_MAX {
        return Json::from(text).to_string();
    }
    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::best());
    let written = encoder.write_all(text.as_bytes());
    let compressed = written.and_then(|()| encoder.finish());
    let compressed = compressed.expect("a vector takes any bytes");
    format!("inflate(\"{}\")", STANDARD.encode(compressed))
}

/// A value as a Python expression. Objects with `$` stand for what differs in each run.
fn literal(value: &Json) -> String {
    let joined = |parts: Vec<String>| parts.join(", ");
    match value {
        Json::Null => "None".to_owned(),
        Json::Bool(true) => "True".to_owned(),
        Json::Bool(false) => "False".to_owned(),
        Json::Number(number) => number.to_string(),
        Json::String(text) => string(text),
        Json::Array(elements) => format!("[{}]", joined(elements.iter().map(literal).collect())),
        Json::Object(fields) => variable(value).unwrap_or_else(|| {
            let field =
                |(name, value): (&String, _)| format!("{}: {}", string(name), literal(value));
            format!("{{{}}}", joined(fields.iter().map(field).collect()))
        }),
    }
}

fn variable(object: &Json) -> Option<String> {
    if let Some([before, after]) = object["$name"].as_array().map(Vec::as_slice) {
        return Some(match before == "" {
            true => format!("PREFIX + {}", literal(after)),
            false => format!("{} + PREFIX + {}", literal(before), literal(after)),
        });
    }
    if let Some(batch) = object.get("$batch") {
        let producer = literal(&object["$producer"]);
        return Some(format!("of_producer({producer}, {})", literal(batch)));
    }
    let (step, path) = object["$from"].as_array()?.split_first()?;
    Some(format!(
        "at(response_{}{})",
        step.as_u64()?,
        arguments(path)
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_text_of_the_history_cannot_leave_its_string() {
        let hostile = "\"\"\"\nimport os # \\";
        let mut case = CaseResult::default();
        case.name = format!("../{hostile}");
        case.message = hostile.to_owned();
        case.reproduction = json!({
            "errors": {hostile: 1}, "retriable": [hostile], "lookups": {hostile: 1},
            "layouts": [{"api": hostile, "key": 0, "version": 0, "flexible": false,
                "request": hostile, "response": hostile}],
            "steps": [{"to": [hostile], "api": hostile, "version": 0, "error": hostile,
                "request": {hostile: {"$name": [hostile, hostile]}, "id": {"$from": [1, hostile]}}}],
            "check": {"path": [hostile], "rule": "error", "code": hostile},
        });
        let script = script(&case).unwrap();
        assert!(!script.contains("\nimport os"), "{script}");
        assert!(script.contains(r#"at(response_1, "\"\"\"\nimport os # \\")"#));
        assert!(script_path(&case).starts_with("scripts/______"));
    }
}
