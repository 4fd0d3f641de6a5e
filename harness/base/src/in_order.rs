//! Runs jobs on several threads, and hands over their results in the order of the jobs.

use std::collections::BTreeMap;
use std::iter::Enumerate;
use std::ops::ControlFlow;
use std::sync::Mutex;

use crate::threads::lock;

/// The stack size of a main thread: an unoptimised simulation has large frames.
const STACK_BYTES: usize = 8 << 20;

/// The number of simulations to run at once.
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
}

/// What the threads share.
struct Queue<Jobs, Output, Receive> {
    /// `None` once no more may start.
    jobs: Option<Enumerate<Jobs>>,
    /// The results that wait for an earlier one, by index.
    waiting: BTreeMap<usize, Output>,
    /// The index of the next result to hand over.
    due: usize,
    receive: Receive,
}

impl<Jobs, Output, Receive> Queue<Jobs, Output, Receive>
where
    Receive: FnMut(usize, Output) -> anyhow::Result<ControlFlow<()>>,
{
    /// After a break or an error, `due` stays at a result that is gone, so no later one follows.
    fn hand_over(&mut self, index: usize, output: Output) -> anyhow::Result<ControlFlow<()>> {
        self.waiting.insert(index, output);
        while let Some(output) = self.waiting.remove(&self.due) {
            if (self.receive)(self.due, output)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
            self.due += 1;
        }
        Ok(ControlFlow::Continue(()))
    }
}

/// Passes the result of each job, with its index, to `receive`. No job starts after `receive` has
/// asked for a break, after an error, or after a job without a result.
pub fn run<Job, Output: Send>(
    threads: usize,
    jobs: impl Iterator<Item = Job> + Send,
    run: impl Fn(Job) -> anyhow::Result<Option<Output>> + Sync,
    receive: impl FnMut(usize, Output) -> anyhow::Result<ControlFlow<()>> + Send,
) -> anyhow::Result<()> {
    let queue = Mutex::new(Queue {
        jobs: Some(jobs.enumerate()),
        waiting: BTreeMap::new(),
        due: 0,
        receive,
    });
    let run_next = || {
        let next = lock(&queue).jobs.as_mut().and_then(Iterator::next);
        let Some((index, job)) = next else {
            return Ok(ControlFlow::Break(()));
        };
        match run(job)? {
            Some(output) => lock(&queue).hand_over(index, output),
            None => Ok(ControlFlow::Break(())),
        }
    };
    let work = || loop {
        let result = run_next();
        if !matches!(result, Ok(ControlFlow::Continue(()))) {
            lock(&queue).jobs = None;
            return result.map(drop);
        }
    };
    std::thread::scope(|scope| {
        let mut workers = Vec::new();
        for _ in 0..threads {
            let builder = std::thread::Builder::new().stack_size(STACK_BYTES);
            workers.push(builder.spawn_scoped(scope, work)?);
        }
        for worker in workers {
            let ended = worker.join();
            ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        }
        Ok(())
    })
}
