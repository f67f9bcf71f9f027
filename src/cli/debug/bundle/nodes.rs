//! Collects each node's own report, from the nodes given on the command line and all others known to them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ringmain_admin::consumers::open_transactions;
use ringmain_admin::documents::{HealthDocument, InfoDocument, LayoutDocument};
use ringmain_client::{Client, ClientError, Endpoint, Security};
use ringmain_commands::failure::Failure;
use ringmain_commands::session::connect_to;
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::cluster::{ClusterDescription, NO_NODE};
use ringmain_wire::native::hot::{HotRequest, HotResponse};
use ringmain_wire::native::messages::StatsResponse;
use tokio::task::JoinSet;

use super::contents::Contents;

/// The results of querying a node that accepted the connection.
struct NodeQuery {
    client: Client,
    cluster: Option<ClusterDescription>,
    others: Vec<(NodeId, Endpoint)>,
    report: Result<Report, Failure>,
}

/// A node's report about itself.
struct Report {
    stats: StatsResponse,
    health: HealthDocument,
    info: InfoDocument,
    /// The items missing from the report, each with its error.
    gaps: Vec<(&'static str, Failure)>,
}

/// The nodes already in the bundle, by cluster id. The given nodes may belong to different clusters.
type Seen = BTreeSet<([u8; 16], NodeId)>;

/// Adds all nodes. Returns a client of the node best suited for cluster-wide queries, if any node accepted the connection.
pub(super) async fn gather(
    contents: &mut Contents,
    brokers: &str,
    security: &Security,
    timeout: Duration,
) -> Option<Client> {
    if brokers.contains('@') {
        let why = "it may be a login, and was not used; give HOST:PORT alone, and log in with --user";
        contents.lack("what stands before the @ in --broker", why);
    }
    let named = strip_credentials(brokers)
        .split(',')
        .map(|address| (format!("the node at {address}"), address.to_owned()));
    let mut visits = query_all(contents, named.collect(), security, timeout).await;

    let responded: BTreeSet<NodeId> = visits.iter().filter_map(|(_, visit)| visit.node()).collect();
    let known = visits.iter().flat_map(|(_, visit)| &visit.others);
    let others: BTreeMap<NodeId, String> = known
        .filter(|(node, _)| !responded.contains(node))
        .map(|(node, at)| (*node, strip_credentials(&at.to_string()).to_owned()))
        .collect();
    let members = visits.iter().flat_map(|(_, visit)| &visit.cluster).flat_map(|cluster| &cluster.nodes);
    let members: BTreeSet<NodeId> = members.map(|member| member.node).collect();
    for node in members.iter().filter(|node| !responded.contains(node) && !others.contains_key(node)) {
        let why = "no other node knows its client address; if it runs, add its address to --broker";
        contents.lack(&format!("node {node}"), why);
    }
    let others = others.into_iter().map(|(node, address)| (format!("node {node}"), address));
    visits.extend(query_all(contents, others.collect(), security, timeout).await);

    let has_controller =
        |visit: &NodeQuery| visit.cluster.as_ref().is_some_and(|cluster| cluster.controller != NO_NODE);
    let best = visits.iter().find(|(_, visit)| has_controller(visit)).or(visits.first());
    let client = best.map(|(_, visit)| visit.client.clone());
    let mut seen = Seen::new();
    for (what, visit) in visits {
        match visit.report {
            Ok(report) => add(contents, report, &mut seen),
            Err(failure) => contents.lack(&what, &failure.text()),
        }
    }
    client
}

/// Strips everything up to the last `@`, even in a list, because a password may contain commas. Credentials that never reach the client
/// cannot appear in its errors.
fn strip_credentials(addresses: &str) -> &str {
    addresses.rsplit_once('@').map_or(addresses, |(_, rest)| rest)
}

/// Queries nodes concurrently, each given as a label and an address. The results keep the input order.
async fn query_all(
    contents: &mut Contents,
    nodes: Vec<(String, String)>,
    security: &Security,
    timeout: Duration,
) -> Vec<(String, NodeQuery)> {
    let mut visiting = JoinSet::new();
    for (position, (what, address)) in nodes.into_iter().enumerate() {
        let security = security.clone();
        visiting.spawn(async move { (position, what, NodeQuery::query(&address, security, timeout).await) });
    }
    let mut outcomes = visiting.join_all().await;
    outcomes.sort_by_key(|(position, ..)| *position);
    let mut visits = Vec::new();
    for (_, what, outcome) in outcomes {
        match outcome {
            Ok(visit) => visits.push((what, visit)),
            Err(failure) => contents.lack(&what, &failure.text()),
        }
    }
    visits
}

impl NodeQuery {
    async fn query(address: &str, security: Security, timeout: Duration) -> Result<Self, Failure> {
        let client = connect_to(address, security, timeout).await?;
        let (stats, stages, cluster, drivers, layout, others, open, hot) = tokio::join!(
            client.stats(),
            client.stages(),
            client.describe_cluster(),
            client.drivers(),
            client.layout(false),
            client.other_nodes(),
            open_transactions(&client),
            client.hot_partitions(HotRequest { this_node_only: true }),
        );
        let mut gaps = Vec::new();
        let stages = ok_or_gap("latencies", stages, &mut gaps).map(|stages| stages.of_all_shards());
        let cluster = ok_or_gap("view of the cluster", cluster, &mut gaps);
        let drivers = ok_or_gap("drivers", drivers, &mut gaps).unwrap_or_default();
        let layout = ok_or_gap("racks and moves", layout, &mut gaps);
        let others = ok_or_gap("addresses of other nodes", others, &mut gaps).unwrap_or_default();
        let hot = ok_or_gap("hot partitions", hot, &mut gaps).map(without_keys);
        let report = stats.map_err(Failure::from).map(|stats| {
            let info = InfoDocument::new(&stats, stages.as_deref(), cluster.as_ref(), &drivers);
            let info = InfoDocument { layout: layout.as_ref().map(LayoutDocument::new), ..info };
            let under_way = layout.unwrap_or_default().under_way;
            let health = HealthDocument { under_way, ..HealthDocument::new(&stats, cluster.as_ref()) };
            Report { stats, health: health.with_transactions(open).with_hot(hot), info, gaps }
        });
        Ok(Self { client, cluster, others, report })
    }

