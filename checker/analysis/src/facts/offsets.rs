//! The offsets of one log by index, stored in half the memory if they are close together.

/// Ascending offsets.
#[derive(Debug)]
pub enum Offsets {
    /// Offsets stored as deltas from the first.
    Near {
        /// The first offset.
        base: i64,
        /// Each offset's delta from `base`, including the first.
        distances: Vec<u32>,
    },
    /// Offsets too far apart for 32-bit deltas.
    Far(Vec<i64>),
}

impl Default for Offsets {
    #[inline]
    fn default() -> Offsets {
        Offsets::Far(Vec::new())
    }
}

impl Offsets {
    /// Reserves room for `count` offsets in `base..base + width`.
    #[inline]
    pub(crate) fn from_base(base: i64, width: usize, count: usize) -> Offsets {
        match u32::try_from(width) {
            Ok(_) => Offsets::Near {
                base,
                distances: Vec::with_capacity(count),
            },
            Err(_) => Offsets::Far(Vec::with_capacity(count)),
        }
    }

    /// Appends an offset that is higher than all others.
    #[inline]
    pub fn push(&mut self, offset: i64) {
        match self {
            Offsets::Near { base, distances } => distances.push((offset - *base) as u32),
            Offsets::Far(offsets) => offsets.push(offset),
        }
    }

    /// The number of offsets.
    pub(super) fn len(&self) -> usize {
        match self {
            Offsets::Near { distances, .. } => distances.len(),
            Offsets::Far(offsets) => offsets.len(),
        }
    }

    /// The offset at an index, which must exist.
    #[inline]
    pub fn at(&self, index: u32) -> i64 {
        match self {
            Offsets::Near { base, distances } => base + i64::from(distances[index as usize]),
            Offsets::Far(offsets) => offsets[index as usize],
        }
    }

    /// The last offset.
    #[inline]
    pub fn last(&self) -> Option<i64> {
        let last = self.len().checked_sub(1)?;
        Some(self.at(last as u32))
    }

    /// All offsets, ascending.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = i64> + '_ {
        (0..self.len() as u32).map(|index| self.at(index))
    }

    /// The first offset above `offset`.
    #[inline]
    pub fn after(&self, offset: i64) -> Option<i64> {
        let index = self.partition_point(|one| one <= offset);
        (index < self.len()).then(|| self.at(index as u32))
    }

    /// The last offset below `offset`.
    #[inline]
    pub fn before(&self, offset: i64) -> Option<i64> {
        let index = self.partition_point(|one| one < offset);
        index.checked_sub(1).map(|index| self.at(index as u32))
    }

    /// The index of an offset.
    #[inline]
    pub fn index_of(&self, offset: i64) -> Option<u32> {
        let holds = |&index: &usize| index < self.len() && self.at(index as u32) == offset;
        let first = (self.len() > 0).then(|| self.at(0))?;
        // Without gaps before it, an offset is its own index.
        let near = usize::try_from(offset.checked_sub(first)?).ok()?;
        let found = Some(near).filter(holds);
        let found = found.or_else(|| Some(self.partition_point(|one| one < offset)).filter(holds));
        found.map(|index| index as u32)
    }

    #[inline]
    fn partition_point(&self, before: impl Fn(i64) -> bool) -> usize {
        match self {
            Offsets::Near { base, distances } => {
                distances.partition_point(|&distance| before(base + i64::from(distance)))
            }
            Offsets::Far(offsets) => offsets.partition_point(|&offset| before(offset)),
        }
    }
}
