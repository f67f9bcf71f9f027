//! Determines a starting node's role: single node, founder of a cluster, member, or about to join.

use ringmain_node::host::{ShardHost, StartHistory};
use ringmain_peer::{Links, PeerAddress, replica_id_of};
use ringmain_tls::Tls;
use ringmain_wal::state::ReplicaId;
use ringmain_wire::ids::{NodeId, Offset, PartitionId, ShardId};
use ringmain_wire::peer::{Admission, Application, Introduction, Site, VERSION};

use super::ports::Ports;
use super::setup::{ClusterSetup, Setup};
use super::{ServeError, joining};
use crate::boot::directory::DirectoryError;
use crate::boot::disk::DataDirectory;
use crate::boot::{self, BootError, Booted, Claim};

/// A node's identity before its data directory is read.
pub(super) struct InitialIdentity {
    pub(super) node: NodeId,
    /// Set if the node has just joined a cluster.
    admission: Option<Admission>,
}

impl InitialIdentity {
    /// Determines the identity. A new directory joins the configured cluster, which may assign the node id. Its disk id is `disk`, unless
    /// an earlier attempt used another.
    pub(super) fn of(
        setup: &Setup,
        directory: &mut DataDirectory,
        disk: &mut [u8; 16],
        ports: &Ports,
        tls: Option<&Tls>,
    ) -> Result<Self, ServeError> {
        // A certificate is issued for one node id.
        let wanted =
            Some(setup.node).filter(|_| !setup.has_auto_id || tls.is_some_and(|tls| tls.nodes().is_some()));
        if let Some(superblock) = boot::owner(directory) {
            return Ok(Self { node: wanted.unwrap_or(superblock.node_id), admission: None });
        }
        // Boot rejects a directory that is neither owned nor new, so it must not join first.
        let join = setup.cluster.as_ref().map_or(&[][..], |cluster| &cluster.join);
        let admission = if !join.is_empty() && boot::is_new(directory) {
            *disk = boot::name_disk(directory, *disk).map_err(failed)?;
            join_cluster(setup, join, wanted, *disk, ports, tls)?
        } else {
            None
        };
        Ok(Self { node: admission.as_ref().map_or(setup.node, |admission| admission.node), admission })
    }
}

/// Requests to join the cluster, if there are `seeds` to contact.
fn join_cluster(
    setup: &Setup,
    seeds: &[(String, u16)],
    node: Option<NodeId>,
    disk: [u8; 16],
    ports: &Ports,
    tls: Option<&Tls>,
) -> Result<Option<Admission>, ServeError> {
    let Some((cluster, rpc)) = setup.cluster.as_ref().filter(|_| !seeds.is_empty()).zip(ports.addresses.rpc)
    else {
        return Ok(None);
    };
    let site = Site {
        host: cluster.rpc_host.clone().unwrap_or_default(),
        port: rpc.port(),
        rack: setup.rack.clone(),
    };
    let application = Application { version_max: VERSION, node, disk, site };
    let restores = setup.tier.as_ref().is_some_and(|tier| tier.restore.is_some());
    let remedy = if restores { "; to restore a whole cluster, list all its nodes in --peers" } else { "" };
    let admission = joining::apply_to_join(seeds, rpc, &application, tls.and_then(Tls::nodes));
    admission.map(Some).map_err(|problem| refuse(problem + remedy))
}

fn refuse(problem: String) -> ServeError {
    ServeError::Boot(BootError::Identity(problem))
}

fn failed(error: DirectoryError) -> ServeError {
    ServeError::Boot(error.into())
}

/// Makes the refusal durable if `error` shows that a cluster has claimed this node, and returns the error to report.
pub(super) fn record_claim(error: ServeError, directory: &mut DataDirectory, node: NodeId) -> ServeError {
    let ServeError::Storage(message) = &error else { return error };
    let Some(claim) = Claim::claimant(message) else { return error };
    if let Err(error) = Claim::record(directory, claim) {
        tracing::error!(
            "node {node} may serve alone at its next start, because the refusal was not stored: {error}"
        );
    }
    refuse_claimed(directory, claim)
}

