//! Says aloud that a test is skipped: its standard error is shown only when it fails.

/// To whoever runs the tests.
pub fn tell(why: &str) {
    // Only the print macros are captured. Where it cannot be written, nobody reads it either.
    let line = format!("SKIPPED: {why}\n");
    let _ = std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes());
}
