//! Runs inspections and compactions to completion on either executor.

use core::cell::RefCell;
use core::time::Duration;

use super::executor::Waiting;
use super::files::JobFile;
use super::worker::{Outbox, POLL_INTERVAL};
use super::{BackgroundConfig, ControlFlags};
use crate::compaction::{Compaction, CompactionRequest};
use crate::effect::FileId;
use crate::inspection::{Inspected, Inspection, InspectionRequest};

/// Runs one inspection to completion, throttled to the requested rate.
pub(super) async fn inspect(
    request: InspectionRequest,
    orders: &ControlFlags,
    config: &BackgroundConfig,
    waiting: &impl Waiting,
) -> Inspected {
    let (kind, bytes_per_second) = (request.kind, request.bytes_per_second.max(1));
    let mut inspection = Inspection::new(request, FileId(0));
    let mut file = JobFile::new(config.direct_io);
    loop {
        if orders.is_cancelled(kind) {
            inspection.cancel();
        }
        let bytes = inspection.next_bytes();
        let Some(operation) = inspection.poll() else { break };
        let outcome = file.perform(&config.data_directory, operation, waiting).await;
        inspection.handle(outcome);
        throttle(bytes, bytes_per_second, waiting, || orders.is_cancelled(kind)).await;
    }
    inspection.finish()
}

/// Runs one compaction to completion, throttled to the requested rate. Each written segment is reported immediately.
pub(super) async fn compact(
    request: CompactionRequest,
    orders: &ControlFlags,
    config: &BackgroundConfig,
    results: &RefCell<Outbox>,
    waiting: &impl Waiting,
) {
    let bytes_per_second = request.bytes_per_second.max(1);
    let files = [FileId(0), FileId(1)];
    let mut compaction = Compaction::new(request, files);
    let mut open = files.map(|_| JobFile::new(config.direct_io));
    loop {
        if orders.is_compaction_cancelled() {
            compaction.cancel();
        }
        let bytes = compaction.next_bytes();
        let operation = compaction.poll();
        let is_over = operation.is_none();
        if let Some(operation) = operation {
            let file = usize::from(operation.file() == Some(files[1]));
            let outcome = open[file].perform(&config.data_directory, operation, waiting).await;
            compaction.handle(outcome);
            throttle(bytes, bytes_per_second, waiting, || orders.is_compaction_cancelled()).await;
        }
        while let Some(compacted) = compaction.poll_news() {
            while results.borrow().is_full() {
                if orders.is_stopping() {
                    return;
                }
                waiting.sleep(POLL_INTERVAL).await;
            }
            results.borrow_mut().send_compacted(compacted);
        }
        if is_over {
            return;
        }
    }
}

/// Sleeps for the time that `bytes` take at the given rate, unless cancelled, and then yields to other tasks.
async fn throttle(
    bytes: u64,
    bytes_per_second: u64,
    waiting: &impl Waiting,
    is_cancelled: impl Fn() -> bool,
) {
    let nanoseconds = bytes.saturating_mul(1_000_000_000) / bytes_per_second;
    let mut pause = Duration::from_nanos(nanoseconds);
    while pause > Duration::ZERO && !is_cancelled() {
        let slice = pause.min(POLL_INTERVAL);
        waiting.sleep(slice).await;
        pause -= slice;
    }
    waiting.give_way().await;
}
