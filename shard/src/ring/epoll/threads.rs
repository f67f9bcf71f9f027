//! Thread pools that perform blocking disk IO for the event loop.
//!
//! Each kind of request has its own pool, so log writes and reads never queue behind slow background work. The first thread of each pool
//! starts with the shard, which guarantees progress. More start when the existing threads cannot keep up.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{Builder, JoinHandle};

use rustix::thread::{CpuSet, sched_setaffinity};

use super::disk::Disk;
use crate::effect::{FileToken, WriteSync};
use crate::mailbox::SleepFlag;
use crate::ring::doorbell::Doorbell;
use crate::ring::operations::FileCall;
use crate::ring::tokens::OperationId;
use crate::ring::work_queue::WorkQueue;

/// A file request on its way to or from a thread.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) id: OperationId,
    pub(super) token: FileToken,
    /// The call and the memory it reads or writes, which the thread owns in the meantime.
    pub(super) call: FileCall,
}

/// The thread pools for one shard's file requests.
#[derive(Debug)]
pub(super) struct Threads {
    lanes: [Lane; 4],
    shared: Arc<Shared>,
    sender: Sender<(Job, Result<usize, i32>)>,
    results: Receiver<(Job, Result<usize, i32>)>,
}

/// State shared by all file threads of a shard.
#[derive(Debug)]
struct Shared {
    disk: Disk,
    /// Whether the loop has to be woken for a result.
    asleep: SleepFlag,
    bell: Doorbell,
    cores: Option<CpuSet>,
}

/// The threads for one kind of request.
#[derive(Debug)]
struct Lane {
    queue: Arc<WorkQueue<Job>>,
    threads: Vec<JoinHandle<()>>,
    max: usize,
}

/// Maximum number of threads in each lane. Writing more commit groups concurrently makes no disk faster.
const THREADS_MAX: [usize; 4] = [16, 8, 8, 8];

/// Returns the index of the lane for `call`.
const fn lane_of(call: &FileCall) -> usize {
    match call {
        FileCall::Write { sync: WriteSync::Durable, .. } => 0,
        FileCall::Read { .. } | FileCall::Open { .. } => 1,
        FileCall::Write { sync: WriteSync::Deferred, .. } => 2,
        _ => 3,
    }
}

impl Threads {
    /// Starts the threads. A result rings `bell` if the event loop is asleep. The threads run on any of `cores`, so that they do not wait
    /// for the event loop's core.
    ///
    /// # Errors
    /// Returns an error if a thread cannot be started.
    pub(super) fn start(bell: Doorbell, cores: Option<CpuSet>) -> io::Result<Self> {
        let (sender, results) = channel();
        let lane = |max| Lane { queue: Arc::default(), threads: Vec::new(), max };
        let mut threads = Self {
            lanes: THREADS_MAX.map(lane),
            shared: Arc::new(Shared { disk: Disk::new(), asleep: SleepFlag::awake(), bell, cores }),
            sender,
            results,
        };
        for lane in &mut threads.lanes {
            lane.grow(&threads.shared, &threads.sender)?;
        }
        Ok(threads)
    }

    /// Queues `job`. [`poll`](Self::poll) returns it with its result.
    pub(super) fn push(&mut self, job: Job) {
        let lane = &mut self.lanes[lane_of(&job.call)];
        let is_short = lane.queue.push(job);
        if is_short
            && lane.threads.len() < lane.max
            && let Err(error) = lane.grow(&self.shared, &self.sender)
        {
            // The existing threads will handle the job.
            lane.max = lane.threads.len();
            tracing::warn!(%error, threads = lane.max, "cannot start more file IO threads");
        }
    }

    /// Returns the next finished request and its result.
    pub(super) fn poll(&self) -> Option<(Job, Result<usize, i32>)> {
        self.results.try_recv().ok()
    }

    /// Announces that the event loop will sleep. Call [`poll`](Self::poll) afterwards, and sleep only if it returns nothing.
    pub(super) fn prepare_sleep(&self) {
        self.shared.asleep.prepare_sleep();
    }

    /// Reverts `prepare_sleep`.
    pub(super) fn stay_awake(&self) {
        self.shared.asleep.stay_awake();
    }
}

impl Drop for Threads {
    /// Discards the jobs that have not started and waits for the running ones. Afterwards no thread accesses the shard's files or
    /// descriptors.
    fn drop(&mut self) {
        for lane in &self.lanes {
            lane.queue.close();
        }
        for thread in self.lanes.iter_mut().flat_map(|lane| lane.threads.drain(..)) {
            // The thread's panics have already been reported as results.
            let _ = thread.join();
        }
    }
}

