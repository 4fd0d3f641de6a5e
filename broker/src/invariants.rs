//! The safety invariants, with where each is asserted and checked and which seeded bug trips it.

mod table;

#[cfg(test)]
#[path = "invariants/links_test.rs"]
pub(crate) mod links;

#[cfg(feature = "seeded-bugs")]
pub use broker_base::invariants::tripped;
pub use broker_base::invariants::{Invariant, uphold, uphold_that};
pub use table::{Entry, LATER, Link, TABLE, link, markdown};
