//! Warnings about what makes a hunt test far less than it could, or a correct broker fail.

use harness_base::in_order::cores;
use harness_base::program::quoted;
use harness_kafka::secure::concealed;

/// With this many runnable threads for each core, brokers miss their own timeouts.
const OVERLOADED: f64 = 4.0;

/// Says how to repeat the command line in an optimised build, unless this is one.
pub(crate) fn unoptimised() -> Option<String> {
    let words = std::env::args()
        .skip(1)
        .map(|it| quoted(&concealed::word(&it)).to_string());
    cfg!(debug_assertions).then(|| {
        format!(
            "warning: this build is not optimised, and simulates about ten times slower; use: \
             cargo run --release -p harness -- {}",
            Vec::from_iter(words).join(" ")
        )
    })
}

/// The start of a warning, to which the caller adds the consequence.
pub(crate) fn overloaded() -> Option<String> {
    of_load(&std::fs::read_to_string("/proc/loadavg").ok()?, cores())
}

fn of_load(loadavg: &str, cores: usize) -> Option<String> {
    // The average of five minutes, which the start of a cluster hardly moves.
    let load: f64 = loadavg.split(' ').nth(1)?.parse().ok()?;
    (load > OVERLOADED * cores as f64).then(|| {
        format!("warning: the machine is overloaded (load average {load:.0} on {cores} cores)")
    })
}

#[cfg(test)]
mod tests {
    use super::of_load;

    #[test]
    fn only_a_lasting_overload_is_reported() {
        assert_eq!(of_load("20.0 3.5 1.0 9/400 77", 2), None);
        assert_eq!(of_load("20.0 12.2 1.0 9/400 77", 16), None);
        let warning = of_load("20.0 12.2 1.0 9/400 77", 2).unwrap();
        assert!(warning.contains("load average 12 on 2 cores"));
    }
}
