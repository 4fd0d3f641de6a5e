//! Parses the pieces of a file on all cores, and assembles them in file order.
//!
//! There is one thread per core, and each does whatever is needed: it parses the next piece, and
//! assembles the pieces that are next in file order unless another thread is already doing so.
//! Dedicated threads per task would leave a core idle whenever two of them wait for the third. Only
//! the calling thread reads, so the reader need not be `Send`. At most a few pieces are in memory
//! at a time.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Read};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;

use checker_base::parallel;

use super::pieces::{Piece, Pieces};

/// More threads would only wait for the one that assembles the history.
const THREADS_MAX: usize = 6;

/// The number of pieces per thread that may be read or parsed ahead.
const AHEAD: usize = 2;

/// The pieces in flight, each with its sequence number.
#[derive(Default)]
struct Queue {
    /// Read, and waiting to be parsed.
    read: VecDeque<(u64, Piece)>,
    /// Parsed, and waiting to be assembled.
    parsed: BTreeMap<u64, Piece>,
    /// The number of the next piece to assemble.
    next: u64,
    /// Finished pieces, kept to reuse their memory.
    spare: Vec<Piece>,
    /// Nothing more will be read.
    closed: bool,
    /// No more pieces are wanted.
    ended: bool,
}

/// The state that the threads share.
struct Workers<F> {
    queue: Mutex<Queue>,
    changed: Condvar,
    take: Mutex<F>,
    ahead: usize,
}

/// Passes every piece to `take`, in order, until it returns `false`.
///
/// # Errors
/// Those of the reader.
pub(super) fn each<R: Read>(
    mut pieces: Pieces<R>,
    mut take: impl FnMut(&mut Piece) -> bool + Send,
) -> io::Result<()> {
    let mut first = Piece::default();
    if !pieces.fill(&mut first)? {
        return Ok(());
    }
    let threads = parallel::cores().min(THREADS_MAX);
    if pieces.ended || threads == 1 {
        first.parse();
        return match take(&mut first) {
            true => pieces.each(take),
            false => Ok(()),
        };
    }
    let workers = Workers {
        queue: Mutex::new(Queue {
            read: VecDeque::from([(0, first)]),
            ..Queue::default()
        }),
        changed: Condvar::new(),
        take: Mutex::new(take),
        ahead: AHEAD * threads,
    };
    thread::scope(|scope| {
        for _ in 1..threads {
            scope.spawn(|| workers.parse_all());
        }
        let read = workers.read_all(pieces);
        workers.parse_all();
        read
    })
}

impl<F: FnMut(&mut Piece) -> bool> Workers<F> {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wait<'a>(&self, queue: MutexGuard<'a, Queue>) -> MutexGuard<'a, Queue> {
        let woken = self.changed.wait(queue);
        woken.unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads ahead of the other threads, and helps to parse when it is far enough ahead.
    fn read_all<R: Read>(&self, mut pieces: Pieces<R>) -> io::Result<()> {
        let _panics = StopOnPanic(self);
        let mut number = 1;
        let mut queue = self.queue();
        while !queue.ended {
            if queue.read.len() < self.ahead && queue.parsed.len() < self.ahead {
                let mut piece = queue.spare.pop().unwrap_or_default();
                drop(queue);
                let filled = pieces.fill(&mut piece);
                queue = self.queue();
                if !matches!(filled, Ok(true)) {
                    queue.closed = true;
                    self.changed.notify_all();
                    return filled.map(|_| ());
                }
                queue.read.push_back((number, piece));
                number += 1;
                self.changed.notify_all();
            } else if let Some(next) = queue.read.pop_front() {
                drop(queue);
                self.parse(next);
                queue = self.queue();
            } else {
                queue = self.wait(queue);
            }
        }
        Ok(())
    }

    /// Parses pieces until none are left.
    fn parse_all(&self) {
        let _panics = StopOnPanic(self);
        let mut queue = self.queue();
        while !queue.ended {
            if let Some(next) = queue.read.pop_front() {
                drop(queue);
                self.parse(next);
                queue = self.queue();
            } else if queue.closed {
                return;
            } else {
                queue = self.wait(queue);
            }
        }
    }

    fn parse(&self, (number, mut piece): (u64, Piece)) {
        piece.parse();
        self.queue().parsed.insert(number, piece);
        self.take_in_order();
    }

    /// Assembles pieces as long as the next one is ready. If another thread holds the lock, it also
    /// takes this thread's piece, because it checks again after releasing the lock.
    fn take_in_order(&self) {
        while self.queue().has_next() {
            let Ok(mut take) = self.take.try_lock() else {
                return;
            };
            loop {
                let next = self.queue().take_next();
                let Some(mut piece) = next else { break };
                let more = take(&mut piece);
                let mut queue = self.queue();
                queue.ended |= !more;
                queue.spare.push(piece);
                self.changed.notify_all();
            }
        }
    }
}

