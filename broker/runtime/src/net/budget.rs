//! Memory limits for large requests ([`Budget`]) and for records in responses ([`ResponseBudget`]),
//! shared by all connections of a listener.
//!
//! A request is charged for the bytes that have arrived, not for its announced length. When the
//! budget is exhausted, a connection stops reading from its socket and waits. Two rules keep the
//! wait short. One request at a time may exceed the budget, so partly received requests cannot
//! deadlock. And while any request waits, one that holds memory and arrives below [`MinReadRate`]
//! is aborted.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Requests up to this size are not counted.
const UNCOUNTED: usize = 64 << 10;
/// Granularity of the accounting, in bytes.
const UNIT: usize = 1 << 10;

/// The minimum rate at which a request must arrive while others wait for its memory.
#[derive(Clone, Copy, Debug)]
pub struct MinReadRate {
    /// The length of each measuring period.
    pub period: Duration,
    /// The bytes that must arrive in each period.
    pub bytes: usize,
}

impl Default for MinReadRate {
    fn default() -> Self {
        Self {
            period: Duration::from_secs(2),
            bytes: 64 << 10,
        }
    }
}

/// The memory that all requests of a listener share. One request at a time may exceed it.
#[derive(Clone, Debug)]
pub struct Budget {
    units: Arc<Semaphore>,
    /// The single permit to exceed the budget.
    overdraft: Arc<Semaphore>,
    waiting: Arc<AtomicUsize>,
    min_read_rate: MinReadRate,
}

impl Budget {
    /// A budget of `bytes`.
    pub fn new(bytes: usize) -> Self {
        Self::with_min_read_rate(bytes, MinReadRate::default())
    }

    /// A budget of `bytes` that enforces the given read rate when it is exhausted.
    pub(crate) fn with_min_read_rate(bytes: usize, min_read_rate: MinReadRate) -> Self {
        let units = (bytes / UNIT).clamp(1, Semaphore::MAX_PERMITS);
        Self {
            units: Arc::new(Semaphore::new(units)),
            overdraft: Arc::new(Semaphore::new(1)),
            waiting: Arc::default(),
            min_read_rate,
        }
    }

    /// Returns an empty reservation for a new request.
    pub fn open(&self) -> Reservation {
        Reservation {
            budget: self.clone(),
            units: None,
            overdraft: None,
        }
    }

    /// Returns the unreserved bytes.
    pub fn free_bytes(&self) -> usize {
        self.units.available_permits() * UNIT
    }

    /// Whether a request is exceeding the budget.
    #[cfg(test)]
    pub(crate) fn is_exceeded(&self) -> bool {
        self.overdraft.available_permits() == 0
    }

    /// Returns the read rate that is enforced when the budget is exhausted.
    pub(crate) const fn min_read_rate(&self) -> MinReadRate {
        self.min_read_rate
    }
}

/// The memory reserved for one request; released on drop.
#[derive(Debug)]
pub struct Reservation {
    budget: Budget,
    units: Option<OwnedSemaphorePermit>,
    overdraft: Option<OwnedSemaphorePermit>,
}

impl Reservation {
    /// Waits until the reservation has grown to `bytes` in total.
    pub async fn grow(&mut self, bytes: usize) {
        if bytes <= UNCOUNTED || self.overdraft.is_some() {
            return;
        }
        let held = self.units.as_ref().map_or(0, |units| units.num_permits());
        let more = bytes.div_ceil(UNIT).saturating_sub(held);
        let more = u32::try_from(more).unwrap_or(u32::MAX);
        if let Ok(permit) = self.budget.units.clone().try_acquire_many_owned(more) {
            self.add(permit);
            return;
        }
        let _waiting = Waiting::new(&self.budget.waiting);
        let (units, overdraft) = (self.budget.units.clone(), self.budget.overdraft.clone());
        tokio::select! {
            biased;
            permit = units.acquire_many_owned(more) => {
                self.add(permit.expect("this semaphore is never closed"));
            }
            permit = overdraft.acquire_owned() => {
                self.overdraft = Some(permit.expect("this semaphore is never closed"));
            }
        }
    }

    /// Whether this holds memory while another request waits.
    pub(crate) fn is_contended(&self) -> bool {
        let holds = self.units.is_some() || self.overdraft.is_some();
        holds && self.budget.waiting.load(Ordering::Acquire) > 0
    }

    fn add(&mut self, permit: OwnedSemaphorePermit) {
        match &mut self.units {
            Some(units) => units.merge(permit),
            None => self.units = Some(permit),
        }
    }
}

/// Counts as one waiting request until it is dropped.
struct Waiting(Arc<AtomicUsize>);

