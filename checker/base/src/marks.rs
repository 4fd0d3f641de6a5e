//! A bit set over numbered items: operations, messages or stored records.
//!
//! Most records that consumers read were read before, and in order. Marking that once per stored
//! record lets a scan check a whole run of reads by testing a word or two.

/// A fixed-size bit set, initially empty.
#[derive(Clone, Debug, Default)]
pub struct Marks(Vec<u64>);

impl Marks {
    /// Creates an empty set for items numbered below `count`.
    pub fn none(count: usize) -> Marks {
        Marks(vec![0; count / 64 + 1])
    }

    /// Sets one bit.
    #[inline]
    pub fn set(&mut self, at: u32) {
        self.0[at as usize / 64] |= 1 << (at % 64);
    }

    /// Whether a bit is set.
    #[inline]
    pub fn has(&self, at: u32) -> bool {
        self.0[at as usize / 64] & 1 << (at % 64) != 0
    }

    /// Sets `len` bits, starting at `from`.
    #[inline]
    pub fn set_all(&mut self, from: u32, len: u32) {
        words(from, len).for_each(|(word, bits)| self.0[word] |= bits);
    }

    /// Whether all `len` bits starting at `from` are set.
    #[inline]
    pub fn has_all(&self, from: u32, len: u32) -> bool {
        let bit = from % 64;
        if len > 0 && bit + len <= 64 {
            // The common case: a run of reads is short.
            let bits = u64::MAX >> (64 - len) << bit;
            return self.0[from as usize / 64] & bits == bits;
        }
        words(from, len).all(|(word, bits)| self.0[word] & bits == bits)
    }

    /// Whether any of the `len` bits starting at `from` is set.
    #[inline]
    pub fn has_any(&self, from: u32, len: u32) -> bool {
        words(from, len).any(|(word, bits)| self.0[word] & bits != 0)
    }
}

/// The words that a range covers, each with its bit mask.
#[inline]
fn words(from: u32, len: u32) -> impl Iterator<Item = (usize, u64)> {
    let (mut at, end) = (u64::from(from), u64::from(from) + u64::from(len));
    std::iter::from_fn(move || {
        let bit = at % 64;
        let count = (end.checked_sub(at)?).min(64 - bit);
        if count == 0 {
            return None;
        }
        let word = (at / 64) as usize;
        at += count;
        Some((word, u64::MAX >> (64 - count) << bit))
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn ranges_are_what_their_members_are(
            set in proptest::collection::vec((0u32..300, 0u32..140), 0..4),
            (from, len) in (0u32..300, 0u32..140),
        ) {
            let mut marks = Marks::none(440);
            for &(from, len) in &set {
                marks.set_all(from, len);
            }
            let marked = |at: u32| set.iter().any(|&(from, len)| (from..from + len).contains(&at));
            prop_assert!((0..440).all(|at| marks.has(at) == marked(at)));
            prop_assert_eq!(marks.has_all(from, len), (from..from + len).all(marked));
            prop_assert_eq!(marks.has_any(from, len), (from..from + len).any(marked));
        }
    }
}
