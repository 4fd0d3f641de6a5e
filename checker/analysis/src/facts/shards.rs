//! Shards keys across threads. Each thread scans the whole history and handles only its own keys.
//!
//! The facts about one key do not depend on other keys, so the result does not depend on the number
//! of shards.

use checker_base::parallel;
use checker_history::{History, KeyId};

/// Smaller histories are not worth starting threads for.
const OPERATIONS_MIN: usize = 1 << 14;

/// The number of shards: a power of two, so that finding a key's shard is cheap.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shards {
    log2: u32,
}

impl Shards {
    /// Chooses as many shards as the cores and keys allow.
    pub fn of(history: &History) -> Shards {
        let most = parallel::cores().min(history.keys().len()).max(1);
        match history.ops().len() < OPERATIONS_MIN {
            true => Shards { log2: 0 },
            false => Shards { log2: most.ilog2() },
        }
    }

    /// The number of shards.
    pub fn count(self) -> usize {
        1 << self.log2
    }

    /// The shard of a key.
    #[inline]
    pub fn shard(self, key: KeyId) -> usize {
        key.at() & (self.count() - 1)
    }

    /// The key's position within its shard.
    #[inline]
    pub fn place(self, key: KeyId) -> usize {
        key.at() >> self.log2
    }

    /// Distributes one item per key, given in key order, to the shards.
    pub fn deal<T>(self, of_keys: impl IntoIterator<Item = T>) -> Vec<Vec<T>> {
        parallel::dealt(of_keys, self.count())
    }

    /// Merges the shards' items back into key order.
    pub fn gather<T>(self, dealt: Vec<Vec<T>>) -> impl Iterator<Item = T> {
        let mut dealt: Vec<_> = dealt.into_iter().map(Vec::into_iter).collect();
        let mut turn = 0;
        std::iter::from_fn(move || {
            let next = dealt[turn].next();
            turn = (turn + 1) % dealt.len();
            next
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sharded_items_are_gathered_in_order() {
        for log2 in 0..4 {
            let shards = Shards { log2 };
            for count in 0..20 {
                let dealt = shards.deal((0..count).map(KeyId));
                for (shard, keys) in dealt.iter().enumerate() {
                    for (place, &key) in keys.iter().enumerate() {
                        assert_eq!((shards.shard(key), shards.place(key)), (shard, place));
                    }
                }
                let gathered: Vec<_> = shards.gather(dealt).collect();
                assert_eq!(gathered, (0..count).map(KeyId).collect::<Vec<_>>());
            }
        }
    }
}