    fn node(&self) -> Option<NodeId> {
        let reported = self.report.as_ref().ok().map(|report| report.stats.node);
        reported.or(self.cluster.as_ref().map(|cluster| cluster.node))
    }
}

/// Removes record keys. They are user data, even if this user is authorized to read them.
fn without_keys(mut ok_or_gap: HotResponse) -> HotResponse {
    ok_or_gap.shards.iter_mut().flat_map(|shard| &mut shard.partitions).for_each(|busy| busy.keys = None);
    ok_or_gap
}

/// Returns the response, or records the error as a gap.
fn ok_or_gap<T>(
    what: &'static str,
    result: Result<T, ClientError>,
    gaps: &mut Vec<(&'static str, Failure)>,
) -> Option<T> {
    result.map_err(|error| gaps.push((what, error.into()))).ok()
}

fn add(contents: &mut Contents, Report { stats, health, info, gaps }: Report, seen: &mut Seen) {
    let Some(folder) = folder(stats.cluster_id, stats.node, seen) else { return };
    contents.add(&format!("{folder}/health.json"), "what is wrong, as this node sees it", Ok(health));
    contents.add(&format!("{folder}/info.json"), "its version, counters, memory and latencies", Ok(info));
    for (what, failure) in gaps {
        contents.lack(&format!("{what} of node {}", stats.node), &failure.text());
    }
}

/// Returns the directory for a node's files, or `None` if the node was already added under another address.
fn folder(cluster: [u8; 16], node: NodeId, seen: &mut Seen) -> Option<String> {
    let same_id_count = seen.iter().filter(|(_, other)| *other == node).count();
    seen.insert((cluster, node)).then(|| match same_id_count {
        0 => format!("nodes/{node}"),
        _ => format!("nodes/{node}-{}", same_id_count + 1),
    })
}

#[cfg(test)]
mod tests {
    use ringmain_wire::native::hot::{BusyPartition, FrequentKey, Heat, ShardHeat};

    use super::*;

    #[test]
    fn a_hot_partition_is_named_without_its_key() {
        let keys = Some(vec![FrequentKey { head: Some(b"ann".to_vec()), length: 3, share: 1_000 }]);
        let busy = BusyPartition {
            topic: "orders".to_owned(),
            heat: Some(Heat::default()),
            keys,
            ..Default::default()
        };
        let shards = vec![ShardHeat { partitions: vec![busy], ..Default::default() }];
        let ok_or_gap = HotResponse { shards, unheard: Vec::new() };
        let named = |ok_or_gap| {
            let message = ringmain_admin::documents::HotDocument::new(ok_or_gap).summary_lines().concat();
            (message.contains("orders"), message.contains("ann"))
        };
        assert_eq!([named(ok_or_gap.clone()), named(without_keys(ok_or_gap))], [(true, true), (true, false)]);
    }

    #[test]
    fn a_node_is_there_once_and_apart_from_those_of_its_number_in_other_clusters() {
        let mut seen = Seen::new();
        let folders = [(1, 0), (1, 0), (1, 1), (2, 0)]
            .map(|(cluster, node)| folder([cluster; 16], NodeId(node), &mut seen));
        assert_eq!(
            folders.each_ref().map(Option::as_deref),
            [Some("nodes/0"), None, Some("nodes/1"), Some("nodes/0-2")]
        );
    }

    #[test]
    fn nothing_before_an_at_sign_is_kept() {
        for given in ["a:1,b:2", "ann:secret@a:1,b:2", "ann:12,se@cret@a:1,b:2"] {
            assert_eq!(strip_credentials(given), "a:1,b:2");
        }
    }
}
