//! The offsets of one log, by index, in half the memory where they lie close to each other.

/// Ascending offsets.
#[derive(Debug)]
pub enum Offsets {
    /// Each by its distance from the first.
    Near {
        /// The first.
        base: i64,
        /// How far the others, and itself, lie behind it.
        distances: Vec<u32>,
    },
    /// Too far apart for that.
    Far(Vec<i64>),
}

impl Default for Offsets {
    #[inline]
    fn default() -> Offsets {
        Offsets::Far(Vec::new())
    }
}

impl Offsets {
    /// Room for `count` offsets, all of them from `base` on and less than `width` behind it.
    #[must_use]
    #[inline]
    pub fn from_base(base: i64, width: usize, count: usize) -> Offsets {
        match u32::try_from(width) {
            Ok(_) => Offsets::Near {
                base,
                distances: Vec::with_capacity(count),
            },
            Err(_) => Offsets::Far(Vec::with_capacity(count)),
        }
    }

    /// One more, behind all others.
    #[inline]
    pub fn push(&mut self, offset: i64) {
        match self {
            Offsets::Near { base, distances } => distances.push((offset - *base) as u32),
            Offsets::Far(offsets) => offsets.push(offset),
        }
    }

    /// How many there are.
    pub(super) fn len(&self) -> usize {
        match self {
            Offsets::Near { distances, .. } => distances.len(),
            Offsets::Far(offsets) => offsets.len(),
        }
    }

    /// The offset at an index that the log has.
    #[must_use]
    #[inline]
    pub fn at(&self, index: u32) -> i64 {
        match self {
            Offsets::Near { base, distances } => base + i64::from(distances[index as usize]),
            Offsets::Far(offsets) => offsets[index as usize],
        }
    }

    /// The last.
    #[must_use]
    #[inline]
    pub fn last(&self) -> Option<i64> {
        let last = self.len().checked_sub(1)?;
        Some(self.at(last as u32))
    }

    /// All, ascending.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = i64> + '_ {
        (0..self.len() as u32).map(|index| self.at(index))
    }

    /// The first offset behind one.
    #[must_use]
    #[inline]
    pub fn after(&self, offset: i64) -> Option<i64> {
        let index = self.partition_point(|one| one <= offset);
        (index < self.len()).then(|| self.at(index as u32))
    }

    /// The last offset before one.
    #[must_use]
    #[inline]
    pub fn before(&self, offset: i64) -> Option<i64> {
        let index = self.partition_point(|one| one < offset);
        index.checked_sub(1).map(|index| self.at(index as u32))
    }

    /// The index of an offset.
    #[must_use]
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
