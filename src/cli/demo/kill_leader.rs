//! `ringmain demo kill-leader`: kills one of three nodes under load and prints a timeline of the failover.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use ringmain_client::{Client, ClientConfig};
use ringmain_commands::clock::{instant, now};
use ringmain_commands::common::{BrokerArguments, Format};
use ringmain_commands::failure::Failure;
use ringmain_commands::number::within;
use ringmain_commands::session::{Interrupts, with_client};
use ringmain_wire::ids::{NodeId, PartitionIndex};
use ringmain_wire::native::cluster::NO_NODE;
use ringmain_wire::plural::{agreeing, counted};
use serde_json::json;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use super::data_dir::DataDir;
use super::display::Display;
use super::ledger::Ledger;
use super::nodes::{Nodes, wait_until_formed};
use super::traffic::{Event, Traffic};
use super::{DRAIN_TIMEOUT, TOPIC, topic};
use crate::cli::config::checked;

const NODES: u32 = 3;
/// How long orders flow before and after the leader is killed.
const BEFORE: Duration = Duration::from_secs(3);
const AFTER: Duration = Duration::from_secs(4);
/// The interval at which partition leaders are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

#[derive(Debug, Args)]
#[command(after_help = "\
Example: ringmain demo kill-leader --rate 5000

Starts three nodes of its own, kills one that leads (SIGKILL) while orders are sent, and says when the others noticed, when \
they had other leaders, when the first write was acknowledged again, and what was lost. Exit code 0: nothing was lost.")]
pub(super) struct KillLeaderArguments {
    /// Orders sent per second.
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = within(1..=100_000_u32))]
    rate: u32,
    /// IO driver of the nodes; auto is io_uring if available, else epoll.
    #[arg(long, value_name = "auto|uring|epoll", default_value = "auto", value_parser = checked("node.driver"))]
    driver: String,
    /// Keep the data in this directory, which must be empty, new, or from an earlier demo with several nodes [default:
    /// ./.ringmain-demo-nodes, removed on exit].
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

/// The events of the failover, timed from the kill.
#[derive(Debug, Default)]
struct Timeline {
    /// When the other nodes detected that the leader was gone.
    detected: Option<Duration>,
    /// When all of its partitions had a new leader.
    elected: Option<Duration>,
    /// When a write to one of those partitions was acknowledged again.
    resumed: Option<Duration>,
    /// The longest time without such an acknowledgement.
    longest: Duration,
}

impl Timeline {
    /// Builds the timeline from the earliest observations in `seen`. `acknowledged` holds the acknowledgement times of the affected
    /// partitions, in order.
    fn of(killed: Instant, seen: &[Observation], acknowledged: &[Instant]) -> Self {
        let detected = seen
            .iter()
            .filter_map(|seen| if let Observation::Detected(at) = seen { Some(*at) } else { None });
        let elected =
            seen.iter().filter_map(|seen| if let Observation::Elected(at) = seen { Some(*at) } else { None });
        let (detected, elected) = (detected.min(), elected.min());
        // Responses that the dead node had already sent may still arrive after the kill.
        let resumed = acknowledged.iter().copied().find(|&at| at >= detected.unwrap_or(killed));
        let times = [killed].into_iter().chain(acknowledged.iter().copied());
        let gaps = times.zip(acknowledged).map(|(before, &at)| at.saturating_duration_since(before));
        let after = |at: Option<Instant>| at.map(|at| at - killed);
        Self {
            detected: after(detected),
            elected: after(elected),
            resumed: after(resumed),
            longest: gaps.max().unwrap_or_default(),
        }
    }
}

/// A leadership change observed on a surviving node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Observation {
    Detected(Instant),
    Elected(Instant),
}

