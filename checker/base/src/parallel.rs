//! Runs work on all cores, split so that the result never depends on their number.

use std::num::NonZero;
use std::thread;

/// Cores that this process may use.
pub fn cores() -> usize {
    thread::available_parallelism().map_or(1, NonZero::get)
}

/// Runs each part on its own thread, and the last on the current one. Returns the results in the
/// order of the parts.
pub fn each<T: Send, R: Send>(parts: Vec<T>, work: impl Fn(T) -> R + Sync) -> Vec<R> {
    let work = &work;
    let mut parts = parts.into_iter();
    let last = parts.next_back();
    thread::scope(|scope| {
        let others: Vec<_> = parts.map(|part| scope.spawn(move || work(part))).collect();
        let last = last.map(work);
        let mut results: Vec<R> = others
            .into_iter()
            .map(|other| match other.join() {
                Ok(result) => result,
                Err(panic) => std::panic::resume_unwind(panic),
            })
            .collect();
        results.extend(last);
        results
    })
}

/// Runs two closures, in parallel if there are at least two cores.
pub fn both<A: Send, B: Send>(one: impl FnOnce() -> A + Send, other: impl FnOnce() -> B) -> (A, B) {
    if cores() == 1 {
        return (one(), other());
    }
    thread::scope(|scope| {
        let one = scope.spawn(one);
        let other = other();
        match one.join() {
            Ok(one) => (one, other),
            Err(panic) => std::panic::resume_unwind(panic),
        }
    })
}

/// Like [`both`] if the work is `worth` a thread; otherwise runs them sequentially.
pub fn both_if<A: Send, B: Send>(
    worth: bool,
    one: impl FnOnce() -> A + Send,
    other: impl FnOnce() -> B,
) -> (A, B) {
    match worth {
        true => both(one, other),
        false => (one(), other()),
    }
}

/// Distributes items round-robin over `shards` shards.
pub fn dealt<T>(items: impl IntoIterator<Item = T>, shards: usize) -> Vec<Vec<T>> {
    let mut dealt: Vec<Vec<T>> = Vec::new();
    dealt.resize_with(shards.max(1), Vec::new);
    for (at, item) in items.into_iter().enumerate() {
        dealt[at % shards.max(1)].push(item);
    }
    dealt
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_in_the_order_of_the_parts() {
        let shards = dealt(0..10, 3);
        assert_eq!(shards, [vec![0, 3, 6, 9], vec![1, 4, 7], vec![2, 5, 8]]);
        let sums = each(shards, |hand| hand.into_iter().sum::<i32>());
        assert_eq!(sums, [18, 12, 15]);
        assert_eq!(each(Vec::<i32>::new(), |n| n), Vec::<i32>::new());
        assert_eq!(both(|| 1, || 2), (1, 2));
    }
}
