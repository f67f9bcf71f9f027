//! `cluster recover`.

use std::io::{IsTerminal, Write};
use std::time::Duration;

use clap::Args;
use ringmain_access::internal_topics::is_internal;
use ringmain_admin::documents::LossDocument;
use ringmain_client::Client;
use ringmain_metadata::health::{BEHIND, CLOSED};
use ringmain_wire::native::layout::{Orphan, RecoverResponse};
use ringmain_wire::plural::counted;
use uuid::Uuid;

use super::bucket::consult_bucket;
use super::moves::{POLL_INTERVAL, list};
use super::rewind::{is_wholly_lost, rewind_groups};
use crate::clock::instant;
use crate::common::{BrokerArguments, Format};
use crate::failure::{Failure, note};
use crate::output::{Table, write_document, write_text};
use crate::session::{connect_to_node, with_client};
use crate::time::parse_duration;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain cluster recover --broker broker-1
  ringmain cluster recover --cluster 7c0e4a52-3b1f-4d6e-9a35-0f8b2d1c6e47

For a cluster or partitions whose data directories are lost for good, or were rolled back. Start all nodes first, those with
empty ones, and ask a node that has its data. It lists what may be lost, and goes on only with the cluster's name.")]
pub struct RecoverArguments {
    /// The name of the cluster, as the command shows it, to accept the loss. On a terminal it is prompted for.
    #[arg(long, value_name = "NAME", value_parser = |text: &str| Uuid::parse_str(text).map_err(|error| error.to_string()))]
    cluster: Option<Uuid>,
    /// How long to wait until everything has a leader again.
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = parse_duration)]
    wait: Duration,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Clients for all running nodes. The loss is accepted for the whole cluster, and each node knows only its own replicas.
struct Nodes {
    requested: Client,
    others: Vec<Client>,
}

impl Nodes {
    async fn connect_all(primary: Client, broker: &BrokerArguments, format: Format) -> Result<Self, Failure> {
        let response = primary.recover(None).await?;
        if response.is_empty {
            let message = format!(
                "node {} has an empty data directory, and knows nothing of its cluster",
                response.node
            );
            return Err(
                Failure::failed("node_empty", message).hint("ask a node that has its data, with --broker")
            );
        }
        let mut others = Vec::new();
        for node in response.others.iter().filter(|node| !response.away.contains(node)) {
            let found = response.endpoints.iter().find(|found| found.node == *node);
            let connected = match found {
                Some(endpoints) => connect_to_node(broker, endpoints).await.ok(),
                None => None,
            };
            if connected.is_none() {
                let message = format!(
                    "node {node} cannot be asked from here: its partitions may lose records without being listed"
                );
                note(format, "not_asked", &message);
            }
            others.extend(connected);
        }
        Ok(Self { requested: primary, others })
    }

    /// Returns the combined loss report of all nodes.
    async fn loss(&self) -> Result<RecoverResponse, Failure> {
        let mut loss = self.requested.recover(None).await?;
        for other in &self.others {
            let response = other.recover(None).await?;
            if !response.is_empty && response.cluster_id == loss.cluster_id {
                loss.has_controller &= response.has_controller;
                loss.partitions.extend(response.partitions);
            }
        }
        keep_longest(&mut loss.partitions);
        Ok(loss)
    }
}

/// Sorts the partitions and keeps one entry for each, that of the longest replica.
fn keep_longest(all: &mut Vec<Orphan>) {
    all.sort_by(|one, other| (&one.topic, one.index, other.end).cmp(&(&other.topic, other.index, one.end)));
    all.dedup_by(|one, other| (&one.topic, one.index) == (&other.topic, other.index));
}

fn is_intact(loss: &RecoverResponse) -> bool {
    loss.has_controller && loss.partitions.is_empty()
}

/// Lists what has no leader, and recovers it if the operator accepts the loss.
pub(super) fn run(arguments: &RecoverArguments, format: Format) -> Result<(), Failure> {
    with_client(&arguments.broker, async |client| {
        let nodes = Nodes::connect_all(client, &arguments.broker, format).await?;
        let mut loss = nodes.loss().await?;
        let outcome = if is_intact(&loss) {
            Ok(false)
        } else {
            let bucket = consult_bucket(&nodes.requested, &mut loss).await;
            if format == Format::Text {
                write_text(&render_losses(&loss))?;
            }
            bucket.iter().for_each(|line| note(format, "bucket", line));
            recover(&nodes, &loss, arguments, format).await.map(|()| true)
        };
        match (format, &outcome) {
            (Format::Json, _) => write_document(&LossDocument::new(&loss, outcome == Ok(true)))?,
            (Format::Text, Ok(false)) => {
                write_text("nothing to recover: there is a controller, and all partitions have a leader\n")?;
            }
            (Format::Text, Ok(true))
                if loss.has_controller && loss.partitions.iter().all(|it| loss.is_damaged(it)) =>
            {
                write_text("recovered: the damaged partitions continue with their intact records\n")?;
            }
            (Format::Text, Ok(true)) => write_text(
                "recovered: everything has a leader again, and the other nodes are being filled\n",
            )?,
            (Format::Text, Err(_)) => {}
        }
        if !outcome? {
            return Ok(());
        }
        wait_until_open(&nodes.requested, arguments.wait).await?;
        rewind_groups(&nodes.requested, &loss, format).await
    })
}

