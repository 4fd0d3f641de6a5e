//! The warning about a build that makes a hunt test far less than it could.

use harness_base::program::quoted;
use harness_kafka::secure::concealed;

/// Says how to repeat the command line in an optimised build, unless this is one.
pub(crate) fn unoptimised() -> Option<String> {
    let words = concealed::arguments().into_iter().skip(1);
    let words = words.map(|word| quoted(&word));
    cfg!(debug_assertions).then(|| {
        format!(
            "warning: this build is not optimised, and simulates about ten times slower; use: \
             cargo run --release -p harness -- {}",
            Vec::from_iter(words).join(" ")
        )
    })
}