fn refuse_claimed(directory: &DataDirectory, claim: &str) -> ServeError {
    refuse(Claim::refusal(claim, &directory.root().display().to_string()))
}

/// The cluster settings that each shard gets besides its links.
#[derive(Clone, Debug)]
pub(super) struct ClusterContext {
    cluster: Option<ClusterSetup>,
    rack: Option<String>,
    /// The failure domain below the rack.
    host: Option<String>,
    /// The host that other nodes advertise to native clients for this node. If empty, they use the host at which they reach it.
    native_host: String,
    /// Whether the node has no peers yet and listens for the first.
    is_standalone: bool,
    /// What a cluster's claim means for the node.
    claim: Claim,
}

impl ClusterContext {
    /// Connects a shard to the other nodes.
    pub(super) fn link(self, mut host: ShardHost, links: Option<Links>, history: StartHistory) -> ShardHost {
        host.state.growth.hosts.own = self.host;
        host.state.growth.is_detached = self.claim == Claim::Detached;
        let Some((links, cluster)) = links.zip(self.cluster) else { return host.with_site(None, self.rack) };
        let host = host
            .linked(links)
            .with_site(cluster.rpc_host, self.rack)
            .with_catch_up_rate(cluster.catch_up_rate)
            .with_native_host(self.native_host)
            .with_loss_accepted(cluster.accepts_loss)
            .with_new_directory(self.claim == Claim::Fatal)
            .with_former_ends(history);
        if self.is_standalone { host.alone_for_now() } else { host }
    }
}

/// A node's cluster membership, once its data directory has been read.
pub(super) struct Membership {
    pub(super) among: ClusterContext,
    /// The number of other nodes it communicates with.
    pub(super) peers: usize,
    /// The introduction of its first shard.
    this: Introduction,
    /// The peers to contact first.
    addresses: Vec<PeerAddress>,
    /// The nodes to query for member addresses while some members are unreachable.
    seeds: Vec<(String, u16)>,
    needs_tls: bool,
    needs_certificates: bool,
}

