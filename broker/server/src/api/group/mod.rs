//! The group APIs. [`broker_rules::group`] has the logic; this module handles their versions.

pub mod admin;
pub mod members;
pub mod offsets;

use std::collections::BTreeSet;

use broker_rules::group::groups::Outcome;

/// Maximum concurrent coordinator calls per request.
pub(crate) const MAX_CONCURRENT: usize = 64;

pub(crate) fn code<T>(outcome: &Outcome<T>) -> i16 {
    outcome.as_ref().err().map_or(0, |error| error.code())
}

/// Removes duplicates, keeping the order, so that repeating an item cannot inflate the response.
pub(crate) fn distinct<T: Ord + Clone>(mut items: Vec<T>) -> Vec<T> {
    let mut seen = BTreeSet::new();
    items.retain(|item| seen.insert(item.clone()));
    items
}
