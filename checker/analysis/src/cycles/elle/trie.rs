//! The iteration order of a set of operations in Elle's graph library.
//!
//! Elle takes the first cycle it finds, so the result depends on the order of vertices. Sets of
//! operations are hash tries (Steindorfer and Vinju, OOPSLA 2015) that use five bits of the hash
//! per level, lowest first. A node lists the entries that are alone in their slot, then its
//! children. An operation's hash is that of its index. On a hash collision, this code puts the
//! lower-numbered operation first.

use crate::facts::clojure;

/// An operation's sort key in every trie: the hash of its index, mixed once more.
pub fn place(index: i64) -> u32 {
    let hash = clojure::hash(index);
    // A negative hash is widened to 64 bits, whose halves are folded together.
    let folded = if hash >> 31 == 1 { !hash } else { hash };
    let once = folded ^ (folded >> 20) ^ (folded >> 12);
    once ^ (once >> 7) ^ (once >> 4)
}

/// Sorts a set's members into iteration order.
pub fn arrange<T: Copy + Ord>(members: &mut [T], place: &impl Fn(T) -> u32) {
    members.sort_unstable();
    level(members, place, 0);
}

const BITS: u32 = 5;

fn level<T: Copy + Ord>(members: &mut [T], place: &impl Fn(T) -> u32, shift: u32) {
    if members.len() < 2 || shift >= u32::BITS {
        return;
    }
    let slot = |member: T| (place(member) >> shift & 31) as usize;
    let mut counts = [0u32; 32];
    members.iter().for_each(|&member| counts[slot(member)] += 1);
    members.sort_by_key(|&member| (counts[slot(member)] > 1, slot(member)));
    let alone = counts.iter().filter(|&&count| count == 1).count();
    let mut rest = &mut members[alone..];
    while let Some(&first) = rest.first() {
        let (child, others) = rest.split_at_mut(counts[slot(first)] as usize);
        level(child, place, shift + BITS);
        rest = others;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Elle's own order for the odd indices below 142.
    const LISTED: [i64; 71] = [
        71, 141, 35, 47, 109, 99, 43, 41, 91, 89, 77, 39, 95, 53, 51, 111, 87, 97, 93, 131, 73, 21,
        123, 63, 101, 9, 19, 107, 5, 55, 23, 117, 11, 61, 1, 83, 103, 139, 29, 7, 85, 3, 67, 75,
        13, 69, 17, 31, 57, 81, 127, 65, 79, 115, 33, 121, 37, 125, 45, 129, 25, 133, 105, 15, 137,
        49, 59, 113, 119, 27, 135,
    ];

    #[test]
    fn a_set_is_listed_as_elle_lists_it() {
        let mut members: Vec<i64> = (1..142).step_by(2).collect();
        arrange(&mut members, &place);
        assert_eq!(members, LISTED);
    }

    #[test]
    fn equal_hashes_end() {
        let mut members = [3, 1, 2];
        arrange(&mut members, &|_| 7);
        assert_eq!(members, [1, 2, 3]);
    }
}
