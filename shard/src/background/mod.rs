//! Inspects and compacts segments on an idle-priority thread on the shard's core, so that the kernel's scheduler, and not cooperative
//! yielding, keeps this work from delaying a produce.
//!
//! The thread must never be waited for. The event loop submits requests, and its doorbell rings when there are results or the thread dies.
//! In the latter case, pending work ends as unavailable. Only this directory uses glommio, which runs the thread's tasks if the host allows
//! it (`on_ring`). Otherwise a simple executor does (`plain`).

mod executor;
mod files;
mod jobs;
mod on_ring;
mod plain;
mod worker;

use core::convert::Infallible;
use core::sync::atomic::{AtomicBool, Ordering};
use core::time::Duration;
use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{Builder, JoinHandle};

pub use ringmain_base::priority::{BatchPolicy, raise_idle_threads, set_idle_priority};
use ringmain_wire::ids::PartitionId;
use rtrb::{Consumer, Producer, RingBuffer};

use crate::compaction::{Compacted, CompactionError, CompactionEvent, CompactionRequest};
use crate::inspection::{Inspected, InspectionKind, InspectionRequest, Unsound};
use crate::ring::Doorbell;

/// The capacity of the inspection request and result queues: one of each kind.
const QUEUE_CAPACITY: usize = 2;
/// The maximum number of compacted segments that the event loop has not yet received. At the limit, compaction waits.
const COMPACTED_QUEUE_CAPACITY: usize = 2;

/// The configuration of the background thread.
#[derive(Clone, Debug)]
pub struct BackgroundConfig {
    /// The absolute path of the data directory.
    pub data_directory: PathBuf,
    /// Whether files bypass the page cache, as determined by [`probe_direct_io`](crate::ring::probe_direct_io).
    pub direct_io: bool,
    /// Whether the thread runs at idle priority, that is, only when the core is otherwise unused.
    pub is_idle: bool,
    /// Whether the thread uses io_uring if that and its memory are available. Without it, a slow disk blocks the other kinds of work.
    pub on_ring: bool,
    /// The name of the thread.
    pub name: String,
}

/// The event loop's handle to the background thread. The thread starts with the first request and, if it dies, restarts with the next.
/// Dropping the handle stops the thread and waits only briefly: on a busy host an idle-priority thread may never run, and nothing depends
/// on its work.
#[derive(Debug)]
pub struct Background {
    config: BackgroundConfig,
    doorbell: Doorbell,
    thread: Option<Thread>,
    /// Inspections that were submitted and whose results have not been returned yet.
    in_flight: Vec<InspectionRequest>,
    /// Pending results from a thread that has died or could not be started.
    ended: VecDeque<Inspected>,
    /// The partition being compacted, one at a time. `compacted` holds its pending results if the thread is gone.
    compacting: Option<PartitionId>,
    compacted: VecDeque<Compacted>,
}

/// A thread that is running, or whose death has not been noticed yet.
#[derive(Debug)]
struct Thread {
    requests: Producer<InspectionRequest>,
    results: Consumer<Inspected>,
    compactions: Producer<Box<CompactionRequest>>,
    compacted: Consumer<Compacted>,
    orders: Arc<ControlFlags>,
    /// Disconnects when the thread exits. Nothing is ever sent.
    end: mpsc::Receiver<Infallible>,
    handle: JoinHandle<()>,
}

/// How long to wait for the thread to exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Control flags that the event loop sets for the thread.
#[derive(Debug, Default)]
struct ControlFlags {
    cancelled: [AtomicBool; 2],
    compaction_cancelled: AtomicBool,
    stop: AtomicBool,
    /// Set in the other direction, by the thread, when it has exited.
    has_exited: AtomicBool,
}

impl ControlFlags {
    fn is_cancelled(&self, kind: InspectionKind) -> bool {
        self.cancelled[kind_index(kind)].load(Ordering::Acquire) || self.is_stopping()
    }

    fn is_compaction_cancelled(&self) -> bool {
        self.compaction_cancelled.load(Ordering::Acquire) || self.is_stopping()
    }

    fn is_stopping(&self) -> bool {
        self.stop.load(Ordering::Acquire)
    }

    fn has_exited(&self) -> bool {
        self.has_exited.load(Ordering::Acquire)
    }
}

impl Background {
    /// Creates a handle without starting the thread. Results will ring `doorbell`.
    pub const fn new(config: BackgroundConfig, doorbell: Doorbell) -> Self {
        Self {
            config,
            doorbell,
            thread: None,
            in_flight: Vec::new(),
            ended: VecDeque::new(),
            compacting: None,
            compacted: VecDeque::new(),
        }
    }

