//! Names the limits that made a run `stalled`, so that the user of a slow system can raise them.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use checker_analysis::{Kind, limit_of_check};
use checker_base::Options;
use checker_base::duration::with_unit;
use checker_base::text::capitalised;
use checker_history::History;
use checker_history::limits::NamedLimit;
use serde::{Deserialize, Serialize};

use crate::phrase::joined;
use crate::{Conclusion, Verdict};

/// A time limit that has expired. Its names are texts, so that later limits can be read too.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ExpiredLimit {
    /// Its name, such as `recovery`.
    pub limit: String,
    /// Its value.
    pub seconds: f64,
    /// The flag that raises it, such as `--recovery-limit`.
    pub flag: String,
}

impl ExpiredLimit {
    fn of(limit: NamedLimit) -> Self {
        Self {
            limit: limit.kind.name().to_owned(),
            seconds: limit.time.as_secs_f64(),
            flag: format!("--{}", limit.kind.flag()),
        }
    }
}

impl fmt::Display for ExpiredLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = with_unit(Duration::try_from_secs_f64(self.seconds).unwrap_or_default());
        write!(f, "the {} limit of {time} ({})", self.limit, self.flag)
    }
}

/// Adds the expired limits to a stalled verdict, unless a broker has exited: no limit cures that.
pub(super) fn amend(mut verdict: Verdict, history: &History, options: &Options) -> Verdict {
    if verdict.verdict != Conclusion::Stalled || verdict.has(Kind::BrokerExit) {
        return verdict;
    }
    let kinds = verdict
        .anomalies
        .keys()
        .filter_map(|name| Kind::named(name));
    let of_checks = kinds.filter_map(|kind| limit_of_check(kind, history, options));
    let limits = BTreeSet::from_iter(history.expired_limits().chain(of_checks));
    verdict.expired_limits = limits.into_iter().map(ExpiredLimit::of).collect();
    append_sentence(&mut verdict);
    verdict
}

/// Ends the verdict's sentence with one that names its expired limits, if it has any.
pub(super) fn append_sentence(verdict: &mut Verdict) {
    let limits = Vec::from_iter(verdict.expired_limits.iter().map(ToString::to_string));
    if !limits.is_empty() {
        verdict.sentence += &format!(" {} expired.", capitalised(&joined(&limits)));
    }
}

#[cfg(test)]
mod tests {
    use checker_history::limits::{LIMIT_EXPIRED, LimitKind};
    use checker_history::script::script;
    use serde_json::{Value as Json, json};

    use super::*;
    use crate::check;

    const UNAVAILABLE: &str =
        include_str!("../../tests/gallery/kafka/broker-unavailable/bad.jsonl");
    const NOT_RECOVERED: &str = include_str!("../../tests/gallery/kafka/not-recovered/bad.jsonl");

    fn judged(history: &str) -> Verdict {
        check(&script(history), &Options::default()).unwrap()
    }

    fn expiry(kind: LimitKind, seconds: u64) -> Json {
        let mut value = NamedLimit::new(kind, Duration::from_secs(seconds)).to_json();
        value["kind"] = json!(LIMIT_EXPIRED);
        json!({
            "time": 7_000_000, "process": "sampler", "type": "ok", "f": "observation",
            "value": value,
        })
    }

    #[test]
    fn a_stall_names_each_expired_limit_once() {
        let start = expiry(LimitKind::Start, 120);
        let response = expiry(LimitKind::Response, 15);
        let verdict = judged(&format!("{UNAVAILABLE}{start}\n{response}\n{start}"));
        let end = ". The response limit of 15s (--response-limit) and the start limit of 2m \
                   (--start-limit) expired.";
        assert!(verdict.sentence.ends_with(end), "{}", verdict.sentence);
        assert_eq!(
            json!(verdict)["expired-limits"][1],
            json!({"limit": "start", "seconds": 120.0, "flag": "--start-limit"})
        );
    }

    #[test]
    fn an_older_history_names_only_what_the_checker_has_timed() {
        assert!(judged(UNAVAILABLE).expired_limits.is_empty());
        let sentence = judged(NOT_RECOVERED).sentence;
        let end = ". The recovery limit of 30s (--recovery-limit) expired.";
        assert!(sentence.ends_with(end), "{sentence}");
    }

    #[test]
    fn an_exit_or_another_verdict_names_no_limit() {
        let recovery = expiry(LimitKind::Recovery, 30);
        for (kind, is_stalled) in [("broker-exit", true), ("note", false)] {
            let history = UNAVAILABLE.replace("broker-unavailable", kind);
            let verdict = judged(&format!("{history}{recovery}"));
            assert_eq!(verdict.verdict == Conclusion::Stalled, is_stalled);
            assert_eq!(json!(verdict).get("expired-limits"), None);
        }
    }
}
