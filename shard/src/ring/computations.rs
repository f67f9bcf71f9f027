//! Threads that run computations off the event loop, at a lower priority than it.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{Builder, JoinHandle};

use rustix::process::setpriority_process;
use rustix::thread::{CpuSet, sched_setaffinity};

use super::doorbell::Doorbell;
use super::work_queue::WorkQueue;
use crate::background::BatchPolicy;
use crate::computation::{COMPUTATIONS_MAX, Computation, ComputationError, ComputationToken, Outcome};

/// The maximum number of threads per shard. They are started on demand.
const THREADS_MAX: usize = 2;
/// Gives a shard's thread three times the CPU weight (`sched(7)`). Established clients come before new ones, which still make progress.
const NICE: i32 = 5;

/// The computation thread pool of a shard.
#[derive(Debug)]
pub(super) struct Computations {
    doorbell: Doorbell,
    queue: Arc<WorkQueue<(ComputationToken, Computation)>>,
    threads: Vec<JoinHandle<()>>,
    /// The cores that the threads may run on. If unknown, they inherit the event loop's affinity.
    cores: Option<CpuSet>,
    in_flight: usize,
    results: Receiver<Computed>,
    /// Cloned for each new thread.
    sender: Sender<Computed>,
}

/// A computation's token and result.
pub(super) type Computed = (ComputationToken, Result<Outcome, ComputationError>);

impl Computations {
    /// Creates a pool whose results ring `doorbell`.
    pub(super) fn ringing(doorbell: Doorbell) -> Self {
        let (sender, results) = channel();
        let queue = Arc::default();
        Self { doorbell, queue, threads: Vec::new(), cores: None, in_flight: 0, results, sender }
    }

    /// Lets new threads run on any of `cores`, so that they need not wait for the event loop's core.
    pub(super) fn set_cores(&mut self, cores: Option<CpuSet>) {
        self.cores = cores;
    }

    /// Queues a computation. [`poll`](Self::poll) returns its result.
    pub(super) fn start(
        &mut self,
        token: ComputationToken,
        computation: Computation,
    ) -> Result<(), ComputationError> {
        if self.in_flight == COMPUTATIONS_MAX {
            return Err(ComputationError::Busy);
        }
        if self.threads.is_empty() {
            self.grow().map_err(|_| ComputationError::Busy)?;
        }
        self.in_flight += 1;
        if self.queue.push((token, computation)) && self.threads.len() < THREADS_MAX {
            // If no further thread can be started, the existing ones do the work.
            let _ = self.grow();
        }
        Ok(())
    }

    /// Returns the next completed computation.
    pub(super) fn poll(&mut self) -> Option<Computed> {
        let computed = self.results.try_recv().ok()?;
        self.in_flight -= 1;
        Some(computed)
    }

    fn grow(&mut self) -> io::Result<()> {
        let (queue, cores) = (Arc::clone(&self.queue), self.cores);
        let (sender, doorbell) = (self.sender.clone(), self.doorbell.clone());
        let work = move || {
            // If one of these calls fails, the thread keeps the event loop's setting.
            let _ = cores.map(|cores| sched_setaffinity(None, &cores));
            // On Linux this affects only the calling thread.
            let _ = setpriority_process(None, NICE);
            // Whatever its nice value, a thread with the default policy can preempt the event loop when it wakes.
            let _policy = BatchPolicy::enter();
            while let Some((token, computation)) = queue.next() {
                if sender.send((token, computation.carry_out())).is_ok() {
                    doorbell.ring();
                }
            }
        };
        self.threads.push(Builder::new().name("computations".to_owned()).spawn(work)?);
        Ok(())
    }
}

impl Drop for Computations {
    /// Discards the computations that have not started.
    fn drop(&mut self) {
        self.queue.close();
        for thread in self.threads.drain(..) {
            // Panics have already been reported as results.
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use ringmain_wire::collections::SortedSet;
    use rustix::event::{PollFd, PollFlags, Timespec, poll};

    use super::*;

    fn next(computations: &mut Computations) -> (ComputationToken, Result<u64, ComputationError>) {
        loop {
            if let Some((token, result)) = computations.poll() {
                return (token, result.map(|outcome| *outcome.downcast().expect("a number")));
            }
            let timeout = Timespec::try_from(Duration::from_secs(60)).expect("short");
            let bell = &computations.doorbell;
            assert_eq!(poll(&mut [PollFd::new(bell, PollFlags::IN)], Some(&timeout)), Ok(1), "it rings");
            rustix::io::read(bell, &mut [0; 8]).expect("it has rung");
        }
    }

    fn computations() -> Computations {
        Computations::ringing(Doorbell::create().expect("descriptors are left"))
    }

    #[test]
    fn each_outcome_comes_with_its_token_on_few_threads() {
        let mut computations = computations();
        for number in 0..100 {
            let computation = Computation::new(move || number * number);
            computations.start(ComputationToken::Other(number), computation).expect("few are under way");
        }
        let mut met = SortedSet::new();
        for _ in 0..100 {
            let (token, result) = next(&mut computations);
            let ComputationToken::Other(number) = token else { panic!("{token:?} was not asked for") };
            assert_eq!(result, Ok(number * number));
            assert!(met.insert(number), "{number} comes twice");
        }
        assert!((1..=THREADS_MAX).contains(&computations.threads.len()));
    }

    #[test]
    fn computations_run_with_the_batch_policy_and_a_lower_priority() {
        let mut computations = computations();
        // Field numbers are those of `proc_pid_stat(5)`.
        let mut field = |number: usize| {
            let computation = Computation::new(move || -> u64 {
                let stat = std::fs::read_to_string("/proc/thread-self/stat").expect("procfs is mounted");
                stat.split(' ').nth(number - 1).and_then(|field| field.parse().ok()).expect("a number")
            });
            computations.start(ComputationToken::Other(0), computation).expect("none is in flight");
            next(&mut computations).1.expect("the field is readable")
        };
        assert_eq!(field(41), libc::SCHED_BATCH as u64, "the policy");
        assert!(field(19) >= NICE as u64, "the nice value");
    }

    #[test]
    fn a_panic_is_reported_and_the_next_is_computed() {
        let mut computations = computations();
        let bug = Computation::new(|| -> u64 { panic!("a bug, as the test wants it") });
        computations.start(ComputationToken::Other(1), bug).expect("none is under way");
        assert_eq!(next(&mut computations), (ComputationToken::Other(1), Err(ComputationError::Panicked)));
        computations
            .start(ComputationToken::Other(2), Computation::new(|| 7_u64))
            .expect("none is under way");
        assert_eq!(next(&mut computations), (ComputationToken::Other(2), Ok(7)));
    }

    #[test]
    fn no_more_are_taken_than_may_be_under_way() {
        let mut computations = computations();
        for number in 0..COMPUTATIONS_MAX as u64 {
            let taken = computations.start(ComputationToken::Other(number), Computation::new(|| 0_u64));
            taken.expect("not too many");
        }
        let one_more = |computations: &mut Computations| {
            computations.start(ComputationToken::Other(9999), Computation::new(|| 0_u64))
        };
        assert_eq!(one_more(&mut computations), Err(ComputationError::Busy));
        assert_eq!(next(&mut computations).1, Ok(0));
        assert_eq!(one_more(&mut computations), Ok(()));
    }
}
