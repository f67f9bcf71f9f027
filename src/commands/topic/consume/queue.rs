//! `topic consume --queue`: takes jobs from a queue and acknowledges each once it is printed and, in a pipe, read.

use clap::ValueEnum;
use ringmain_client::{Client, ClientError, QueueConfig, QueueError, QueueJob, QueueWorker};
use tokio::time::timeout;

use super::ConsumeArguments;
use super::group::POLL_INTERVAL;
use super::printer::Printer;
use super::shutdown::Shutdown;
use crate::clock::instant;
use crate::common::Format;
use crate::failure::Failure;
use crate::output::{stdout_closed, stdout_taken};
use crate::session::{TIMEOUT_DEFAULT, reporting_silence};
use crate::topic::unknown::explain;

/// The most jobs that are locked before they are printed.
const PREFETCH_MAX: u64 = 100;

/// How printed jobs are acknowledged.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum Ack {
    /// The job is done.
    Accept,
    /// The job has failed, and is delivered again up to the delivery limit.
    Retry,
    /// The job can never succeed, and becomes a dead letter.
    Reject,
}

/// Prints jobs until the requested end or an interrupt.
pub(super) async fn run(
    client: &Client,
    arguments: &ConsumeArguments,
    queue: &str,
    mut printer: Printer,
    mut shutdown: Shutdown,
    format: Format,
) -> Result<(), Failure> {
    let prefetch = arguments.count.unwrap_or(PREFETCH_MAX).clamp(1, PREFETCH_MAX);
    let config = QueueConfig::default().client_name("ringmain-cli").prefetch(prefetch as u32);
    let worker = match client.queue_worker(queue, &[&arguments.topic], config).await {
        Ok(worker) => worker,
        Err(error) => return Err(explain(client, &arguments.topic, error).await),
    };
    let reading = print_all(client, arguments, queue, &worker, &mut printer);
    let ended = shutdown.read(reporting_silence(client, format, reading)).await;
    ended.and(shutdown.leave(worker.close(), "the queue to confirm the acknowledgements").await)
}

async fn print_all(
    client: &Client,
    arguments: &ConsumeArguments,
    queue: &str,
    worker: &QueueWorker,
    printer: &mut Printer,
) -> Result<(), Failure> {
    for _ in 0..arguments.count.unwrap_or(u64::MAX) {
        let job = tokio::select! {
            biased;
            job = next_job(client, arguments, queue, worker) => job?,
            () = stdout_closed() => return Err(Failure::StdoutClosed),
        };
        let Some(job) = job else { break };
        // The pipe never holds more than one job, because a reader such as `head` takes all that is there, and drops the rest.
        let printed = printer.print_job(&job, job.delivery_count()).await;
        if let Err(failure) = if printed.is_ok() { stdout_taken().await } else { printed } {
            drop(job.give_back());
            return Err(failure);
        }
        // Closing the worker waits for the confirmations.
        match arguments.ack {
            None | Some(Ack::Accept) => drop(job.ack()),
            Some(Ack::Retry) => drop(job.retry()),
            Some(Ack::Reject) => drop(job.reject()),
        }
    }
    Ok(())
}

/// Waits for a job. Returns `None` at the requested end.
async fn next_job(
    client: &Client,
    arguments: &ConsumeArguments,
    queue: &str,
    worker: &QueueWorker,
) -> Result<Option<QueueJob>, ClientError> {
    let job_timeout = arguments.broker.timeout.or(arguments.until_end().then_some(TIMEOUT_DEFAULT));
    let began = instant();
    loop {
        if let Ok(job) = timeout(POLL_INTERVAL, worker.next()).await {
            return job.map(Some);
        }
        if arguments.until_end() && is_drained(client, queue, &arguments.topic).await? {
            return Ok(None);
        }
        if job_timeout.is_some_and(|job_timeout| began.elapsed() >= job_timeout) {
            return Err(ClientError::timed_out(format!("a job of queue {queue:?}")));
        }
    }
}

/// Returns whether none of the topic's jobs can be delivered again, and their dead letters are written or stuck. Fails if damage may hide some.
async fn is_drained(client: &Client, queue: &str, topic: &str) -> Result<bool, ClientError> {
    let topic = client.topic(topic).await?;
    let metadata = client.metadata(Some(vec![topic.name.to_string()])).await?;
    let ends = client.ends(&metadata).await?;
    let drained = client.describe_queue(queue).await?.partitions.into_iter().filter(|it| {
        let stuck = if it.problem.is_some() { it.pending_dead_letters } else { 0 };
        // The lag includes what an open transaction holds back.
        let open = ends.get(&it.partition).filter(|_| it.locked + it.delayed == 0);
        let open = open.map_or(0, |ends| ends.stored_end.0.abs_diff(ends.end.0));
        it.partition.topic == topic.id && [0, open].iter().any(|open| it.lag == Some(open + u64::from(stuck)))
    });
    let is_drained = drained.count() >= topic.partitions() as usize;
    if is_drained && metadata.iter().flat_map(|topic| &topic.partitions).any(|it| it.damaged) {
        return Err(ClientError::Queue { group: queue.to_owned(), code: QueueError::Unreadable });
    }
    Ok(is_drained)
}