/// Runs the kill-leader demo.
pub(super) fn run(arguments: &KillLeaderArguments, format: Format) -> Result<(), Failure> {
    // `_data_dir` is dropped last, which removes the nodes' directories.
    let (mut interrupts, (_data_dir, mut nodes)) = Interrupts::listen_during(|| {
        let data_dir = DataDir::choose_for_nodes(arguments.data_dir.as_deref())?;
        let nodes = Nodes::start(data_dir.directory(), NODES, &arguments.driver)?;
        Ok((data_dir, nodes))
    })?;
    let display = Display::new(format);
    let reach = BrokerArguments::own(nodes.brokers());
    let message = format!("{NODES} nodes; {} orders a second for {} s\n", arguments.rate, BEFORE.as_secs());
    display
        .print_message(&message, &json!({ "event": "started", "nodes": NODES, "rate": arguments.rate }))?;
    let outcome =
        with_client(&reach, async |client| watch(&client, arguments.rate, &mut nodes, &mut interrupts).await);
    let Outcome { node, partitions, timeline, ledger } = nodes.stop().and(outcome)?;
    let (message, document) = print_outcome(node, partitions, &timeline, &ledger);
    display.print_message(&message, &document)?;
    match (ledger.missing(), ledger.duplicated(), ledger.failed(), timeline.resumed) {
        (0, 0, 0, Some(_)) => Ok(()),
        (_, _, _, None) => Err(Failure::failed("demo_failed", "nothing was acknowledged after the kill")),
        (lost, doubled, failed, _) => {
            let (orders, were) = (counted(lost, "order"), agreeing(lost, "was", "were"));
            let message = format!("{orders} {were} lost, {doubled} came twice, {failed} failed");
            Err(Failure::failed("demo_failed", message))
        }
    }
}

/// The result of the demo.
struct Outcome {
    node: NodeId,
    partitions: usize,
    timeline: Timeline,
    ledger: Ledger,
}

async fn watch(
    client: &Client,
    rate: u32,
    nodes: &mut Nodes,
    interrupts: &mut Interrupts,
) -> Result<Outcome, Failure> {
    tokio::select! {
        founded = wait_until_formed(client) => founded?,
        () = interrupts.next() => return Err(interrupted()),
    }
    let topic = topic(client).await?;
    let mut traffic = Traffic::start(client, &topic, now().get(), rate).await?;
    let mut ledger = Ledger::default();
    record_traffic(&mut traffic, &mut ledger, interrupts, BEFORE, |_, _| {}).await?;

    let (node, led) = find_first_leader(client).await?;
    let (sender, mut seen) = unbounded_channel();
    for survivor in nodes.all().iter().filter(|other| other.id != node) {
        // Connect before the kill, so that connecting does not delay the observations.
        let watcher = Client::connect(&survivor.native.to_string(), ClientConfig::default()).await?;
        tokio::spawn(poll_leaders(watcher, node, led.clone(), sender.clone()));
    }
    let killed = instant();
    nodes.kill(node)?;
    let mut acknowledged = Vec::new();
    record_traffic(&mut traffic, &mut ledger, interrupts, AFTER, |partition, at| {
        if led.contains(&partition) && at > killed {
            acknowledged.push(at);
        }
    })
    .await?;
    traffic.stop();
    await_outcomes(&mut traffic, &mut ledger, interrupts).await?;
    let seen: Vec<Observation> = std::iter::from_fn(|| seen.try_recv().ok()).collect();
    let timeline = Timeline::of(killed, &seen, &acknowledged);
    Ok(Outcome { node, partitions: led.len(), timeline, ledger })
}

/// Records traffic events in the ledger for the duration `span`.
async fn record_traffic(
    traffic: &mut Traffic,
    ledger: &mut Ledger,
    interrupts: &mut Interrupts,
    span: Duration,
    mut acknowledged: impl FnMut(PartitionIndex, Instant),
) -> Result<(), Failure> {
    let over = tokio::time::sleep(span);
    tokio::pin!(over);
    loop {
        tokio::select! {
            () = &mut over => return Ok(()),
            () = interrupts.next() => return Err(interrupted()),
            event = traffic.next() => {
                let Some(event) = event else { return Ok(()) };
                if let Event::Acknowledged { partition, at, .. } = &event {
                    acknowledged(*partition, *at);
                }
                ledger.handle(event)?;
            }
        }
    }
}

/// Waits until every order has an outcome.
async fn await_outcomes(
    traffic: &mut Traffic,
    ledger: &mut Ledger,
    interrupts: &mut Interrupts,
) -> Result<(), Failure> {
    let late = tokio::time::sleep(DRAIN_TIMEOUT);
    tokio::pin!(late);
    let mut has_ended = false;
    while !(has_ended && ledger.is_complete()) {
        tokio::select! {
            () = &mut late => break,
            () = interrupts.next() => return Err(interrupted()),
            event = traffic.next() => match event {
                Some(Event::Ended) => has_ended = true,
                Some(event) => drop(ledger.handle(event)?),
                None => break,
            },
        }
    }
    Ok(())
}

