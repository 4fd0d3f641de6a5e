//! Reports skipped tests. The test runner hides the output of tests that pass.

pub fn report(why: &str) {
    // Only the print macros are captured. If stderr is closed, there is no one to report to.
    let line = format!("SKIPPED: {why}\n");
    let _ = std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes());
}

/// Reports a skip for lack of `feature`, or fails the test if `REQUIRE_<FEATURE>=1` is set.
#[allow(dead_code, reason = "not every test program has such tests")]
#[track_caller]
pub fn unless_required(feature: &str, why: &str) {
    let variable = format!("REQUIRE_{}", feature.to_uppercase());
    let required = std::env::var(&variable).is_ok_and(|value| value == "1");
    assert!(!required, "{variable}=1, but {why}");
    report(why);
}

/// Whether slow tests are left out, as they are without `ALL_FAULTS=1`. If so, reports the skip.
#[allow(dead_code, reason = "not every test program has such tests")]
pub fn is_left_to_nightly(what: &str) -> bool {
    let is_left = !std::env::var("ALL_FAULTS").is_ok_and(|value| value == "1");
    if is_left {
        report(&format!("{what} need ALL_FAULTS=1"));
    }
    is_left
}