impl Waiting {
    fn new(count: &Arc<AtomicUsize>) -> Self {
        count.fetch_add(1, Ordering::AcqRel);
        Self(count.clone())
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

/// The memory for records in all unsent responses. It never blocks: a fetch reads only as much as
/// it could reserve.
#[derive(Clone, Debug)]
pub struct ResponseBudget {
    units: Arc<Semaphore>,
}

impl ResponseBudget {
    /// A budget of `bytes`.
    pub fn new(bytes: usize) -> Self {
        let units = (bytes / UNIT).clamp(1, Semaphore::MAX_PERMITS);
        Self {
            units: Arc::new(Semaphore::new(units)),
        }
    }

    /// Returns the unreserved bytes.
    pub fn free_bytes(&self) -> usize {
        self.units.available_permits() * UNIT
    }

    /// Reserves `bytes`, or as much as is available.
    pub fn reserve(&self, bytes: usize) -> ResponseReservation {
        let mut wanted = bytes.div_ceil(UNIT);
        loop {
            wanted = wanted.min(self.units.available_permits());
            let units = u32::try_from(wanted).unwrap_or(u32::MAX);
            // A concurrent reservation may have won; retry with less.
            match self.units.clone().try_acquire_many_owned(units) {
                Ok(units) => return ResponseReservation { units },
                Err(_) => wanted /= 2,
            }
        }
    }
}

/// The memory reserved for the records of one response; released on drop.
#[derive(Debug)]
pub struct ResponseReservation {
    units: OwnedSemaphorePermit,
}

impl ResponseReservation {
    /// Returns the unused bytes.
    pub fn bytes(&self) -> usize {
        self.units.num_permits() * UNIT
    }

    /// Charges `bytes` to this reservation until the last handle on the result is dropped.
    /// Oversized bytes (the first batch is always sent) take whatever is left.
    pub fn fill(&mut self, bytes: Bytes) -> Bytes {
        let units = bytes.len().div_ceil(UNIT).min(self.units.num_permits());
        match self.units.split(units) {
            Some(units) if units.num_permits() > 0 => Bytes::from_owner(Counted {
                bytes,
                _units: units,
            }),
            _ => bytes,
        }
    }
}

/// Bytes with the permits that they are charged to.
struct Counted {
    bytes: Bytes,
    _units: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn small_requests_are_free_and_growth_is_charged_once() {
        let budget = Budget::new(MIB);
        let mut held = budget.open();
        held.grow(UNCOUNTED).now_or_never().expect("at once");
        assert_eq!(budget.free_bytes(), MIB);
        for bytes in [100 << 10, 200 << 10, 150 << 10, 200 << 10] {
            held.grow(bytes).now_or_never().expect("at once");
        }
        assert_eq!(budget.free_bytes(), MIB - (200 << 10));
        drop(held);
        assert_eq!(budget.free_bytes(), MIB);
    }

    #[test]
    fn parts_that_wait_for_one_another_are_let_through_one_by_one() {
        let budget = Budget::new(MIB);
        let mut parts: Vec<Reservation> = (0..4).map(|_| budget.open()).collect();
        for part in &mut parts {
            part.grow(MIB / 4).now_or_never().expect("there is room");
        }
        assert!(!parts[0].is_contended());
        // No request can complete within the budget: one exceeds it, and the next waits for that
        // one.
        while let Some(mut first) = parts.pop() {
            first.grow(MIB).now_or_never().expect("the one beyond");
            if let Some(next) = parts.last_mut() {
                let mut waits = Box::pin(next.grow(MIB));
                assert!(waits.as_mut().now_or_never().is_none());
                assert!(first.is_contended());
            }
            assert!(!first.is_contended(), "who gave up no longer waits");
        }
        assert_eq!(budget.free_bytes(), MIB);
    }

    #[test]
    fn a_request_larger_than_the_budget_is_let_through() {
        let budget = Budget::new(MIB);
        let mut held = budget.open();
        held.grow(10 * MIB).now_or_never().expect("the one beyond");
        held.grow(20 * MIB).now_or_never().expect("still the one");
    }

    #[test]
    fn records_are_charged_until_their_last_handle_is_dropped() {
        let budget = ResponseBudget::new(MIB);
        let mut room = budget.reserve(600 << 10);
        assert_eq!(room.bytes(), 600 << 10);
        let records = room.fill(Bytes::from(vec![7; 100 << 10]));
        drop(room);
        assert_eq!(budget.free_bytes(), MIB - (100 << 10));
        let part = records.slice(10..20);
        assert_eq!(part, vec![7; 10]);
        drop(records);
        assert_eq!(budget.free_bytes(), MIB - (100 << 10));
        drop(part);
        assert_eq!(budget.free_bytes(), MIB);
    }

    #[test]
    fn a_nearly_exhausted_budget_grants_little_and_then_nothing() {
        let budget = ResponseBudget::new(MIB);
        let first = budget.reserve(MIB - UNIT);
        let mut second = budget.reserve(MIB);
        assert_eq!((first.bytes(), second.bytes()), (MIB - UNIT, UNIT));
        let overdraft = second.fill(Bytes::from(vec![7; 10 * UNIT]));
        assert_eq!(second.bytes(), 0);
        let mut third = budget.reserve(MIB);
        assert_eq!(third.bytes(), 0);
        assert_eq!(third.fill(overdraft.clone()), overdraft);
        drop((first, second, third, overdraft));
        assert_eq!(budget.free_bytes(), MIB);
    }
}
