//! Bounds the probability that a run fails: the exact one-sided upper bound of C. J. Clopper and E.
//! S. Pearson ("The use of confidence or fiducial limits illustrated in the case of the binomial",
//! Biometrika 26, 1934). With no failure in n runs it is 1 - 0.05^(1/n), about 3/n.

pub const CONFIDENCE: f64 = 0.95;

/// With fewer clean runs the bound is above 26 %, which says nothing.
pub const RUNS_MIN: u64 = 10;

/// Whether the bound is worth printing: there are enough clean runs, or as many that all failed.
pub fn is_informative(failed: u64, runs: u64) -> bool {
    runs >= RUNS_MIN && (failed == runs || runs - failed >= RUNS_MIN)
}

/// The largest failure probability at which `failed` or fewer failures in `runs` still have a
/// probability of 1 - [`CONFIDENCE`]. It is 1 if there are no runs.
pub fn upper(failed: u64, runs: u64) -> f64 {
    if failed >= runs {
        return 1.0;
    }
    if failed == 0 {
        return 1.0 - (1.0 - CONFIDENCE).powf(1.0 / runs as f64);
    }
    let (mut low, mut high) = (0.0, 1.0);
    // Bisect: the probability falls as p grows, and 60 steps exhaust the precision of an `f64`.
    for _ in 0..60 {
        let p = f64::midpoint(low, high);
        if at_most(failed, runs, p) > 1.0 - CONFIDENCE {
            low = p;
        } else {
            high = p;
        }
    }
    high
}

/// The corresponding lower bound, for `failed` or more failures in `runs`.
pub fn lower(failed: u64, runs: u64) -> f64 {
    1.0 - upper(runs - failed, runs)
}

/// States how often `who` fails: the upper bound, or the lower bound if every run failed.
pub fn sentence(who: &str, failed: u64, runs: u64) -> String {
    let bound = limit(failed, runs);
    let confidence = CONFIDENCE * 100.0;
    format!("with {confidence:.0} % confidence, {who} fails with a probability {bound} %")
}

/// The bound of [`sentence`] alone, in percent: `below 0.30` or `above 74`.
pub fn limit(failed: u64, runs: u64) -> String {
    match failed == runs {
        true => format!("above {}", rounded(lower(failed, runs), f64::floor)),
        false => format!("below {}", percent(upper(failed, runs))),
    }
}

/// The probability of `failed` or fewer failures in `runs`, each with probability `p`.
fn at_most(failed: u64, runs: u64, p: f64) -> f64 {
    let n = runs as f64;
    let mut log_term = n * (1.0 - p).ln();
    let mut sum = log_term.exp();
    for k in 1..=failed {
        let k = k as f64;
        log_term += ((n - k + 1.0) / k).ln() + p.ln() - (1.0 - p).ln();
        sum += log_term.exp();
    }
    sum
}

/// Formats a bound in percent with two significant digits, rounded up so as not to understate it.
pub fn percent(bound: f64) -> String {
    rounded(bound, f64::ceil)
}

fn rounded(bound: f64, round: impl Fn(f64) -> f64) -> String {
    let percent = bound * 100.0;
    let decimals = if percent >= 10.0 {
        0
    } else if percent >= 1.0 {
        1
    } else {
        2
    };
    let scale = 10f64.powi(decimals);
    let rounded = round(percent * scale) / scale;
    format!("{rounded:.*}", usize::try_from(decimals).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_failures_it_is_the_rule_of_three() {
        assert!((upper(0, 1) - 0.95).abs() < 1e-12);
        assert!((upper(0, 10) - 0.258_866).abs() < 1e-6);
        assert!((upper(0, 1000) - 3.0 / 1000.0).abs() < 1e-5);
        assert_eq!(upper(0, 0), 1.0);
        assert_eq!(upper(5, 5), 1.0);
    }

    #[test]
    fn with_failures_it_agrees_with_sums_of_exact_terms() {
        // Computed independently, with integer binomial coefficients.
        for (failed, runs, bound) in [(1, 10, 0.394_163), (2, 20, 0.282_619), (5, 50, 0.198_833)] {
            let found = upper(failed, runs);
            assert!((found - bound).abs() < 1e-6, "{failed}/{runs}: {found}");
        }
    }

    #[test]
    fn it_is_where_so_few_failures_have_five_percent() {
        for runs in 1..80 {
            for failed in 0..runs {
                let p = upper(failed, runs);
                let seen = at_most(failed, runs, p);
                assert!((seen - 0.05).abs() < 1e-6, "{failed}/{runs}: {seen}");
            }
        }
    }

    #[test]
    fn where_every_run_failed_it_is_said_how_often_at_least() {
        assert!((lower(10, 10) - 0.05_f64.powf(0.1)).abs() < 1e-9);
        let told = |failed| sentence("it", failed, 10);
        let expected = "with 95 % confidence, it fails with a probability";
        assert_eq!(told(10), format!("{expected} above 74 %"));
        assert_eq!(told(1), format!("{expected} below 40 %"));
    }

    #[test]
    fn a_bound_needs_ten_clean_runs_or_ten_that_all_failed() {
        for (failed, runs) in [(0, 0), (0, 1), (0, 9), (1, 1), (9, 10)] {
            assert!(!is_informative(failed, runs), "{failed}/{runs}");
        }
        for (failed, runs) in [(0, 10), (1, 11), (10, 10)] {
            assert!(is_informative(failed, runs), "{failed}/{runs}");
        }
    }

    #[test]
    fn it_is_rounded_up() {
        assert_eq!(percent(0.258_86), "26");
        assert_eq!(percent(0.029_51), "3.0");
        assert_eq!(percent(0.002_991), "0.30");
    }
}
