//! The APIs of groups. What they mean is decided in [`broker_group`]; here are their versions.

pub mod admin;
pub mod members;
pub mod offsets;

use std::collections::BTreeSet;

use broker_group::groups::Outcome;

/// Groups of one request that coordinators are asked about at a time.
const AT_ONCE: usize = 64;

fn code<T>(outcome: &Outcome<T>) -> i16 {
    outcome.as_ref().err().map_or(0, |error| error.code())
}

/// Each once, in their order: naming something large many times must not multiply the answer.
fn distinct<T: Ord + Clone>(mut items: Vec<T>) -> Vec<T> {
    let mut seen = BTreeSet::new();
    items.retain(|item| seen.insert(item.clone()));
    items
}
