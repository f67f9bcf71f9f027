//! `cluster health`.

use std::time::{Duration, Instant};

use clap::Args;
use ringmain_admin::consumers::open_transactions;
use ringmain_admin::documents::HealthDocument;
use ringmain_admin::readiness::not_ready_reason;
use ringmain_wire::native::hot::HotRequest;
use ringmain_wire::plural::counted;

use crate::clock::instant;
use crate::common::{BrokerArguments, Format};
use crate::failure::Failure;
use crate::output::{write_document, write_text};
use crate::session::with_client;
use crate::time::parse_duration;

/// Exit code of an unhealthy node.
const EXIT_UNHEALTHY: u8 = 10;
/// The polling interval while waiting.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The minimum timeout of the last poll.
const LAST_POLL_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain cluster health
  ringmain cluster health --wait 30   # until the broker is up and well
  ringmain cluster health --ready     # for a container's health check

It asks one node: of several in --broker the first that answers. Ask each node by itself.

Exit code 0 means healthy, 10 that something is wrong, 1 that no broker could be asked.")]
pub struct HealthArguments {
    /// Wait at most this many seconds until the node is healthy; also waits for an unreachable broker.
    #[arg(long, value_name = "SECONDS", value_parser = parse_duration)]
    wait: Option<Duration>,
    /// Only check that this node can serve, as /readyz does; other nodes may be down.
    #[arg(long)]
    ready: bool,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Prints whether the responding node is healthy, and its problems if it is not.
pub(super) fn run(arguments: &HealthArguments, format: Format) -> Result<(), Failure> {
    let until = arguments.wait.map(|wait| instant() + wait);
    let health = loop {
        let outcome = with_client(&with_deadline(&arguments.broker, until), async |client| {
            let (stats, cluster) = (client.stats().await?, client.describe_cluster().await?);
            if arguments.ready {
                let reason = not_ready_reason(&client).await?;
                let problems = Vec::from_iter(reason.map(|reason| format!("this node {reason}")));
                let health = HealthDocument::new(&stats, Some(&cluster));
                return Ok(HealthDocument { healthy: problems.is_empty(), problems, ..health });
            }
            let under_way = client.layout(false).await?.under_way;
            let health = HealthDocument { under_way, ..HealthDocument::new(&stats, Some(&cluster)) };
            let (open, hot) =
                tokio::join!(open_transactions(&client), client.hot_partitions(HotRequest::default()));
            let health = health.with_transactions(open).with_hot(Some(hot?));
            Ok(health
                .with_tier(&client, &stats)
                .await
                .with_mirrors(&client, &stats)
                .await
                .with_lost_letters(&client, &stats)
                .await
                .with_losses(&client)
                .await)
        });
        let is_fine = outcome.as_ref().is_ok_and(|health| health.healthy);
        if is_fine || !until.is_some_and(pause_before) {
            break outcome?;
        }
    };
    match format {
        Format::Json => write_document(&health)?,
        Format::Text if health.healthy && arguments.ready => {
            write_text(&format!("ready: node {}\n", health.node))?;
        }
        Format::Text if health.healthy => {
            write_text(&healthy_message(&health))?;
        }
        Format::Text => write_text(&format!("{}\n", health.problems.join("\n")))?,
    }
    if format == Format::Text {
        health.under_way.iter().try_for_each(|message| write_text(&format!("under way: {message}\n")))?;
        health.warnings.iter().try_for_each(|message| write_text(&format!("warning: {message}\n")))?;
        health.hot.iter().try_for_each(|message| write_text(&format!("hot: {message}\n")))?;
        health.mirrors.iter().try_for_each(|message| write_text(&format!("{message}\n")))?;
    }
    if health.healthy {
        return Ok(());
    }
    let problems = counted(health.problems.len(), "problem");
    let message = format!("node {} is not healthy: {problems}", health.node);
    Err(Failure::with_exit(EXIT_UNHEALTHY, "unhealthy", message))
}

/// Returns the broker arguments with the timeout capped at the time left until `until`.
fn with_deadline(broker: &BrokerArguments, until: Option<Instant>) -> BrokerArguments {
    let left = until.map(|until| until.saturating_duration_since(instant()).max(LAST_POLL_TIMEOUT));
    BrokerArguments { timeout: broker.timeout.into_iter().chain(left).min(), ..broker.clone() }
}

/// Returns the line for a healthy node, which in a cluster lists the nodes.
fn healthy_message(health: &HealthDocument) -> String {
    let nodes: Vec<String> = health.nodes.iter().map(|node| node.node.to_string()).collect();
    let others =
        if nodes.len() > 1 { format!("; nodes {} are there", nodes.join(", ")) } else { String::new() };
    format!("healthy: node {}, shards {}{others}\n", health.node, health.shards)
}

/// Sleeps for one polling interval, unless `until` has passed. Returns whether time was left.
fn pause_before(until: Instant) -> bool {
    let left = until.saturating_duration_since(instant());
    std::thread::park_timeout(left.min(POLL_INTERVAL));
    !left.is_zero()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_that_hangs_is_not_waited_for_beyond_the_time_that_was_given() {
        let timeout = |given: Option<u64>, wait: Option<u64>| {
            let broker = BrokerArguments {
                timeout: given.map(Duration::from_secs),
                ..BrokerArguments::own("a:1".to_owned())
            };
            with_deadline(&broker, wait.map(|wait| instant() + Duration::from_secs(wait))).timeout
        };
        assert_eq!(timeout(None, None), None);
        assert_eq!(timeout(Some(3), None), Some(Duration::from_secs(3)));
        assert_eq!(timeout(Some(3), Some(60)), Some(Duration::from_secs(3)));
        assert!(timeout(Some(30), Some(5)).is_some_and(|timeout| timeout <= Duration::from_secs(5)));
        assert_eq!(timeout(None, Some(0)), Some(LAST_POLL_TIMEOUT));
    }
}
