//! The beginning and the end of a sequence of any length. The first error of a flood says most, and
//! the final reads come last.

use std::collections::VecDeque;

pub(super) struct Excerpt<T> {
    first: Vec<T>,
    last: VecDeque<T>,
    /// The most items at either end.
    half: usize,
    dropped: u64,
}

impl<T> Excerpt<T> {
    pub(crate) fn of_at_most(items: usize) -> Self {
        Self {
            first: Vec::new(),
            last: VecDeque::new(),
            half: items / 2,
            dropped: 0,
        }
    }

    pub fn push(&mut self, item: T) {
        if self.first.len() < self.half {
            return self.first.push(item);
        }
        if self.last.len() == self.half {
            self.last.pop_front();
            self.dropped += 1;
        }
        self.last.push_back(item);
    }

    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.first.iter().chain(&self.last)
    }

    pub fn dropped(&self) -> u64 {
        self.dropped
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_middle_is_dropped_and_counted() {
        let mut excerpt = Excerpt::of_at_most(4);
        (0..10).for_each(|number| excerpt.push(number));
        assert_eq!(Vec::from_iter(excerpt.iter().copied()), [0, 1, 8, 9]);
        assert_eq!(excerpt.dropped(), 6);
    }
}
