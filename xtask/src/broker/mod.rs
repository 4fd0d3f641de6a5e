//! What the reference broker promises, where its code keeps each promise, and which tests and
//! seeded bugs show that.

mod invariants;
#[cfg(test)]
#[path = "links_test.rs"]
mod links;
mod rules;
pub mod seeded_bugs;

pub fn markdown() -> String {
    format!(
        "# Rules\n\n{}\n# Invariants\n\n{}\n# Seeded bugs\n\n{}",
        rules::markdown(),
        invariants::markdown(),
        seeded_bugs::markdown()
    )
}
