//! Runs the client's worker example as processes against three nodes. Workers join, leave and crash, and a node is killed. Every order is
//! billed exactly once, except for those that a crash left uncommitted.

#[path = "../../../client/examples/worker.rs"]
mod example;

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitCode, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use ringmain_client::{
    Client, ClientConfig, CreateTopicRequest, PartitionIndex, ProduceRecord, ProducerConfig, Start,
};
use ringmain_coordinators::groups::{OFFSETS_TOPIC, partition_of};
use ringmain_tests::clock::Stopwatch;
use ringmain_tests::wait::wait_until;
use rustix::process::{Pid, Signal, kill_process, set_parent_process_death_signal};
use tokio::runtime::{Builder, Runtime};

use super::nodes::Nodes;
use super::{FailoverError, NODES, TOPIC, WHOLE_WITHIN, create_topic};
use crate::siege::goals::{Figures, Goal, Reporting};

/// Invoked under this name, the test binary acts as the worker.
const WORKER: &str = "worker";
const GROUP: &str = "billing";
const DEAD_LETTERS: &str = "orders.dead";
const PARTITIONS: u32 = 12;
const PARTITIONS_OF_GROUPS: u32 = 50;
const CUSTOMERS: usize = 1_000;
/// Number of orders kept pending while the supply must not run out.
const BACKLOG: usize = 3_000;
/// Number of orders in the timed phase.
const TIMED: usize = 2_000;
/// Timeout for every wait.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Goal for the time from SIGTERM until a worker exits, in seconds.
const STOP_GOAL: Goal = Goal::Below(5.0);

/// Runs the worker to completion if this process was invoked under the worker's name.
pub fn run_if_worker() -> Option<ExitCode> {
    std::env::args_os().next().filter(|called| called == WORKER)?;
    if let Err(error) = set_parent_process_death_signal(Some(Signal::KILL)) {
        eprintln!("cannot be bound to the run's life: {error}");
        return Some(ExitCode::FAILURE);
    }
    Some(example::main())
}

/// Has workers bill orders while the faults are injected.
///
/// # Errors
/// Returns an error if an order is skipped or billed twice, a worker exits incorrectly, or an enforced goal is missed.
pub fn run(reporting: Reporting) -> Result<(), FailoverError> {
    let mut nodes = Nodes::new(None)?;
    let ended = work(&mut nodes);
    Ok(nodes.explain(ended, |_| true)?.finish(reporting)?)
}

fn work(nodes: &mut Nodes) -> Result<Figures, FailoverError> {
    (0..NODES).for_each(|node| nodes.set_extra_args(node, vec!["--group-rebalance-delay=100ms".to_owned()]));
    nodes.start_all()?;
    let client = nodes.wait_until_healthy(WHOLE_WITHIN)?;
    create_topic(&client, PARTITIONS)?;
    client.create_topic(CreateTopicRequest::new(DEAD_LETTERS, 1))?;
    let mut shop = Shop::open(nodes.brokers())?;
    let mut figures = Figures::of("workers with 20 tasks and 20 ms for an order".to_owned());

    let first = shop.hire()?;
    shop.until_each_bills(&[first], 200)?;
    let (watch, before) = (Stopwatch::start(), shop.bills.len());
    shop.until_each_bills(&[first], TIMED)?;
    let rate = (shop.bills.len() - before) as f64 / watch.elapsed().as_secs_f64();
    figures.add("one worker, undisturbed", rate, "orders/s", Goal::Reported);
    figures.add("its time for 900 orders", 900_000.0 / rate, "ms", Goal::BelowWhenQuiet(1_000.0));

    let (crashing, last) = (shop.hire()?, shop.hire()?);
    shop.until_each_bills(&[crashing, last], 100)?;
    let (status, _, took) = shop.terminate(first)?;
    check(status.success(), || format!("a worker that is told to stop ends with {status}"))?;
    figures.add("from SIGTERM to its end", took.as_secs_f64(), "s", STOP_GOAL);

    let coordinator =
        nodes.leader(OFFSETS_TOPIC, partition_of(GROUP, PARTITIONS_OF_GROUPS) as usize, WHOLE_WITHIN)?;
    nodes.kill(coordinator)?;
    shop.until_each_bills(&[crashing, last], 500)?;

    let committed = shop.committed()?;
    shop.workers[crashing].process.kill()?;
    let newcomer = shop.hire()?;
    let mut looked = Stopwatch::start();
    shop.until("every order is committed", |shop| {
        if looked.elapsed() < Duration::from_millis(200) {
            return Ok(false);
        }
        looked = Stopwatch::start();
        // Includes the one order that is not valid text.
        Ok(shop.committed()?.values().sum::<i64>() == shop.ordered as i64 + 1)
    })?;
    let (status, ..) = shop.terminate(newcomer)?;
    check(status.success(), || format!("a worker that has nothing to do ends with {status}"))?;
    let letters = client.offset_of(DEAD_LETTERS, PartitionIndex(0), Start::End)?;
    // The worker that crashed may also have sent the dead letter.
    check((1..=2).contains(&letters.get()), || {
        format!("one order is no text, and there are {letters} dead letters")
    })?;
    let ordered = shop.ordered;

    shop.until_each_bills(&[last], 100)?;
    nodes.check_for_panics()?;
    (0..NODES).try_for_each(|node| nodes.kill(node))?;
    let (status, said, took) = shop.terminate(last)?;
    check(!status.success() && said.contains("leaving group"), || {
        format!("without a broker: {status}, {said:?}")
    })?;
    figures.add("the same without a broker", took.as_secs_f64(), "s", STOP_GOAL);

    shop.wait_for_end(crashing)?;
    let twice = evaluate(&shop.bills, ordered, |bill| {
        bill.worker == crashing && bill.offset >= committed.get(&bill.partition).copied().unwrap_or(0)
    })?;
    figures.add("orders", ordered as f64, "", Goal::Reported);
    figures.add("billed again after the crash of a worker", twice as f64, "", Goal::Reported);
    Ok(figures)
}

