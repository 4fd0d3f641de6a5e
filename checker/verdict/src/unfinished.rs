//! Detects unfinished runs: interrupted or killed runs, truncated histories, and full reads that
//! did not reach the end of the log.

use checker_analysis::timeline::Fault;
use checker_analysis::{Findings, Kind};
use checker_base::text::clip;
use checker_history::History;
use serde_json::Value as Json;

use crate::Counts;
use crate::sentence::is_severe;

/// The maximum number of incomplete reads that the sentence mentions.
const SHORTFALLS_LISTED: usize = 2;

/// A run that did not finish.
pub(super) struct Unfinished {
    /// How far it got.
    pub reason: String,
    /// The run was interrupted, its history is truncated, or a reader gave up too early. Unmet
    /// criteria and unread messages then do not count.
    pub is_cut_short: bool,
}

/// Detects a run that was interrupted, or made fewer full reads than its `config` announces.
pub(super) fn unfinished(
    history: &History,
    faults: &[Fault],
    counts: &Counts,
    findings: &Findings,
) -> Option<Unfinished> {
    let announced = |what: &str| history.config.get(what).and_then(Json::as_u64);
    let mut phases = history.phases.iter();
    if let Some(phase) = phases.find(|phase| phase.name == "interrupted") {
        let seconds = phase.at.time.max(0) as f64 / 1e9;
        let mut reason = format!("the run was interrupted after {seconds:.1} s");
        if let Some(scheduled) = announced("faults").filter(|n| *n > 0) {
            reason += &format!(", with {} of {scheduled} faults started", faults.len());
        }
        reason += match findings.allowed().any(|(kind, _)| is_severe(kind)) {
            true => "; until then nothing was found that these settings forbid",
            false => "; until then nothing was lost, duplicated, reordered or invented",
        };
        let is_cut_short = true;
        return Some(Unfinished {
            reason,
            is_cut_short,
        });
    }
    if history.is_unfinished() && !history.truncated {
        let during = history.phases.last().map_or("setup", |phase| &phase.name);
        return Some(Unfinished {
            reason: format!(
                "the history ends in the phase `{}`, so the harness was killed or is still running",
                clip(during, 60)
            ),
            is_cut_short: true,
        });
    }
    // Without an acknowledgement there is nothing to read, so the harness makes no full read.
    let passes = announced("passes").filter(|_| counts.acknowledged > 0 || history.truncated);
    let passes = passes.filter(|announced| counts.passes < *announced)?;
    let made = counts.passes;
    let reason = match (history.truncated, shortfalls(history)) {
        (true, _) => format!("the history is truncated, after {made} of {passes} final reads"),
        (false, short) if short.is_empty() => {
            format!("{made} of {passes} final reads were completed")
        }
        (false, short) => {
            let short = short.join("; ");
            format!("{made} of {passes} final reads were completed: {short}")
        }
    };
    // Messages that the harness never tried to read say nothing about the broker.
    let entered = |name: &str| history.phases.iter().any(|phase| phase.name == name);
    let gave_up_early = entered("main") && !entered("healed") && !entered("drain");
    let only_unseen = findings.forbidden().all(|(kind, _)| kind == Kind::Unseen);
    let is_cut_short = history.truncated || gave_up_early && only_unseen;
    Some(Unfinished {
        reason,
        is_cut_short,
    })
}

/// Detects a file truncated before all messages were read, in a run that announced no full reads.
pub(super) fn truncated_history(history: &History, findings: &Findings) -> Option<Unfinished> {
    let unseen = findings.get(Kind::Unseen).filter(|_| history.truncated)?;
    let left = unseen.total;
    let noun = if left == 1 { "message" } else { "messages" };
    Some(Unfinished {
        reason: format!(
            "the history is truncated, and ends before {left} acknowledged {noun} had been polled"
        ),
        is_cut_short: true,
    })
}

/// The first few distinct error messages of incomplete reads.
fn shortfalls(history: &History) -> Vec<String> {
    let mut messages: Vec<String> = Vec::new();
    for drain in &history.drains {
        let error = history.error(history.op(drain.op));
        let message = error.and_then(|error| error.get("message")?.as_str());
        if let Some(message) = message.filter(|&message| !messages.iter().any(|one| one == message))
        {
            messages.push(message.to_owned());
        }
    }
    let more = messages.len().saturating_sub(SHORTFALLS_LISTED);
    if more > 0 {
        messages.truncate(SHORTFALLS_LISTED);
        messages.push(format!("and {more} more consumers had similar errors"));
    }
    messages
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use crate::Conclusion;
    use crate::check;
    use checker_base::Options;
    use checker_history::read::read_from;

    #[test]
    fn an_incomplete_read_is_reported_with_its_offset_and_cause() {
        let drain = |process: u32, to: u32, error: &str| {
            let reads: String = (0..to).map(|at| format!("[{at},{at}],")).collect();
            let reads = reads.trim_end_matches(',');
            format!(
                r#"{{"process":{process},"type":"invoke","f":"drain"}}
                {{"process":{process},"type":"invoke","f":"poll"}}
                {{"process":{process},"type":"ok","f":"poll","value":[["poll",{{"x":[{reads}]}}]]}}
                {{"process":{process},"type":"ok","f":"drain","value":{{"x":[0,{to}]}}{error}}}"#
            )
        };
        let history = |first: String| {
            let text = [
                r#"{"process":"sampler","type":"ok","f":"config","value":{"passes":2}}
                {"process":0,"type":"invoke","f":"send","value":[["send","x",0],["send","x",1]]}
                {"process":0,"type":"ok","f":"send","value":[["send","x",[0,0]],["send","x",[1,1]]]}
                {"process":"sampler","type":"invoke","f":"list-offsets"}
                {"process":"sampler","type":"ok","f":"list-offsets","value":{"x":{"high-watermark":2,"epoch":0,"asked":1}}}"#
                    .to_owned(),
                first,
                drain(2, 2, ""),
            ];
            let lines = text.join("\n");
            let lines: String = lines
                .lines()
                .map(|line| format!("{}\n", line.trim()))
                .collect();
            let history = read_from(Cursor::new(lines), "test").expect("a good history");
            check(&history, &Options::default()).expect("a verdict")
        };
        let whole = history(drain(1, 2, ""));
        assert_eq!(whole.counts.passes, 2);
        let error = r#","error":{"code":"_SHORT","message":"partition 0 was read up to offset 1 of 2: a bad message"}"#;
        let short = history(drain(1, 1, error));
        assert_eq!(short.verdict, Conclusion::Stalled);
        let why = "partition 0 was read up to offset 1 of 2: a bad message.";
        assert!(short.sentence.contains(why), "{}", short.sentence);
    }
}
