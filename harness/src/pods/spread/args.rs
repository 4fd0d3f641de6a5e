//! The flags that spread a hunt over pods.

use clap::Args;

/// See `docs/evidence/figures.md#kubernetes`.
const MOST_PODS: u64 = 1_000;
const HEADING: &str = "Many pods";

#[derive(Clone, Debug, Args)]
pub struct PodArgs {
    /// Hunt in this many pods of --kubernetes, each with a whole cluster.
    ///
    /// There can be up to 1,000. See docs/ci.md#hunt-in-many-pods.
    #[arg(long, value_name = "N", help_heading = HEADING,
        value_parser = clap::value_parser!(u64).range(1..=MOST_PODS))]
    pub pods: Option<u64>,
    /// Make the pods privileged, which disk faults need.
    #[arg(long, requires = "pods", help_heading = HEADING, hide_short_help = true)]
    pub privileged: bool,
    /// The processors that each pod requests, such as 2 or 500m.
    #[arg(long, value_name = "QUANTITY", default_value = "1", value_parser = parse_cpu,
        requires = "pods", help_heading = HEADING, hide_short_help = true)]
    pub pod_cpu: String,
    /// The memory that each pod requests, for all its brokers and the harness.
    #[arg(long, value_name = "QUANTITY", default_value = "2Gi", value_parser = parse_memory,
        requires = "pods", help_heading = HEADING, hide_short_help = true)]
    pub pod_memory: String,
}

fn parse_cpu(text: &str) -> Result<String, &'static str> {
    quantity(text, &["", "m"]).ok_or("give a number of processors, such as 2 or 500m")
}

/// A bare number would be bytes.
fn parse_memory(text: &str) -> Result<String, &'static str> {
    quantity(text, &["M", "Mi", "G", "Gi", "T", "Ti"]).ok_or("give a size such as 512Mi or 4Gi")
}

fn quantity(text: &str, units: &[&str]) -> Option<String> {
    let unit = text.trim_start_matches(|letter: char| letter.is_ascii_digit() || letter == '.');
    let is_number = text.strip_suffix(unit)?.parse::<f64>().is_ok();
    (is_number && units.contains(&unit)).then(|| text.to_owned())
}
