//! One bit for each of many things that are numbered: operations, messages, stored records.
//!
//! Most of what consumers read was read before, and most of it in order. Whoever notes that once,
//! where the records are stored, knows it of a run of reads by looking at a word or two.

/// Marks, none of them set at first.
#[derive(Clone, Debug, Default)]
pub struct Marks(Vec<u64>);

impl Marks {
    /// For things numbered below `count`.
    pub fn none(count: usize) -> Marks {
        Marks(vec![0; count / 64 + 1])
    }

    /// Sets one.
    #[inline]
    pub fn set(&mut self, at: u32) {
        self.0[at as usize / 64] |= 1 << (at % 64);
    }

    /// Whether one is set.
    #[inline]
    pub fn has(&self, at: u32) -> bool {
        self.0[at as usize / 64] & 1 << (at % 64) != 0
    }

    /// Sets all from `from` on, `len` of them.
    #[inline]
    pub fn set_all(&mut self, from: u32, len: u32) {
        words(from, len).for_each(|(word, bits)| self.0[word] |= bits);
    }

    /// Whether all from `from` on are set, `len` of them.
    #[inline]
    pub fn has_all(&self, from: u32, len: u32) -> bool {
        let bit = from % 64;
        if len > 0 && bit + len <= 64 {
            // Nearly always: a run of reads is short.
            let bits = u64::MAX >> (64 - len) << bit;
            return self.0[from as usize / 64] & bits == bits;
        }
        words(from, len).all(|(word, bits)| self.0[word] & bits == bits)
    }

    /// Whether any from `from` on is set, of `len`.
    #[inline]
    pub fn has_any(&self, from: u32, len: u32) -> bool {
        words(from, len).any(|(word, bits)| self.0[word] & bits != 0)
    }
}

/// The words in which a range lies, and its bits in each.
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
