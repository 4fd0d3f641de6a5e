//! The result of verifying a finding, or the reason that excuses it, against the raw history.

/// The result of a recheck: `Err` names the statement that does not hold.
pub type Confirmed = Result<(), &'static str>;

pub fn require(holds: bool, what: &'static str) -> Confirmed {
    if holds { Ok(()) } else { Err(what) }
}