impl Membership {
    pub(super) fn of(
        setup: &Setup,
        InitialIdentity { node, mut admission }: InitialIdentity,
        directory: &mut DataDirectory,
        booted: &Booted,
        ports: &mut Ports,
        tls: Option<&Tls>,
    ) -> Result<Self, ServeError> {
        let (catalog, cluster, disk) = (&booted.catalog, setup.cluster.as_ref(), booted.superblock.disk_id);
        let metadata =
            booted.partitions.iter().flatten().find(|partition| partition.id() == PartitionId::METADATA);
        let is_replica = metadata.is_some_and(|log| log.is_replicated());
        if !is_replica
            && metadata.is_some_and(|log| log.end() > Offset::ZERO)
            && cluster.is_some_and(|it| !it.join.is_empty())
        {
            return Err(refuse(
                "the data directory has topics from running alone, which a cluster cannot take over; join with an empty one, or let \
                 the others join this node"
                    .to_owned(),
            ));
        }
        ports.addresses.node = node;
        if let Some(site) =
            catalog.layout().site(node).filter(|_| cluster.is_some_and(|cluster| cluster.or_any_port))
        {
            ports.move_rpc(site.port);
        }
        let others: Vec<NodeId> =
            catalog.members().iter().map(|member| member.node).filter(|other| *other != node).collect();
        let knows_the_way = catalog.shows_the_way(ReplicaId { node, copy: replica_id_of(disk) });
        let stored = boot::load_seeds(directory).map_err(failed)?;
        let seeds = match cluster {
            Some(cluster) if !cluster.join.is_empty() => cluster.join.clone(),
            Some(cluster) if cluster.peers.is_empty() => stored.clone(),
            // `--peers` overrides the stored seeds: in a restored directory they point to the original cluster.
            _ => Vec::new(),
        };
        if admission.is_none() && !knows_the_way {
            // The node stopped before it learned the addresses of the others.
            admission = join_cluster(setup, &seeds, Some(node), disk, ports, tls)?;
        }
        if !seeds.is_empty() && seeds != stored {
            boot::store_seeds(directory, &seeds).map_err(failed)?;
        }
        let mut addresses = cluster.map(|cluster| cluster.peers.clone()).unwrap_or_default();
        let members = admission.iter().flat_map(|admission| admission.members.iter().cloned());
        addresses.extend(members.map(|(node, host, port)| PeerAddress { node, host, port }));
        addresses.retain(|address| address.node != node);
        if catalog.loader.is_some() && addresses.is_empty() {
            return Err(refuse(
                "the node was stopped while it loaded its cluster's metadata, and does not know the other nodes; start it with --join \
                 and the address of one of them"
                    .to_owned(),
            ));
        }
        let is_lost = addresses.is_empty() && !others.is_empty() && !knows_the_way;
        if is_lost || cluster.is_none() && catalog.cluster().is_some() {
            let nodes =
                catalog.members().iter().map(|member| member.node.to_string()).collect::<Vec<_>>().join(", ");
            let remedy = if is_lost {
                "start this one with --peers, as the others"
            } else {
                "let this one listen for them, with --rpc and, where it asks for logins, with --tls-node-ca"
            };
            return Err(refuse(format!(
                "the data directory belongs to a cluster of the nodes {nodes}; {remedy}"
            )));
        }
        let is_standalone = addresses.is_empty() && !is_replica;
        let claim = Claim::of(directory, booted).map_err(failed)?;
        if let Claim::Recorded(claim) = &claim
            && (is_standalone || claim.ends_with(ringmain_node::host::REFOUNDED))
        {
            return Err(refuse_claimed(directory, claim));
        }
        if is_standalone && cluster.is_some_and(|cluster| cluster.accepts_loss) {
            tracing::warn!("--accept-loss changes nothing: this node has no others to lose");
        }
        let native = ports.addresses.native.ip();
        let own = (!native.is_unspecified()).then(|| native.to_string());
        let native_host = cluster.and_then(|cluster| cluster.native_host.clone()).or(own).unwrap_or_default();
        let this = Introduction {
            cluster: admission.map(|admission| admission.cluster),
            node,
            disk,
            generation: booted.superblock.generation.0,
            shard: ShardId(0),
            ports: ports.rpc.clone(),
            software: env!("CARGO_PKG_VERSION").to_owned(),
        };
        Ok(Self {
            among: ClusterContext {
                cluster: cluster.cloned(),
                rack: setup.rack.clone(),
                host: setup.host.clone(),
                native_host,
                is_standalone,
                claim,
            },
            peers: addresses.len().max(others.len()),
            this,
            addresses,
            seeds,
            needs_tls: tls.is_some_and(Tls::is_required),
            needs_certificates: tls.is_some_and(|tls| tls.nodes().is_some()),
        })
    }

    /// Returns a shard's links, or `None` if the node does not listen for other nodes.
    pub(super) fn links(&self, shard: ShardId) -> Option<Links> {
        let cluster = self.among.cluster.as_ref()?;
        let host = cluster.rpc_host.clone().unwrap_or_default();
        let own = self.this.ports.first().filter(|_| !cluster.peers.is_empty());
        let own = own.map(|&port| PeerAddress { node: self.this.node, host, port });
        let addresses = self.addresses.iter().cloned().chain(own).collect();
        let links = Links::new(Introduction { shard, ..self.this.clone() }, addresses);
        let links = links.with_seeds(&self.seeds).with_name(cluster.rpc_name.clone());
        Some(links.with_tls_needed(self.needs_tls).with_certificates_needed(self.needs_certificates))
    }
}
