//! Runs 200 workers of one queue against three nodes, while workers and nodes are killed. Every job must be accepted or become a dead
//! letter, and none may be returned to a request that was sent after its acknowledgement was confirmed.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Duration;

use futures_util::future::try_join_all;
use ringmain_client::{
    Client, ClientConfig, ClientError, ConfigEntry, ConsumerConfig, CreateTopicRequest, ProduceRecord,
    ProducerConfig, QueueConfig, Record, Start,
};
use ringmain_tests::clock::Stopwatch;
use ringmain_tests::queues::configure_queue;
use ringmain_tests::wait::wait_until;
use rustix::process::{Signal, set_parent_process_death_signal};
use rustix::time::{ClockId, clock_gettime};

use super::nodes::Nodes;
use super::{FailoverError, NODES, TOPIC, create_topic};

/// Invoked under this name, the test binary runs workers.
const WORKERS: &str = "queue-workers";
const PROCESSES: usize = 10;
const WORKERS_PER_PROCESS: usize = 20;
const PARTITIONS: u32 = 6;
const GROUP: &str = "billing";
const DEAD_LETTERS: &str = "orders.dead";
const SETTINGS: &str = "share.record.lock.duration.ms=5000 share.release.backoff.mode=exponential \
    share.release.backoff.ms=100 errors.deadletterqueue.topic.name=orders.dead";
/// Longer than the lock.
const SLOW_JOB: Duration = Duration::from_secs(7);
const JOB_EVERY: Duration = Duration::from_millis(25);
/// A process of workers is killed after each phase, and a node is down during every third.
const PHASE: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(120);

/// Produces jobs and injects faults for at least `duration`, then checks what the workers have logged.
///
/// # Errors
/// Returns an error if a job is lost or returns, a worker or node fails, or the queue does not drain.
pub fn run(duration: Duration) -> Result<(), FailoverError> {
    let mut nodes = Nodes::new(None)?;
    let ended = inject_faults(&mut nodes, duration);
    let ended = nodes.check_for_panics().and(ended);
    nodes.explain(ended, |()| true)
}

fn inject_faults(nodes: &mut Nodes, duration: Duration) -> Result<(), FailoverError> {
    nodes.shards = [1, 2, 1];
    nodes.start_all()?;
    let client = nodes.wait_until_healthy(TIMEOUT)?;
    create_topic(&client, PARTITIONS)?;
    let configs =
        vec![ConfigEntry { key: "errors.deadletterqueue.group.enable".into(), value: "true".into() }];
    client.create_topic(CreateTopicRequest { configs, ..CreateTopicRequest::new(DEAD_LETTERS, 2) })?;
    configure_queue(&client, GROUP, SETTINGS)?;
    let (log, brokers) = (nodes.scratch().join("jobs.log"), nodes.brokers());
    let mut processes =
        (0..PROCESSES).map(|_| Workers::start(&brokers, &log)).collect::<Result<Vec<_>, _>>()?;
    let workers = PROCESSES * WORKERS_PER_PROCESS;
    if !wait_until(TIMEOUT, || client.describe_queue(GROUP).is_ok_and(|queue| queue.members.len() >= workers))
    {
        return Err(FailoverError::Queue(format!("fewer than {workers} workers join")));
    }

    let producer = client.producer(ProducerConfig::default());
    let (watch, mut jobs, mut phases) = (Stopwatch::start(), 0_usize, 0);
    while watch.elapsed() < duration || phases % 3 != 0 {
        let phase = Stopwatch::start();
        while phase.elapsed() < PHASE {
            let number = jobs.to_string();
            producer.post(TOPIC, &ProduceRecord::new(&number).key(&number))?;
            jobs += 1;
            std::thread::park_timeout(JOB_EVERY);
        }
        let node = phases / 3 % NODES;
        match phases % 3 {
            0 => nodes.kill(node)?,
            1 => nodes.start(node)?,
            _ => drop(nodes.wait_until_healthy(TIMEOUT)?),
        }
        processes.iter_mut().try_for_each(Workers::check)?;
        processes[phases % PROCESSES] = Workers::start(&brokers, &log)?;
        phases += 1;
    }
    producer.close()?;
    let mut left = Ok(Vec::new());
    let is_drained = wait_until(TIMEOUT, || {
        left = client.describe_queue(GROUP).map(|queue| queue.partitions);
        left.iter().flatten().filter(|it| it.lag == Some(0)).count() == PARTITIONS as usize
    });
    if !is_drained {
        return Err(FailoverError::Queue(format!("jobs stay unfinished: {left:?}")));
    }
    processes.iter_mut().try_for_each(Workers::check)?;
    drop(processes);

    let mut histories = vec![History::default(); jobs];
    for line in BufReader::new(File::open(&log)?).lines() {
        let line = line?;
        note(&mut histories, &line).ok_or_else(|| FailoverError::Queue(format!("a worker logs {line:?}")))?;
    }
    let letters = client.consumer(ConsumerConfig::default());
    letters.assign_range(DEAD_LETTERS, Start::Beginning..Start::End)?;
    for letter in letters.records() {
        histories[number_of(&letter?)].letters += 1;
    }
    let count = |is_so: fn(&History) -> bool| histories.iter().filter(|job| is_so(job)).count();
    let (seconds, killed) = (watch.elapsed().as_secs(), phases * WORKERS_PER_PROCESS);
    println!("{workers} workers for {seconds} s; {killed} workers and {} nodes killed", phases / 3);
    println!(
        "{jobs} jobs: {} accepted ({} without a confirmation), {} dead letters ({} written more than once)",
        count(|job| job.letters == 0 && job.is_processed),
        count(|job| job.letters == 0 && job.is_processed && job.confirmed_at.is_none()),
        count(|job| job.letters > 0),
        count(|job| job.letters > 1),
    );
    let (lost, returned) = (count(History::is_lost), count(History::has_returned));
    println!("{lost} lost, {returned} returned after their confirmation");
    match histories.iter().enumerate().find(|(_, job)| job.is_lost() || job.has_returned()) {
        Some((number, job)) => Err(FailoverError::Queue(format!("job {number}: {job:?}"))),
        None if count(|job| job.letters > 0) > jobs / 4 => {
            Err(FailoverError::Queue("too many good jobs are dead letters".to_owned()))
        }
        None => Ok(()),
    }
}

