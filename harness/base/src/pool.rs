//! Runs jobs side by side: simulations, the runs of a series, and the plans of real clusters.
//!
//! The calling thread chooses each job and receives each result, so neither needs a lock. Only the
//! work itself has a thread. `capacity` finds out how many jobs the `machine` carries.

mod capacity;
mod machine;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Mutex, mpsc};
use std::time::Duration;

use crate::threads::lock;
use capacity::Capacity;

/// The stack size of a main thread: an unoptimised simulation has large frames.
const STACK_BYTES: usize = 8 << 20;
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The number of simulations to run at once.
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
}

/// The place of a job among those that run at once, counted from 0. A job gets the lowest free one.
pub type Slot = usize;

/// The order in which results are received.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Order {
    OfJobs,
    /// No result waits for a slow job, and neither does a measured pool's growth.
    OfResults,
}

pub struct Pool(Size);

enum Size {
    Fixed(usize),
    Measured(Box<Mutex<Capacity>>),
}

impl Pool {
    pub fn of(jobs: usize) -> Self {
        Self(Size::Fixed(jobs))
    }

    /// Begins with one job, and has as many as the machine carries, or at `most` so many.
    pub fn measured(most: Option<usize>) -> Self {
        Self(Size::Measured(Box::new(Mutex::new(Capacity::new(most)))))
    }

    /// The number of jobs that may run now.
    pub fn size(&self) -> usize {
        match &self.0 {
            Size::Fixed(jobs) => *jobs,
            Size::Measured(capacity) => lock(capacity).jobs(),
        }
    }

    /// The cluster of a slot has failed, perhaps because the machine does not carry so many.
    pub fn note_failure(&self, slot: Slot) {
        if let Size::Measured(capacity) = &self.0
            && (1..self.size()).contains(&slot)
        {
            lock(capacity).note_failure(slot);
            notice!("a further cluster has failed, so at most {slot} run for the next minutes");
        }
    }

    fn measure(&self, running: usize, may_change: bool) {
        if let Size::Measured(capacity) = &self.0
            && let Some(sample) = machine::Sample::now()
        {
            let mut capacity = lock(capacity);
            capacity.observe(sample, running);
            if may_change && let Some(news) = capacity.adjust() {
                notice!("{news}");
            }
        }
    }

    /// Passes the result of every job that has begun to `receive`. No job begins after `next` has
    /// had none, or after `receive` has failed or asked for a break.
    pub fn run<Job: Send, Output: Send>(
        &self,
        order: Order,
        mut next: impl FnMut(Slot) -> Option<Job>,
        work: impl Fn(Slot, Job) -> Output + Sync,
        mut receive: impl FnMut(Output) -> anyhow::Result<ControlFlow<()>>,
    ) -> anyhow::Result<()> {
        let (results, ended) = mpsc::channel();
        let mut busy = BTreeSet::new();
        let mut waiting = BTreeMap::new();
        let (mut begun, mut received) = (0, 0);
        let mut flow = Ok(ControlFlow::Continue(()));
        self.measure(0, false);
        std::thread::scope(|scope| {
            loop {
                while matches!(flow, Ok(ControlFlow::Continue(()))) && busy.len() < self.size() {
                    let slot = (0..busy.len()).find(|slot| !busy.contains(slot));
                    let slot = slot.unwrap_or(busy.len());
                    let Some(job) = next(slot) else {
                        flow = Ok(ControlFlow::Break(()));
                        break;
                    };
                    let (results, work, number) = (results.clone(), &work, begun);
                    let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
                    thread.spawn_scoped(scope, move || {
                        let output = catch_unwind(AssertUnwindSafe(|| work(slot, job)));
                        results.send((slot, number, output))
                    })?;
                    busy.insert(slot);
                    begun += 1;
                }
                if busy.is_empty() {
                    return flow.map(drop);
                }
                let result = ended.recv_timeout(SAMPLE_INTERVAL);
                self.measure(busy.len(), result.is_ok() || order == Order::OfResults);
                let Ok((slot, number, output)) = result else {
                    continue;
                };
                busy.remove(&slot);
                let turn = match order {
                    Order::OfJobs => number,
                    Order::OfResults => received,
                };
                waiting.insert(turn, output.unwrap_or_else(|panic| resume_unwind(panic)));
                while let Some(output) = waiting.remove(&received) {
                    received += 1;
                    flow = match (flow, receive(output)) {
                        (Err(first), _) | (_, Err(first)) => Err(first),
                        (Ok(ControlFlow::Continue(())), later) => later,
                        (stopped, _) => stopped,
                    };
                }
            }
        })
    }

    /// Passes on what running the jobs one after another would, whatever the pool's size is. It
    /// discards the results after a break, after an error, and after a job without a result.
    pub fn run_in_order<Job: Send, Output: Send>(
        &self,
        mut jobs: impl Iterator<Item = Job>,
        work: impl Fn(Slot, Job) -> anyhow::Result<Option<Output>> + Sync,
        mut receive: impl FnMut(Output) -> anyhow::Result<ControlFlow<()>>,
    ) -> anyhow::Result<()> {
        let mut goes_on = true;
        let until_break = |result: anyhow::Result<Option<Output>>| {
            if !std::mem::take(&mut goes_on) {
                return Ok(ControlFlow::Break(()));
            }
            let flow = result?.map_or(Ok(ControlFlow::Break(())), &mut receive)?;
            goes_on = flow.is_continue();
            Ok(flow)
        };
        self.run(Order::OfJobs, |_| jobs.next(), work, until_break)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn each_of_many_jobs_at_once_has_its_own_slot_and_is_received_after_a_break() {
        let all_have_begun = Barrier::new(64);
        let mut slots = BTreeSet::new();
        let work = |slot, ()| {
            all_have_begun.wait();
            slot
        };
        let receive = |slot| {
            slots.insert(slot);
            Ok(ControlFlow::Break(()))
        };
        let ran = Pool::of(64).run(Order::OfResults, |_| Some(()), work, receive);
        ran.expect("no job fails");
        assert_eq!(slots, BTreeSet::from_iter(0..64));
    }

    #[test]
    fn results_in_order_do_not_depend_on_the_size() {
        for size in [1, 2, 16] {
            let mut received = Vec::new();
            let work = |_, job: u32| match job {
                ..20 => Ok(Some(job)),
                _ => Err(anyhow::anyhow!("job {job} fails")),
            };
            let ran = Pool::of(size).run_in_order(0.., work, |job| {
                received.push(job);
                Ok(ControlFlow::Continue(()))
            });
            assert_eq!(ran.expect_err("one fails").to_string(), "job 20 fails");
            assert_eq!(received, Vec::from_iter(0..20));
        }
    }
}
