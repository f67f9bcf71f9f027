//! The background thread's main loop, which waits for requests and runs them on an executor.

use core::cell::{Cell, RefCell};
use core::convert::Infallible;
use core::panic::AssertUnwindSafe;
use core::time::Duration;
use std::panic::catch_unwind;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc;
use std::thread;

use ringmain_base::priority;
use rtrb::{Consumer, Producer};

use super::executor::{Executor, Waiting, WorkKind};
use super::on_ring::UringExecutor;
use super::plain::PlainExecutor;
use super::{BackgroundConfig, ControlFlags, jobs};
use crate::compaction::{Compacted, CompactionRequest};
use crate::inspection::{Inspected, InspectionKind, InspectionRequest};
use crate::ring::Doorbell;

/// The interval at which new requests and control flags are checked while a request is running.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The state that is moved into the background thread.
pub(super) struct Worker {
    pub(super) requests: Requests,
    pub(super) outbox: Outbox,
    pub(super) orders: Arc<ControlFlags>,
    /// Dropped when the thread has ended.
    pub(super) alive: mpsc::Sender<Infallible>,
}

impl Worker {
    /// Runs until asked to stop or until a bug causes a panic.
    pub(super) fn run(self, config: &BackgroundConfig) {
        let (orders, doorbell) = (self.orders.clone(), self.outbox.doorbell.clone());
        let _end = ExitGuard { orders, doorbell, _alive: self.alive.clone() };
        // Any state that a panic leaves inconsistent is dropped.
        if catch_unwind(AssertUnwindSafe(|| self.work(config))).is_err() {
            tracing::error!(name = config.name, "the thread that inspects segments stops because of a bug");
        }
    }

    fn work(self, config: &BackgroundConfig) {
        if !self.requests.wait(&self.orders) {
            return;
        }
        if config.is_idle {
            // Do this first, so that every thread that an executor starts inherits the priority.
            priority::lower_priority(&config.name);
        }
        if config.on_ring {
            match UringExecutor::make(&config.name) {
                Ok(executor) => return self.work_on(&executor, config),
                Err(error) => tracing::debug!(
                    name = config.name,
                    %error,
                    "segments are inspected and compacted without io_uring"
                ),
            }
        }
        self.work_on(&PlainExecutor::default(), config);
    }

    fn work_on(self, executor: &impl Executor, config: &BackgroundConfig) {
        let Self { mut requests, outbox, orders, .. } = self;
        let (config, outbox) = (Rc::new(config.clone()), Rc::new(RefCell::new(outbox)));
        loop {
            executor.run(serve(executor, &mut requests, &orders, &outbox, &config));
            if !requests.wait(&orders) {
                return;
            }
        }
    }
}

/// A guard that signals the thread's exit, however it occurs.
struct ExitGuard {
    orders: Arc<ControlFlags>,
    doorbell: Doorbell,
    /// Dropped last.
    _alive: mpsc::Sender<Infallible>,
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        self.orders.has_exited.store(true, Ordering::Release);
        self.doorbell.ring();
    }
}

/// The queues of requests from the event loop.
pub(super) struct Requests {
    pub(super) inspections: Consumer<InspectionRequest>,
    pub(super) compactions: Consumer<Box<CompactionRequest>>,
}

impl Requests {
    /// Parks until there is a request. Returns `false` if the thread must stop.
    fn wait(&self, orders: &ControlFlags) -> bool {
        while self.inspections.is_empty() && self.compactions.is_empty() && !orders.is_stopping() {
            thread::park();
        }
        !orders.is_stopping()
    }
}

/// The queues of results for the event loop.
pub(super) struct Outbox {
    pub(super) inspected: Producer<Inspected>,
    pub(super) compacted: Producer<Compacted>,
    pub(super) doorbell: Doorbell,
}

impl Outbox {
    /// Returns whether the queue of compaction results is full.
    pub(super) fn is_full(&self) -> bool {
        self.compacted.is_full()
    }

    pub(super) fn send_compacted(&mut self, compacted: Compacted) {
        assert!(self.compacted.push(compacted).is_ok(), "it was waited for room");
        self.doorbell.ring();
    }

    fn report(&mut self, inspected: Inspected) {
        self.inspected.push(inspected).expect("there is room for one of each kind");
        self.doorbell.ring();
    }
}

/// Serves requests until none are left.
async fn serve<E: Executor>(
    executor: &E,
    requests: &mut Requests,
    orders: &Arc<ControlFlags>,
    outbox: &Rc<RefCell<Outbox>>,
    config: &Rc<BackgroundConfig>,
) {
    let under_way = Rc::new(Cell::new(0_usize));
    let waiting = executor.waiting();
    loop {
        if let Ok(request) = requests.compactions.pop() {
            under_way.set(under_way.get() + 1);
            let (under_way, orders, waiting) = (under_way.clone(), orders.clone(), waiting.clone());
            let (outbox, config) = (outbox.clone(), config.clone());
            executor.spawn(WorkKind::Compaction, async move {
                jobs::compact(*request, &orders, &config, &outbox, &waiting).await;
                under_way.set(under_way.get() - 1);
            });
        }
        while let Ok(request) = requests.inspections.pop() {
            under_way.set(under_way.get() + 1);
            let (under_way, orders, waiting) = (under_way.clone(), orders.clone(), waiting.clone());
            let (outbox, config) = (outbox.clone(), config.clone());
            let work = match request.kind {
                InspectionKind::Seal => WorkKind::Seal,
                InspectionKind::Scrub => WorkKind::Scrub,
            };
            executor.spawn(work, async move {
                let inspected = jobs::inspect(request, &orders, &config, &waiting).await;
                under_way.set(under_way.get() - 1);
                outbox.borrow_mut().report(inspected);
            });
        }
        if under_way.get() == 0 {
            break;
        }
        waiting.sleep(POLL_INTERVAL).await;
    }
}