/// A line that a worker has printed.
#[derive(Clone, Copy, Debug)]
struct Bill {
    worker: usize,
    partition: u32,
    offset: i64,
    order: usize,
}

/// Checks that the first `ordered` orders are billed, that each has at most one bill not excused by `may_be_redundant`, and that each
/// worker bills each customer's orders in sequence. Returns the number of duplicate bills.
fn evaluate(
    bills: &[Bill],
    ordered: usize,
    may_be_redundant: impl Fn(&Bill) -> bool,
) -> Result<usize, FailoverError> {
    let (mut by_order, mut latest) = (BTreeMap::<usize, Vec<&Bill>>::new(), BTreeMap::new());
    for bill in bills {
        by_order.entry(bill.order).or_default().push(bill);
        let before = latest.insert((bill.worker, bill.order % CUSTOMERS), bill.order);
        check(before < Some(bill.order), || {
            format!("{bill:?} comes behind order {before:?} of its customer")
        })?;
    }
    let skipped = (0..ordered).find(|order| !by_order.contains_key(order));
    check(skipped.is_none(), || format!("order {skipped:?} is skipped"))?;
    let twice =
        by_order.values().find(|bills| bills.iter().filter(|bill| !may_be_redundant(bill)).count() > 1);
    check(twice.is_none(), || format!("an order is billed twice: {twice:?}"))?;
    Ok(bills.len() - by_order.len())
}

/// A worker's index and a line of its output.
type Printed = (usize, String);

struct Worker {
    process: Child,
    /// The thread that forwards the worker's bills.
    reader: Option<JoinHandle<()>>,
    billed: usize,
}

/// The orders, the workers and the workers' output.
struct Shop {
    brokers: String,
    client: Client,
    runtime: Runtime,
    ordered: usize,
    workers: Vec<Worker>,
    lines: (Sender<Printed>, Receiver<Printed>),
    bills: Vec<Bill>,
}