async fn recover(
    nodes: &Nodes,
    loss: &RecoverResponse,
    arguments: &RecoverArguments,
    format: Format,
) -> Result<(), Failure> {
    let name = Uuid::from_bytes(loss.cluster_id);
    if !loss.away.is_empty() {
        let message = format!(
            "nothing is given up while nodes are away that may come back with records: {}",
            list(&loss.away)
        );
        return Err(Failure::failed("nodes_away", message)
            .hint("start them, those whose disks are lost with empty data directories"));
    }
    let typed = match arguments.cluster {
        None if format == Format::Text && std::io::stdin().is_terminal() => prompt_for_name()?,
        given => given,
    };
    if typed != Some(name) {
        let failure = Failure::failed(
            "not_accepted",
            "nothing was changed, because the name of the cluster was not given",
        );
        return Err(failure.hint(format!("to accept the loss, add --cluster {name}")));
    }
    nodes.requested.recover(Some(loss.cluster_id)).await?;
    // Each node gives up its own damaged records.
    for other in &nodes.others {
        let own = other.recover(None).await?;
        if own.partitions.iter().any(|it| own.is_damaged(it)) {
            other.recover(Some(loss.cluster_id)).await?;
        }
    }
    let (mut left, until) = (nodes.loss().await?, instant() + arguments.wait);
    while !is_intact(&left) && instant() < until {
        tokio::time::sleep(POLL_INTERVAL).await;
        left = nodes.loss().await?;
    }
    if is_intact(&left) {
        return Ok(());
    }
    if let Some(Orphan { topic, index, .. }) = left.partitions.iter().find(|it| left.is_damaged(it)) {
        return Err(Failure::failed("not_recovered", format!("{topic}/{index} is still damaged"))
            .hint("the log of its node says why; if further damage was found, run this command again"));
    }
    let lacking = if left.has_controller {
        counted(left.partitions.len(), "partition")
    } else {
        "the metadata".to_owned()
    };
    Err(Failure::failed("not_recovered", format!("there is still no leader for {lacking}"))
        .hint("the logs of the nodes say why"))
}

/// Waits until the recovered metadata has been compared with the bucket. Fails if the cluster stays closed.
async fn wait_until_open(client: &Client, wait: Duration) -> Result<(), Failure> {
    let until = instant() + wait;
    loop {
        let problems = client.describe_cluster().await?.problems;
        let Some(closure) = problems.into_iter().find(|it| it.starts_with(CLOSED)) else { return Ok(()) };
        if closure.starts_with(BEHIND) || instant() >= until {
            return Err(Failure::failed("closed", format!("the cluster has recovered, but {closure}")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn prompt_for_name() -> Result<Option<Uuid>, Failure> {
    write!(std::io::stderr(), "To accept that, type the name of the cluster: ")?;
    let mut line = String::new();
    std::io::stdin().read_line(&mut line)?;
    Ok(line.trim().parse().ok())
}

/// Renders what may be lost.
fn render_losses(loss: &RecoverResponse) -> String {
    let mut text = format!("cluster {}\n", Uuid::from_bytes(loss.cluster_id));
    if !loss.emptied.is_empty() {
        text += &format!("nodes with empty data directories: {}\n", list(&loss.emptied));
    }
    if !loss.has_controller {
        text += "there is no controller: changes of topics, users and permissions that only lost disks had may be lost\n";
    }
    let mut table = Table::new(&["TOPIC", ">PARTITION", "COPIES", "MAY BE LOST"]);
    let (internal, others): (Vec<&Orphan>, Vec<_>) =
        loss.partitions.iter().partition(|orphan| is_internal(&orphan.topic));
    for orphan @ Orphan { topic, index, nodes, end } in others.iter().chain(&internal) {
        let lost = match end {
            Some(end) if loss.is_damaged(orphan) => format!("the unreadable records from offset {end} on"),
            Some(end) => format!("records from offset {end} on"),
            None if nodes.len() == 1 || is_wholly_lost(orphan, loss) => "all records".to_owned(),
            None => "all records that no other node has".to_owned(),
        };
        table.row(vec![topic.clone(), index.to_string(), list(nodes), lost]);
    }
    if loss.partitions.is_empty() {
        return text;
    }
    text += &table.render();
    let is_only_damage = loss.partitions.iter().all(|it| loss.is_damaged(it));
    if !is_only_damage {
        text += "a transaction that is still open in what is left of a partition is aborted there, even if its commit is among the lost records\n";
    }
    if !internal.is_empty() {
        text += "topics that begin with __ keep the offsets of consumer groups, and transactions: their newest ones may be lost\n";
        text += "a group or queue that loses all its offsets begins like a new one, so Kafka's clients skip to the end by default: stop them, and \
                 run `ringmain group seek` before they return\n";
    }
    if is_only_damage {
        return text
            + "the others continue at their last intact commit; check `ringmain txn list --open` afterwards\n";
    }
    text + "new records get the offsets of lost ones: stop consumers first, so that their groups can be set back\n"
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{Offset, PartitionIndex};

    use super::*;

    #[test]
    fn the_loss_of_offsets_warns_that_queues_may_skip_jobs() {
        let warns = |topic: &str| {
            let partitions = vec![Orphan { topic: topic.to_owned(), ..Orphan::default() }];
            render_losses(&RecoverResponse { partitions, ..RecoverResponse::default() })
                .contains("skip to the end")
        };
        assert!(warns("__consumer_offsets") && !warns("orders"));
    }

    #[test]
    fn of_several_copies_of_a_partition_the_longest_says_what_may_be_lost() {
        let orphan = |(index, end): (u32, Option<i64>)| Orphan {
            index: PartitionIndex(index),
            end: end.map(Offset),
            ..Orphan::default()
        };
        let mut response =
            [(1, None), (0, Some(3)), (1, Some(5)), (0, Some(9)), (2, None)].map(orphan).to_vec();
        keep_longest(&mut response);
        assert_eq!(response, [(0, Some(9)), (1, Some(5)), (2, None)].map(orphan));
    }
}
