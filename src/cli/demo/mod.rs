//! `ringmain demo`: starts one or more brokers, sends live orders through the native client, and tracks the outcome of each.

mod broker;
mod data_dir;
mod display;
mod existing_data;
mod hot_key;
mod kill_leader;
mod ledger;
mod nodes;
mod orders;
mod traffic;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, Subcommand};
use ringmain_bench::latency::LatencySummary;
use ringmain_bench::limit::synced_write_latency;
use ringmain_client::{Client, Topic};
use ringmain_commands::clock::{instant, now};
use ringmain_commands::common::{BrokerArguments, Format};
use ringmain_commands::failure::Failure;
use ringmain_commands::number::within;
use ringmain_commands::session::{Interrupts, with_client};
use ringmain_commands::time::parse_duration;
use ringmain_wire::native::messages::CreateTopicRequest;
use ringmain_wire::plural::{agreeing, counted};
use tokio::time::MissedTickBehavior;

use self::broker::Broker;
use self::data_dir::DataDir;
use self::display::{Display, Snapshot, summary};
use self::existing_data::reject_foreign_records;
use self::hot_key::HotKeyArguments;
use self::kill_leader::KillLeaderArguments;
use self::ledger::Ledger;
use self::nodes::wait_until_formed;
use self::orders::Order;
use self::traffic::{Event, Traffic};
use super::config::checked;

const TOPIC: &str = "orders";
const PARTITIONS: u32 = 10;
/// More nodes would only contend with each other on one host.
const NODES_MAX: u32 = 7;
/// How long disk latency is measured before the broker starts.
const DISK_PROBE_TIME: Duration = Duration::from_millis(300);
/// The time allowed for in-flight orders when the demo ends. An acknowledged order not consumed by then counts as lost.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain demo
  ringmain demo --for 30 --rate 5000
  ringmain demo --for 10 --format json | tail -1
  ringmain demo --nodes 3      # a cluster; kill a node, and it goes on
  ringmain demo kill-leader    # the same done for you, with a timeline
  ringmain demo hot-key        # a flash sale on one partition, and what helps

Starts a broker of its own on 127.0.0.1, sends orders to the topic `orders` and reads them back, until Ctrl-C. Its data is stored \
in ./.ringmain-demo and is removed on exit. Exit code 0 means that no order was lost or duplicated.")]
#[command(args_conflicts_with_subcommands = true)]
pub(super) struct DemoArguments {
    #[command(subcommand)]
    verb: Option<DemoVerb>,
    /// End after so many seconds, or after a time with a unit (500ms, 2m) [default: at Ctrl-C].
    #[arg(long = "for", value_name = "SECONDS", value_parser = parse_duration)]
    time: Option<Duration>,
    /// Orders sent per second.
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = within(1..=100_000_u32))]
    rate: u32,
    /// Number of nodes in the cluster, one process each.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = within(1..=NODES_MAX))]
    nodes: u32,
    /// IO driver of the brokers; auto is io_uring if available, else epoll.
    #[arg(long, value_name = "auto|uring|epoll", default_value = "auto", value_parser = checked("node.driver"))]
    driver: String,
    /// Keep the data in this directory, which must be empty, new, or from an earlier demo [default: ./.ringmain-demo, removed on exit].
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
enum DemoVerb {
    /// Kill a leader in a three-node cluster under load, and show a timeline.
    KillLeader(KillLeaderArguments),
    /// Send all orders with one key, show the broker's diagnosis, and measure each remedy.
    HotKey(HotKeyArguments),
}

/// Runs the demo to completion.
pub(super) fn run(arguments: &DemoArguments, format: Format) -> Result<(), Failure> {
    match &arguments.verb {
        Some(DemoVerb::KillLeader(arguments)) => return kill_leader::run(arguments, format),
        Some(DemoVerb::HotKey(arguments)) => return hot_key::run(arguments, format),
        None => {}
    }
    let (mut interrupts, (data_dir, floor, mut broker, broker_arguments)) =
        Interrupts::listen_during(|| {
            let data_dir = match arguments.nodes {
                1 => DataDir::choose(arguments.data_dir.as_deref())?,
                _ => DataDir::choose_for_nodes(arguments.data_dir.as_deref())?,
            };
            let floor = synced_write_latency(&data_dir.existing(), DISK_PROBE_TIME);
            let broker = Broker::start(&data_dir, arguments.nodes, &arguments.driver)?;
            let broker_arguments = BrokerArguments::own(broker.address());
            if data_dir.is_kept() {
                with_client(&broker_arguments, async |client| {
                    reject_foreign_records(&client, &data_dir).await
                })?;
            }
            Ok((data_dir, floor, broker, broker_arguments))
        })?;
    let mut demo = Demo {
        display: Display::new(format),
        ledger: Ledger::default(),
        latest: None,
        run: now().get(),
        floor: floor.as_ref().ok(),
    };
    let (message, document) = broker.welcome(&data_dir, &floor);
    demo.display.print_message(&message, &document)?;
    let watched = with_client(&broker_arguments, async |client| {
        demo.watch(&client, arguments, &mut broker, &mut interrupts).await
    });
    let stopped = broker.stop();
    // The broker's error takes precedence, because it explains any other.
    let elapsed = stopped.and(watched)?;
    let (message, document) = summary(&demo.ledger, elapsed);
    demo.display.print_message(&message, &document)?;
    demo.check_outcome()
}

