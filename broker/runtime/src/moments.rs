//! Fault injection points: places where the timing of a crash or partition matters.
//!
//! A simulation is notified synchronously when one is reached, and may kill the process or cut its
//! links right there. Outside a simulation the hook compiles to nothing. The pure cores have none.

pub use crate::moment::Moment;

/// Reports that the running code has reached `moment`. No lock may be held.
#[inline]
pub fn reached(moment: Moment) {
    #[cfg(feature = "simulation")]
    crate::sim::world::notify(moment);
    #[cfg(not(feature = "simulation"))]
    let _ = moment;
}