fn interrupted() -> Failure {
    Failure::with_exit(130, "interrupted", "interrupted: the timeline is not complete")
}

/// Returns the leader of the first partition and all partitions that it leads.
async fn find_first_leader(client: &Client) -> Result<(NodeId, BTreeSet<PartitionIndex>), Failure> {
    let partitions = client.describe_topic(TOPIC).await?.partitions;
    let leader = partitions.iter().map(|partition| partition.leader).find(|leader| *leader != NO_NODE);
    let leader = leader.ok_or_else(|| Failure::failed("demo_failed", "no partition has a leader"))?;
    let led = partitions.iter().filter(|partition| partition.leader == leader);
    Ok((leader, led.map(|partition| partition.index).collect()))
}

/// Polls a surviving node for partition leaders and reports the changes.
async fn poll_leaders(
    client: Client,
    dead: NodeId,
    led: BTreeSet<PartitionIndex>,
    seen: UnboundedSender<Observation>,
) {
    let mut has_detected = false;
    loop {
        if let Ok(topic) = client.describe_topic(TOPIC).await {
            let leaders = topic.partitions.iter().filter(|partition| led.contains(&partition.index));
            let leaders: Vec<NodeId> = leaders.map(|partition| partition.leader).collect();
            if !has_detected && leaders.iter().any(|leader| *leader != dead) {
                has_detected = true;
                // The receiver is gone once the demo has ended.
                let _ = seen.send(Observation::Detected(instant()));
            }
            if leaders.iter().all(|leader| *leader != dead && *leader != NO_NODE) {
                let _ = seen.send(Observation::Elected(instant()));
                return;
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn print_outcome(
    node: NodeId,
    partitions: usize,
    timeline: &Timeline,
    ledger: &Ledger,
) -> (String, serde_json::Value) {
    let milliseconds = |time: Duration| (time.as_secs_f64() * 1e4).round() / 10.0;
    let after = |time: Option<Duration>| {
        time.map_or_else(|| "  not seen".to_owned(), |time| format!("{:>7.1} ms", milliseconds(time)))
    };
    let Timeline { detected, elected, resumed, longest } = timeline;
    let message = format!(
        "killed node {node}, which led {}\n\
         {} later the others knew\n\
         {} later all of its partitions had another leader\n\
         {} later the first write there was acknowledged again; none was for {} ms at most\n\
         {} orders sent, {} acknowledged, {} lost, {} doubled\n",
        counted(partitions, "partition"),
        after(*detected),
        after(*elected),
        after(*resumed),
        milliseconds(*longest),
        ledger.sent(),
        ledger.acknowledged(),
        ledger.missing(),
        ledger.duplicated()
    );
    let document = json!({
        "event": "timeline",
        "node": node.get(),
        "partitions": partitions,
        "detected_ms": detected.map(milliseconds),
        "elected_ms": elected.map(milliseconds),
        "first_write_acknowledged_ms": resumed.map(milliseconds),
        "longest_without_acknowledgement_ms": milliseconds(*longest),
        "sent": ledger.sent(),
        "acknowledged": ledger.acknowledged(),
        "lost": ledger.missing(),
        "doubled": ledger.duplicated(),
        "failed": ledger.failed(),
    });
    (message, document)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earliest_observation_counts_and_times_are_relative_to_the_kill() {
        let (killed, ms) = (instant(), Duration::from_millis);
        let seen = [
            Observation::Detected(killed + ms(9)),
            Observation::Detected(killed + ms(4)),
            Observation::Elected(killed + ms(95)),
            Observation::Elected(killed + ms(90)),
        ];
        // The first acknowledgement predates the election.
        let acknowledged = [1, 120, 150].map(|after| killed + ms(after));
        let timeline = Timeline::of(killed, &seen, &acknowledged);
        let (message, document) = print_outcome(NodeId(2), 4, &timeline, &Ledger::default());
        assert_eq!(
            message,
            "killed node 2, which led 4 partitions\n    4.0 ms later the others knew\n   90.0 ms later all of its partitions had \
             another leader\n  120.0 ms later the first write there was acknowledged again; none was for 119 ms at most\n\
             0 orders sent, 0 acknowledged, 0 lost, 0 doubled\n"
        );
        assert_eq!((&document["detected_ms"], &document["lost"]), (&json!(4.0), &json!(0)));
    }
}
