//! Moments between which a crash, or a cut link, makes a difference that it makes nowhere else.
//!
//! A simulation is told of each one as it is reached, in the middle of the code that reaches it,
//! and may strike then and there: kill the process, cut its links. Elsewhere nothing is told to
//! anybody, and nothing is compiled. Deciding code (the pure cores) knows of none of it.

pub use crate::moment::Moment;

/// The code that runs now has come to `moment`. No lock is held.
#[inline]
pub fn reached(moment: Moment) {
    #[cfg(feature = "simulation")]
    crate::sim::world::tell(moment);
    #[cfg(not(feature = "simulation"))]
    let _ = moment;
}