/// The state of one demo run.
struct Demo<'a> {
    display: Display,
    ledger: Ledger,
    /// The most recently consumed order and its description.
    latest: Option<(Order, String)>,
    run: i64,
    floor: Option<&'a LatencySummary>,
}

impl Demo<'_> {
    /// Produces and consumes until the time is up or an interrupt arrives, then waits for the outcome of every order. Returns the elapsed
    /// time.
    async fn watch(
        &mut self,
        client: &Client,
        arguments: &DemoArguments,
        broker: &mut Broker,
        interrupts: &mut Interrupts,
    ) -> Result<Duration, Failure> {
        if arguments.nodes > 1 {
            tokio::select! {
                founded = wait_until_formed(client) => founded?,
                () = interrupts.next() => return Ok(Duration::ZERO),
            }
        }
        let topic = topic(client).await?;
        let mut traffic = Traffic::start(client, &topic, self.run, arguments.rate).await?;
        let started = instant();
        let mut ticks = tokio::time::interval_at(
            tokio::time::Instant::from_std(started) + self.display.update_interval(),
            self.display.update_interval(),
        );
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // Without a deadline, the timer never fires.
        let mut deadline = arguments.time.map(|time| tokio::time::Instant::from_std(started + time));
        let mut shown = (started, 0);
        let mut is_ending = false;
        let mut has_ended = false;
        while !(has_ended && self.ledger.is_complete()) {
            let due = async {
                match deadline {
                    Some(deadline) => tokio::time::sleep_until(deadline).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                event = traffic.next() => match event {
                    Some(Event::Ended) => has_ended = true,
                    Some(event) => self.handle(event)?,
                    None => break,
                },
                _ = ticks.tick() => {
                    let (at, acknowledged) = (instant(), self.ledger.acknowledged());
                    self.show(at - started, (acknowledged - shown.1) as f64 / (at - shown.0).as_secs_f64())?;
                    shown = (at, acknowledged);
                    if broker.has_ended() {
                        break;
                    }
                }
                () = interrupts.next() => {
                    if is_ending {
                        return Err(Failure::with_exit(130, "interrupted", "interrupted twice: not all orders have completed"));
                    }
                    (is_ending, deadline) = (true, Some(tokio::time::Instant::now() + DRAIN_TIMEOUT));
                    traffic.stop();
                }
                () = due => {
                    if is_ending {
                        break;
                    }
                    (is_ending, deadline) = (true, Some(tokio::time::Instant::now() + DRAIN_TIMEOUT));
                    traffic.stop();
                }
            }
        }
        let elapsed = started.elapsed();
        self.show(elapsed, self.ledger.acknowledged() as f64 / elapsed.as_secs_f64())?;
        Ok(elapsed)
    }

    fn handle(&mut self, event: Event) -> Result<(), Failure> {
        if let Some((order, partition, offset)) = self.ledger.handle(event)? {
            let message = format!("{} (partition {partition}, offset {offset})", order.message());
            self.latest = Some((order, message));
        }
        Ok(())
    }

    fn show(&mut self, elapsed: Duration, rate: f64) -> Result<(), Failure> {
        let (ledger, latest) = (&self.ledger, self.latest.as_ref());
        self.display.show(&Snapshot { elapsed, rate, ledger, latest, floor: self.floor })
    }

    /// Fails if any order was lost, was duplicated or failed.
    fn check_outcome(&self) -> Result<(), Failure> {
        let (lost, duplicated, failed) =
            (self.ledger.missing(), self.ledger.duplicated(), self.ledger.failed());
        if lost == 0 && duplicated == 0 && failed == 0 {
            return Ok(());
        }
        let (orders, were) = (counted(lost, "order"), agreeing(lost, "was", "were"));
        let message = format!("{orders} {were} lost, {duplicated} came twice, {failed} failed");
        Err(Failure::failed("demo_failed", message))
    }
}

/// Returns the demo's topic, creating it if necessary.
async fn topic(client: &Client) -> Result<Arc<Topic>, Failure> {
    let topics = client.list_topics(false).await?;
    if topics.iter().all(|topic| topic.name != TOPIC) {
        let request = CreateTopicRequest {
            name: TOPIC.to_owned(),
            partitions: PARTITIONS,
            replication_factor: 1,
            ..CreateTopicRequest::default()
        };
        client.create_topic(request).await?;
    }
    Ok(client.topic(TOPIC).await?)
}