impl Queue {
    fn has_next(&self) -> bool {
        !self.ended && self.parsed.contains_key(&self.next)
    }

    fn take_next(&mut self) -> Option<Piece> {
        if self.ended {
            return None;
        }
        let piece = self.parsed.remove(&self.next)?;
        self.next += 1;
        Some(piece)
    }
}

/// Stops all threads if one panics. They would otherwise wait forever for its piece.
struct StopOnPanic<'a, F: FnMut(&mut Piece) -> bool>(&'a Workers<F>);

impl<F: FnMut(&mut Piece) -> bool> Drop for StopOnPanic<'_, F> {
    fn drop(&mut self) {
        if thread::panicking() {
            self.0.queue().ended = true;
            self.0.changed.notify_all();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::*;

    /// Lines with one number each, enough for many pieces.
    fn text() -> String {
        let event = |number| {
            format!(
                "{{\"index\":{number},\"process\":0,\"type\":\"ok\",\"f\":\"send\",\"value\":[[\"send\",\"x\",\
                 [{number},{number}]]]}}\n"
            )
        };
        (0..100_000).map(event).collect()
    }

    #[test]
    fn pieces_are_taken_in_the_order_of_the_file() {
        let text = text();
        let mut taken = Vec::new();
        let read = each(Pieces::new(text.as_bytes()), |piece| {
            taken.extend(piece.batch.events.iter().map(|event| event.head.index));
            piece.batch.clear();
            true
        });
        read.expect("nothing fails");
        assert_eq!(taken, (0..100_000).map(Some).collect::<Vec<_>>());
    }

    #[test]
    fn reading_stops_when_take_returns_false() {
        let text = text();
        let mut taken = 0;
        let read = each(Pieces::new(text.as_bytes()), |piece| {
            piece.batch.clear();
            taken += 1;
            taken < 3
        });
        read.expect("nothing fails");
        assert_eq!(taken, 3);
    }

    #[test]
    fn a_panic_ends_all_threads_and_goes_on() {
        let text = text();
        let mut taken = 0;
        let panics = catch_unwind(AssertUnwindSafe(|| {
            each(Pieces::new(text.as_bytes()), |piece| {
                piece.batch.clear();
                taken += 1;
                assert!(taken < 2, "as it is meant to");
                true
            })
        }));
        assert!(panics.is_err());
    }

    #[test]
    fn reader_errors_are_propagated() {
        struct Fails;
        impl Read for Fails {
            fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
                Err(io::Error::other("gone"))
            }
        }
        let text = text();
        let mut taken = 0;
        let read = each(Pieces::new(text.as_bytes().chain(Fails)), |piece| {
            taken += piece.batch.events.len();
            piece.batch.clear();
            true
        });
        assert_eq!(read.expect_err("it fails").to_string(), "gone");
        assert!(taken > 0);
    }
}
