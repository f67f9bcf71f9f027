//! `cluster drain`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use ringmain_client::Client;
use ringmain_metadata::layout::deciding::abbreviate_list;
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::drain::{DrainPartition, DrainRequest, DrainResponse};
use ringmain_wire::plural::counted;
use serde::Serialize;

use crate::clock::instant;
use crate::common::{BrokerArguments, Format};
use crate::failure::{Failure, note};
use crate::number::parse_node;
use crate::output::{write_document, write_text};
use crate::session::{Interrupts, connect_to_node, with_client};
use crate::time::parse_duration;

/// The polling interval. Each poll makes every shard scan its partitions.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long the leadership transfers may take.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain cluster drain 2 && systemctl stop ringmain
  ringmain cluster drain 2 --wait 600   # until replicas have caught up
  ringmain cluster drain 2 --cancel

The node keeps replicating. It stays drained until it restarts or the drain is canceled, and counts as stopped when
another node is drained. Exit code 0 means that it can be stopped.")]
pub struct DrainArguments {
    /// The node's id.
    #[arg(value_parser = parse_node)]
    node: NodeId,
    /// Instead of refusing, wait at most this many seconds until no partition needs the node.
    #[arg(long, value_name = "SECONDS", value_parser = parse_duration)]
    wait: Option<Duration>,
    /// Drain the node although some partitions will accept no writes while it is stopped.
    #[arg(long, conflicts_with = "wait")]
    force: bool,
    /// Let the node lead partitions again.
    #[arg(long, conflicts_with_all = ["wait", "force"])]
    cancel: bool,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// What stopping a node would do now. It is also the command's JSON document.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
struct Assessment {
    node: u32,
    drained: bool,
    /// The number of partitions that the node leads although they do not need it.
    leaderships: usize,
    /// The partitions that would accept no writes, or whose leader has not responded.
    needed_by: Vec<String>,
    /// The other members that are drained, or have not responded.
    unavailable: Vec<u32>,
}

impl Assessment {
    /// Combines the responses of all nodes, of which `own` is that of the node to be stopped.
    fn of(own: &DrainResponse, others: &[DrainResponse]) -> Self {
        let available: BTreeSet<NodeId> =
            others.iter().filter(|it| !it.is_drained).map(|it| it.node).collect();
        let key = |partition: &DrainPartition| (partition.topic, partition.index);
        let mut partitions = BTreeMap::new();
        // A leader's report replaces the entry of the node itself, which as a follower knows nothing about the replicas.
        for partition in own.partitions.iter().chain(others.iter().flat_map(|other| &other.partitions)) {
            partitions.insert(key(partition), partition);
        }
        let needs_node = |partition: &DrainPartition| {
            partition.caught_up.iter().filter(|node| available.contains(node)).count()
                < partition.needed as usize
        };
        let led = own.partitions.iter().filter(|partition| !partition.caught_up.is_empty());
        let mut needed_by: Vec<_> =
            partitions.values().filter(|it| needs_node(it)).map(|it| it.name.clone()).collect();
        // List the users' own topics first, because they recognize those.
        needed_by.sort_by_key(|name| name.starts_with("__"));
        let unavailable = own.members.iter().filter(|node| **node != own.node && !available.contains(node));
        Self {
            node: own.node.get(),
            drained: own.is_drained,
            leaderships: led.filter(|partition| !needs_node(partition)).count(),
            needed_by,
            unavailable: unavailable.map(|node| node.get()).collect(),
        }
    }

    fn affected(&self) -> String {
        format!("{} ({})", counted(self.needed_by.len(), "partition"), abbreviate_list(&self.needed_by))
    }

    fn refusal(&self) -> Failure {
        if self.needed_by.is_empty() {
            let message =
                format!("node {} still leads {}", self.node, counted(self.leaderships, "partition"));
            return Failure::failed("still_leading", message).hint("see `ringmain cluster health`");
        }
        let message =
            format!("node {} cannot be stopped: {} would accept no writes", self.node, self.affected());
        let nodes: Vec<String> = self.unavailable.iter().map(|node| format!("node {node}")).collect();
        Failure::failed("node_needed", message).hint(if nodes.is_empty() {
            "use --wait while replicas catch up; a partition with fewer than three replicas needs `cluster reassign`, or --force".to_owned()
        } else {
            format!("drained, down or not reachable from here: {}; use --wait, or --force", nodes.join(", "))
        })
    }
}

/// Clients for the nodes of the cluster. Only its leader knows the replicas of a partition, so every node is queried.
struct Nodes<'a> {
    target: NodeId,
    broker: &'a BrokerArguments,
    format: Format,
    bootstrap: Client,
    clients: BTreeMap<NodeId, Client>,
}