    /// Submits an inspection.
    ///
    /// # Panics
    /// Panics if an inspection of the same kind is running.
    pub fn inspect(&mut self, request: InspectionRequest) {
        let is_first = self.in_flight.iter().all(|in_flight| in_flight.kind != request.kind);
        assert!(is_first, "one inspection of a kind at a time");
        self.reap_thread();
        self.in_flight.push(request.clone());
        let handed_over = self.with_thread(|thread| {
            thread.orders.cancelled[kind_index(request.kind)].store(false, Ordering::Release);
            thread.requests.push(request.clone()).expect("there is room for one of each kind");
        });
        if let Err(error) = handed_over {
            tracing::warn!(name = self.config.name, %error, "segments are neither indexed nor scrubbed for now");
            self.ended.push_back(Inspected { request, result: Err(Unsound::Unavailable) });
            self.doorbell.ring();
        }
    }

    /// Cancels the inspection of the given kind.
    pub fn cancel(&mut self, kind: InspectionKind) {
        if let Some(thread) = &self.thread {
            thread.orders.cancelled[kind_index(kind)].store(true, Ordering::Release);
        }
    }

    /// Submits a compaction.
    ///
    /// # Panics
    /// Panics if a compaction is running.
    pub fn compact(&mut self, request: Box<CompactionRequest>) {
        assert_eq!(self.compacting, None, "one compaction at a time");
        self.reap_thread();
        let partition = request.partition;
        self.compacting = Some(partition);
        let handed_over = self.with_thread(|thread| {
            thread.orders.compaction_cancelled.store(false, Ordering::Release);
            assert!(thread.compactions.push(request).is_ok(), "there is room for the only one");
        });
        if let Err(error) = handed_over {
            tracing::warn!(name = self.config.name, %error, "nothing is compacted for now");
            let news = CompactionEvent::Ended(Err(CompactionError::Unavailable));
            self.compacted.push_back(Compacted { partition, news });
            self.doorbell.ring();
        }
    }

    /// Cancels the compaction.
    pub fn cancel_compaction(&mut self) {
        if let Some(thread) = &self.thread {
            thread.orders.compaction_cancelled.store(true, Ordering::Release);
        }
    }

    /// Returns the compaction's next progress report.
    pub fn poll_compacted(&mut self) -> Option<Compacted> {
        self.reap_thread();
        let next = || self.thread.as_mut()?.compacted.pop().ok();
        let compacted = self.compacted.pop_front().or_else(next)?;
        if matches!(compacted.news, CompactionEvent::Ended(_)) {
            self.compacting = None;
        }
        Some(compacted)
    }

    /// Returns the next completed inspection.
    pub fn poll(&mut self) -> Option<Inspected> {
        self.reap_thread();
        let ended = self.ended.pop_front().or_else(|| self.thread.as_mut()?.results.pop().ok())?;
        self.in_flight.retain(|request| *request != ended.request);
        Some(ended)
    }

    /// Calls `hand_over` with the thread, starting it if necessary, and wakes it.
    fn with_thread(&mut self, hand_over: impl FnOnce(&mut Thread)) -> io::Result<()> {
        let mut thread = match self.thread.take() {
            Some(thread) => thread,
            None => self.start(QUEUE_CAPACITY)?,
        };
        hand_over(&mut thread);
        thread.handle.thread().unpark();
        self.thread = Some(thread);
        Ok(())
    }

    fn start(&self, results_capacity: usize) -> io::Result<Thread> {
        let (requests, requested) = RingBuffer::new(QUEUE_CAPACITY);
        let (results, ended) = RingBuffer::new(results_capacity);
        let (compactions, to_compact) = RingBuffer::new(1);
        let (compacted_there, compacted) = RingBuffer::new(COMPACTED_QUEUE_CAPACITY);
        let orders = Arc::new(ControlFlags::default());
        let (alive, end) = mpsc::channel();
        let doorbell = self.doorbell.clone();
        let worker = worker::Worker {
            requests: worker::Requests { inspections: requested, compactions: to_compact },
            outbox: worker::Outbox { inspected: results, compacted: compacted_there, doorbell },
            orders: orders.clone(),
            alive,
        };
        let config = self.config.clone();
        let handle = Builder::new().name(config.name.clone()).spawn(move || worker.run(&config))?;
        Ok(Thread { requests, results: ended, compactions, compacted, orders, end, handle })
    }

