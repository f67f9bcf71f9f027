//! The thread that drains the span queue of all shards and sends the spans to a collector.

mod collector;
mod retry;
mod settings;
mod variables;

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use ringmain_wire::ids::NodeId;
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use self::collector::{Collector, Failure};
pub use self::settings::TraceSettings;
pub use self::variables::TraceVariables;
use super::generate_entropy;
use ringmain_traces::otlp::Encoder;
use ringmain_traces::{ExportCounts, Span, SpanSink};

/// How often the queue is drained.
const EXPORT_INTERVAL: Duration = Duration::from_millis(500);
/// The queue holds this many seconds of spans at the maximum rate.
const QUEUED_SECONDS: usize = 4;
/// Maximum number of spans in one request.
const SPANS_MAX: usize = 512;
/// How long a stopping node keeps sending.
const SHUTDOWN_FLUSH_TIMEOUT: Duration = Duration::from_millis(500);
/// Minimum interval between warnings about a flapping collector.
const WARN_INTERVAL: Duration = Duration::from_secs(300);

/// The node's handle to the exporter thread. Dropping it sends the remaining spans, within a short timeout, and stops the thread.
#[derive(Debug)]
pub(super) struct Exporter {
    outlet: SpanSink,
    stopping: watch::Sender<bool>,
    thread: Option<JoinHandle<()>>,
}

/// The state of the exporter thread.
struct ExportWorker {
    queue: Receiver<Span>,
    encoder: Encoder,
    collector: Collector,
    counts: Arc<ExportCounts>,
    stopping: watch::Receiver<bool>,
    /// When a failure was last logged, and whether a recovery has been logged since.
    last_logged: Option<(Instant, bool)>,
}

impl Exporter {
    /// Starts the thread. It connects to the collector when the first span arrives.
    pub(super) fn start(
        settings: &TraceSettings,
        (cluster, node): ([u8; 16], NodeId),
        shards: u16,
        seed: u64,
    ) -> io::Result<Self> {
        let spans_per_second = settings.spans_per_second;
        let (queue, taken) = sync_channel(QUEUED_SECONDS * spans_per_second as usize * usize::from(shards));
        let outlet = SpanSink { queue, counts: Arc::default(), spans_per_second };
        let (stopping, mut is_stopping) = watch::channel(false);
        let export = ExportWorker {
            queue: taken,
            encoder: Encoder::new(
                &uuid::Uuid::from_bytes(cluster).to_string(),
                node,
                seed,
                settings.encoding,
                &settings.resource,
            ),
            collector: Collector::new(settings.clone()),
            counts: Arc::clone(&outlet.counts),
            stopping: is_stopping.clone(),
            last_logged: None,
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let run = move || {
            let too_late = async {
                drop(is_stopping.wait_for(|&is_stopping| is_stopping).await);
                sleep(SHUTDOWN_FLUSH_TIMEOUT).await;
            };
            runtime.block_on(async {
                tokio::select! {
                    () = export.run() => {}
                    () = too_late => {}
                }
            });
            // A DNS lookup of the collector may still be running.
            runtime.shutdown_background();
        };
        let thread = Builder::new().name("traces".to_owned()).spawn(run)?;
        Ok(Self { outlet, stopping, thread: Some(thread) })
    }

    /// Returns a shard's handle to the queue.
    pub(super) fn outlet(&self) -> SpanSink {
        self.outlet.clone()
    }
}

impl Drop for Exporter {
    fn drop(&mut self) {
        self.stopping.send_replace(true);
        // A panic was already printed when it happened.
        drop(self.thread.take().map(JoinHandle::join));
    }
}

impl ExportWorker {
    async fn run(mut self) {
        let mut is_running = true;
        while is_running {
            is_running = self.pause(EXPORT_INTERVAL).await;
            let mut is_full = true;
            while is_full {
                let spans: Vec<Span> = self.queue.try_iter().take(SPANS_MAX).collect();
                is_full = spans.len() == SPANS_MAX;
                if !spans.is_empty() {
                    self.export(&spans).await;
                }
            }
        }
    }

    /// Sleeps unless the node stops. Returns whether the node is still running.
    async fn pause(&mut self, time: Duration) -> bool {
        timeout(time, self.stopping.wait_for(|&is_stopping| is_stopping)).await.is_err()
    }

    async fn export(&mut self, spans: &[Span]) {
        let (body, count) =
            (self.collector.compress(self.encoder.encode(spans, clock_origin_nanos())), spans.len() as u64);
        let mut outcome = self.collector.send(body.clone()).await;
        for backoff in retry::BACKOFFS {
            let Err(Failure { retry_after: Some(requested), .. }) = outcome else { break };
            if !self.pause(retry::delay(backoff, requested, generate_entropy().1)).await {
                break;
            }
            outcome = self.collector.send(body.clone()).await;
        }
        let requested = outcome.as_ref().err().and_then(|failure| failure.retry_after);
        let (failed, problem) = match outcome {
            Ok(0) => (0, None),
            Ok(rejected) => (rejected.min(count), Some(format!("it has rejected {rejected} of {count}"))),
            Err(failure) => (count, Some(failure.description)),
        };
        self.counts.add(count - failed, failed);
        self.log_outcome(problem);
        // The delay that the last response requested applies to the next spans too.
        if let Some(requested) = requested {
            self.pause(retry::delay(retry::BACKOFFS[0], requested, generate_entropy().1)).await;
        }
    }

    /// Logs one line when spans begin to be lost, and one on recovery.
    fn log_outcome(&mut self, problem: Option<String>) {
        let collector = self.collector.origin();
        match (problem, &mut self.last_logged) {
            (None, Some((_, is_over @ false))) => {
                *is_over = true;
                info!("the collector at {collector} takes spans again");
            }
            (Some(problem), last_warning)
                if last_warning.is_none_or(|(at, is_over)| is_over && at.elapsed() >= WARN_INTERVAL) =>
            {
                *last_warning = Some((Instant::now(), false));
                warn!(
                    "spans are dropped until the collector at {collector} takes them, records are not affected: {problem}"
                );
            }
            _ => {}
        }
    }
}

/// Returns the Unix time at which the shards' clock was 0, according to the current wall clock.
fn clock_origin_nanos() -> u64 {
    let nanos = |clock| {
        let time = clock_gettime(clock);
        i128::from(time.tv_sec) * 1_000_000_000 + i128::from(time.tv_nsec)
    };
    u64::try_from(nanos(ClockId::Realtime) - nanos(ClockId::Monotonic)).unwrap_or(0)
}
