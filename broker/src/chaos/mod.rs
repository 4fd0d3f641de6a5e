//! Seeded bugs, which break the broker on purpose. A release build contains none of them.

pub mod catalogue;

/// The switches of the seeded bugs.
pub mod seeded_bug {
    pub use broker_base::seeded_bug::{BugSet, SeededBug};
}