    /// Cleans up after a thread that exited unexpectedly. Collects its results and fails its pending work, which would otherwise never end.
    fn reap_thread(&mut self) {
        let Some(mut thread) = self.thread.take_if(|thread| thread.orders.has_exited()) else { return };
        // Run the next thread without io_uring, since that executor may have lacked a resource such as a helper thread.
        self.config.on_ring = false;
        while let Ok(inspected) = thread.results.pop() {
            self.ended.push_back(inspected);
        }
        for request in &self.in_flight {
            if self.ended.iter().all(|ended| ended.request != *request) {
                let result = Err(Unsound::Unavailable);
                self.ended.push_back(Inspected { request: request.clone(), result });
            }
        }
        while let Ok(compacted) = thread.compacted.pop() {
            self.compacted.push_back(compacted);
        }
        let has_ended = |compacted: &Compacted| matches!(compacted.news, CompactionEvent::Ended(_));
        if let Some(partition) = self.compacting.filter(|_| !self.compacted.iter().any(has_ended)) {
            let news = CompactionEvent::Ended(Err(CompactionError::Unavailable));
            self.compacted.push_back(Compacted { partition, news });
        }
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let Some(Thread { orders, end, handle, .. }) = self.thread.take() else { return };
        orders.stop.store(true, Ordering::Release);
        handle.thread().unpark();
        match end.recv_timeout(EXIT_TIMEOUT) {
            // Its work has ended. A join would wait, without a limit, until the thread runs again.
            Err(RecvTimeoutError::Disconnected) => {}
            Err(RecvTimeoutError::Timeout) => {
                let name = &self.config.name;
                tracing::info!(
                    name,
                    "other programs leave the thread no time to end: it ends with the process"
                );
            }
            Ok(never) => match never {},
        }
    }
}

const fn kind_index(kind: InspectionKind) -> usize {
    match kind {
        InspectionKind::Seal => 0,
        InspectionKind::Scrub => 1,
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wal::state::SegmentExtent;
    use ringmain_wire::ids::{Offset, PartitionId, TimestampMs};
    use rustix::event::{PollFd, PollFlags, Timespec, poll};

    use super::*;
    use crate::partition::epochs::EpochTable;

    /// Nothing in these tests takes this long unless it is broken.
    const TIMEOUT: Duration = Duration::from_secs(60);

    /// Builds an inspection request for a segment that does not exist.
    fn request() -> InspectionRequest {
        let (created, max_timestamp) = (TimestampMs(0), TimestampMs(0));
        let extent = SegmentExtent {
            base: Offset(0),
            end: Offset(9),
            bytes: 999,
            created,
            max_timestamp,
            revision: 0,
            shared: None,
        };
        let partition = PartitionId::default();
        let epochs = EpochTable::default();
        InspectionRequest {
            kind: InspectionKind::Seal,
            partition,
            extent,
            is_open: false,
            epochs,
            bytes_per_second: 1 << 20,
        }
    }

    /// Waits until the doorbell rings, and acknowledges it.
    fn hear(doorbell: &Doorbell) {
        let timeout = Timespec::try_from(TIMEOUT).expect("short");
        let ready = poll(&mut [PollFd::new(doorbell, PollFlags::IN)], Some(&timeout));
        assert_eq!(ready, Ok(1), "it rings");
        rustix::io::read(doorbell, &mut [0; 8]).expect("it has rung");
    }

    #[test]
    fn thread_death_is_noticed_and_the_next_request_starts_a_new_thread() {
        let doorbell = Doorbell::create().expect("descriptors are left");
        let data_directory = PathBuf::from("/nowhere");
        let name = "upkeep-dies".to_owned();
        // The test waits for the thread to end, so it must run however busy the machine is.
        let is_idle = false;
        let config = BackgroundConfig { data_directory, direct_io: true, is_idle, on_ring: true, name };
        let mut background = Background::new(config, doorbell.clone());
        // With no capacity for its result, the thread panics inside its executor.
        background.thread = Some(background.start(0).expect("a thread"));
        background.inspect(request());
        hear(&doorbell);
        let unavailable = Inspected { request: request(), result: Err(Unsound::Unavailable) };
        assert_eq!(background.poll(), Some(unavailable));
        assert_eq!(background.poll(), None);
        assert!(background.thread.is_none());
        background.inspect(request());
        hear(&doorbell);
        let result = background.poll().map(|inspected| inspected.result);
        assert!(matches!(result, Some(Err(Unsound::Failed { .. }))), "{result:?}");
    }
}