impl Nodes<'_> {
    /// Sends the request to all nodes that are reachable.
    async fn request(&mut self, is_drained: Option<bool>) -> Result<Assessment, Failure> {
        let request = DrainRequest { node: self.target, is_drained };
        let first = self.bootstrap.drain(request.clone()).await?;
        if first.members.len() < 2 {
            let message =
                format!("node {} runs alone: no other node can take over its partitions", first.node);
            return Err(Failure::failed("single_node", message));
        }
        if !first.members.contains(&self.target) {
            let message = format!("the cluster has no node {}", self.target);
            return Err(Failure::failed("unknown_node", message).hint("see `ringmain cluster info`"));
        }
        let (mut responses, mut problem) = (Vec::new(), "it is down".to_owned());
        for endpoints in &first.endpoints {
            let response = async {
                let client = match self.clients.remove(&endpoints.node) {
                    Some(client) => client,
                    None => connect_to_node(self.broker, endpoints).await?,
                };
                let response = client.drain(request.clone()).await?;
                self.clients.insert(endpoints.node, client);
                Ok::<_, Failure>(response)
            };
            match response.await {
                // A client fails over to another node if its own stops.
                Ok(response) => responses.extend((response.node == endpoints.node).then_some(response)),
                Err(failure) if endpoints.node == self.target => problem = failure.text(),
                Err(failure) => note(
                    self.format,
                    "not_asked",
                    &format!("node {} cannot be queried: {}", endpoints.node, failure.text()),
                ),
            }
        }
        responses.push(first);
        let Some(own) = responses.iter().position(|response| response.node == self.target) else {
            let message = format!("node {} cannot be queried: {problem}", self.target);
            return Err(Failure::failed("node_unreachable", message));
        };
        let own = responses.swap_remove(own);
        Ok(Assessment::of(&own, &responses))
    }

    /// Polls until the assessment `is_done`, and fails after `timeout`.
    async fn wait_until(
        &mut self,
        timeout: Duration,
        is_done: impl Fn(&Assessment) -> bool,
    ) -> Result<Assessment, Failure> {
        let deadline = instant() + timeout;
        loop {
            let assessment = self.request(None).await?;
            if is_done(&assessment) {
                return Ok(assessment);
            }
            if instant() >= deadline {
                return Err(assessment.refusal());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn drain(&mut self, arguments: &DrainArguments) -> Result<Assessment, Failure> {
        let is_safe = |assessment: &Assessment| arguments.force || assessment.needed_by.is_empty();
        let was_drained = self.wait_until(arguments.wait.unwrap_or_default(), is_safe).await?.drained;
        let mut interrupts = Interrupts::listen()?;
        // Each of two concurrent commands marks its node before it checks the others again, so they cannot both succeed.
        let draining = async {
            self.request(Some(true)).await?;
            self.wait_until(TRANSFER_TIMEOUT, |it| it.drained && it.leaderships == 0 && is_safe(it)).await
        };
        let outcome = tokio::select! {
            outcome = draining => outcome,
            () = interrupts.next() => Err(Failure::from_message(130, "interrupted", "interrupted")),
        };
        match outcome {
            Err(failure) if !was_drained && self.request(Some(false)).await.is_err() => {
                Err(failure.followed_by(" (the node may still be drained)"))
            }
            outcome => outcome,
        }
    }
}

/// Drains a node, or cancels its drain.
pub(super) fn run(arguments: &DrainArguments, format: Format) -> Result<(), Failure> {
    let (target, broker) = (arguments.node, &arguments.broker);
    let assessment = with_client(broker, async |bootstrap| {
        let mut nodes = Nodes { target, broker, format, bootstrap, clients: BTreeMap::new() };
        if arguments.cancel { nodes.request(Some(false)).await } else { nodes.drain(arguments).await }
    })?;
    match format {
        Format::Json => write_document(&assessment),
        Format::Text if arguments.cancel => write_text(&format!("node {target} may lead partitions again\n")),
        Format::Text if assessment.needed_by.is_empty() => {
            write_text(&format!("node {target} is drained and can be stopped\n"))
        }
        Format::Text => write_text(&format!(
            "node {target} is drained; while it is stopped, {} will accept no writes\n",
            assessment.affected()
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the response of a node about a partition that needs two replicas.
    fn response(node: u32, caught_up: Option<&[u32]>) -> DrainResponse {
        let partition = caught_up.map(|nodes| DrainPartition {
            name: "orders/0".to_owned(),
            caught_up: nodes.iter().copied().map(NodeId).collect(),
            needed: 2,
            ..DrainPartition::default()
        });
        let (members, partitions) = ([1, 2, 3].map(NodeId).into(), partition.into_iter().collect());
        DrainResponse { node: NodeId(node), members, partitions, ..DrainResponse::default() }
    }

    #[test]
    fn a_node_is_needed_unless_a_leader_reports_enough_other_replicas() {
        let (follower, idle) = (response(1, Some(&[])), response(3, None));
        let is_needed = |others: &[DrainResponse]| !Assessment::of(&follower, others).needed_by.is_empty();
        let leader = response(2, Some(&[1, 2, 3]));
        assert!(!is_needed(&[leader.clone(), idle.clone()]));
        assert!(is_needed(&[response(2, Some(&[1, 2])), idle.clone()]), "node 3 lags");
        assert!(is_needed(&[response(2, None), idle.clone()]), "there is no leader");
        assert!(is_needed(std::slice::from_ref(&leader)), "node 3 has not responded");
        assert!(is_needed(&[leader, DrainResponse { is_drained: true, ..idle }]));
    }
}
