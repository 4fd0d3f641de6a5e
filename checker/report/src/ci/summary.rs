//! One run as Markdown: the verdict, the command that repeats it, and the story of each anomaly.

use checker_base::text::{count, millis};
use checker_verdict::Conclusion;

use super::markdown::{self, block, prose};
use crate::digest::{Digest, Excused};

/// The file's name.
pub const FILE: &str = "summary.md";

/// The emoji shown before a verdict.
pub fn sign(verdict: Conclusion) -> &'static str {
    match verdict {
        Conclusion::Valid => "✅",
        Conclusion::Invalid | Conclusion::Stalled => "❌",
        Conclusion::Infrastructure | Conclusion::Vacuous | Conclusion::Unknown => "⚠️",
    }
}

/// The summary of one run.
pub fn document(run: &Digest) -> String {
    let what = prose(&format!("{}, {}", run.title, run.label()));
    let mut parts = vec![
        format!("## {} {}: {what}", sign(run.verdict), run.verdict.word()),
        prose(&run.sentence),
    ];
    parts.extend(Excused::of([run]).lines().iter().map(|it| prose(it)));
    if !run.incidents.is_empty() {
        parts.push(block("text", &run.incidents_text()));
    }
    parts.push(block("sh", &run.command));
    parts.extend(run.figures.iter().map(|figures| {
        format!(
            "| Acknowledged | Messages a second | Faults | Longest write outage \
             |\n|--:|--:|--:|--:|\n| {} | {} | {} | {} |",
            count(figures.acknowledged),
            count(figures.throughput),
            figures.faults.len(),
            millis(figures.longest_gap_ms),
        )
    }));
    parts.extend(run.findings.iter().map(|finding| {
        let heading = prose(&format!("{} ({})", finding.heading(), finding.name));
        format!("### {heading}\n\n{}", block("text", &finding.text()))
    }));
    if !run.notes.is_empty() {
        parts.push(format!(
            "### Notes\n\n{}",
            block("text", &run.notes.join("\n"))
        ));
    }
    if !run.not_checked.is_empty() {
        let lines = block("text", &run.not_checked.join("\n"));
        parts.push(format!("### Not checked\n\n{lines}"));
    }
    if !run.name.is_empty() {
        parts.push(prose(&format!("Full report: {}/report.html", run.name)));
    }
    markdown::document(&parts, "report.html")
}
