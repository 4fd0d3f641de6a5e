//! The result of verifying a finding, or the reason that excuses it, against the raw history.

/// The result of a recheck: `Err` names the claim that does not hold.
pub type Claim = Result<(), &'static str>;

pub fn claim(holds: bool, what: &'static str) -> Claim {
    if holds { Ok(()) } else { Err(what) }
}
