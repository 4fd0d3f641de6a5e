//! Flags and faults for the tests of shrinking and causes.

use harness_base::flag::{Flag, Optional, Registry, Shrink};
use nemesis_core::{Action, Target};

harness_base::flags! {
    Workload;
    /// Removed.
    ACKS: Optional<u8> = Flag::number("acks", "N", 0, 1);
    /// Removed.
    ZOMBIES: Flag<bool> = Flag::switch("zombies");
    /// Reduced.
    PRODUCERS: Optional<u8> = Flag::number("producers", "N", 1, 9).shrunk(Shrink::To("1"));
    /// Kept.
    RATE: Optional<u8> = Flag::number("rate", "N", 1, 9).shrunk(Shrink::Keep);
}

pub static FLAGS: Registry = &[&ACKS, &ZOMBIES, &PRODUCERS, &RATE];

pub fn kill() -> Action {
    let target = Target::Leader { partition: 0 };
    Action::Kill { target }
}

pub fn pause() -> Action {
    let target = Target::Controller;
    Action::Pause { target }
}