/// What happened to one job. Times are those of [`now_ns`].
#[derive(Clone, Debug, Default)]
struct History {
    /// The latest time at which a worker began a request that returned it.
    requested_at: i64,
    /// Whether a worker went on to accept it.
    is_processed: bool,
    /// The earliest time at which a worker knew that it was accepted or rejected.
    confirmed_at: Option<i64>,
    letters: u32,
}

impl History {
    const fn is_lost(&self) -> bool {
        !self.is_processed && self.letters == 0
    }

    fn has_returned(&self) -> bool {
        self.confirmed_at.is_some_and(|at| at < self.requested_at)
    }
}

fn note(histories: &mut [History], line: &str) -> Option<()> {
    let [event, number, time] = line.split(' ').collect::<Vec<_>>()[..] else { return None };
    let (job, time) = (histories.get_mut(number.parse::<usize>().ok()?)?, time.parse::<i64>().ok()?);
    match event {
        "requested" => job.requested_at = job.requested_at.max(time),
        "processed" => job.is_processed = true,
        "confirmed" => job.confirmed_at = Some(job.confirmed_at.unwrap_or(time).min(time)),
        _ => return None,
    }
    Some(())
}

/// A process of workers, which is killed when this is dropped.
struct Workers(Child);

impl Workers {
    fn start(brokers: &str, log: &Path) -> std::io::Result<Self> {
        let log = File::options().create(true).append(true).open(log)?;
        Command::new(std::env::current_exe()?)
            .arg0(WORKERS)
            .arg(brokers)
            .stdin(Stdio::null())
            .stdout(log)
            .spawn()
            .map(Self)
    }

    fn check(&mut self) -> Result<(), FailoverError> {
        self.0
            .try_wait()?
            .map_or(Ok(()), |status| Err(FailoverError::Queue(format!("workers end with {status}"))))
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        // It may have ended already.
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}

/// Runs workers until one fails, if this process was invoked under their name.
pub fn run_if_queue_workers() -> Option<ExitCode> {
    std::env::args_os().next().filter(|called| called == WORKERS)?;
    let brokers = std::env::args().nth(1)?;
    let run = || -> Result<_, FailoverError> {
        set_parent_process_death_signal(Some(Signal::KILL)).map_err(std::io::Error::from)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        Ok(runtime.block_on(try_join_all((0..WORKERS_PER_PROCESS).map(|index| work(&brokers, index))))?)
    };
    if let Err(error) = run() {
        eprintln!("{error}");
    }
    Some(ExitCode::FAILURE)
}

/// Of 50 jobs, one is rejected, one always fails, one outlasts its lock, and five fail once.
async fn work(brokers: &str, index: usize) -> Result<(), ClientError> {
    let mut brokers: Vec<&str> = brokers.split(',').collect();
    brokers.rotate_left(index % NODES);
    let join = async || {
        let client = Client::connect(&brokers.join(","), ClientConfig::default()).await?;
        client.queue_worker(GROUP, &[TOPIC], QueueConfig::default().prefetch(1 + index as u32 % 4)).await
    };
    let worker = loop {
        match join().await {
            Err(error) if error.fault() == ringmain_client::Fault::Retriable => {
                eprintln!("joining again: {error}");
            }
            joined => break joined?,
        }
    };
    loop {
        // Nothing is prefetched at this point, so the request is sent later.
        let requested_at = now_ns();
        let mut next = Some(worker.next().await?);
        while let Some(job) = next {
            let number = number_of(&job);
            println!("requested {number} {requested_at}");
            tokio::time::sleep(if number % 50 == 2 {
                SLOW_JOB
            } else {
                Duration::from_millis(number as u64 * 37 % 500)
            })
            .await;
            let is_confirmed = match (number % 50, job.delivery_count()) {
                (0, _) => job.reject().await.is_ok(),
                (1, _) | (3..8, 1) => {
                    drop(job.retry().await);
                    false
                }
                _ => {
                    println!("processed {number} {}", now_ns());
                    job.ack().await.is_ok()
                }
            };
            if is_confirmed {
                println!("confirmed {number} {}", now_ns());
            }
            next = worker.try_next();
        }
    }
}

fn number_of(record: &Record) -> usize {
    let number = record.value.as_deref().and_then(|value| str::from_utf8(value).ok()?.parse().ok());
    number.expect("every job's value is its number")
}

/// Reads a clock that all processes share.
fn now_ns() -> i64 {
    let time = clock_gettime(ClockId::Monotonic);
    time.tv_sec * 1_000_000_000 + time.tv_nsec
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_and_returned_jobs_are_found() {
        let verdict = |log: &str| {
            let mut jobs = [History::default()];
            log.split(',').for_each(|line| note(&mut jobs, line).unwrap());
            (jobs[0].is_lost(), jobs[0].has_returned())
        };
        assert_eq!(verdict("processed 0 2,confirmed 0 4,requested 0 3"), (false, false));
        assert_eq!(verdict("processed 0 2,confirmed 0 4,requested 0 5,confirmed 0 6"), (false, true));
        assert_eq!(verdict("requested 0 1,confirmed 0 2"), (true, false), "rejected without a dead letter");
    }
}
