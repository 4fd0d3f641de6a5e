//! The kinds of transactions that `--transaction-kinds` adds.

/// What a transaction does besides sending its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Variant {
    /// It polls first.
    Poll,
    /// It is aborted while its sends are in flight.
    AbortInFlight,
    /// Its producer idles beyond the transaction timeout, and then goes on.
    TimeOut,
    /// A successor takes the transactional id, and its producer goes on.
    Fence,
}

impl Variant {
    /// One in this many transactions is of this variant.
    pub(super) fn rarity(self) -> u32 {
        match self {
            Self::Poll => 3,
            Self::AbortInFlight => 10,
            Self::TimeOut => 40,
            Self::Fence => 20,
        }
    }
}