impl Lane {
    fn grow(&mut self, shared: &Arc<Shared>, sender: &Sender<(Job, Result<usize, i32>)>) -> io::Result<()> {
        let (queue, shared, sender) = (Arc::clone(&self.queue), Arc::clone(shared), sender.clone());
        let work = move || {
            // If this fails, the thread runs on the event loop's cores.
            let _ = shared.cores.map(|cores| sched_setaffinity(None, &cores));
            while let Some(mut job) = queue.next() {
                let call = AssertUnwindSafe(|| shared.disk.carry_out(&mut job.call));
                // After a panic the state on disk is unknown, as after a device error.
                let result = catch_unwind(call).unwrap_or(Err(libc::EIO));
                if sender.send((job, result)).is_ok() && shared.asleep.should_wake() {
                    shared.bell.ring();
                }
            }
        };
        self.threads.push(Builder::new().name("files".to_owned()).spawn(work)?);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::CString;
    use std::fs::{File, OpenOptions};
    use std::os::fd::AsRawFd;

    use bytes::{Bytes, BytesMut};
    use rustix::event::{PollFd, PollFlags, poll};
    use rustix::fs::{CWD, FileType, Mode, mknodat};

    use super::*;
    use crate::effect::FileId;

    fn job(slot: u32, call: FileCall) -> Job {
        Job { id: OperationId { slot, generation: 0 }, token: FileToken(0), call }
    }

    /// Sleeps as the event loop does, until an operation completes.
    fn next(threads: &Threads) -> (u32, Result<usize, i32>) {
        loop {
            threads.prepare_sleep();
            let ended = threads.poll();
            if ended.is_none() {
                let bell = &threads.shared.bell;
                assert_eq!(poll(&mut [PollFd::new(bell, PollFlags::IN)], None), Ok(1));
                rustix::io::read(bell, &mut [0; 8]).expect("it has rung");
            }
            threads.stay_awake();
            if let Some((job, result)) = ended {
                return (job.id.slot, result);
            }
        }
    }

    fn threads() -> Threads {
        Threads::start(Doorbell::create().expect("descriptors are left"), None).expect("threads are left")
    }

    #[test]
    fn no_write_waits_for_slow_work_of_another_kind() {
        let directory = tempfile::tempdir().expect("writable");
        // Opening a FIFO blocks until its other end is opened.
        let slow = directory.path().join("slow");
        mknodat(CWD, &slow, FileType::Fifo, Mode::RWXU, 0).expect("writable");
        let path = CString::new(slow.to_str().expect("plain")).expect("no zero");
        let mut threads = threads();
        let count = u32::try_from(THREADS_MAX[1]).expect("few") + 1;
        for slot in 0..count {
            let (path, flags) = (path.clone(), libc::O_RDONLY);
            let call = FileCall::Open { file: FileId(0), directory: libc::AT_FDCWD, path, flags };
            threads.push(job(slot, call));
        }
        let file = tempfile::tempfile().expect("writable");
        let bytes = Bytes::from_static(b"record");
        let call = FileCall::Write { file: file.as_raw_fd(), position: 0, bytes, sync: WriteSync::Durable };
        threads.push(job(count, call));
        assert_eq!(next(&threads), (count, Ok(6)));

        let other_end = OpenOptions::new().read(true).write(true).open(&slow).expect("exists");
        let mut opened: Vec<_> = (0..count).map(|_| next(&threads).0).collect();
        opened.sort_unstable();
        assert_eq!(opened, Vec::from_iter(0..count));
        drop(other_end);
    }

    #[test]
    fn a_request_that_makes_its_thread_panic_fails_and_the_thread_goes_on() {
        let mut threads = threads();
        let file = File::open("/dev/zero").expect("exists");
        let read = |buffer| FileCall::Read { file: file.as_raw_fd(), position: 0, length: 64, buffer };
        threads.push(job(1, read(BytesMut::new())));
        assert_eq!(next(&threads), (1, Err(libc::EIO)), "its buffer has no room");
        for lane in &mut threads.lanes {
            lane.max = 1;
        }
        threads.push(job(2, read(BytesMut::with_capacity(64))));
        assert_eq!(next(&threads), (2, Ok(64)));
    }
}