impl Shop {
    fn open(brokers: String) -> Result<Self, FailoverError> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let client = runtime.block_on(async {
            let client = Client::connect(&brokers, ClientConfig::default()).await?;
            let producer = client.producer(ProducerConfig::default());
            producer.post(TOPIC, &ProduceRecord::new(&[0xff])).await?;
            producer.close().await.map(|()| client)
        })?;
        Ok(Self {
            brokers,
            client,
            runtime,
            ordered: 0,
            workers: Vec::new(),
            lines: channel(),
            bills: Vec::new(),
        })
    }

    fn hire(&mut self) -> Result<usize, FailoverError> {
        let mut command = Command::new(std::env::current_exe()?);
        command
            .arg0(WORKER)
            .arg(&self.brokers)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut process = command.spawn()?;
        let (worker, sender) = (self.workers.len(), self.lines.0.clone());
        let reader = process.stdout.take().map(|printed| {
            let lines = BufReader::new(printed).lines().map_while(Result::ok);
            // If the receiver is gone, the run is over.
            std::thread::spawn(move || lines.for_each(|line| drop(sender.send((worker, line)))))
        });
        self.workers.push(Worker { process, reader, billed: 0 });
        Ok(worker)
    }

    /// Sends SIGTERM. Returns the worker's exit status, its stderr output, and the time it took to exit.
    fn terminate(&mut self, worker: usize) -> Result<(ExitStatus, String, Duration), FailoverError> {
        let watch = Stopwatch::start();
        kill_process(Pid::from_child(&self.workers[worker].process), Signal::TERM)
            .map_err(std::io::Error::from)?;
        let status = self.wait_for_end(worker)?;
        let took = watch.elapsed();
        let said = self.workers[worker]
            .process
            .stderr
            .take()
            .map(std::io::read_to_string)
            .transpose()?
            .unwrap_or_default();
        if !said.is_empty() {
            println!("worker {worker} says: {}", said.trim_end());
        }
        Ok((status, said, took))
    }

    fn wait_for_end(&mut self, worker: usize) -> Result<ExitStatus, FailoverError> {
        let Worker { process, reader, .. } = &mut self.workers[worker];
        check(wait_until(TIMEOUT, || !matches!(process.try_wait(), Ok(None))), || {
            format!("worker {worker} does not end")
        })?;
        let status = process.wait()?;
        let is_read = reader.take().is_none_or(|reader| reader.join().is_ok());
        check(is_read, || format!("what worker {worker} printed is not read"))?;
        self.listen().map(|()| status)
    }

    /// Keeps producing orders until each of `workers` has billed `orders` more.
    fn until_each_bills(&mut self, workers: &[usize], orders: usize) -> Result<(), FailoverError> {
        let goals: Vec<usize> = workers.iter().map(|&worker| self.workers[worker].billed + orders).collect();
        self.until(&format!("workers {workers:?} bill {orders} orders each"), |shop| {
            if shop.ordered < shop.bills.len() + BACKLOG {
                shop.order(CUSTOMERS)?;
            }
            Ok(workers.iter().zip(&goals).all(|(&worker, &goal)| shop.workers[worker].billed >= goal))
        })
    }

    fn until(
        &mut self,
        what: &str,
        mut is_so: impl FnMut(&mut Self) -> Result<bool, FailoverError>,
    ) -> Result<(), FailoverError> {
        let mut looked = Ok(false);
        wait_until(TIMEOUT, || {
            looked = self.listen().and_then(|()| is_so(self));
            !matches!(looked, Ok(false))
        });
        check(looked?, || format!("it does not come true that {what}"))
    }

    fn order(&mut self, orders: usize) -> Result<(), FailoverError> {
        let producer = self.client.producer(ProducerConfig::default());
        self.runtime.block_on(async {
            for order in self.ordered..self.ordered + orders {
                let (text, customer) = (order.to_string(), (order % CUSTOMERS).to_string());
                producer.post(TOPIC, &ProduceRecord::new(&text).key(&customer)).await?;
            }
            producer.close().await
        })?;
        self.ordered += orders;
        Ok(())
    }

    fn listen(&mut self) -> Result<(), FailoverError> {
        for (worker, line) in self.lines.1.try_iter() {
            let bill = line.strip_prefix("billed ").and_then(|rest| {
                let (partition, rest) = rest.split_once('/')?;
                let (offset, order) = rest.split_once(": ")?;
                Some(Bill {
                    worker,
                    partition: partition.parse().ok()?,
                    offset: offset.parse().ok()?,
                    order: order.parse().ok()?,
                })
            });
            self.bills
                .push(bill.ok_or_else(|| FailoverError::Groups(format!("worker {worker} prints {line:?}")))?);
            self.workers[worker].billed += 1;
        }
        Ok(())
    }

    fn committed(&self) -> Result<BTreeMap<u32, i64>, FailoverError> {
        let offsets = self.runtime.block_on(self.client.committed_offsets(GROUP))?;
        Ok(offsets.iter().map(|committed| (committed.partition.get(), committed.offset.get())).collect())
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        // The worker is no longer needed, so errors are ignored.
        drop(self.process.kill().and_then(|()| self.process.wait()));
    }
}

fn check(is_right: bool, otherwise: impl FnOnce() -> String) -> Result<(), FailoverError> {
    if is_right { Ok(()) } else { Err(FailoverError::Groups(otherwise())) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_crashed_worker_has_billed_may_be_billed_again() {
        let evaluated = |bills: &[(usize, usize)]| {
            let bills: Vec<Bill> = bills
                .iter()
                .map(|&(worker, order)| Bill { worker, partition: 0, offset: 0, order })
                .collect();
            evaluate(&bills, 2, |bill| bill.worker == 9).ok()
        };
        assert_eq!(evaluated(&[(0, 0), (9, 1), (1, 1)]), Some(1));
        assert_eq!(evaluated(&[(0, 0), (0, 1), (1, 1)]), None, "twice");
        assert_eq!(evaluated(&[(0, 1)]), None, "skipped");
        assert_eq!(evaluated(&[(0, CUSTOMERS), (0, 0), (0, 1)]), None, "out of order");
    }
}
